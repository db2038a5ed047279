package jsonl

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
)

// WideDecimal is like Decimal, for numbers of up to 38 digits.
func (s *Scanner) WideDecimal(scale int) (plan.Wide, bool) {
	b, ok := s.numeric()
	if !ok {
		return plan.Wide{}, false
	}
	n, err := text.WideDecimal(b, scale)
	if err != nil {
		s.badNumber(b, err)
	}
	return n, err == nil
}
