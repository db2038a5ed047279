// Package stepplan binds the blocks of a pipeline to the logical plan, so that a query's estimates see through the steps above it.
//
// It changes no block, because a user's steps keep their order, their counts and their dead letters.
package stepplan

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
)

// Binder binds the blocks of one scenario.
type Binder struct {
	Params []plan.Param
	// Statistics describes a source.
	Statistics func(*graph.Block) logical.Statistics

	bound map[*graph.Block]Stream
}

// Stream is a relation, and the column that holds each field of a block's output.
type Stream struct {
	Rel     logical.Relation
	Fields  []plan.Field
	Columns []*logical.Column
}

// column returns nil if the stream has no such field.
func (s Stream) column(name string) *logical.Column {
	if i := plan.FieldIndex(s.Fields, name); i >= 0 {
		return s.Columns[i]
	}
	return nil
}

func (s Stream) columns(names []string) (all []*logical.Column) {
	for _, name := range names {
		all = append(all, s.column(name))
	}
	return all
}

func newColumn(f plan.Field) *logical.Column {
	return &logical.Column{Hint: f.Name, Type: stored.TypeOf(f.Shape()), Nullable: f.Nullable}
}

// Bind returns the output of a block that has compiled without an error. Each call returns other columns, so that the two
// sides of a join can read one block.
func (p *Binder) Bind(b *graph.Block) Stream {
	if p.bound == nil {
		p.bound = map[*graph.Block]Stream{}
	}
	s, ok := p.bound[b]
	if !ok {
		p.bound[b] = p.bind(b)
		return p.bound[b]
	}
	if source, ok := s.Rel.(*logical.Scan); ok {
		return scan(source.Table)
	}
	reader, _ := (&logical.SharedResult{Rel: s.Rel, Columns: s.Columns}).Reader()
	return Stream{reader, s.Fields, reader.Columns}
}

func scan(t *logical.Table) Stream {
	r := &logical.Scan{Table: t}
	for i, f := range t.Fields {
		c := newColumn(f)
		c.Origin = logical.Origin{Table: t, Field: i}
		r.Columns = append(r.Columns, c)
	}
	return Stream{r, t.Fields, r.Columns}
}

// laterRows is the Statistics of a query's result, whose size the optimizer has estimated already.
type laterRows struct {
	logical.RowCount
	rows func() float64
}

// Rows implements logical.Statistics.
func (l laterRows) Rows() (float64, bool) { return l.rows(), true }

func (p *Binder) bind(b *graph.Block) Stream {
	table := &logical.Table{Stream: b.Name, Fields: b.OutSchema.Fields, Statistics: logical.RowCount(0), Unbounded: b.IsStreaming()}
	switch {
	case b.Kind == plan.KindSource:
		table.Statistics = p.Statistics(b)
	case b.Estimate != nil:
		table.Statistics = laterRows{rows: b.Estimate}
	case b.Step != nil && len(b.Inputs) > 0 && !slices.ContainsFunc(b.Upstream(), isUnknown):
		return p.step(b)
	}
	return scan(table)
}

func isUnknown(s *graph.Stream) bool { return s.Block.OutSchema == nil }
