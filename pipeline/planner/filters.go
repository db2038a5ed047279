package planner

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/stepplan"
	"github.com/runink/runink/pipeline/operator"
)

// Pushed is a filter or a join that lets a source skip row groups.
type Pushed struct {
	Step *Block
	// Columns maps the step's first input to the source's columns.
	Columns ColumnMap
}

// boundsTests returns a test for each column whose bounds may show that e.Dst drops rows without a trace.
func boundsTests(e *Edge, in stepplan.Stream) (tests []*logical.Expr) {
	if e.Input != 0 {
		return nil
	}
	var fields []string
	switch op := e.Dst.Op.(type) {
	case operator.Filter:
		fields = op.Condition().Fields()
		tests = append(tests, logical.BoundsTest(e.Dst.Number, ""))
	case operator.KeyFilter:
		if rejectsRows(e.Dst) || isMeasured(e.Dst) {
			return nil
		}
		for _, key := range op.NeedsMatch() {
			fields = append(fields, e.Read.To[key].Name)
		}
	}
	for _, name := range fields {
		if c := in.Column(name); c != nil {
			tests = append(tests, logical.BoundsTest(e.Dst.Number, name, c))
		}
	}
	return tests
}

// skipRowGroups gives a columnar source the tests that have reached it, unless a rule has to check every row.
func (p *logicalPlan) skipRowGroups(b *Block, needed []*logical.Expr) {
	if b.Kind != plan.KindSource || !p.files.CanSkipRowGroups(b.Block) || len(b.Rules) > 0 || slices.ContainsFunc(b.Quality, plan.Quality.ReadsRows) {
		return
	}
	for _, test := range needed {
		if test.Op != logical.OpBounds {
			continue
		}
		step := p.Blocks[test.At]
		fields := p.Plan.Schemas[step.In[0]].Fields
		if len(b.Pushed) == 0 || b.Pushed[len(b.Pushed)-1].Step != step {
			b.Pushed = append(b.Pushed, Pushed{step, slices.Repeat(ColumnMap{-1}, len(fields))})
			b.Notes = append(b.Notes, fmt.Sprintf("skips the row groups that %s excludes, and decodes the remaining columns only for the rows that it keeps", step.Name))
		}
		for _, arg := range test.Args {
			b.Pushed[len(b.Pushed)-1].Columns[plan.FieldIndex(fields, test.Spelling)] = arg.Column.Origin.Field
		}
	}
}

// readLate marks the columnar sources whose rows pass a step that may drop all rows of a page. Not reading the other
// columns of those rows changes no count and no dead letter.
func readLate(s *Slice, files Files) {
	for _, b := range s.Blocks {
		if b.Kind != plan.KindSource || !files.CanSkipRowGroups(b.Block) || hasUserContract(b) {
			continue
		}
		for e := range chain(onlyReader(b)) {
			switch e.Dst.Op.(type) {
			case operator.Filter, operator.KeyFilter, operator.Limiter:
				b.Late = true
			}
			b.Late = b.Late || e.Dst.Limited
		}
	}
}

// filterEarly applies each cheap condition before the first join that it reaches. The joins of a query have their filters already.
func (p *logicalPlan) filterEarly(e *Edge, needed []*logical.Expr) {
	join := e.Dst
	if _, ok := join.Op.(operator.KeyFilter); !ok || join.Step.SQL || p.Plan.Stream != nil {
		return
	}
	names := map[*logical.Column]string{}
	for i, c := range p.outputs[e.Src.Number].Columns {
		if e.Src.Use[i] {
			names[c] = e.Src.Fields[i].Name
		}
	}
	for _, c := range needed {
		if c.Op == logical.OpBounds || c.Contains(isCostly) || slices.ContainsFunc(p.early, c.Equal) {
			continue
		}
		p.early = append(p.early, c)
		filter := p.Blocks[c.At]
		n := logical.StepNode(c, func(c *logical.Column) string { return names[c] })
		if p.Plan.UsesSQLNulls(filter.Block) {
			n = expr.NullAsFalse(n)
		}
		if e.Condition != nil {
			n = &expr.Node{Op: expr.OpAnd, Kind: expr.Bool, Args: []*expr.Node{e.Condition, n}}
		}
		e.Condition = n
		join.Notes = slices.Compact(append(join.Notes, fmt.Sprintf("first drops rows that %s excludes", filter.Name)))
	}
}

// isCostly reports whether an operation may cost more than the join that it would save.
func isCostly(s *logical.Expr) bool {
	return s.Node != nil && (s.Node.Op == expr.OpCall || s.Node.Op == expr.OpMatch) && len(s.Node.Fields()) > 0
}
