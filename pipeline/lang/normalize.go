package lang

import (
	"bytes"
	"encoding/binary"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// NormalizeSource undoes the changes that editors and copy-and-paste make to a .dsl file. It converts UTF-16 to
// UTF-8, removes a byte order mark, replaces the no-break spaces of web pages with plain spaces, and converts
// CR-only line endings to line feeds.
func NormalizeSource(src []byte) string {
	text := DecodeText(src)
	if !strings.Contains(text, "\n") {
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	return strings.NewReplacer("\u00a0", " ", "\u202f", " ", "\u2007", " ").Replace(text)
}

// DecodeText removes a byte order mark, and converts the text if that mark is one of UTF-16.
func DecodeText(src []byte) string {
	text := string(src)
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(src, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case bytes.HasPrefix(src, []byte("\xfe\xff")):
		order = binary.BigEndian
	}
	if order != nil && len(src)%2 == 0 {
		units := make([]uint16, len(src)/2)
		for i := range units {
			units[i] = order.Uint16(src[2*i:])
		}
		text = string(utf16.Decode(units))
	}
	return strings.TrimPrefix(text, "\ufeff")
}

// curlyQuoteLen returns the length in bytes of the typographic quote at the start of s, or 0 if there is none. Word
// processors and email clients substitute these quotes for ".
func curlyQuoteLen(s string) int {
	if s == "" || s[0] < utf8.RuneSelf {
		return 0
	}
	for _, q := range []string{"“", "”", "„", "‟", "«", "»"} {
		if strings.HasPrefix(s, q) {
			return len(q)
		}
	}
	return 0
}

// curlyQuotedString scans a string in typographic quotes and stores it as if it had plain quotes.
func (s *scanner) curlyQuotedString() (Value, bool) {
	v := Value{Kind: ValueString, Pos: s.pos()}
	n := curlyQuoteLen(s.src[s.off:])
	v.Pos.Col += n - 1 // Value.At expects the text to start one byte after Pos
	from := s.off + n
	for s.off = from; !s.eof() && s.src[s.off] != '\n' && s.src[s.off] != '"'; s.off++ {
		if n = curlyQuoteLen(s.src[s.off:]); n > 0 {
			break
		}
	}
	if s.eof() || s.src[s.off] == '\n' {
		s.diags.Add(CodeString, v.Pos, s.off-from, "string is missing its closing quote").WithHint(`use plain quotes: "text"`)
		return v, false
	}
	v.Text = s.src[from:s.off]
	v.raw = `"` + strings.ReplaceAll(v.Text, `\`, `\\`) + `"`
	s.off += max(n, 1)
	return v, true
}
