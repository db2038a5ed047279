package logical

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/vector"
)

// Constant returns the literal that a plan spells in the given way.
func Constant(spelling string, typ types.Type, at int) *Expr {
	return &Expr{Op: OpConstant, Spelling: spelling, Type: typ, Constant: true, Size: 1, At: at}
}

// IntLiteral returns a constant BIGINT.
func IntLiteral(v int64, at int) *Expr {
	s := Constant(strconv.FormatInt(v, 10), types.Int64, at).With(OpNumber)
	s.Literal = s.Spelling
	if v < 0 {
		s.Spelling = "(" + s.Spelling + ")"
	}
	return s
}

// Quoted returns the spelling of a text.
func Quoted(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r < ' ' || r == '$': // A string must not look like a reference to a parameter.
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return `"` + b.String() + `"`
}

// IsKnownValue reports whether s can be computed before the run.
func IsKnownValue(s *Expr) bool {
	return s.Constant && s.Size <= maxParts && !s.Contains(func(part *Expr) bool { return part.Op == OpParam })
}

// EvaluateWord returns the value of an expression, if it is known and the engine holds it in one word.
func EvaluateWord(s *Expr) (_ int64, ok bool) {
	if !IsKnownValue(s) {
		return 0, false
	}
	n, err := constantNode(s)
	if err != nil {
		return 0, false
	}
	var scope eval.Scope
	v := new(eval.Compiler).Value(n, false)(&scope, scope.Begin(&vector.Batch{Len: 1}))
	return v.N[0], scope.Errors() == nil && v.High(0) == 0
}

func constantNode(s *Expr) (*expr.Node, error) {
	if s.Call == nil {
		return standIn(s)
	}
	return engineCall(s.Call, s.Args, constantNode)
}
