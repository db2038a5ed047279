package infer

import (
	"archive/zip"
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/fixed"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/format/unpack"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// FormatOf returns the format that a file's name tells, "" if it tells none.
func FormatOf(name string) string { return NameOf(formats.OfSource(strings.TrimRight(name, "*/"))) }

// NameOf returns what a source's format is called: tsv is csv, since one reader takes both. It is "" for nil.
func NameOf(f *format.Def) string {
	switch {
	case f == nil:
		return ""
	case f.Converted:
		return f.Name
	}
	return cmp.Or(f.Base, f.Name)
}

// FormatOfFiles returns the format of the files that a name stands for, "" if nothing tells it. The first bytes
// count most, then the name, then the names of the files, which must agree. member is the file in a ZIP archive, if one is named.
func FormatOfFiles(name string, files []string, member string) (string, error) {
	found, by := cmp.Or(FormatOf(member), FormatOf(name)), ""
	if found == "" {
		for _, file := range files {
			switch f := FormatOf(file); {
			case f == "" || f == found:
			case found == "":
				found, by = f, file
			default:
				return "", errs.E(errs.Invalid, "find the format", "%s has files of several formats, such as %s and %s", name, filepath.Base(by), filepath.Base(file)).
					WithHint("name those of one format, such as **/*%s", filepath.Ext(by))
			}
		}
	}
	head := headOf(files[0])
	if f := formats.OfContent(head); f != nil {
		return NameOf(f), nil
	}
	if plaintext.PackingOf(head) == "zip" {
		if within, err := formatInArchive(files[0], member); found == "" || within == xlsx.Def.Name {
			return within, err
		}
	}
	return found, nil
}

// headOf returns the first bytes of a file, and nothing if it cannot be looked at: who reads it says why.
func headOf(file string) []byte {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // to open a pipe waits
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	head := make([]byte, max(formats.MagicSize(), 16))
	n, err := io.ReadFull(f, head)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return head[:n]
}

// formatInArchive returns the format of a ZIP archive: it is a workbook, or the name of its file tells.
func formatInArchive(file, member string) (string, error) {
	z, err := zip.OpenReader(file)
	if err != nil {
		return "", errs.E(errs.Corrupt, "read "+filepath.Base(file), "the ZIP archive has no list of its files at its end: %w", err).
			WithHint("copy the file again: it was cut off or is damaged")
	}
	defer z.Close()
	if unpack.IsWorkbook(&z.Reader) {
		return xlsx.Def.Name, nil
	}
	if how := (plan.Reading{Member: member}); how.SeveralMembers() {
		matches, err := unpack.Matching(&z.Reader, member)
		if err != nil {
			return "", err
		}
		return FormatOf(matches[0].Name), nil
	}
	f, err := unpack.Member(&z.Reader, member)
	if err != nil {
		return "", err
	}
	return FormatOf(f.Name), nil
}

// Packed reports whether some of the files need plan.Reading.Unpack, by their names or the bytes of the first ones.
func Packed(files []string) bool {
	return slices.ContainsFunc(files, formats.IsPacked) ||
		slices.ContainsFunc(files[:min(len(files), maxFiles)], func(f string) bool { return plaintext.IsExtra(plaintext.PackingOf(headOf(f))) })
}

// defOf returns the format of a file that begins with head, nil if only its text can tell.
func defOf(head []byte, name string, how *plan.Reading) *format.Def {
	def := cmp.Or(formats.OfContent(head), formats.Find(how.Form), formats.Find(name))
	switch {
	case len(how.Widths) > 0 && (def == nil || def.Name == "csv"):
		return &fixed.Def
	case def != nil:
		return def
	case how.Sheet != "":
		return &xlsx.Def
	case how.Element != "", bytes.HasPrefix(bytes.TrimPrefix(head, []byte("\ufeff")), []byte("<?xml")):
		return &xmlrows.Def
	}
	return nil
}
