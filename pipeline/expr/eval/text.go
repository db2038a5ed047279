package eval

import (
	"strings"
	"unicode"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/vector"
)

// textTest compiles a test of a text against a literal, or returns nil if n is another expression.
func (c *Compiler) textTest(n *expr.Node) Test {
	var matches func(string) bool
	switch {
	case n.Op == expr.OpMatch:
		matches = ops.MustMatcher(n.Text).MatchString
	case n.Op != expr.OpCall || len(n.Args) != 2 || n.Args[1].Op != expr.OpConst:
		return nil
	case n.Name == "contains":
		matches = func(s string) bool { return strings.Contains(s, n.Args[1].Text) }
	case n.Name == "startsWith":
		matches = func(s string) bool { return strings.HasPrefix(s, n.Args[1].Text) }
	case n.Name == "endsWith":
		matches = func(s string) bool { return strings.HasSuffix(s, n.Args[1].Text) }
	default:
		return nil
	}
	var out []int32
	text := c.Value(n.Args[0], false)
	return func(s *Scope, rows []int32) []int32 {
		v, k := text(s, rows), 0
		out = vector.Sized(out, len(rows))
		for _, i := range rows {
			out[k] = i
			k += vector.Bit(matches(v.String(int(i))))
		}
		return out[:k]
	}
}

var cases = map[string]int{"lower": unicode.LowerCase, "upper": unicode.UpperCase}

// changeCase evaluates lower or upper without a string for each row.
func changeCase(text Value, to *ops.Case) Value {
	var out vector.Vector
	return func(s *Scope, rows []int32) *vector.Vector {
		v := text(s, rows)
		out.Reset(vector.Text, s.batch.Len)
		clear(out.N)
		for _, i := range rows {
			at := len(out.Data)
			out.Data = to.Append(out.Data, v.Bytes(int(i)))
			out.EndText(int(i), at)
		}
		return &out
	}
}
