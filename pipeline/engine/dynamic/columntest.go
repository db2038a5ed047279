package dynamic

import (
	"math"
	"slices"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/sdk"
)

// columnTest is a condition that compares one column with constants, as most quality rules do. One loop counts the rows
// that break it. It saves several calls of closures for each row.
type columnTest struct {
	s          *schema
	at         int // -1 before the first comparison
	nullPasses bool

	low, high           int64    // of a signed integer, both included
	lowFloat, highFloat float64  // the same of a float
	only                []string // nil: any text
	never               []string
	pattern             *ops.Matcher // nil: any text
}

// columnTest returns the test that means the same as a condition, if there is one.
func (s *schema) columnTest(n *expr.Node) (*columnTest, bool) {
	t := &columnTest{s: s, at: -1, low: math.MinInt64, high: math.MaxInt64, lowFloat: math.NaN(), highFloat: math.NaN()}
	if n.Op == expr.OpOr && n.Args[0].Op == expr.OpIsNull && t.reads(n.Args[0].Args[0]) {
		t.nullPasses, n = true, n.Args[1]
	}
	return t, t.add(n)
}

// reads reports whether a node is the test's column.
func (t *columnTest) reads(n *expr.Node) bool {
	if n.Op == expr.OpField && t.at < 0 {
		t.at = t.s.find(n.Name)
	}
	return n.Op == expr.OpField && t.at == t.s.find(n.Name)
}

// add narrows the test by a condition, and reports whether it could. Every condition that it takes fails on null.
func (t *columnTest) add(n *expr.Node) bool {
	negated := n.Op == expr.OpNot
	if negated {
		n = n.Args[0]
	}
	switch {
	case n.Op == expr.OpAnd:
		return !negated && t.add(n.Args[0]) && t.add(n.Args[1])
	case len(n.Args) == 0 || !t.reads(n.Args[0]):
		return false
	case n.Op == expr.OpIsNull:
		return negated
	case n.Op == expr.OpMatch && !negated && t.pattern == nil:
		t.pattern = ops.MustMatcher(n.Text)
		return true
	case len(n.Args) < 2 || slices.ContainsFunc(n.Args[1:], func(c *expr.Node) bool { return c.Op != expr.OpConst || c.Kind != n.Args[0].Kind }):
		return false
	}
	switch f := &t.s.fields[t.at]; {
	case f.kind == expr.String:
		return t.addTexts(n, negated)
	case f.kind == expr.Int && !f.unsigned && !negated:
		return t.addInt(n.Op, n.Args[1].Int)
	case f.kind == expr.Float && !negated:
		return t.addFloat(n.Op, n.Args[1].Float)
	}
	return false
}

func (t *columnTest) addTexts(n *expr.Node, negated bool) bool {
	var texts []string
	for _, c := range n.Args[1:] {
		texts = append(texts, c.Text)
	}
	switch {
	case n.Op != expr.OpIn && n.Op != expr.OpEq && n.Op != expr.OpNe:
		return false
	case negated != (n.Op == expr.OpNe):
		t.never = append(t.never, texts...)
	case t.only == nil:
		t.only = texts
	default:
		return false
	}
	return true
}

func (t *columnTest) addInt(op expr.Op, c int64) bool {
	switch {
	case op == expr.OpGe:
		t.low = max(t.low, c)
	case op == expr.OpLe:
		t.high = min(t.high, c)
	case op == expr.OpGt && c < math.MaxInt64:
		t.low = max(t.low, c+1)
	case op == expr.OpLt && c > math.MinInt64:
		t.high = min(t.high, c-1)
	default:
		return false
	}
	return true
}

// addFloat takes one limit of each side. NaN stands for none.
func (t *columnTest) addFloat(op expr.Op, c float64) bool {
	limit, inward := &t.lowFloat, math.Inf(1)
	if op == expr.OpLe || op == expr.OpLt {
		limit, inward = &t.highFloat, math.Inf(-1)
	} else if op != expr.OpGe && op != expr.OpGt {
		return false
	}
	if !math.IsNaN(*limit) || math.IsNaN(c) || math.IsInf(c, 0) {
		return false
	}
	if *limit = c; op == expr.OpGt || op == expr.OpLt {
		*limit = math.Nextafter(c, inward)
	}
	return true
}

// violations implements engine.Measure.
func (t *columnTest) violations(b engine.Batch, from, to int) int64 {
	rows := b.(*sdk.Batch[Row]).Rows[from:to]
	var broken, nulls int64
	switch at := t.at; {
	case t.only != nil || t.never != nil || t.pattern != nil:
		for _, r := range rows {
			if v := &r[at]; v.Null {
				nulls++
			} else if t.only != nil && !slices.Contains(t.only, v.S) || slices.Contains(t.never, v.S) || t.pattern != nil && !t.pattern.MatchString(v.S) {
				broken++
			}
		}
	case !math.IsNaN(t.lowFloat) || !math.IsNaN(t.highFloat):
		for _, r := range rows {
			if v := &r[at]; v.Null {
				nulls++
			} else if x := v.float(); math.IsNaN(x) || x < t.lowFloat || x > t.highFloat {
				broken++
			}
		}
	default:
		for _, r := range rows {
			if v := &r[at]; v.Null {
				nulls++
			} else if x := int64(v.N); x < t.low || x > t.high {
				broken++
			}
		}
	}
	if t.nullPasses {
		return broken
	}
	return broken + nulls
}
