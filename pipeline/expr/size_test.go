package expr

import (
	"errors"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

// An expression that would overflow the parser's stack is rejected at the position where it exceeds the limit. An
// expression that is merely long is accepted.
func TestSize(t *testing.T) {
	fields := []plan.Field{{Name: "n", Type: "int64"}, {Name: "b", Type: "bool"}}
	nested := func(n int) string { return strings.Repeat("(", n) + "n > 1" + strings.Repeat(")", n) }
	for name, tc := range map[string]struct {
		src  string
		from int // position of the error, or -1 if the expression is valid
	}{
		"brackets":              {nested(MaxDepth), -1},
		"too many brackets":     {nested(5_000_000), MaxDepth},
		"too many lists":        {"n in " + strings.Repeat("[", 5_000_000), 5 + MaxDepth},
		"too many operators":    {strings.Repeat("!", 5_000_000) + "b", MaxParts},
		"brackets in text":      {`"` + strings.Repeat("(", 5_000_000) + `" == ""`, -1},
		"brackets in a row":     {"n > 1" + strings.Repeat(" or (b)", 4000), -1},
		"a long list":           {"n in [1" + strings.Repeat(",1", 9000) + "]", -1},
		"brackets of a call":    {strings.Repeat("abs(", 5_000_000), 4*MaxDepth + 3},
		"right-associative ops": {"n" + strings.Repeat("**n", 5_000_000), 1 + 3*MaxParts},
	} {
		_, err := Parse(tc.src, fields, nil)
		posErr, _ := errors.AsType[*PositionError](err)
		if tc.from < 0 && err != nil || tc.from >= 0 && (posErr == nil || posErr.From != tc.from) {
			t.Errorf("%s: Parse() = %.200v at %+v, want error position %d (-1 means no error)", name, err, posErr, tc.from)
		}
	}
}
