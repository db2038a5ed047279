package engine

import (
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// partitionFilter finds the files of a partitioned source whose rows the pipeline would all filter out, from the names of
// their folders alone. It works on the plan and not on the slice, so that every slice that shares a source skips the same files.
type partitionFilter struct {
	setup      operator.Setup
	conditions map[conditionKey]*expr.Node
}

// conditionKey identifies a parsed condition.
type conditionKey struct{ text, schema string }

// partitionValues has a vector of one row for each column whose value is the same in all rows of a file.
type partitionValues map[string]*vector.Vector

// withoutExcludedPartitions returns the splits of a source that may have a row that somebody wants.
func (r *Run) withoutExcludedPartitions(b *block, splits []Split) []Split {
	if !b.How().Partitions || b.Endless() || b.MaxRejected != "" {
		return splits
	}
	f := &partitionFilter{setup: operator.Setup{Plan: r.job.Plan, Env: r.job.Env}, conditions: map[conditionKey]*expr.Node{}}
	return slices.DeleteFunc(slices.Clone(splits), func(split Split) bool {
		values := valuesInFolders(b.want.In(split.Path))
		return len(values) > 0 && !f.wantsOutput(b.Block.Block, values)
	})
}

// valuesInFolders leaves out a value that does not parse: the file is then read, and the reader reports it.
func valuesInFolders(src *format.Source) partitionValues {
	values := partitionValues{}
	for i := range src.Columns {
		if c := &src.Columns[i]; c.Given != nil {
			if value, err := c.GivenValue(); err == nil {
				values[c.Name] = vector.Zero(&plan.Field{Type: c.Field.Type})
				values[c.Name].SetValue(0, value)
			}
		}
	}
	return values
}

// wantsOutput reports whether a row with these values may be of use once a block has put it out.
func (f *partitionFilter) wantsOutput(b *plan.Block, values partitionValues) bool {
	if len(b.Quality) > 0 || b.Annotates != nil {
		return true // they cover all rows
	}
	for i := range f.setup.Plan.Edges {
		e := &f.setup.Plan.Edges[i]
		if e.From != b.Name {
			continue
		}
		to := f.setup.Plan.Find(e.To)
		switch {
		case to == nil:
			return true
		case e.Port != "":
			if to.Kind != plan.KindDLQ {
				return true // the pipeline works with the rejected rows
			}
		case e.When != "" && f.excludes(e.When, b.Out, values):
		case f.wantsInput(to, values):
			return true
		}
	}
	return false
}

// wantsInput follows the values through the steps that handle each row by itself.
func (f *partitionFilter) wantsInput(b *plan.Block, values partitionValues) bool {
	if b.Step == nil {
		return true
	}
	switch b.Step.Kind {
	case plan.StepFilter:
		if f.excludes(b.Step.Where, b.In[0], values) {
			return false
		}
	case plan.StepSelect, plan.StepDerive, plan.StepCast, plan.StepRename:
		values = maps.Clone(values)
		maps.DeleteFunc(values, func(name string, _ *vector.Vector) bool {
			return plan.FieldIndex(f.setup.Plan.Schemas[b.Out].Fields, name) < 0 ||
				slices.ContainsFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == name })
		})
	default:
		return true
	}
	return f.wantsOutput(b, values)
}

// excludes reports whether a condition is false for every row with these values.
func (f *partitionFilter) excludes(condition, schema string, values partitionValues) bool {
	key, fields := conditionKey{condition, schema}, f.setup.Plan.Schemas[schema].Fields
	if _, parsed := f.conditions[key]; !parsed {
		n, err := f.setup.Condition("where", condition, fields)
		if err != nil {
			return false // the slice that runs the condition reports it
		}
		f.conditions[key] = n
	}
	row := &vector.Batch{Len: 1, Cols: make([]*vector.Vector, len(fields))}
	for i := range fields {
		row.Cols[i] = values[fields[i].Name]
	}
	mayHold, _ := outcomes(f.setup.Compiler(fields), f.conditions[key], row)
	return !mayHold
}

// outcomes reports whether a condition may be true and whether it may be false for a row of which some columns are nil,
// because they are unknown.
func outcomes(c *eval.Compiler, n *expr.Node, row *vector.Batch) (mayHold, mayNotHold bool) {
	if !slices.ContainsFunc(n.Fields(), func(name string) bool { return row.Cols[plan.FieldIndex(c.Fields, name)] == nil }) {
		var scope eval.Scope
		holds := len(c.Test(n)(&scope, scope.Begin(row))) > 0
		failed := scope.Errors() != nil
		return holds || failed, !holds || failed
	}
	switch n.Op {
	case expr.OpNot:
		mayNotHold, mayHold = outcomes(c, n.Args[0], row)
		return mayHold, mayNotHold
	case expr.OpAnd, expr.OpOr:
		leftHolds, leftNot := outcomes(c, n.Args[0], row)
		rightHolds, rightNot := outcomes(c, n.Args[1], row)
		if n.Op == expr.OpAnd {
			return leftHolds && rightHolds, leftNot || rightNot
		}
		return leftHolds || rightHolds, leftNot && rightNot
	}
	return true, true
}
