package stepplan

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/operator"
)

func (p *Binder) step(b *graph.Block) Stream {
	in, step := p.input(b), b.Step
	switch {
	case b.RunsUserCode() || b.Inputs[0].Port != "":
	case step.Kind == plan.StepFilter:
		in.Rel = logical.Where(in.Rel, p.conditions(step.Where, in)...)
		return output(b, in, Stream{})
	case step.Kind == plan.StepJoin:
		right := p.Bind(b.Right.Block)
		in.Rel = join(step, in, right)
		return output(b, in, right)
	case step.Kind == plan.StepAggregate || step.Kind == plan.StepDistinct:
		keys := in.columns(step.Key)
		if b.Properties().KeyIsRow {
			keys = in.Columns
		}
		if !slices.Contains(keys, nil) {
			in.Rel = &logical.Aggregate{In: in.Rel, Keys: keys}
		}
		return output(b, in, Stream{})
	case b.Properties().Limit > 0:
		in.Rel = &logical.Order{In: in.Rel, Limit: b.Properties().Limit}
		return output(b, in, Stream{})
	case !b.UsesLLM():
		return output(b, in, Stream{})
	}
	return opaque(b.OutSchema.Fields, in.Rel)
}

func opaque(fields []plan.Field, inputs ...logical.Relation) Stream {
	r := &logical.Opaque{Inputs: inputs}
	for _, f := range fields {
		r.Columns = append(r.Columns, newColumn(f))
	}
	return Stream{r, fields, r.Columns}
}

// input returns the rows that reach a step.
func (p *Binder) input(b *graph.Block) Stream {
	in := p.Bind(b.Inputs[0].Block)
	if len(b.Inputs) > 1 {
		all := []logical.Relation{in.Rel}
		for _, other := range b.Inputs[1:] {
			all = append(all, p.Bind(other.Block).Rel)
		}
		in = opaque(in.Fields, all...)
	}
	if b.When != "" {
		in.Rel = logical.Where(in.Rel, p.conditions(b.When, in)...)
	}
	return in
}

// output names the columns of a step's relation. Those that the step computes come from an opaque node.
func output(b *graph.Block, in, right Stream) Stream {
	out := Stream{Rel: in.Rel, Fields: b.OutSchema.Fields}
	computes := false
	for _, f := range out.Fields {
		c := passedColumn(b, f.Name, in, right)
		computes = computes || c == nil
		out.Columns = append(out.Columns, cmp.Or(c, newColumn(f)))
	}
	if computes {
		out.Rel = &logical.Opaque{Inputs: []logical.Relation{in.Rel}, Columns: out.Columns}
	}
	return out
}

// passedColumn returns the input column that a field copies, or nil.
func passedColumn(b *graph.Block, field string, in, right Stream) *logical.Column {
	properties := b.Properties()
	i := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == field })
	switch {
	case slices.Contains(properties.Unnests, field):
		return nil
	case i < 0:
		return cmp.Or(in.column(field), right.column(field))
	case properties.Exprs == operator.ExprsRightColumns:
		return right.column(b.Step.Exprs[i].Expr)
	case properties.Exprs == operator.ExprsRenamed:
		return in.column(b.Step.Exprs[i].Expr)
	}
	return nil
}

func join(step *plan.Step, left, right Stream) logical.Relation {
	var keys []*logical.Expr
	for _, on := range step.On {
		if l, r := left.column(on.Left), right.column(on.Right); l != nil && r != nil {
			keys = append(keys, call("=", types.Boolean, logical.Refs(0, l, r)).With(logical.OpEqual))
		}
	}
	switch kind := logical.JoinKind(step.JoinKind); kind {
	case "", "cross":
		return logical.NewJoin(0, logical.InnerJoin, left.Rel, right.Rel, keys...)
	case logical.RightJoin:
		return logical.NewJoin(0, logical.LeftJoin, right.Rel, left.Rel, keys...)
	default:
		return logical.NewJoin(0, kind, left.Rel, right.Rel, keys...)
	}
}
