package routing

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/vector"
)

// A condition excludes rows if it holds where some stream has no rows, as b.id IS NULL does after an outer join, or count(*) = 0.
// There are too many ways to write that, so this file computes the values of such a row, and evaluates the condition.

// absentValue is the value that a column has if a side has no rows for it.
type absentValue struct {
	value *vector.Vector
	sides []side
}

// side is an input of a join or an aggregate.
type side struct{ of, from *graph.Block }

// absences holds the absentValue of each column that has one.
type absences struct {
	params  []plan.Param
	columns map[graph.Ref]absentValue
	lists   map[graph.Ref][]side // the columns that collect the rows of those sides
}

// visit returns the sides whose absence lets a row pass b. It must be called for all blocks, in order.
func (a absences) visit(b *graph.Block) (sides []side) {
	if len(b.Inputs) == 0 || b.InSchema == nil {
		return nil
	}
	if b.IsPort() {
		a.visitPort(b)
		return nil
	}
	in := a.rowOf(b.InSchema, b.Inputs...)
	sides = a.passes(b.When, in)
	if b.IsOtherwise {
		sides = a.passesNone(b, in)
	}
	if b.Step == nil || b.OutSchema == nil || b.BuildsRowsInGo() {
		return sides
	}
	for _, f := range b.OutSchema.Fields {
		if v := a.output(b, f, in); v.value != nil {
			a.columns[graph.Ref{Block: b.Name, Field: f.Name}] = v
		}
		if collected := a.collected(b, f, in); collected != nil {
			a.lists[graph.Ref{Block: b.Name, Field: f.Name}] = collected
		}
	}
	switch {
	case b.Properties().Filters:
		return append(sides, a.passes(b.Step.Where, in)...)
	case b.Step.JoinKind == "inner" || b.Step.JoinKind == "cross":
		return append(sides, a.passes(b.Step.Where, a.rowOf(b.OutSchema, &graph.Stream{Block: b}))...)
	}
	return sides
}

// visitPort passes on the values of the rows that a step diverts unchanged.
func (a absences) visitPort(b *graph.Block) {
	if b.Inputs[0].Port == "rejected" {
		return
	}
	for name, v := range a.rowOf(b.InSchema, b.Inputs[0].Block.Inputs...).values {
		a.columns[graph.Ref{Block: b.Name, Field: name}] = v
	}
}

// passesNone returns the sides whose absence keeps a row from another reader, so that it goes to the reader with
// when="otherwise".
func (a absences) passesNone(otherwise *graph.Block, row absentRow) (sides []side) {
	for _, in := range otherwise.Inputs {
		for _, r := range in.Readers {
			if n := a.parse(r.When, row); n != nil {
				sides = withSides(sides, row.sidesThatFail(n))
			}
		}
	}
	return sides
}

// nullKeys returns the sides whose absence makes a left key of a join null, so that it matches nothing. join may be nil.
func (a absences) nullKeys(join *graph.Block) (sides []side) {
	if join == nil || join.InSchema == nil || join.Step == nil {
		return nil
	}
	row := a.rowOf(join.InSchema, join.Inputs...)
	for _, on := range join.Step.On {
		if v, ok := row.values[on.Left]; ok && v.value.IsNull(0) {
			sides = withSides(sides, v.sides)
		}
	}
	return sides
}

// absentRow holds the known values of a row, by name.
type absentRow struct {
	fields []plan.Field
	values map[string]absentValue
	lists  map[string][]side
}

func (a absences) rowOf(schema *graph.Schema, streams ...*graph.Stream) absentRow {
	row := absentRow{schema.Fields, map[string]absentValue{}, map[string][]side{}}
	for _, st := range streams {
		for _, f := range schema.Fields {
			if v, ok := a.columns[graph.Ref{Block: st.Block.Name, Field: f.Name}]; ok {
				row.values[f.Name] = absentValue{v.value, withSides(row.values[f.Name].sides, v.sides)}
			}
			if sides, ok := a.lists[graph.Ref{Block: st.Block.Name, Field: f.Name}]; ok {
				row.lists[f.Name] = withSides(row.lists[f.Name], sides)
			}
		}
	}
	return row
}

func withSides(all, more []side) []side {
	for _, s := range more {
		all = slicesx.AppendNew(all, s)
	}
	return all
}

// output returns the zero value if a column of b has no absentValue.
func (a absences) output(b *graph.Block, f plan.Field, in absentRow) absentValue {
	step, kind := b.Step, b.Step.JoinKind
	emptyWithout := func(streams ...*graph.Stream) absentValue {
		v := absentValue{value: vector.Zero(&f)}
		for _, st := range streams {
			v.sides = append(v.sides, side{b, st.Block})
		}
		return v
	}
	i := slices.IndexFunc(step.Exprs, func(e plan.Named) bool { return e.Name == f.Name })
	isKey := slices.ContainsFunc(step.On, func(on plan.JoinOn) bool { return on.Left == f.Name })
	switch original, isCopy := graph.CopiedColumn(b, f.Name); {
	case i < 0 && !isKey && (kind == "right" || kind == "full"):
		return emptyWithout(b.Inputs...)
	case isCopy && b.InSchema.Field(original).Type == f.Type:
		return in.values[original]
	case i < 0:
	case kind == "left" || kind == "full":
		return emptyWithout(b.Right)
	case b.Right != nil:
		return a.columns[graph.Ref{Block: b.Right.Block.Name, Field: step.Exprs[i].Expr}]
	case step.Kind == plan.StepAggregate && len(step.Key) == 0 && step.RowIfEmpty:
		return emptyWithout(b.Inputs...)
	case step.Kind == plan.StepAggregate:
		call, ok := expr.SplitCall(step.Exprs[i].Expr)
		if !ok || len(call.Args) == 0 {
			break
		}
		if arg := in.evaluate(a.parse(call.Args[0].Text, in)); arg.value != nil && arg.value.IsNull(0) {
			return absentValue{vector.Zero(&f), arg.sides}
		}
	case step.Kind == plan.StepDerive:
		return in.evaluate(a.parse(step.Exprs[i].Expr, in))
	}
	return absentValue{}
}

// parse returns nil if there is nothing to evaluate. The compiler has reported any error.
func (a absences) parse(text string, row absentRow) *expr.Node {
	if text == "" || len(row.values)+len(row.lists) == 0 {
		return nil
	}
	n, err := expr.Parse(text, row.fields, a.params)
	if err != nil {
		return nil
	}
	return n
}

func (a absences) passes(condition string, row absentRow) []side {
	n := a.parse(condition, row)
	if n == nil {
		return nil
	}
	return slices.Concat(row.sidesThatGive(n, true), row.sidesThatLackValue(n, true))
}

// sidesThatGive returns the sides whose absence gives a condition, or an operand of its AND or OR, the wanted value.
func (row absentRow) sidesThatGive(n *expr.Node, want bool) []side {
	v := row.evaluate(n)
	gives := v.value != nil && !v.value.IsNull(0) && (v.value.N[0] != 0) == want
	switch {
	case !gives && len(v.sides) == 1: // The whole condition needs that side's rows.
	case n.Op == expr.OpNot:
		return row.sidesThatGive(n.Args[0], !want)
	case n.Op == expr.OpAnd || n.Op == expr.OpOr:
		return slices.Concat(row.sidesThatGive(n.Args[0], want), row.sidesThatGive(n.Args[1], want))
	case gives:
		return v.sides
	}
	return nil
}

// sidesThatFail returns the sides whose absence makes a condition false or null.
func (row absentRow) sidesThatFail(n *expr.Node) []side {
	if v := row.evaluate(n); v.value != nil && v.value.IsNull(0) {
		return v.sides
	}
	if n.Op == expr.OpAnd || n.Op == expr.OpOr {
		return slices.Concat(row.sidesThatFail(n.Args[0]), row.sidesThatFail(n.Args[1]))
	}
	return row.sidesThatGive(n, false)
}

// evaluate returns the zero value unless the row's known values determine n, which may be nil.
func (row absentRow) evaluate(n *expr.Node) (result absentValue) {
	if n == nil {
		return result
	}
	batch := &vector.Batch{Len: 1, Cols: make([]*vector.Vector, len(row.fields))}
	isKnown := true
	n.Walk(func(m *expr.Node) {
		isKnown = isKnown && m.Op != expr.OpParam && (m.Kernel == nil || !m.Kernel.Volatile)
	})
	for _, name := range n.Fields() {
		v, ok := row.values[name]
		isKnown = isKnown && ok
		batch.Cols[plan.FieldIndex(row.fields, name)] = v.value
		result.sides = withSides(result.sides, v.sides)
	}
	if !isKnown || result.sides == nil {
		return absentValue{}
	}
	var scope eval.Scope
	result.value = (&eval.Compiler{Fields: row.fields}).Value(expr.PropagateNulls(n), true)(&scope, scope.Begin(batch))
	if scope.Errors() != nil { // The row would be rejected.
		return absentValue{}
	}
	return result
}
