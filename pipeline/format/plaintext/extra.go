package plaintext

import (
	"bytes"
	"io"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Extra unpacks or converts a file. Its code is too large for the small engine, so a program has it only if it links
// package extras. It may add notes to t, and what to close.
type Extra func(t *Text, in File, how *plan.Reading) (io.Reader, error)

// File is what an Extra reads.
type File struct {
	io.Reader
	// At has the same bytes if they can be read at any place, and is nil if not.
	At *io.SectionReader
}

// extras are by the name that compression= or format= has for them. The map is written only while packages are initialized.
var extras = map[string]Extra{}

// Register is called by package extras while it is initialized.
func Register(name string, e Extra) { extras[name] = e }

// extra applies what is registered for a key and value of @source.
func (t *Text) extra(key, name string, in File, how *plan.Reading) (io.Reader, error) {
	e := extras[name]
	if e == nil {
		return nil, errs.E(errs.Invalid, "read source", "the file needs %s, which the pipeline was compiled without", name).
			WithHint("say %s=%s on @source", key, name)
	}
	return e(t, in, how)
}

// PackingOf returns how a file is compressed that begins with head, as compression= calls it, "" if it is not.
func PackingOf(head []byte) string {
	begins := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	switch {
	case begins("\x1f\x8b\x08"):
		return "gzip"
	case begins("\x28\xb5\x2f\xfd"):
		return "zstd"
	case begins("\xfd7zXZ\x00"):
		return "xz"
	case begins("PK\x03\x04"), begins("PK\x05\x06"):
		return "zip"
	case begins("BZh") && len(head) >= 10 && (string(head[4:10]) == "1AY&SY" || string(head[4:10]) == "\x17rE8P\x90"): // a block, or the end
		return "bzip2"
	}
	return ""
}

// IsExtra reports whether a compression is one that needs an Extra.
func IsExtra(compression string) bool {
	return compression == "bzip2" || compression == "xz" || compression == "zip"
}

// Records is the text that next appends piece by piece, until it returns an error such as io.EOF.
func Records(next func(dst []byte) ([]byte, error)) io.Reader { return &records{next: next} }

type records struct {
	next func([]byte) ([]byte, error)
	text []byte
	at   int
	err  error
}

// Read implements io.Reader.
func (r *records) Read(p []byte) (n int, err error) {
	for n < len(p) && r.err == nil {
		if r.at == len(r.text) {
			r.text, r.err = r.next(r.text[:0])
			r.at = 0
			continue
		}
		k := copy(p[n:], r.text[r.at:])
		n, r.at = n+k, r.at+k
	}
	return n, r.err
}

// declared returns the encoding that the first line of an XML document names, "" if it names none or one of Unicode,
// which the bytes tell better.
func declared(head []byte) string {
	line, _, _ := bytes.Cut(head, []byte("?>"))
	_, rest, _ := bytes.Cut(line, []byte("encoding"))
	words := bytes.FieldsFunc(bytes.ToLower(rest), func(r rune) bool { return r <= ' ' || r == '=' || r == '"' || r == '\'' })
	if !bytes.HasPrefix(line, []byte("<?xml")) || len(words) == 0 || bytes.HasPrefix(words[0], []byte("utf")) || bytes.HasSuffix(words[0], []byte("ascii")) {
		return ""
	}
	return string(words[0])
}
