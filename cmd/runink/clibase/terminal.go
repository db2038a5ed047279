package clibase

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/mattn/go-isatty"
)

// Command output contains untrusted text: names, reasons, table cells and logs. A terminal interprets control
// characters in that text, which can move the cursor to overwrite genuine lines, or set the window title or the
// clipboard. When standard output or standard error is a terminal, such characters are therefore escaped in Go
// syntax, such as \x1b. Output to pipes and files is unchanged.

// terminalWriter escapes control characters in all text that is written to a terminal.
type terminalWriter struct {
	w io.Writer

	mu      sync.Mutex
	pending []byte // incomplete character held back from the previous write
}

// Escaping returns a writer that escapes control characters for w, which leads to a terminal.
func Escaping(w io.Writer) io.Writer { return &terminalWriter{w: w} }

// SafeWriter wraps f in a terminalWriter if f is a terminal, and otherwise returns f.
func SafeWriter(f *os.File) io.Writer {
	if isatty.IsTerminal(f.Fd()) {
		return Escaping(f)
	}
	return f
}

// IsTerminal reports whether w escapes its output for a terminal.
func IsTerminal(w io.Writer) bool {
	_, ok := w.(*terminalWriter)
	return ok
}

// RawWriter returns the writer underneath a terminalWriter. It is for output that must not be escaped, such as that
// of the user's own program.
func RawWriter(w io.Writer) io.Writer {
	if t, ok := w.(*terminalWriter); ok {
		return t.w
	}
	return w
}

// Write implements io.Writer.
func (t *terminalWriter) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := append(t.pending, p...)
	end := len(text)
	for i := max(0, end-utf8.UTFMax); i < len(text); i++ {
		if utf8.RuneStart(text[i]) && !utf8.FullRune(text[i:]) || text[i] == '\r' && i == len(text)-1 {
			end = i
			break
		}
	}
	t.pending = bytes.Clone(text[end:])
	if _, err := t.w.Write(AppendEscaped(nil, text[:end], "\n\t")); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteControl writes the CLI's own control sequences without escaping them. w must be a terminal.
func WriteControl(w io.Writer, format string, args ...any) {
	fmt.Fprintf(RawWriter(w), format, args...)
}

// WriteLog writes one log line. On a terminal, it preserves the line's colours and resets them at the end of the
// line.
func WriteLog(w io.Writer, line []byte) error {
	if IsTerminal(w) {
		w, line = RawWriter(w), colouredLine(line)
	}
	_, err := w.Write(line)
	return err
}

func colouredLine(line []byte) (out []byte) {
	coloured := false
	for {
		at, n := findSGR(line)
		if n == 0 {
			break
		}
		out = append(AppendEscaped(out, line[:at], "\n\t"), line[at:at+n]...)
		line, coloured = line[at+n:], true
	}
	out = AppendEscaped(out, line, "\n\t")
	if coloured {
		out = append(bytes.TrimSuffix(out, []byte{'\n'}), "\x1b[0m\n"...)
	}
	return out
}

// findSGR returns the position and length of the first escape sequence that sets only colours and fonts (SGR,
// ECMA-48, 8.3.117). n is 0 if there is none.
func findSGR(text []byte) (at, n int) {
	for {
		i := bytes.Index(text[at:], []byte("\x1b["))
		if i < 0 {
			return 0, 0
		}
		at += i
		end := bytes.IndexFunc(text[at+2:], func(r rune) bool { return r != ';' && r != ':' && (r < '0' || r > '9') })
		if end >= 0 && end < 32 && text[at+2+end] == 'm' {
			return at, end + 3
		}
		at += 2
	}
}

// AppendEscaped appends text to dst, escaping in Go syntax the characters that a terminal would interpret, except
// those in keep. If keep contains "\n", "\r\n" becomes "\n".
func AppendEscaped(dst, text []byte, keep string) []byte {
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		switch {
		case r == utf8.RuneError && n == 1:
			dst = fmt.Appendf(dst, `\x%02x`, text[0])
		case r == '\r' && bytes.HasPrefix(text, []byte("\r\n")) && strings.Contains(keep, "\n"):
		case !IsTerminalControl(r) || strings.ContainsRune(keep, r):
			dst = append(dst, text[:n]...)
		default:
			quoted := fmt.Sprintf("%+q", r)
			dst = append(dst, quoted[1:len(quoted)-1]...)
		}
		text = text[n:]
	}
	return dst
}

// IsTerminalControl reports whether a terminal interprets r instead of displaying it. This covers control characters
// and the characters that reorder text (Unicode Bidi_Control), except for the directional marks, which right-to-left
// scripts need.
func IsTerminalControl(r rune) bool {
	return unicode.IsControl(r) || r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069
}
