package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/logical/stepplan"
	"github.com/runink/runink/pipeline/sql/stats"
)

// statistics returns what is known about a block's output.
func (s *scenario) statistics(b *graph.Block) logical.Statistics {
	switch {
	case s.Stream != nil: // A stream must get the same steps whenever it is compiled.
		return logical.RowCount(0)
	case s.query != nil && s.query.Statistics != nil:
		return s.query.Statistics()
	case b.Kind != plan.KindSource:
		steps := upstream{s, map[*graph.Block]stepplan.Stream{}}.read(b)
		return rules.StatisticsOf(steps.Rel, steps.Columns)
	case b.Listing != nil:
		return stats.NewTable(s.ctx, b.Block, b.OutSchema.Schema, b.Listing)
	case b.Sample != nil && formats.Find(b.Format) != nil:
		return stats.NewSampled(s.ctx, b.Block, b.OutSchema.Schema, b.Sample, b.EstimatedRows)
	}
	if path, local := s.sourcePath(b); local && formats.Find(b.Format) != nil {
		if files, err := s.sourceFiles(b, path); err == nil { // A source with a contract may have no files yet.
			return stats.New(s.ctx, b.Block, b.OutSchema.Schema, s.dir, files, b.EstimatedRows)
		}
	}
	return logical.RowCount(b.EstimatedRows)
}

// upstream binds the blocks above a query, so that its estimates see through them.
type upstream struct {
	s     *scenario
	bound map[*graph.Block]stepplan.Stream
}

// read returns the output of a block. Each call returns other columns.
func (u upstream) read(b *graph.Block) stepplan.Stream {
	out, ok := u.bound[b]
	if !ok {
		u.bound[b] = u.bind(b)
		return u.bound[b]
	}
	if source, ok := out.Rel.(*logical.Scan); ok && b.Kind == plan.KindSource { // Only the conditions on a Scan are sampled.
		return stepplan.Scan(source.Table)
	}
	return stepplan.Reuse(&logical.SharedResult{Rel: out.Rel, Columns: out.Columns}, out.Fields)
}

func (u upstream) bind(b *graph.Block) stepplan.Stream {
	table := &logical.Table{Stream: b.Name, Fields: b.OutSchema.Fields, Statistics: logical.RowCount(0)}
	isUnknown := func(in *graph.Stream) bool { return in != nil && in.Block.OutSchema == nil }
	switch {
	case b.Kind == plan.KindSource:
		table.Statistics = u.s.statistics(b)
	case b.Estimate != nil:
		table.Statistics = queryRows{rows: b.Estimate}
	case b.Step == nil || b.InSchema == nil || len(b.Inputs) == 0 || u.s.Diags.HasErrors():
	case !slices.ContainsFunc(b.Inputs, isUnknown) && !isUnknown(b.Right):
		return u.bindStep(b)
	}
	return stepplan.Scan(table)
}

func (u upstream) bindStep(b *graph.Block) stepplan.Stream {
	step := stepplan.Step{Block: &b.Block, Params: u.s.Params.List, Fields: b.OutSchema.Fields}
	step.Copied = func(result string) (string, bool) { return graph.CopiedColumn(b, result) }
	var inputs []stepplan.Stream
	for _, in := range b.Inputs {
		inputs = append(inputs, u.read(in.Block))
	}
	in := stepplan.Merge(b.InSchema.Fields, inputs...)
	if b.When != "" {
		in = step.Where(b.When, in)
	}
	if b.Right == nil {
		return step.Bind(in, stepplan.Stream{})
	}
	return step.Bind(in, u.read(b.Right.Block))
}

// queryRows is the Statistics of a query's result, whose size the optimizer has estimated already.
type queryRows struct {
	logical.RowCount
	rows func() float64
}

// Rows implements logical.Statistics.
func (q queryRows) Rows() (float64, bool) { return q.rows(), true }
