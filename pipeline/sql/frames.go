package sql

import (
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// addFrame adds the frame of a window to a call.
func (e *exprBinder) addFrame(c *callBuilder, w *syntax.Window) {
	if w.Frame == nil {
		return
	}
	c.addOption(w.Frame.Unit, "["+e.frameBound(c, w, w.Frame.Start)+", "+e.frameBound(c, w, w.Frame.End)+"]")
	if w.Frame.Exclude != "" {
		c.addOption("exclude", w.Frame.Exclude)
	}
}

func (e *exprBinder) frameBound(c *callBuilder, w *syntax.Window, b syntax.Bound) string {
	preceding := b.Kind == syntax.Preceding
	switch {
	case b.Kind == syntax.CurrentRow:
		return "current"
	case b.Distance == nil:
		return "unbounded"
	case w.Frame.Unit != "range":
		return map[bool]string{true: "-"}[preceding] + "(" + c.placeholder(rowOffset(e.bind(b.Distance))) + ")"
	case len(w.OrderBy) != 1:
		fail(w.Pos(), "use ROWS or GROUPS", "RANGE with an offset needs exactly one value in ORDER BY")
	}
	return "(" + c.placeholder(e.rangeBound(w.OrderBy[0].Value, b.Distance, preceding != w.OrderBy[0].Descending)) + ")"
}

// wholeNumber converts a number of rows or groups to an integer.
func wholeNumber(what string, s *logical.Expr) *logical.Expr {
	if logical.IsInteger(s.Type) {
		return s
	}
	if !logical.OrInt(s.Type).IsNumber() {
		mismatch(s.At, what, s)
	}
	return cast(s.At, s, types.Int64)
}

func rowOffset(s *logical.Expr) *logical.Expr {
	if s = wholeNumber("the offset of a frame", s); s.Op == logical.OpNumber && s.Literal[0] != '-' {
		return s
	}
	return callAs(s.At, "$check_row_offset", types.Int64, s)
}

// rangeBound returns the value of the sort key at which a frame starts or ends.
func (e *exprBinder) rangeBound(key, distance syntax.Expr, subtract bool) *logical.Expr {
	at, value, operator, wrongSide := distance.Pos(), e.bind(key), "+", "<"
	if value.Type == types.Time { // A frame does not wrap around at midnight.
		value = retyped(value, types.Duration)
		key = &bound{key, value}
		distance = &bound{distance, cast(at, e.bind(distance), types.Duration)}
	}
	if logical.NeedsKernels(value.Type) {
		refuse(at, "order by epoch(x)", "RANGE with an offset over %s", typeName(value.Type))
	}
	if subtract {
		operator, wrongSide = "-", ">"
	}
	if _, isText := syntax.LiteralText(distance, syntax.String); isText && value.Type.HasDate() { // as in '1 day' PRECEDING
		distance = &syntax.Cast{At: syntax.At(at), X: distance, Type: &syntax.Type{At: syntax.At(at), Name: "interval"}}
	}
	limit := settle(e.operator(at, operator, key, distance))
	isWrong := compare(at, wrongSide, limit, value)
	if v, ok := intervalLiteral(distance); ok && v.Months >= 0 && v.Rest >= 0 || smallInteger(distance) > 0 {
		return limit
	}
	return callAs(at, "$check_range_bound", limit.Type, isWrong, value, limit)
}
