package sql

import (
	"strings"

	pg "github.com/sqlc-dev/oliphant"

	"github.com/runink/runink/pipeline/expr"
)

// The parser's bits for a frame. Each bit for the end of the frame is twice that for its start.
const (
	frameExplicit       = 0x1
	frameRows           = 0x4
	frameGroups         = 0x8
	frameFromCurrent    = 0x200
	frameFromPreceding  = 0x800
	frameExcludeCurrent = 0x8000
	frameExcludeGroup   = 0x10000
	frameExcludeTies    = 0x20000
)

const negativeOffset = `fail("the offset of a frame must not be negative or null")`

// addFrame adds the frame of a window to a call.
func (e *exprBinder) addFrame(c *callBuilder, w *pg.WindowDef, order []ordering) {
	bits := w.FrameOptions
	if bits&frameExplicit == 0 {
		return
	}
	unit := map[int32]string{frameRows: "rows", frameGroups: "groups", 0: "range"}[bits&(frameRows|frameGroups)]
	ends := []string{"unbounded", "unbounded"}
	for i, distance := range []*pg.Node{w.StartOffset, w.EndOffset} {
		switch preceding := bits&(frameFromPreceding<<i) != 0; {
		case bits&(frameFromCurrent<<i) != 0:
			ends[i] = "current"
		case distance == nil:
		case unit != "range":
			ends[i] = map[bool]string{true: "-"}[preceding] + "(" + c.placeholder(rowOffset(e.bind(distance))) + ")"
		case len(order) != 1:
			fail(w.Location, "use ROWS or GROUPS", "RANGE with an offset needs exactly one value in ORDER BY")
		default:
			ends[i] = "(" + c.placeholder(e.rangeBound(w.OrderClause[0].GetSortBy().Node, distance, preceding != order[0].descending)) + ")"
		}
	}
	c.addOption(unit, "["+strings.Join(ends, ", ")+"]")
	excluded := map[int32]string{frameExcludeCurrent: "current", frameExcludeGroup: "group", frameExcludeTies: "ties"}
	if rows := excluded[bits&(frameExcludeCurrent|frameExcludeGroup|frameExcludeTies)]; rows != "" {
		c.addOption("exclude", rows)
	}
}

// wholeNumber converts a number of rows or groups to an integer.
func wholeNumber(what string, s *scalar) *scalar {
	if s.typ.kind() == expr.Int {
		return s
	}
	if !s.typ.orInt().isNumber() {
		mismatch(s.at, what, s)
	}
	return cast(s.at, s, intType)
}

func rowOffset(s *scalar) *scalar {
	if s = wholeNumber("the offset of a frame", s); s.op == opNumber && s.literal[0] != '-' {
		return s
	}
	return call(s.at, "the offset of a frame", "(((({0} ?? -1) >= 0) or "+negativeOffset+") ? {0} : 0)", s)
}

// rangeBound returns the value of the sort key at which a frame starts or ends.
func (e *exprBinder) rangeBound(key, distance *pg.Node, subtract bool) *scalar {
	at, value, operator, wrongSide := positionOf(distance), e.bind(key), "+", "<"
	if subtract {
		operator, wrongSide = "-", ">"
	}
	if value.typ.kind() == expr.Time && distance.GetAConst().GetSval() != nil { // as in '1 day' PRECEDING
		distance = &pg.Node{Node: &pg.Node_TypeCast{TypeCast: &pg.TypeCast{Arg: distance, Location: at, TypeName: &pg.TypeName{Names: []*pg.Node{pg.MakeStrNode("interval")}, Location: at}}}}
	}
	bound := e.bind(pg.MakeAExprNode(pg.A_Expr_Kind_AEXPR_OP, []*pg.Node{pg.MakeStrNode(operator)}, key, distance, at))
	isWrong := compare(at, wrongSide, bound, value)
	if v, ok := intervalLiteral(distance); ok && v.months >= 0 && v.rest >= 0 || distance.GetAConst().GetIval().GetIval() > 0 {
		return bound
	}
	return call(at, "the offset of a frame", "((not ({0} ?? ({1} != nil)) or "+negativeOffset+") ? {2} : nil)", isWrong, value, bound)
}
