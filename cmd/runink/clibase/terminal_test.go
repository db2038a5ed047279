package clibase

import (
	"bytes"
	"testing"
	"time"
)

func TestTerminalEscapesControlCharacters(t *testing.T) {
	for _, c := range []struct{ name, text, shown string }{
		{"plain text", "a\tb – жш 語\n", "a\tb – жш 語\n"},
		{"window title", "a\x1b]0;root@prod\ab", `a\x1b]0;root@prod\ab`},
		{"colours", "\x1b[31mred\x1b[0m", `\x1b[31mred\x1b[0m`},
		{"overwritten line", "true\rfalse", `true\rfalse`},
		{"Windows line endings", "a\r\nb\r\n", "a\nb\n"},
		{"8-bit control characters", "a\u009b2Jb", `a\u009b2Jb`},
		{"invalid UTF-8", "a\x9b2Jb", `a\x9b2Jb`},
		{"bidirectional override", "a\u202egnp.exe", `a\u202egnp.exe`},
		{"right to left", "שלום مرحبا", "שלום مرحبا"},
	} {
		t.Run(c.name, func(t *testing.T) {
			for size := range len(c.text) {
				var b bytes.Buffer
				w := &terminalWriter{w: &b}
				for text := []byte(c.text); len(text) > 0; {
					n := min(size+1, len(text))
					if wrote, err := w.Write(text[:n]); err != nil || wrote != n {
						t.Fatalf("Write = %d, %v; want %d", wrote, err, n)
					}
					text = text[n:]
				}
				if b.String() != c.shown {
					t.Fatalf("in chunks of %d bytes: got %q, want %q", size+1, b.String(), c.shown)
				}
			}
		})
	}
}

// On a terminal, log lines keep their colours, and all other control sequences are escaped.
func TestLogLines(t *testing.T) {
	for _, c := range []struct{ name, line, shown string }{
		{"plain", "a\tb\n", "a\tb\n"},
		{"colours", "a \x1b[1;38:5:9mred\x1b[m b\n", "a \x1b[1;38:5:9mred\x1b[m b\x1b[0m\n"},
		{"colours without a reset", "\x1b[8mhidden\r\n", "\x1b[8mhidden\x1b[0m\n"},
		{"cursor movement", "\x1b[2A\x1b[32mok\x1b[K\n", "\\x1b[2A\x1b[32mok\\x1b[K\x1b[0m\n"},
		{"incomplete sequence", "a\x1b[31\n", "a\\x1b[31\n"},
		{"a link", "\x1b]8;;http://x\x1b\\here\n", `\x1b]8;;http://x\x1b\here` + "\n"},
	} {
		var terminal, piped bytes.Buffer
		if err := WriteLog(&terminalWriter{w: &terminal}, []byte(c.line)); err != nil {
			t.Fatal(err)
		}
		if err := WriteLog(&piped, []byte(c.line)); err != nil {
			t.Fatal(err)
		}
		if terminal.String() != c.shown {
			t.Errorf("%s: the terminal received %q, want %q", c.name, terminal.String(), c.shown)
		}
		if piped.String() != c.line {
			t.Errorf("%s: the pipe received %q, want %q", c.name, piped.String(), c.line)
		}
	}
}

// Line breaks and tabs in a name do not create extra rows or columns.
func TestRowEscapesSeparators(t *testing.T) {
	var b bytes.Buffer
	Row(&b, "r1", "a\nr2\tfailed\xff", time.March, "")
	if want := "r1\ta\\nr2\\tfailed\\xff\tMarch\t-\n"; b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}
