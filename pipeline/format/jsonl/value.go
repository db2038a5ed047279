package jsonl

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format"
)

// consumeNull consumes a null and reports whether there was one. Python writes NaN for a missing number, although
// NaN is not valid JSON. So NaN counts as null if the source lists it as a null marker.
func (s *Scanner) consumeNull() bool {
	if s.p >= len(s.b) || s.b[s.p] != 'n' && s.b[s.p] != 'N' {
		return s.p < len(s.b) && s.b[s.p] == '{' && s.consumeNullDocument()
	}
	if bytes.HasPrefix(s.b[s.p:], []byte("null")) {
		s.p += 4
		return true
	}
	if bytes.HasPrefix(s.b[s.p:], []byte("NaN")) {
		if s.t.isNull([]byte("NaN")) {
			s.p += 3
			return true
		}
		s.failField(ErrNaN)
		return false
	}
	s.fail("invalid value")
	return false
}

// number returns the bytes of the number that starts at p.
func (s *Scanner) number() []byte {
	start := s.p
	for s.p < len(s.b) {
		c := s.b[s.p]
		if c-'0' > 9 && c != '-' && c != '+' && c != '.' && c != 'e' && c != 'E' {
			break
		}
		s.p++
	}
	return s.b[start:s.p]
}

// failType skips a value that is not of the wanted type. If the value is well-formed, it records a type error for
// the field.
func (s *Scanner) failType(want string) {
	if s.err != nil {
		return
	}
	start := s.p
	s.Skip()
	if s.err == nil {
		v := s.b[start:s.p]
		if len(v) > 32 {
			v = v[:32]
		}
		s.failField(fmt.Errorf("%s: %w", v, errors.New("not "+want)))
	}
}

// errUnpairedSurrogate is the error for a UTF-16 surrogate escape without its partner (RFC 8259, 8.2).
const errUnpairedSurrogate = format.Malformed(`the string has an unpaired surrogate escape, such as \ud83d; the program that wrote it truncated the string in the middle of a character`)

// String reads a string into v. It returns false for null and after an error.
func (s *Scanner) String(v *string) bool {
	b, ok := s.Text()
	if ok {
		*v = s.slab.String(b)
	}
	return ok
}

// Text is like String, but does not copy. The bytes are valid until the next call.
func (s *Scanner) Text() ([]byte, bool) {
	if s.err != nil || s.p >= len(s.b) || s.b[s.p] != '"' {
		if s.err != nil || s.consumeNull() {
			return nil, false
		}
		if start := s.p; s.p < len(s.b) && (s.b[start] == '-' || s.b[start]-'0' <= 9) {
			if n := s.number(); text.IsNumber(n) { // keep the digits as written, for example in a postcode
				return n, true
			}
			s.p = start
		}
		s.failType("text")
		return nil, false
	}
	b, plain := s.readString(&s.buf)
	if !plain && s.unpairedSurrogate {
		s.failField(errUnpairedSurrogate)
	}
	if s.err != nil || s.t.textNulls != nil && contains(s.t.textNulls, b) {
		return nil, false
	}
	return b, true
}

// numeric returns the bytes of a number, which may be quoted. Protobuf quotes 64-bit integers, and CSV-to-JSON
// converters quote all numbers.
func (s *Scanner) numeric() (b []byte, ok bool) {
	if s.err != nil || s.consumeNull() {
		return nil, false
	}
	if s.p < len(s.b) && s.b[s.p] == '"' {
		start := s.p
		b, _ := s.readString(&s.buf)
		b = bytes.TrimSpace(b)
		switch {
		case s.err != nil || s.t.isNull(b):
			return nil, false
		case text.IsNumber(b):
			return b, true
		}
		s.p = start
	}
	if s.p >= len(s.b) || s.b[s.p] != '-' && s.b[s.p]-'0' > 9 {
		s.failType("a number")
		return nil, false
	}
	return s.number(), true
}

// Int64 reads a signed integer of the given bit size.
func (s *Scanner) Int64(v *int64, bits int) bool {
	if s.err == nil {
		if n, used := text.ScanInt(s.b[s.p:]); used > 0 && n == n<<(64-bits)>>(64-bits) {
			s.p += used
			*v = n
			return true
		}
	}
	b, ok := s.numeric()
	if !ok {
		return false
	}
	n, err := text.Int(trimZeroFraction(b), bits)
	if err != nil {
		s.badNumber(b, err)
		return false
	}
	*v = n
	return true
}

// Uint64 reads an unsigned integer of the given bit size.
func (s *Scanner) Uint64(v *uint64, bits int) bool {
	b, ok := s.numeric()
	if !ok {
		return false
	}
	n, err := text.Uint(trimZeroFraction(b), bits)
	if err != nil {
		s.badNumber(b, err)
		return false
	}
	*v = n
	return true
}

// Float64 reads a number. If bits is 32, it rounds the number to float32 precision.
func (s *Scanner) Float64(v *float64, bits int) bool {
	if s.err == nil && bits == 64 {
		if f, used := text.ScanFloat(s.b[s.p:]); used > 0 && (s.t.Sampled == nil || text.PreservesDigits(s.b[s.p:s.p+used], f)) {
			s.p += used
			*v = f
			return true
		}
	}
	b, ok := s.numeric()
	if !ok {
		return false
	}
	n, err := text.Float(b, bits)
	if err == nil && s.t.Sampled != nil && !text.PreservesDigits(b, n) {
		err = text.ErrRounded
	}
	if err != nil {
		s.badNumber(b, err)
		return false
	}
	*v = n
	return true
}

// trimZeroFraction removes an all-zero fraction. pandas writes 12 as 12.0 if the column has a missing value.
func trimZeroFraction(b []byte) []byte {
	if i := bytes.IndexByte(b, '.'); i > 0 && i+1 < len(b) && len(bytes.Trim(b[i+1:], "0")) == 0 {
		return b[:i]
	}
	return b
}

func (s *Scanner) badNumber(b []byte, err error) {
	if !text.IsNumber(b) {
		s.fail("malformed number")
		return
	}
	if errors.Is(err, text.ErrSyntax) {
		err = errors.New("not an integer of the field's type")
	}
	s.failField(fmt.Errorf("%s: %w", b, err))
}

// Decimal reads a number as an integer in units of 10^-scale.
func Decimal[T ~int64](s *Scanner, v *T, scale int) bool {
	b, ok := s.numeric()
	if !ok {
		return false
	}
	n, err := text.Decimal(b, scale)
	if err != nil {
		s.badNumber(b, err)
		return false
	}
	*v = T(n)
	return true
}

// Bool reads true or false, or a string or number that text.Bool accepts.
func (s *Scanner) Bool(v *bool) bool {
	switch {
	case s.err != nil || s.consumeNull():
		return false
	case bytes.HasPrefix(s.b[s.p:], []byte("true")):
		s.p += 4
		*v = true
		return true
	case bytes.HasPrefix(s.b[s.p:], []byte("false")):
		s.p += 5
		*v = false
		return true
	case s.p < len(s.b) && s.b[s.p] == '"':
		b, _ := s.readString(&s.buf)
		if s.err != nil || s.t.isNull(b) {
			return false
		}
		t, err := text.Bool(b)
		if err != nil {
			s.failField(fmt.Errorf("%q: %w", b, err))
			return false
		}
		*v = t
		return true
	case s.p < len(s.b) && s.b[s.p]-'0' <= 1: // MySQL writes booleans as 0 and 1
		start := s.p
		if t, err := text.Bool(s.number()); err == nil {
			*v = t
			return true
		}
		s.p = start
	}
	s.failType("true or false")
	return false
}

func (s *Scanner) textValue(want string) ([]byte, bool) {
	if s.err != nil || s.consumeNull() {
		return nil, false
	}
	if s.p >= len(s.b) || s.b[s.p] != '"' {
		s.failType(want)
		return nil, false
	}
	b, _ := s.readString(&s.buf)
	return b, s.err == nil && !s.t.isNull(b)
}

// Epoch reads a Unix timestamp in one of the units of text.Epoch.
func (s *Scanner) Epoch(v *time.Time, unit string) bool {
	b, ok := s.numeric()
	if !ok {
		return false
	}
	t, err := text.Epoch(b, unit)
	if err != nil {
		s.failField(fmt.Errorf("%s: %w", b, err))
		return false
	}
	*v = t
	return true
}

// Time reads a string as a timestamp in the given layout, or in ISO 8601 if layout is "".
func (s *Scanner) Time(v *time.Time, layout string) bool {
	b, ok := s.textValue("a quoted timestamp; for a Unix timestamp, set epoch= in the contract")
	if !ok {
		return false
	}
	t, err := text.TimeOrInfinity(bytes.TrimSpace(b), layout)
	if err != nil {
		s.failField(fmt.Errorf("%q: %w", b, err))
		return false
	}
	*v = t
	return true
}

// Duration reads a string as a duration, using text.Duration.
func (s *Scanner) Duration(v *time.Duration) bool {
	b, ok := s.textValue("a duration")
	if !ok {
		return false
	}
	d, err := text.Duration(bytes.TrimSpace(b))
	if err != nil {
		s.failField(fmt.Errorf("%q: %w", b, err))
		return false
	}
	*v = d
	return true
}
