package jsonl

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/sdk"
)

// syntaxError says why a line is no JSON.
type syntaxError struct {
	at  int // byte of the line
	why string
}

// Error says where, too.
func (e *syntaxError) Error() string { return fmt.Sprintf("invalid JSON at byte %d: %s", e.at, e.why) }

// Unwrap returns what all lines with the same mistake have in common.
func (e *syntaxError) Unwrap() error { return errors.New("invalid JSON: " + e.why) }

// ErrNaN is the error of a value that Python writes for a missing number.
var ErrNaN = errors.New(`NaN is no JSON; if it stands for a missing value, add null="NaN" to @source`)

// Scanner walks the lines of a chunk. It is sticky within a line: after an error every
// method does nothing until NextLine. One goroutine uses it.
type Scanner struct {
	t     *Table
	b     []byte
	p     int
	line  int // start of the current line
	base  int64
	slab  *sdk.Slab
	key   []byte
	buf   []byte // unescaped text
	half  bool   // the unescaped text has half of a character
	buf2  []byte // unescaped key
	list  []byte // the list that Nested reads
	first bool
	err   error

	// The keys of the first lines of the chunk, in their order: most lines have the same.
	order  []keyText
	nth    int // key of the line
	misses int // keys of the chunk that were others than expected

	// The last keys of a chunk whose lines have them in any order, by their first bytes. Those that begin a
	// line stand apart: no comma comes before them.
	recent [2][recentKeys]keyText

	// Behind the last key of an object, b is the value that the file's folder gives to a column. These are the chunk and the
	// place in it meanwhile; nil: b is the chunk.
	chunk []byte
	back  int
	added int // columns that were given to the line

	others []other // keys that are no column's name, in the order of their first appearance
	known  map[string]int
	at     int // the one of others that is expected next
}

// keyText is a key with all that stands between the value before it and its own, as in the chunk. Words are
// compared, because a call for each key would take as long as reading it does.
type keyText struct {
	text, key   []byte
	first, last uint64
	mask        uint64 // of first, where the text is shorter
}

// Keys that are expected to come again.
const (
	maxOrder  = 256 // of a line
	maxMisses = 64  // in a chunk; then its keys are taken to have no order

	recentBits = 6
	recentKeys = 1 << recentBits
)

func newKeyText(text, key []byte) keyText {
	k := keyText{text: text, key: key, mask: ^uint64(0)}
	if len(text) < 8 {
		var word [8]byte
		copy(word[:], text)
		k.first, k.mask = binary.LittleEndian.Uint64(word[:]), 1<<(8*len(text))-1
		return k
	}
	k.first, k.last = binary.LittleEndian.Uint64(text), binary.LittleEndian.Uint64(text[len(text)-8:])
	return k
}

// begins reports whether b begins with the text. It may say no near the end of a chunk.
func (k *keyText) begins(b []byte) bool {
	n := len(k.text)
	if len(b) < n || len(b) < 8 || binary.LittleEndian.Uint64(b)&k.mask != k.first {
		return false
	}
	return n <= 8 || binary.LittleEndian.Uint64(b[n-8:]) == k.last && (n <= 16 || bytes.Equal(b[8:n-8], k.text[8:n-8]))
}

// recentKey is where recent has a key whose text begins as b, which is at least 8 bytes long.
func (s *Scanner) recentKey(b []byte, first bool) *keyText {
	at := binary.LittleEndian.Uint64(b) * 0x9e3779b97f4a7c15 >> (64 - recentBits) // Fibonacci hashing
	if first {
		return &s.recent[0][at]
	}
	return &s.recent[1][at]
}

// NewScanner makes a scanner of the lines of a file. Without a Table every value may be
// missing.
func NewScanner(t *Table) *Scanner {
	if t == nil {
		t = &Table{}
	}
	return &Scanner{t: t}
}

// Reset starts on a chunk whose first byte has the offset base in the source. Strings
// are made in slab.
func (s *Scanner) Reset(data []byte, base int64, slab *sdk.Slab) {
	s.b, s.p, s.base, s.slab, s.err = data, 0, base, slab, nil
	if s.misses >= maxMisses {
		clear(s.recent[0][:])
		clear(s.recent[1][:])
	}
	s.order, s.misses, s.chunk = s.order[:0], 0, nil
}

// NextLine moves to the next line that is not blank and past its opening brace.
func (s *Scanner) NextLine() bool {
	for s.p < len(s.b) {
		switch s.b[s.p] {
		case '\n', ' ', '\t', '\r', 0x1e: // RFC 7464 begins each record with 0x1e
			s.p++
			continue
		}
		s.line = s.p
		s.err = nil
		s.first = true
		s.at, s.nth = 0, 0
		if s.b[s.p] != '{' {
			s.fail("the line does not start with {")
		} else {
			s.p++
		}
		return true
	}
	return false
}

// Origin returns the place of the current line. Its length is final after EndLine.
func (s *Scanner) Origin() sdk.Origin {
	return sdk.Origin{Offset: s.base + int64(s.line), Pos: uint32(s.line)}
}

func (s *Scanner) fail(why string) {
	if s.err == nil {
		s.err = &syntaxError{s.p - s.line, why}
	}
}

func (s *Scanner) failUTF8() {
	if s.err == nil {
		s.err = text.Undecoded(s.t.Reading.Encoding)
	}
}

func (s *Scanner) failField(err error) {
	if s.err == nil {
		s.err = &sdk.RowError{Field: string(s.key), Err: err}
	}
}

func (s *Scanner) space() {
	for s.p < len(s.b) {
		switch s.b[s.p] {
		case ' ', '\t', '\r':
			s.p++
		default:
			return
		}
	}
}

// Pos is how many bytes of the chunk were read.
func (s *Scanner) Pos() int { return s.p }

// Key returns the current key, valid until the next NextKey.
func (s *Scanner) Key() []byte { return s.key }

// NextKey moves to the next key and past its colon. It returns false at the end of the
// object or after an error.
func (s *Scanner) NextKey() bool {
	if s.err != nil {
		return false
	}
	if s.nth < len(s.order) && s.misses < maxMisses {
		k := &s.order[s.nth]
		s.nth++
		if k.begins(s.b[s.p:]) {
			s.take(k)
			return true
		}
		if s.p < len(s.b) && s.b[s.p] != '}' {
			s.misses++
		}
	} else if s.misses >= maxMisses && len(s.b)-s.p >= 8 {
		if k := s.recentKey(s.b[s.p:], s.first); k.text != nil && k.begins(s.b[s.p:]) {
			s.take(k)
			return true
		}
	}
	return s.nextKey()
}

// take moves past a key that was expected.
func (s *Scanner) take(k *keyText) {
	s.first = false
	s.key = k.key
	if s.p += len(k.text); s.p < len(s.b) && s.b[s.p] <= ' ' {
		s.space()
	}
}

// nextKey is NextKey of a key that was not expected.
func (s *Scanner) nextKey() bool {
	if s.chunk != nil {
		return s.nextGiven()
	}
	from, first := s.p, s.first
	s.space()
	if s.p < len(s.b) && s.b[s.p] == '}' && s.first {
		s.p++
		return s.nextGiven()
	}
	if !s.first {
		switch {
		case s.p < len(s.b) && s.b[s.p] == ',':
			s.p++
			s.space()
		case s.p < len(s.b) && s.b[s.p] == '}':
			s.p++
			return s.nextGiven()
		default:
			s.fail("expected , or }")
			return false
		}
	}
	s.first = false
	if s.p >= len(s.b) || s.b[s.p] != '"' {
		s.fail("expected a key")
		return false
	}
	key, plain := s.quoted(&s.buf2)
	if s.err != nil {
		return false
	}
	s.key = key
	if s.p < len(s.b) && s.b[s.p] == ':' {
		s.p++
	} else if s.space(); s.p < len(s.b) && s.b[s.p] == ':' {
		s.p++
	} else {
		s.fail("expected :")
		return false
	}
	if s.p < len(s.b) && s.b[s.p] <= ' ' {
		s.space()
	}
	switch {
	case s.misses >= maxMisses:
		if plain && s.p-from >= 8 {
			*s.recentKey(s.b[from:], first) = newKeyText(s.b[from:s.p], key)
		}
	case s.nth == len(s.order) && s.nth < maxOrder && first == (s.nth == 0): // Only the first text may lack its comma.
		k := keyText{first: 1} // of a key with escapes: no text begins so, because the mask is 0
		if plain {
			k = newKeyText(s.b[from:s.p], key)
		}
		s.order = append(s.order, k)
		s.nth++
	}
	return true
}

// plainText returns how many bytes at the start of b need no look: ASCII, and neither control
// characters nor '"' nor '\\'. It may return less, because it takes eight at a time: a byte of
// a word is found by the carry of a subtraction, which can be wrong only above a byte that is
// right (H. S. Warren, Hacker's Delight, 6-1).
func plainText(b []byte) int {
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	n := 0
	for ; len(b)-n >= 8; n += 8 {
		w := binary.LittleEndian.Uint64(b[n:])
		quote, slash := w^'"'*ones, w^'\\'*ones
		found := (w-' '*ones)&^w | (quote-ones)&^quote | (slash-ones)&^slash | w
		if found &= tops; found != 0 {
			return n + bits.TrailingZeros64(found)/8
		}
	}
	return n
}

// quoted reads the string that starts at p. The result aliases the chunk where it has no
// escapes (plain), else *buf.
func (s *Scanner) quoted(buf *[]byte) (b []byte, plain bool) {
	start := s.p + 1
	ascii := true
	for i := start + plainText(s.b[start:]); i < len(s.b); i++ {
		switch c := s.b[i]; {
		case c == '"':
			s.p = i + 1
			if !ascii && !utf8.Valid(s.b[start:i]) {
				s.failUTF8()
			}
			return s.b[start:i], true
		case c == '\\':
			return s.escaped(start, i, buf), false
		case c < ' ':
			s.p = i
			s.fail("control character in text")
			return nil, false
		case c >= utf8.RuneSelf:
			ascii = false
		}
	}
	s.p = len(s.b)
	s.fail("text does not end")
	return nil, false
}

func (s *Scanner) escaped(start, i int, buf *[]byte) []byte {
	out := append((*buf)[:0], s.b[start:i]...)
	s.half = false
	defer func() { *buf = out }()
	for i < len(s.b) {
		c := s.b[i]
		switch {
		case c == '"':
			s.p = i + 1
			if !utf8.Valid(s.b[start:i]) {
				s.failUTF8()
			}
			return out
		case c < ' ':
			s.p = i
			s.fail("control character in text")
			return nil
		case c != '\\':
			out = append(out, c)
			i++
		case i+1 >= len(s.b):
			i++
		default:
			i++
			switch e := s.b[i]; e {
			case '"', '\\', '/':
				out = append(out, e)
			case 'b':
				out = append(out, '\b')
			case 'f':
				out = append(out, '\f')
			case 'n':
				out = append(out, '\n')
			case 'r':
				out = append(out, '\r')
			case 't':
				out = append(out, '\t')
			case 'u':
				r, ok := hex4(s.b, i+1)
				if !ok {
					s.p = i
					s.fail("invalid \\u escape")
					return nil
				}
				i += 4
				if utf16.IsSurrogate(r) {
					low, ok := rune(0), false
					if i+2 < len(s.b) && s.b[i+1] == '\\' && s.b[i+2] == 'u' {
						low, ok = hex4(s.b, i+3)
					}
					if pair := utf16.DecodeRune(r, low); ok && pair != utf8.RuneError {
						r = pair
						i += 6
					} else {
						r, s.half = utf8.RuneError, true
					}
				}
				out = utf8.AppendRune(out, r)
			default:
				s.p = i
				s.fail("invalid escape")
				return nil
			}
			i++
		}
	}
	s.p = len(s.b)
	s.fail("text does not end")
	return nil
}

func hex4(b []byte, i int) (rune, bool) {
	if i+4 > len(b) {
		return 0, false
	}
	var r rune
	for _, c := range b[i : i+4] {
		switch {
		case '0' <= c && c <= '9':
			c -= '0'
		case 'a' <= c && c <= 'f':
			c -= 'a' - 10
		case 'A' <= c && c <= 'F':
			c -= 'A' - 10
		default:
			return 0, false
		}
		r = r<<4 | rune(c)
	}
	return r, true
}

// maxDepth bounds the nesting of values that are skipped.
const maxDepth = 1000

// Raw returns the text of a value of any type, nil for null and after an error.
func (s *Scanner) Raw() []byte {
	s.space()
	at := s.p
	if s.err != nil || s.null() {
		return nil
	}
	if s.Skip(); s.err != nil {
		return nil
	}
	return s.b[at:s.p]
}

// Skip checks and skips one value of any type.
func (s *Scanner) Skip() { s.skip(0) }

func (s *Scanner) skip(depth int) {
	if s.err != nil {
		return
	}
	s.space()
	if s.p >= len(s.b) {
		s.fail("value is missing")
		return
	}
	switch c := s.b[s.p]; {
	case c == '"':
		s.quoted(&s.buf)
	case c == '-' || c-'0' <= 9:
		if !text.IsNumber(s.number()) {
			s.fail("malformed number")
		}
	case c == '{' || c == '[':
		s.nested(c, depth)
	default:
		for _, lit := range [...]string{"true", "false", "null"} {
			if bytes.HasPrefix(s.b[s.p:], []byte(lit)) {
				s.p += len(lit)
				return
			}
		}
		s.fail("invalid value")
	}
}

func (s *Scanner) nested(open byte, depth int) {
	if depth >= maxDepth {
		s.fail("nested too deep")
		return
	}
	end := byte('}')
	if open == '[' {
		end = ']'
	}
	s.p++
	s.space()
	if s.p < len(s.b) && s.b[s.p] == end {
		s.p++
		return
	}
	for s.err == nil {
		if open == '{' {
			s.space()
			if s.p >= len(s.b) || s.b[s.p] != '"' {
				s.fail("expected a key")
				return
			}
			s.quoted(&s.buf)
			s.space()
			if s.err != nil || s.p >= len(s.b) || s.b[s.p] != ':' {
				s.fail("expected :")
				return
			}
			s.p++
		}
		s.skip(depth + 1)
		s.space()
		switch {
		case s.err != nil:
		case s.p < len(s.b) && s.b[s.p] == ',':
			s.p++
		case s.p < len(s.b) && s.b[s.p] == end:
			s.p++
			return
		default:
			s.fail("expected , or the end")
		}
	}
}

// EndLine checks that nothing but space follows the object and moves behind the line. It
// returns the line's length without its line end and the first error of the line; a
// *sdk.RowError names the field.
func (s *Scanner) EndLine() (length uint32, err error) {
	s.leaveGiven()
	if s.err == nil {
		s.space()
		if s.p < len(s.b) && s.b[s.p] == ',' { // a line that was cut out of an array
			s.p++
			s.space()
		}
		if s.p < len(s.b) && s.b[s.p] != '\n' && !(s.t.joined && s.b[s.p] == '{') {
			s.fail("something follows the object")
		}
	}
	if s.err != nil { // p may be anywhere in the line or, in unterminated text, behind it
		s.p = len(s.b)
		if i := bytes.IndexByte(s.b[s.line:], '\n'); i >= 0 {
			s.p = s.line + i
		}
		if n := objectEnd(s.b[s.line:s.p]); s.t.joined && n > 0 {
			s.p = s.line + n
		}
	}
	end := s.p
	if s.p < len(s.b) && s.b[s.p] != '{' {
		s.p++
	}
	for end > s.line && (s.b[end-1] == '\r' || s.b[end-1] == ' ' || s.b[end-1] == '\t') {
		end--
	}
	return uint32(end - s.line), s.err
}

// Finish ends the line that was read into the last row of b: it refuses the row if the
// line was bad or lacks a value. seen has a bit for each of the first 64 columns that had
// one, more those of the rest.
func Finish[T any](s *Scanner, b *sdk.Batch[T], seen uint64, more []uint64) {
	n, err := s.EndLine()
	b.Origins[len(b.Origins)-1].Len = n
	if err != nil {
		field := ""
		if re, ok := errors.AsType[*sdk.RowError](err); ok {
			field, err = re.Field, re.Err
		}
		b.RejectLast(sdk.KindDecode, "", field, err)
		return
	}
	for i, must := range s.t.must {
		if i > 0 {
			seen = more[i-1]
		}
		if missing := must &^ seen; missing != 0 {
			c := &s.t.Columns[i*64+bits.TrailingZeros64(missing)]
			b.RejectLast(sdk.KindContract, c.Missing, c.Name, nil)
			return
		}
	}
}
