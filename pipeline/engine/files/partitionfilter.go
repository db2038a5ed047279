package files

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// partitionFilter implements partition pruning. It uses directory names, or a table's metadata, to find the files whose
// rows would all be filtered out. It analyses the whole plan and not just this slice, so that all slices that read the
// source skip the same files.
type partitionFilter struct {
	setup      operator.Setup
	conditions map[conditionKey]*parsedCondition
}

type parsedCondition struct {
	*expr.Node
	excludes func(*vector.Bounds) bool
}

// conditionKey identifies a parsed condition.
type conditionKey struct{ block, text, schema string }

// partitionValues returns what is known about a column's values within one file.
type partitionValues func(column string) columns.Known

// withoutExcludedFiles removes the splits of a source that contain no rows that the pipeline needs.
func (in *Input) withoutExcludedFiles(splits []Split, isTable bool) []Split {
	b := in.Block
	if !b.FileOptions().Partitions && !isTable || b.IsStreaming() || b.MaxRejected != "" {
		return splits
	}
	f := &partitionFilter{setup: operator.Setup{Plan: in.Slice.Plan, Env: in.Env}, conditions: map[conditionKey]*parsedCondition{}}
	if !isTable {
		return slices.DeleteFunc(splits, func(split Split) bool {
			values := partitionValuesOf(in.spec.ForFile(split.Path))
			return len(values) > 0 && !f.wantsOutput(b.Block, func(name string) columns.Known { return columns.Known{Value: values[name]} })
		})
	}
	table := columns.NewTableStatistics(in.spec, splits[0].Table)
	// As with row groups, the way in which rows happen to be grouped must not decide whether rules see them.
	hasRules := slices.ContainsFunc(in.spec.Columns, func(c format.Column) bool { return len(c.Field.Rules) > 0 })
	return slices.DeleteFunc(splits, func(split Split) bool {
		if hasRules {
			split.File = WithoutBounds(split.File)
		}
		return !f.wantsOutput(b.Block, func(name string) columns.Known { return table.Of(split.File, name) })
	})
}

// TimeFilter returns a test of whether a plan may need the rows of a source in which a column lies in [from, to), and is not null.
func TimeFilter(p *plan.Plan, env operator.Env, source *plan.Block, column string) func(from, to time.Time) bool {
	f := &partitionFilter{setup: operator.Setup{Plan: p, Env: env}, conditions: map[conditionKey]*parsedCondition{}}
	fields, resolution := p.Schemas[source.Out].Fields, time.Nanosecond
	if i := plan.FieldIndex(fields, column); i >= 0 && fields[i].IsDateOnly() {
		resolution = 24 * time.Hour
	}
	return func(from, to time.Time) bool {
		from, last := from.Truncate(resolution), to.Add(-time.Nanosecond).Truncate(resolution)
		known := columns.Known{Bounds: timeVector(from, last), NoNulls: true}
		if last.Equal(from) {
			known.Value = timeVector(from)
		}
		return f.wantsOutput(source, func(name string) columns.Known { return map[string]columns.Known{column: known}[name] })
	}
}

func timeVector(times ...time.Time) *vector.Vector {
	v := &vector.Vector{}
	v.Reset(vector.Time, len(times))
	for i, t := range times {
		v.SetTime(i, t)
	}
	return v
}

// partitionValuesOf returns the partition values of a file. It omits a value that does not parse, so that the file
// is read and the reader reports the error.
func partitionValuesOf(src *format.Source) map[string]*vector.Vector {
	values := map[string]*vector.Vector{}
	for i := range src.Columns {
		if c := &src.Columns[i]; c.PartitionValue != nil {
			if value, err := c.ParsePartitionValue(); err == nil {
				values[c.Name] = vector.Zero(&plan.Field{Type: c.Field.Type})
				values[c.Name].SetValue(0, value)
			}
		}
	}
	return values
}

// wantsOutput reports whether a row with these values may be needed after block b has emitted it.
func (f *partitionFilter) wantsOutput(b *plan.Block, values partitionValues) bool {
	if len(b.Quality) > 0 || b.Annotates != nil {
		return true // quality rules and annotations cover all rows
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
				return true // the pipeline processes the rejected rows
			}
		case e.When != "" && f.excludes(to, e.When, b.Out, values):
		case f.wantsInput(to, values):
			return true
		}
	}
	return false
}

// wantsInput reports whether block b may need an input row with these values. It traces the values through the steps
// that process each row independently.
func (f *partitionFilter) wantsInput(b *plan.Block, values partitionValues) bool {
	if b.Step == nil {
		return true
	}
	switch b.Step.Kind {
	case plan.StepFilter:
		if f.excludes(b, b.Step.Where, b.In[0], values) {
			return false
		}
	case plan.StepSelect, plan.StepDerive, plan.StepCast, plan.StepRename:
		before := values
		values = func(name string) columns.Known {
			if plan.FieldIndex(f.setup.Plan.Schemas[b.In[0]].Fields, name) < 0 ||
				slices.ContainsFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == name }) {
				return columns.Known{}
			}
			return before(name)
		}
	default:
		return true
	}
	return f.wantsOutput(b, values)
}

// excludes reports whether a condition of block b is false for every row with these values.
func (f *partitionFilter) excludes(b *plan.Block, condition, schema string, values partitionValues) bool {
	key, fields := conditionKey{b.Name, condition, schema}, f.setup.Plan.Schemas[schema].Fields
	f.setup.Block = b
	c := f.conditions[key]
	if c == nil {
		n, err := f.setup.Condition("where", condition, fields)
		if err != nil {
			return false // the slice that evaluates the condition reports the error
		}
		c = &parsedCondition{n, f.setup.Compiler(fields).Excludes(n, f.setup.Plan.UsesSQLNulls(b))}
		f.conditions[key] = c
	}
	row := &vector.Batch{Len: 1, Cols: make([]*vector.Vector, len(fields))}
	bounds := &vector.Bounds{Cols: make([]*vector.Vector, len(fields)), Nulls: make([]bool, len(fields))}
	for _, name := range c.Fields() {
		i, known := plan.FieldIndex(fields, name), values(name)
		row.Cols[i], bounds.Cols[i], bounds.Nulls[i] = known.Value, known.Bounds, !known.NoNulls
	}
	mayHold, _ := possibleOutcomes(f.setup.Compiler(fields), c.Node, row, values)
	return !mayHold || c.excludes(bounds)
}

// possibleOutcomes reports whether a condition may be true and whether it may be false for a partially known row.
// Unknown columns are nil.
func possibleOutcomes(c *eval.Compiler, n *expr.Node, row *vector.Batch, values partitionValues) (mayHold, mayNotHold bool) {
	if !slices.ContainsFunc(n.Fields(), func(name string) bool { return row.Cols[plan.FieldIndex(c.Fields, name)] == nil }) {
		var scope eval.Scope
		holds := len(c.Test(n)(&scope, scope.Begin(row))) > 0
		failed := scope.Errors() != nil
		return holds || failed, !holds || failed
	}
	switch n.Op {
	case expr.OpNot:
		mayNotHold, mayHold = possibleOutcomes(c, n.Args[0], row, values)
		return mayHold, mayNotHold
	case expr.OpAnd, expr.OpOr:
		leftMayHold, leftMayNotHold := possibleOutcomes(c, n.Args[0], row, values)
		rightMayHold, rightMayNotHold := possibleOutcomes(c, n.Args[1], row, values)
		if n.Op == expr.OpAnd {
			return leftMayHold && rightMayHold, leftMayNotHold || rightMayNotHold
		}
		return leftMayHold || rightMayHold, leftMayNotHold && rightMayNotHold
	}
	if column, constants := c.Lookup(n); len(constants) > 0 {
		return slices.ContainsFunc(constants, values(column).Bucket.MayContain), true
	}
	return true, true
}
