package jsonl

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk"
)

// syntaxError describes why a line is not valid JSON.
type syntaxError struct {
	offset int // byte offset in the line
	reason string
}

// Error returns the message, including the offset.
func (e *syntaxError) Error() string {
	return fmt.Sprintf("invalid JSON at byte %d: %s", e.offset, e.reason)
}

// Unwrap returns the error without the offset, so that it is the same for all lines with the same mistake.
func (e *syntaxError) Unwrap() error { return errors.New("invalid JSON: " + e.reason) }

// ErrNaN is the error for an unquoted NaN, which Python writes for a missing number.
var ErrNaN = errors.New(`NaN is not valid JSON; if it means a missing value, add null="NaN" to @source`)

// Scanner iterates over the lines of a chunk. Errors are sticky within a line: after an error, every method does
// nothing until NextLine. A Scanner is not safe for concurrent use.
type Scanner struct {
	t                 *Table
	b                 []byte
	p                 int
	lineStart         int // start of the current line
	base              int64
	slab              *sdk.Slab
	key               []byte
	buf               []byte // unescaped text
	unpairedSurrogate bool   // the unescaped text has an unpaired surrogate
	keyBuf            []byte // unescaped key
	list              []byte // the list that Nested is reading
	atFirstKey        bool
	err               error

	// keyOrder caches the keys of the chunk's first lines in sequence, because most lines have the same keys in the
	// same order.
	keyOrder []keyText
	keyIndex int // index of the next key in the line
	misses   int // number of keys in this chunk that differed from the expected key

	// keyCache caches keys by their first bytes, for chunks whose lines have no fixed key order. The first key of a
	// line is cached separately, because no comma precedes it.
	keyCache [2][recentKeys]keyText

	// After the last key of an object, b temporarily points to a partition value. chunk and chunkPos save the chunk
	// and the position in it during that time. chunk is nil while b is the chunk.
	chunk           []byte
	chunkPos        int
	partitionsAdded int // number of partition columns added to the current line

	unmatched      []unmatchedKey // keys that are not an exact column name, in order of first appearance
	unmatchedIndex map[string]int
	nextUnmatched  int // index in unmatched of the key that is expected next

	spaces int // counts the white space that has been skipped between tokens
}

// keyText is a key together with all bytes between the previous value and its own value, exactly as in the chunk. It
// is compared as 64-bit words, because a function call per key would cost as much as parsing the key.
type keyText struct {
	text, key   []byte
	first, last uint64
	mask        uint64 // mask for first, if text is shorter than 8 bytes
}

// Limits of the key caches.
const (
	maxOrder  = 256 // keys per line
	maxMisses = 64  // misses per chunk; after this many, the keys are assumed to have no fixed order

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

// isPrefixOf reports whether b starts with k.text. It may return a false negative near the end of a chunk.
func (k *keyText) isPrefixOf(b []byte) bool {
	n := len(k.text)
	if len(b) < n || len(b) < 8 || binary.LittleEndian.Uint64(b)&k.mask != k.first {
		return false
	}
	return n <= 8 || binary.LittleEndian.Uint64(b[n-8:]) == k.last && (n <= 16 || bytes.Equal(b[8:n-8], k.text[8:n-8]))
}

// recentKey returns the slot in s.keyCache for the key text at the start of b, which must be at least 8 bytes long.
func (s *Scanner) recentKey(b []byte, first bool) *keyText {
	slot := binary.LittleEndian.Uint64(b) * 0x9e3779b97f4a7c15 >> (64 - recentBits) // Fibonacci hashing
	if first {
		return &s.keyCache[0][slot]
	}
	return &s.keyCache[1][slot]
}

// NewScanner returns a scanner for the lines of a file. If t is nil, every value is optional.
func NewScanner(t *Table) *Scanner {
	if t == nil {
		t = &Table{}
	}
	return &Scanner{t: t}
}

// Reset starts reading a chunk. base is the offset of its first byte in the source. Strings are allocated in slab.
func (s *Scanner) Reset(data []byte, base int64, slab *sdk.Slab) {
	s.b, s.p, s.base, s.slab, s.err = data, 0, base, slab, nil
	if s.misses >= maxMisses {
		clear(s.keyCache[0][:])
		clear(s.keyCache[1][:])
	}
	s.keyOrder, s.misses, s.chunk = s.keyOrder[:0], 0, nil
}

// NextLine advances to the next non-blank line and past its opening brace.
func (s *Scanner) NextLine() bool {
	for s.p < len(s.b) {
		switch s.b[s.p] {
		case '\n', ' ', '\t', '\r', 0x1e: // RFC 7464 starts each record with 0x1e
			s.p++
			continue
		}
		s.lineStart = s.p
		s.err = nil
		s.atFirstKey = true
		s.nextUnmatched, s.keyIndex = 0, 0
		if s.b[s.p] != '{' {
			s.fail("the line does not start with {")
		} else {
			s.p++
		}
		return true
	}
	return false
}

// Origin returns the position of the current line. The length is not known until EndLine.
func (s *Scanner) Origin() sdk.Origin {
	return sdk.Origin{Offset: s.base + int64(s.lineStart), Pos: uint32(s.lineStart)}
}

func (s *Scanner) fail(reason string) {
	if s.err == nil {
		s.err = &syntaxError{s.p - s.lineStart, reason}
	}
}

func (s *Scanner) failUTF8() {
	if s.err == nil {
		s.err = text.EncodingError(s.t.ReadOptions.Encoding)
	}
}

func (s *Scanner) failField(err error) {
	if s.err == nil {
		s.err = &sdk.RowError{Field: string(s.key), Err: err}
	}
}

func (s *Scanner) skipSpace() {
	for s.p < len(s.b) {
		switch s.b[s.p] {
		case ' ', '\t', '\r':
			s.p, s.spaces = s.p+1, s.spaces+1
		default:
			return
		}
	}
}

// Pos returns the number of bytes of the chunk that have been read.
func (s *Scanner) Pos() int { return s.p }

// Key returns the current key, valid until the next NextKey.
func (s *Scanner) Key() []byte { return s.key }

// NextKey advances to the next key and past its colon. It returns false at the end of the object or after an error.
func (s *Scanner) NextKey() bool {
	if s.err != nil {
		return false
	}
	if s.keyIndex < len(s.keyOrder) && s.misses < maxMisses {
		k := &s.keyOrder[s.keyIndex]
		s.keyIndex++
		if k.isPrefixOf(s.b[s.p:]) {
			s.consumeKey(k)
			return true
		}
		if s.p < len(s.b) && s.b[s.p] != '}' {
			s.misses++
		}
	} else if s.misses >= maxMisses && len(s.b)-s.p >= 8 {
		if k := s.recentKey(s.b[s.p:], s.atFirstKey); k.text != nil && k.isPrefixOf(s.b[s.p:]) {
			s.consumeKey(k)
			return true
		}
	}
	return s.parseKey()
}

// consumeKey advances past a key that matched a cache entry.
func (s *Scanner) consumeKey(k *keyText) {
	s.atFirstKey = false
	s.key = k.key
	if s.p += len(k.text); s.p < len(s.b) && s.b[s.p] <= ' ' {
		s.skipSpace()
	}
}

// parseKey is the slow path of NextKey, for a key that is not cached.
func (s *Scanner) parseKey() bool {
	if s.chunk != nil {
		return s.nextPartitionKey()
	}
	from, first := s.p, s.atFirstKey
	s.skipSpace()
	if s.p < len(s.b) && s.b[s.p] == '}' && s.atFirstKey {
		s.p++
		return s.nextPartitionKey()
	}
	if !s.atFirstKey {
		switch {
		case s.p < len(s.b) && s.b[s.p] == ',':
			s.p++
			s.skipSpace()
		case s.p < len(s.b) && s.b[s.p] == '}':
			s.p++
			return s.nextPartitionKey()
		default:
			s.fail("expected , or }")
			return false
		}
	}
	s.atFirstKey = false
	if s.p >= len(s.b) || s.b[s.p] != '"' {
		s.fail("expected a key")
		return false
	}
	key, plain := s.readString(&s.keyBuf)
	if s.err != nil {
		return false
	}
	s.key = key
	if s.p < len(s.b) && s.b[s.p] == ':' {
		s.p++
	} else if s.skipSpace(); s.p < len(s.b) && s.b[s.p] == ':' {
		s.p++
	} else {
		s.fail("expected :")
		return false
	}
	if s.p < len(s.b) && s.b[s.p] <= ' ' {
		s.skipSpace()
	}
	switch {
	case s.misses >= maxMisses:
		if plain && s.p-from >= 8 {
			*s.recentKey(s.b[from:], first) = newKeyText(s.b[from:s.p], key)
		}
	case s.keyIndex == len(s.keyOrder) && s.keyIndex < maxOrder && first == (s.keyIndex == 0): // Only the first entry may lack a leading comma.
		k := keyText{first: 1} // placeholder for a key with escapes; it never matches, because its mask is 0
		if plain {
			k = newKeyText(s.b[from:s.p], key)
		}
		s.keyOrder = append(s.keyOrder, k)
		s.keyIndex++
	}
	return true
}

// readString reads the string that starts at p. If the string has no escapes, plain is true and the result aliases
// the chunk. Otherwise the result aliases *buf.
func (s *Scanner) readString(buf *[]byte) (b []byte, plain bool) {
	start := s.p + 1
	ascii := true
	for i := start + rawjson.PlainPrefixLen(s.b[start:]); i < len(s.b); i++ {
		switch c := s.b[i]; {
		case c == '"':
			s.p = i + 1
			if !ascii && !utf8.Valid(s.b[start:i]) {
				s.failUTF8()
			}
			return s.b[start:i], true
		case c == '\\':
			return s.readEscaped(start, i, buf), false
		case c < ' ':
			s.p = i
			s.fail("control character in string")
			return nil, false
		case c >= utf8.RuneSelf:
			ascii = false
		}
	}
	s.p = len(s.b)
	s.fail("unterminated string")
	return nil, false
}

func (s *Scanner) readEscaped(start, i int, buf *[]byte) []byte {
	out := append((*buf)[:0], s.b[start:i]...)
	s.unpairedSurrogate = false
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
			s.fail("control character in string")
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
						r, s.unpairedSurrogate = utf8.RuneError, true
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
	s.fail("unterminated string")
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

// maxDepth limits the nesting depth of skipped values.
const maxDepth = 1000

// Raw returns the JSON text of a value of any type. It returns nil for null and after an error.
func (s *Scanner) Raw() []byte {
	s.skipSpace()
	start := s.p
	if s.err != nil || s.consumeNull() {
		return nil
	}
	s.Skip()
	if s.err != nil {
		return nil
	}
	return s.b[start:s.p]
}

// Skip validates and skips one value of any type.
func (s *Scanner) Skip() { s.skip(0) }

func (s *Scanner) skip(depth int) {
	if s.err != nil {
		return
	}
	s.skipSpace()
	if s.p >= len(s.b) {
		s.fail("value is missing")
		return
	}
	switch c := s.b[s.p]; {
	case c == '"':
		s.readString(&s.buf)
	case c == '-' || c-'0' <= 9:
		if !text.IsNumber(s.number()) {
			s.fail("malformed number")
		}
	case c == '{' || c == '[':
		s.skipNested(c, depth)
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

func (s *Scanner) skipNested(open byte, depth int) {
	if depth >= maxDepth {
		s.fail("nested too deeply")
		return
	}
	end := byte('}')
	if open == '[' {
		end = ']'
	}
	s.p++
	s.skipSpace()
	if s.p < len(s.b) && s.b[s.p] == end {
		s.p++
		return
	}
	for s.err == nil {
		if open == '{' {
			s.skipSpace()
			if s.p >= len(s.b) || s.b[s.p] != '"' {
				s.fail("expected a key")
				return
			}
			s.readString(&s.buf)
			s.skipSpace()
			if s.err != nil || s.p >= len(s.b) || s.b[s.p] != ':' {
				s.fail("expected :")
				return
			}
			s.p++
		}
		s.skip(depth + 1)
		s.skipSpace()
		switch {
		case s.err != nil:
		case s.p < len(s.b) && s.b[s.p] == ',':
			s.p++
		case s.p < len(s.b) && s.b[s.p] == end:
			s.p++
			return
		default:
			s.fail("expected , or a closing bracket")
		}
	}
}

// EndLine checks that only white space follows the object, and advances past the line. It returns the line's length
// without the line ending, and the line's first error. If the error is a *sdk.RowError, it identifies the field.
func (s *Scanner) EndLine() (length uint32, err error) {
	s.restoreChunk()
	if s.err == nil {
		s.skipSpace()
		if s.p < len(s.b) && s.b[s.p] == ',' { // a line that was copied from an array
			s.p++
			s.skipSpace()
		}
		if s.p < len(s.b) && s.b[s.p] != '\n' && !(s.t.concatenated && s.b[s.p] == '{') {
			s.fail("unexpected data after the object")
		}
	}
	if s.err != nil { // p may be anywhere in the line, or past it after an unterminated string
		s.p = len(s.b)
		if i := bytes.IndexByte(s.b[s.lineStart:], '\n'); i >= 0 {
			s.p = s.lineStart + i
		}
		if n := objectEnd(s.b[s.lineStart:s.p]); s.t.concatenated && n > 0 {
			s.p = s.lineStart + n
		}
	}
	end := s.p
	if s.p < len(s.b) && s.b[s.p] != '{' {
		s.p++
	}
	for end > s.lineStart && (s.b[end-1] == '\r' || s.b[end-1] == ' ' || s.b[end-1] == '\t') {
		end--
	}
	return uint32(end - s.lineStart), s.err
}

// Finish completes the line that was read into the last row of b. It rejects the row if the line is bad or a
// required value is missing. seen has a bit for each of the first 64 columns that had a value, and seenOverflow has
// the bits for the remaining columns.
func Finish[T any](s *Scanner, b *sdk.Batch[T], seen uint64, seenOverflow []uint64) {
	n, err := s.EndLine()
	b.Origins[len(b.Origins)-1].Len = n
	if err != nil {
		err = s.preferSyntaxError(err, n)
		field := ""
		if re, ok := errors.AsType[*sdk.RowError](err); ok {
			field, err = re.Field, re.Err
		}
		b.RejectLast(sdk.KindDecode, "", field, err)
		return
	}
	for i, requiredBits := range s.t.required {
		if i > 0 {
			seen = seenOverflow[i-1]
		}
		if missing := requiredBits &^ seen; missing != 0 {
			c := &s.t.Columns[i*64+bits.TrailingZeros64(missing)]
			b.RejectLast(sdk.KindContract, c.MissingRule, c.Name, nil)
			return
		}
	}
}
