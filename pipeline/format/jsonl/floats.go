package jsonl

import (
	"bytes"

	"github.com/runink/runink/internal/types/text"
)

// NonFinite reads a string that text.NonFinite returns. It leaves any other value unread, and returns false.
func (s *Scanner) NonFinite(v *float64) bool {
	rest, isString := bytes.CutPrefix(s.b[s.p:], []byte(`"`))
	if s.err != nil || !isString {
		return false
	}
	name, _, closed := bytes.Cut(rest, []byte(`"`))
	x, err := text.FloatOrNonFinite(name, 64)
	if !closed || err != nil || text.NonFinite(x) == "" {
		return false
	}
	s.p += len(name) + len(`""`)
	*v = x
	return true
}

// Float32 reads a number that was printed from a 32-bit float. It rejects a number that would lose digits.
func (s *Scanner) Float32(v *float64) bool {
	b, ok := s.numeric()
	if !ok {
		return false
	}
	x, err := text.Float(b, 32)
	if err == nil && !text.PreservesSingle(b, x) {
		err = text.ErrRounded
	}
	if err != nil {
		s.badNumber(b, err)
		return false
	}
	*v = x
	return true
}
