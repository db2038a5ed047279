package dynamic

import (
	"math"
	"strings"
	"time"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/sdk"
)

// scope is what a closure sees: a row, and the place for the first error.
type scope struct {
	row Row
	err error
}

// A closure of each kind. One worker uses it.
type (
	boolFn  = func(*scope) bool
	intFn   = func(*scope) int64
	floatFn = func(*scope) float64
	textFn  = func(*scope) string
	timeFn  = func(*scope) time.Time
	durFn   = func(*scope) time.Duration
)

// compiler turns nodes into closures over the rows of a schema.
type compiler struct {
	s   *schema
	env *engine.Env
}

func (c *compiler) field(n *expr.Node) (i int, null string) {
	if n.Nullable {
		return c.s.find(n.Name), n.Name
	}
	return c.s.find(n.Name), ""
}

// value makes a closure that stores the node's value into a field of type typ. A null is an
// error of the row unless the field is nullable.
func (c *compiler) value(n *expr.Node, typ string, nullable bool) func(*scope, *Value) {
	bits, unsigned := bitsOf(typ), strings.HasPrefix(typ, "uint")
	kind, _ := expr.KindOf(typ)
	switch n.Kind {
	case expr.Bool:
		return store(c, n, nullable, func(_ *scope, v *Value, x bool) { v.setBool(x) })
	case expr.Int:
		switch {
		case kind == expr.Float:
			return store(c, n, nullable, func(_ *scope, v *Value, x int64) { v.setFloat(float64(x)) })
		case unsigned:
			return store(c, n, nullable, func(s *scope, v *Value, x int64) { v.N = ops.FitUint(&s.err, x, bits) })
		}
		return store(c, n, nullable, func(s *scope, v *Value, x int64) { v.N = uint64(ops.FitInt(&s.err, x, bits)) })
	case expr.Float:
		if bits == 32 {
			return store(c, n, nullable, func(_ *scope, v *Value, x float64) { v.setFloat(float64(float32(x))) })
		}
		return store(c, n, nullable, func(_ *scope, v *Value, x float64) { v.setFloat(x) })
	case expr.Decimal:
		return store(c, n, nullable, func(s *scope, v *Value, x int64) { v.N = uint64(ops.FitDecimal(&s.err, x)) })
	case expr.JSON:
		return store(c, n, nullable, func(_ *scope, v *Value, x sdk.JSON) { v.S = string(x) })
	case expr.String:
		return store(c, n, nullable, func(_ *scope, v *Value, x string) { v.S = x })
	case expr.Time:
		return store(c, n, nullable, func(_ *scope, v *Value, x time.Time) { v.setTime(x) })
	}
	return store(c, n, nullable, func(_ *scope, v *Value, x time.Duration) { v.N = uint64(x) })
}

func store[T any](c *compiler, n *expr.Node, nullable bool, set func(*scope, *Value, T)) func(*scope, *Value) {
	if !nullable || !n.Nullable {
		f := get[T](c, n)
		return func(s *scope, v *Value) {
			v.Null = false
			set(s, v, f(s))
		}
	}
	f := optional[T](c, n)
	return func(s *scope, v *Value) {
		x, ok := f(s)
		if v.Null = !ok; ok {
			set(s, v, x)
		}
	}
}

func (c *compiler) bool(n *expr.Node) boolFn {
	switch n.Op {
	case expr.OpField:
		i, null := c.field(n)
		return func(s *scope) bool {
			if s.row[i].Null {
				ops.Null(&s.err, null)
			}
			return s.row[i].bool()
		}
	case expr.OpParam:
		v := engine.ParamOf[bool](c.env, n.Name)
		return func(*scope) bool { return v }
	case expr.OpConst:
		v := n.Bool
		return func(*scope) bool { return v }
	case expr.OpNot:
		a := c.bool(n.Args[0])
		return func(s *scope) bool { return !a(s) }
	case expr.OpAnd:
		a, b := c.bool(n.Args[0]), c.bool(n.Args[1])
		return func(s *scope) bool { return a(s) && b(s) }
	case expr.OpOr:
		a, b := c.bool(n.Args[0]), c.bool(n.Args[1])
		return func(s *scope) bool { return a(s) || b(s) }
	case expr.OpIf:
		return choose(c, n, c.bool)
	case expr.OpIsNull:
		return c.isNull(n.Args[0])
	case expr.OpMatch:
		re, a := ops.MustMatcher(n.Text), c.text(n.Args[0])
		return func(s *scope) bool { return re.MatchString(a(s)) }
	case expr.OpIn:
		return c.in(n)
	case expr.OpElse, expr.OpNull, expr.OpCall:
		return strict[bool](c, n)
	}
	return c.compare(n)
}

func (c *compiler) compare(n *expr.Node) boolFn {
	l, r := n.Args[0], n.Args[1]
	switch l.Kind {
	case expr.Int, expr.Decimal:
		return compareWith(n.Op, c.int(l), c.int(r))
	case expr.JSON:
		return compareWith(n.Op, c.json(l), c.json(r))
	case expr.Float:
		return compareWith(n.Op, c.float(l), c.float(r))
	case expr.String:
		return compareWith(n.Op, c.text(l), c.text(r))
	case expr.Duration:
		return compareWith(n.Op, c.dur(l), c.dur(r))
	case expr.Time:
		a, b := c.time(l), c.time(r)
		zero := func(*scope) int { return 0 }
		return compareWith(n.Op, func(s *scope) int { return a(s).Compare(b(s)) }, zero)
	}
	a, b := c.bool(l), c.bool(r)
	if n.Op == expr.OpEq {
		return func(s *scope) bool { return a(s) == b(s) }
	}
	return func(s *scope) bool { return a(s) != b(s) }
}

func compareWith[T int | int64 | float64 | string | sdk.JSON | time.Duration](op expr.Op, a, b func(*scope) T) boolFn {
	switch op {
	case expr.OpEq:
		return func(s *scope) bool { return a(s) == b(s) }
	case expr.OpNe:
		return func(s *scope) bool { return a(s) != b(s) }
	case expr.OpLt:
		return func(s *scope) bool { return a(s) < b(s) }
	case expr.OpLe:
		return func(s *scope) bool { return a(s) <= b(s) }
	case expr.OpGt:
		return func(s *scope) bool { return a(s) > b(s) }
	}
	return func(s *scope) bool { return a(s) >= b(s) }
}

func choose[T any](c *compiler, n *expr.Node, compile func(*expr.Node) func(*scope) T) func(*scope) T {
	cond, a, b := c.bool(n.Args[0]), compile(n.Args[1]), compile(n.Args[2])
	return func(s *scope) T {
		if cond(s) {
			return a(s)
		}
		return b(s)
	}
}

func (c *compiler) in(n *expr.Node) boolFn {
	var alts []boolFn
	for _, e := range n.Args[1:] {
		alts = append(alts, c.compareOrBool(n.Args[0], e))
	}
	return func(s *scope) bool {
		for _, f := range alts {
			if f(s) {
				return true
			}
		}
		return false
	}
}

func (c *compiler) compareOrBool(l, r *expr.Node) boolFn {
	return c.compare(&expr.Node{Op: expr.OpEq, Kind: expr.Bool, Args: []*expr.Node{l, r}})
}

func (c *compiler) int(n *expr.Node) intFn {
	switch n.Op {
	case expr.OpField:
		i, null := c.field(n)
		get := reader[int64](n)
		if null == "" && n.Type != "uint" && n.Type != "uint64" {
			return func(s *scope) int64 { return int64(s.row[i].N) }
		}
		return func(s *scope) int64 {
			if s.row[i].Null {
				ops.Null(&s.err, null)
				return 0
			}
			return get(s, &s.row[i])
		}
	case expr.OpParam:
		v := engine.ParamOf[int64](c.env, n.Name)
		return func(*scope) int64 { return v }
	case expr.OpConst:
		v := n.Int
		return func(*scope) int64 { return v }
	case expr.OpScale:
		a, factor := c.int(n.Args[0]), n.Int
		return func(s *scope) int64 { return ops.MulInt(&s.err, a(s), factor) }
	case expr.OpNeg:
		a := c.int(n.Args[0])
		return func(s *scope) int64 { return ops.NegInt(&s.err, a(s)) }
	case expr.OpIf:
		return choose(c, n, c.int)
	case expr.OpElse, expr.OpNull, expr.OpCall:
		return strict[int64](c, n)
	}
	a, b := c.int(n.Args[0]), c.int(n.Args[1])
	switch n.Op {
	case expr.OpAdd:
		return func(s *scope) int64 { return ops.AddInt(&s.err, a(s), b(s)) }
	case expr.OpSub:
		return func(s *scope) int64 { return ops.SubInt(&s.err, a(s), b(s)) }
	case expr.OpMul:
		return func(s *scope) int64 { return ops.MulInt(&s.err, a(s), b(s)) }
	}
	return func(s *scope) int64 { return ops.ModInt(&s.err, a(s), b(s)) }
}

func (c *compiler) float(n *expr.Node) floatFn {
	switch n.Op {
	case expr.OpField:
		i, null := c.field(n)
		return func(s *scope) float64 {
			if s.row[i].Null {
				ops.Null(&s.err, null)
				return 0
			}
			return s.row[i].float()
		}
	case expr.OpParam:
		v := engine.ParamOf[float64](c.env, n.Name)
		return func(*scope) float64 { return v }
	case expr.OpConst:
		v := n.Float
		return func(*scope) float64 { return v }
	case expr.OpFloat:
		a, unit := c.int(n.Args[0]), float64(n.Args[0].Unit())
		if unit != 1 {
			return func(s *scope) float64 { return float64(a(s)) / unit }
		}
		return func(s *scope) float64 { return float64(a(s)) }
	case expr.OpNeg:
		a := c.float(n.Args[0])
		return func(s *scope) float64 { return -a(s) }
	case expr.OpIf:
		return choose(c, n, c.float)
	case expr.OpElse, expr.OpNull, expr.OpCall:
		return strict[float64](c, n)
	}
	a, b := c.float(n.Args[0]), c.float(n.Args[1])
	switch n.Op {
	case expr.OpAdd:
		return func(s *scope) float64 { return a(s) + b(s) }
	case expr.OpSub:
		return func(s *scope) float64 { return a(s) - b(s) }
	case expr.OpMul:
		return func(s *scope) float64 { return a(s) * b(s) }
	case expr.OpDiv:
		return func(s *scope) float64 { return a(s) / b(s) }
	}
	return func(s *scope) float64 { return math.Pow(a(s), b(s)) }
}

func (c *compiler) text(n *expr.Node) textFn {
	switch n.Op {
	case expr.OpField:
		i, null := c.field(n)
		return func(s *scope) string {
			if s.row[i].Null {
				ops.Null(&s.err, null)
				return ""
			}
			return s.row[i].S
		}
	case expr.OpParam:
		v := engine.ParamOf[string](c.env, n.Name)
		return func(*scope) string { return v }
	case expr.OpConst:
		v := n.Text
		return func(*scope) string { return v }
	case expr.OpIf:
		return choose(c, n, c.text)
	case expr.OpAdd:
		a, b := c.text(n.Args[0]), c.text(n.Args[1])
		return func(s *scope) string { return a(s) + b(s) }
	}
	return strict[string](c, n)
}

func (c *compiler) json(n *expr.Node) func(*scope) sdk.JSON {
	switch n.Op {
	case expr.OpField:
		i, null := c.field(n)
		return func(s *scope) sdk.JSON {
			if s.row[i].Null {
				ops.Null(&s.err, null)
				return ""
			}
			return sdk.JSON(s.row[i].S)
		}
	case expr.OpIf:
		return choose(c, n, c.json)
	}
	return strict[sdk.JSON](c, n)
}

func (c *compiler) time(n *expr.Node) timeFn {
	switch n.Op {
	case expr.OpField:
		i, null := c.field(n)
		return func(s *scope) time.Time {
			if s.row[i].Null {
				ops.Null(&s.err, null)
				return time.Time{}
			}
			return s.row[i].time()
		}
	case expr.OpParam:
		v := engine.ParamOf[time.Time](c.env, n.Name)
		return func(*scope) time.Time { return v }
	case expr.OpIf:
		return choose(c, n, c.time)
	case expr.OpConst:
		v := n.Time
		return func(*scope) time.Time { return v }
	case expr.OpElse, expr.OpNull, expr.OpCall:
		return strict[time.Time](c, n)
	}
	a, b := c.time(n.Args[0]), c.dur(n.Args[1])
	if n.Op == expr.OpSub {
		return func(s *scope) time.Time { return a(s).Add(-b(s)) }
	}
	return func(s *scope) time.Time { return a(s).Add(b(s)) }
}

func (c *compiler) dur(n *expr.Node) durFn {
	switch n.Op {
	case expr.OpField:
		i, null := c.field(n)
		return func(s *scope) time.Duration {
			if s.row[i].Null {
				ops.Null(&s.err, null)
				return 0
			}
			return durationOf(&s.row[i])
		}
	case expr.OpParam:
		v := engine.ParamOf[time.Duration](c.env, n.Name)
		return func(*scope) time.Duration { return v }
	case expr.OpIf:
		return choose(c, n, c.dur)
	case expr.OpConst:
		v := time.Duration(n.Int)
		return func(*scope) time.Duration { return v }
	case expr.OpElse, expr.OpNull, expr.OpCall:
		return strict[time.Duration](c, n)
	case expr.OpMul:
		a, b := c.dur(n.Args[0]), c.float(n.Args[1])
		return func(s *scope) time.Duration { return ops.Scale(&s.err, a(s), b(s)) }
	}
	if n.Args[0].Kind == expr.Time {
		a, b := c.time(n.Args[0]), c.time(n.Args[1])
		return func(s *scope) time.Duration { return a(s).Sub(b(s)) }
	}
	a, b := c.dur(n.Args[0]), c.dur(n.Args[1])
	if n.Op == expr.OpSub {
		return func(s *scope) time.Duration { return time.Duration(ops.SubInt(&s.err, int64(a(s)), int64(b(s)))) }
	}
	return func(s *scope) time.Duration { return time.Duration(ops.AddInt(&s.err, int64(a(s)), int64(b(s)))) }
}
