package csv

import (
	"errors"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
)

// WideDecimal is like Decimal, for numbers of up to 38 digits.
func (s *Scanner) WideDecimal(b []byte, scale int) (plan.Wide, bool) {
	n, err := text.WideDecimal(s.number(b), scale)
	if errors.Is(err, text.ErrSyntax) {
		err = s.t.numberError(b, err, "not a number")
	}
	return n, err == nil || s.failValue(b, err)
}
