package aggregate

import (
	"fmt"
	"math"
	"math/big"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// argument is an expression that is evaluated for each row and passed to aggregate states.
type argument struct {
	node  *expr.Node
	value func() eval.Value
	// sumColumn is the output column of an exact sum over this argument, or "" if there is no exact sum. If it is
	// set, an overflow in the argument fails the run, because rejecting only that row would make the sum wrong.
	sumColumn string
}

// stateSpec describes how to create an aggregate state. Calls that need the same state share it, as sum(x) and
// mean(x) do.
type stateSpec struct {
	name string
	args []int
	make func() aggState
}

// output computes a result column with one row per group of t. Groups without a result are null. The function may
// use buf as storage.
type output func(t *groupTable, buf *vector.Vector) (*vector.Vector, error)

func (g *Grouping) argument(n *expr.Node) int {
	if at := slices.IndexFunc(g.args, func(a argument) bool { return a.node.Equal(n) }); at >= 0 {
		return at
	}
	operator.MarkReads(g.usedColumns, g.In(0), n)
	g.args = append(g.args, argument{node: n, value: func() eval.Value { return g.Compiler(g.In(0)).Value(n, true) }})
	return len(g.args) - 1
}

func (g *Grouping) state(name string, make func() aggState, args ...int) int {
	if at := slices.IndexFunc(g.states[g.firstShareable:], func(s stateSpec) bool { return s.name == name && slices.Equal(s.args, args) }); at >= 0 {
		return g.firstShareable + at
	}
	g.states = append(g.states, stateSpec{name, args, make})
	return len(g.states) - 1
}

// counter returns the index of the state that counts the rows in which none of args is null.
func (g *Grouping) counter(args ...int) int {
	args = slicesx.Filter(args, func(a int) bool { return g.args[a].node.Nullable })
	return g.state("count", func() aggState { return &count{} }, args...)
}

// Call appends an output column for an aggregate call.
func (g *Grouping) Call(call expr.Aggregate) {
	field := &plan.Field{}
	if len(g.outputs) < len(g.fields) {
		field = &g.fields[len(g.outputs)]
	}
	g.outputs = append(g.outputs, g.output(call, field))
}

func (g *Grouping) output(call expr.Aggregate, field *plan.Field) output {
	switch {
	case call.Arg == nil:
		return stateOutput(g.counter())
	case call.Func == "grouping":
		return g.groupingOutput(call)
	case call.Tuple != nil:
		args := []int{g.argument(call.Rows)}
		for _, n := range call.Tuple {
			args = append(args, g.argument(n))
		}
		return g.setCount(g.state("tuples", func() aggState { return &tupleSet{bag: newBag(vector.Text, distinctValues)} }, args...))
	case call.PicksRow() && call.Rows != nil:
		return stateOutput(g.bestRow(call))
	case call.Func == "percentile_disc" && call.By == nil && isOneWord(call.Arg) && !g.checkpointed: // A checkpoint must outlive a change of the type.
		return bagResult(g.valueBag(g.argument(call.Arg), allValues), func(b *bag, out *vector.Vector) { b.wordPercentiles(out, call.Fraction) })
	case orderedResults[call.Func] != nil:
		return bagResult(g.orderedBag(call), func(b *bag, out *vector.Vector) { orderedResults[call.Func](b, out, call) })
	case call.Distinct:
		return g.overDistinct(call, field)
	}
	if exact := call.Value(); call.Func == "mean" && exact.Kind != expr.Float {
		return g.exactMean(g.argument(exact), exact.Scale)
	}
	x, kind := g.argument(call.Arg), kindOf(call.Arg)
	switch call.Func {
	case "count":
		return stateOutput(g.counter(x))
	case "min", "max":
		return stateOutput(g.state(call.Func, func() aggState { return &minMax{kind: kind, isMax: call.Func == "max"} }, x))
	case "first", "last":
		return stateOutput(g.state(call.Func, func() aggState { return &firstLast{kind: kind, last: call.Func == "last"} }, x))
	case "count_distinct":
		return g.setCount(g.valueBag(x, distinctValues))
	case "percentile":
		return bagResult(g.valueBag(x, allValues), func(b *bag, out *vector.Vector) { b.percentiles(out, call.Fraction) })
	case "stddev", "stddev_pop", "variance", "variance_pop":
		return g.covariance(call, x, x)
	case "covariance", "covariance_pop":
		return g.covariance(call, x, g.argument(call.SecondArg))
	case "corr":
		return g.correlation(x, g.argument(call.SecondArg))
	}
	if call.Exact() {
		return g.exactSum(x, field)
	}
	sum, n := g.floatSum(x), g.counter(x)
	return floatResult(n, 1, func(t *groupTable, group int, n int64) float64 {
		if call.Func == "sum" {
			n = 1
		}
		return t.states[sum].(*floatSum).total(group) / float64(n)
	})
}

func kindOf(n *expr.Node) vector.Kind { return vector.TypeOf(n.PlanType()).Kind }

// isOneWord reports whether n is a column of integers or decimals without high words.
func isOneWord(n *expr.Node) bool {
	return n.Op == expr.OpField && kindOf(n) == vector.Int && !plan.IsWide(n.Type) && n.Type != "uint64" && n.Type != "uint"
}

func (g *Grouping) valueBag(x int, mode bagMode) int {
	kind := kindOf(g.args[x].node)
	return g.state(fmt.Sprint("bag", mode), func() aggState { return newBag(kind, mode) }, x)
}

// rowArgs returns the arguments of a state that sorts rows, and the order of its columns from firstKey on.
func (g *Grouping) rowArgs(call expr.Aggregate, firstKey int) (args []int, order []vector.SortKey) {
	args = []int{g.argument(call.Rows), g.argument(call.Arg)}
	for i, by := range call.By {
		args, order = append(args, g.argument(by.Value)), append(order, vector.SortKey{Column: firstKey + i, Descending: by.Descending})
	}
	return args, order
}

func (g *Grouping) orderedBag(call expr.Aggregate) int {
	if call.Rows == nil {
		return g.valueBag(g.argument(call.Arg), orderedValues)
	}
	args, order := g.rowArgs(call, positionColumn+1)
	return g.state(fmt.Sprint("rows", order), func() aggState { return rowBag{&bag{kind: kindOf(call.Arg), mode: orderedValues, order: order}} }, args...)
}

func (g *Grouping) bestRow(call expr.Aggregate) int {
	args, order := g.rowArgs(call, 1)
	var kinds []vector.Kind
	for _, x := range args[1:] {
		kinds = append(kinds, kindOf(g.args[x].node))
	}
	last := call.Func == "last"
	return g.state(fmt.Sprint(call.Func, order), func() aggState {
		return &bestRow{kinds: kinds, order: order, greatest: last || call.Func == "max_by", laterWins: last}
	}, args...)
}

// stateOutput returns the output for a state whose first saved column is already the result.
func stateOutput(state int) output {
	return func(t *groupTable, _ *vector.Vector) (*vector.Vector, error) {
		return t.states[state].save(nil)[0], nil
	}
}

func bagResult(state int, result func(*bag, *vector.Vector)) output {
	return func(t *groupTable, out *vector.Vector) (*vector.Vector, error) {
		result(bagOf(t.states[state]), out)
		return out, nil
	}
}

// floatResult returns an output that computes f for each group with at least minValues values, and is null for the
// other groups.
func floatResult(counter int, minValues int64, f func(t *groupTable, group int, n int64) float64) output {
	return func(t *groupTable, out *vector.Vector) (*vector.Vector, error) {
		out.Reset(vector.Float, t.keys.Len())
		for group, n := range t.states[counter].(*count).N {
			if n < minValues {
				out.SetNull(group)
			} else {
				out.N[group] = vector.FloatWord(f(t, group, n))
			}
		}
		return out, nil
	}
}

func (g *Grouping) intSum(x int) int {
	// Terms of one word cannot make a sum wrap. A computed decimal may have two words, whatever its type.
	n := g.args[x].node
	mayWrap := n.Kind == expr.Decimal && (n.Op != expr.OpField || plan.IsWide(n.PlanType()))
	return g.state("sum", func() aggState {
		return &intSum{savesWraps: mayWrap && !g.checkpointed, isConditional: n.Op == expr.OpIf}
	}, x)
}

func (g *Grouping) floatSum(x int) int {
	return g.state("sum", func() aggState { return &floatSum{} }, x)
}

func (g *Grouping) products(x, y int) int {
	return g.state("products", func() aggState { return &productSum{} }, x, y)
}

func (g *Grouping) exactSum(x int, field *plan.Field) output {
	if g.args[x].sumColumn == "" {
		g.args[x].sumColumn = field.Name
	}
	sum, counter := g.intSum(x), -1
	if g.args[x].node.Nullable {
		counter = g.counter(x)
	}
	return func(t *groupTable, out *vector.Vector) (*vector.Vector, error) {
		s := t.states[sum].(*intSum)
		if s.overflowed() || !eval.Fits(&s.Vector, field.Type) {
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
	return errs.E(errs.Invalid, "", "%s: the sum does not fit in 64 bits or in the decimal's precision", column).
		WithHint("use sum(decimal(x, 0)) for 38 digits (18 if a later block requires it), or sum(float(x)) for any magnitude with about 16 significant digits; " +
			"in SQL, write sum(x::DECIMAL(38, 0)) or sum(x::DOUBLE)")
}

// exactMean returns the mean of integers or decimals, computed from their exact sum.
func (g *Grouping) exactMean(x, scale int) output {
	sum, unit := g.intSum(x), types.Power(scale)
	floatUnit := math.Pow10(scale)
	mean := floatResult(g.counter(x), 1, func(t *groupTable, group int, n int64) float64 {
		const exact = 1 << 53
		s := t.states[sum].(*intSum)
		if w := s.N[group]; s.High(group) == 0 && w > -exact && w < exact && float64(n)*floatUnit < exact {
			return float64(w) / (float64(n) * floatUnit)
		}
		return ops.Quotient(s.Big(new(big.Int), group), new(big.Int).Mul(unit, big.NewInt(n)))
	})
	return func(t *groupTable, out *vector.Vector) (*vector.Vector, error) {
		if t.states[sum].(*intSum).overflowed() {
			return nil, sumTooLarge("mean")
		}
		return mean(t, out)
	}
}
