package aggregate

import (
	"math"
	"math/big"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// argument is a value that states take of each row.
type argument struct {
	node  *expr.Node
	value func() eval.Value
	// sum names the exact sum that takes it. An overflow then fails the run, because a sum without the row would be wrong.
	sum string
}

// stateSpec makes a state. Calls that need the same one share it, as sum(x) and mean(x) do.
type stateSpec struct {
	name string
	args []int
	make func() state
}

// output makes a column with a row for each group of a table, which is null where there is no result. It may use buf.
type output func(t *table, buf *vector.Vector) (*vector.Vector, error)

func (g *Grouping) argument(n *expr.Node) int {
	if at := slices.IndexFunc(g.args, func(a argument) bool { return a.node.Equal(n) }); at >= 0 {
		return at
	}
	operator.Mark(g.reads, g.In(0), n)
	g.args = append(g.args, argument{node: n, value: func() eval.Value { return g.Compiler(g.In(0)).Value(n, true) }})
	return len(g.args) - 1
}

func (g *Grouping) state(name string, make func() state, args ...int) int {
	if at := slices.IndexFunc(g.states[g.shared:], func(s stateSpec) bool { return s.name == name && slices.Equal(s.args, args) }); at >= 0 {
		return g.shared + at
	}
	g.states = append(g.states, stateSpec{name, args, make})
	return len(g.states) - 1
}

// counter returns the state that counts the rows in which some arguments all have a value.
func (g *Grouping) counter(args ...int) int {
	args = slices.DeleteFunc(slices.Clone(args), func(a int) bool { return !g.args[a].node.Nullable })
	return g.state("count", func() state { return &count{} }, args...)
}

// Call adds the next column of the output.
func (g *Grouping) Call(call expr.Aggregate) {
	field := &plan.Field{}
	if len(g.outputs) < len(g.Out()) {
		field = &g.Out()[len(g.outputs)]
	}
	g.outputs = append(g.outputs, g.output(call, field))
}

func (g *Grouping) output(call expr.Aggregate, field *plan.Field) output {
	if call.Arg == nil {
		return resultOf(g.counter())
	}
	if exact := call.Value(); call.Func == "mean" && exact.Kind != expr.Float {
		return g.exactMean(g.argument(exact), exact.Scale)
	}
	x, kind := g.argument(call.Arg), vector.TypeOf(call.Arg.PlanType()).Kind
	switch call.Func {
	case "count":
		return resultOf(g.counter(x))
	case "min", "max":
		return resultOf(g.state(call.Func, func() state { return &extreme{kind: kind, greatest: call.Func == "max"} }, x))
	case "first", "last":
		return resultOf(g.state(call.Func, func() state { return &pick{kind: kind, last: call.Func == "last"} }, x))
	case "count_distinct":
		return bagResult(g.state("distinct", func() state { return newBag(kind, distinctValues) }, x), (*bag).counts)
	case "list":
		element := call.Arg.Kind
		return bagResult(g.state("list", func() state { return newBag(kind, orderedValues) }, x), func(b *bag, out *vector.Vector) { b.lists(out, element) })
	case "percentile":
		return bagResult(g.state("values", func() state { return newBag(kind, allValues) }, x), func(b *bag, out *vector.Vector) { b.percentiles(out, call.Part) })
	case "stddev":
		return g.deviation(x)
	case "corr":
		return g.correlation(x, g.argument(call.Other))
	}
	if call.Exact() {
		return g.exactSum(x, field)
	}
	sum, n := g.floatSum(x), g.counter(x)
	return floatResult(n, 1, func(t *table, group int, n int64) float64 {
		if call.Func == "sum" {
			n = 1
		}
		return t.states[sum].(*floatSum).total(group) / float64(n)
	})
}

// resultOf returns the output of a state that holds its result.
func resultOf(state int) output {
	return func(t *table, _ *vector.Vector) (*vector.Vector, error) { return t.states[state].save(nil)[0], nil }
}

func bagResult(state int, result func(*bag, *vector.Vector)) output {
	return func(t *table, out *vector.Vector) (*vector.Vector, error) {
		result(t.states[state].(*bag), out)
		return out, nil
	}
}

// floatResult returns the output of a function for the groups that have at least so many values.
func floatResult(counter int, least int64, f func(t *table, group int, n int64) float64) output {
	return func(t *table, out *vector.Vector) (*vector.Vector, error) {
		out.Reset(vector.Float, t.keys.Len())
		for group, n := range t.states[counter].(*count).N {
			if n < least {
				out.SetNull(group)
			} else {
				out.N[group] = vector.FloatWord(f(t, group, n))
			}
		}
		return out, nil
	}
}

func (g *Grouping) intSum(x int) int { return g.state("sum", func() state { return &intSum{} }, x) }

func (g *Grouping) floatSum(x int) int { return g.state("sum", func() state { return &floatSum{} }, x) }

func (g *Grouping) products(x, y int) int {
	return g.state("products", func() state { return &productSum{} }, x, y)
}

func (g *Grouping) exactSum(x int, field *plan.Field) output {
	if g.args[x].sum == "" {
		g.args[x].sum = field.Name
	}
	sum, counter := g.intSum(x), -1
	if g.args[x].node.Nullable {
		counter = g.counter(x)
	}
	return func(t *table, out *vector.Vector) (*vector.Vector, error) {
		s := t.states[sum].(*intSum)
		if s.overflow || !eval.Fits(&s.Vector, field.Type) {
			return nil, sumTooLarge(field.Name)
		}
		if counter < 0 {
			return &s.Vector, nil
		}
		out.Reset(vector.Int, 0)
		out.Append(&s.Vector, nil)
		for group, n := range t.states[counter].(*count).N {
			if n == 0 {
				out.SetNull(group)
			}
		}
		return out, nil
	}
}

func sumTooLarge(column string) error {
	return errs.E(errs.Invalid, "", "%s: the sum does not fit 64 bits, or the digits of a decimal", column).
		WithHint("sum(decimal(x, 0)) has 38 digits, unless a later block takes only 18; sum(float(x)) has no limit and keeps about 16 digits")
}

// exactMean divides the exact sum of integers or decimals.
func (g *Grouping) exactMean(x, scale int) output {
	sum, unit := g.intSum(x), ops.Power(scale)
	rough := math.Pow10(scale)
	mean := floatResult(g.counter(x), 1, func(t *table, group int, n int64) float64 {
		const exact = 1 << 53
		s := t.states[sum].(*intSum)
		if w := s.N[group]; s.High(group) == 0 && w > -exact && w < exact && float64(n)*rough < exact {
			return float64(w) / (float64(n) * rough)
		}
		return ops.Quotient(s.Big(new(big.Int), group), new(big.Int).Mul(unit, big.NewInt(n)))
	})
	return func(t *table, out *vector.Vector) (*vector.Vector, error) {
		if t.states[sum].(*intSum).overflow {
			return nil, sumTooLarge("mean")
		}
		return mean(t, out)
	}
}

// moment returns what makes n·Σxy − Σx·Σy of a group exactly, or nil if a value was not finite.
func (g *Grouping) moment(x, y int) func(t *table, group int, n int64) *big.Float {
	sumX, sumY, products := g.floatSum(x), g.floatSum(y), g.products(x, y)
	return func(t *table, group int, n int64) *big.Float {
		a, b := t.states[sumX].(*floatSum).exact(group), t.states[sumY].(*floatSum).exact(group)
		if a == nil || b == nil {
			return nil
		}
		p := t.states[products].(*productSum).exact(group)
		return p.Sub(p.Mul(p, new(big.Float).SetInt64(n)), a.Mul(a, b))
	}
}

func rounded() *big.Float { return new(big.Float).SetPrec(64) }

// root returns the square root of a number that may be beyond the range of floats.
func root(x *big.Float) float64 {
	exponent := x.MantExp(x)
	f, _ := x.Float64()
	return math.Ldexp(math.Sqrt(math.Ldexp(f, exponent&1)), exponent>>1)
}

func (g *Grouping) deviation(x int) output {
	moment := g.moment(x, x)
	return floatResult(g.counter(x), 2, func(t *table, group int, n int64) float64 {
		m := moment(t, group, n)
		if m == nil {
			return math.NaN()
		}
		return root(rounded().Quo(m, big.NewFloat(float64(n)*float64(n-1))))
	})
}

// correlation is Pearson's. Its arguments are null in the same rows.
func (g *Grouping) correlation(x, y int) output {
	both, first, second := g.moment(x, y), g.moment(x, x), g.moment(y, y)
	all := floatResult(g.counter(x), 2, func(t *table, group int, n int64) float64 {
		a, b := first(t, group, n), second(t, group, n)
		if a == nil || b == nil || a.Sign() == 0 || b.Sign() == 0 {
			return math.NaN()
		}
		c := both(t, group, n)
		return math.Copysign(root(rounded().Quo(rounded().Mul(c, c), rounded().Mul(a, b))), float64(c.Sign()))
	})
	return func(t *table, buf *vector.Vector) (*vector.Vector, error) {
		out, err := all(t, buf)
		for group, f := range out.Floats() {
			if math.IsNaN(f) { // a column that does not vary has no correlation
				out.SetNull(group)
			}
		}
		return out, err
	}
}
