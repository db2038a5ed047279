// Package stats estimates the size of a source, the number of distinct values in its columns, and the selectivity of
// conditions. It uses the statistics in the source's files and a small sample of their rows.
//
// Nothing is read until an estimate needs it, and the same files always give the same estimates. A file that cannot be
// read gives no estimate. Its error is left to the run, which reports it with its position.
package stats

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/connector"
)

// Source implements logical.Statistics for a source block. It is not safe for concurrent use.
type Source struct {
	ctx    context.Context
	plan   *plan.Plan // has only the source
	fields []plan.Field
	dir    string
	files  []*file // those that are examined
	// scale is the number of all files for each examined one.
	scale   float64
	rows    float64
	listing *connector.Listing // set for a table
	shares  map[string]float64 // by condition
}

// maxFiles is the number of files that are examined. They include the first and the last, which have the extreme values
// if the data is sorted.
const maxFiles = 4

// New returns the statistics of source b, which reads paths. dir is the pipeline's directory. rows is the number of
// rows, or 0 if it is not known yet.
func New(ctx context.Context, b plan.Block, schema plan.Schema, dir string, paths []string, rows float64) *Source {
	b.Out = schema.Name
	s := &Source{ctx: ctx, plan: &plan.Plan{Blocks: []plan.Block{b}, Schemas: map[string]plan.Schema{b.Out: schema}}, fields: schema.Fields, dir: dir, rows: rows}
	s.shares = map[string]float64{}
	n := min(len(paths), maxFiles)
	for i := range n {
		s.files = append(s.files, &file{source: s, path: paths[i*(len(paths)-1)/max(n-1, 1)]})
	}
	s.scale = float64(len(paths)) / float64(max(n, 1))
	return s
}

// Rows implements logical.Statistics.
func (s *Source) Rows() (_ float64, known bool) {
	if s.rows > 0 {
		return s.rows, true
	}
	total := 0.0
	for _, f := range s.files {
		rows, err := f.countRows()
		if err != nil {
			return 0, false
		}
		total += rows
	}
	s.rows = total * s.scale
	return s.rows, s.scale > 0
}

// Distinct implements logical.Statistics.
func (s *Source) Distinct(field int) (_ float64, known bool) {
	rows, known := s.Rows()
	if !known {
		return 0, false
	}
	used := operator.WithColumns(make([]bool, len(s.fields)), field)
	if width, ok := s.integerRange(field, used); ok {
		return min(width, rows), true
	}
	// A run of equal values counts as one observation, so that clustered values do not seem to be frequent.
	var (
		runs    = map[uint64]int{}
		sampled float64
	)
	for _, f := range s.files {
		_, err := f.sample(used, nil, sampleRows, func(b *vector.Batch) {
			sampled += float64(b.Len)
			for _, hash := range slices.Compact(new(vector.Probe).Hash(b.Cols[field:field+1], b.Len)) {
				runs[hash]++
			}
		})
		if err != nil {
			return 0, false
		}
	}
	var once, twice float64
	for _, n := range runs {
		once, twice = once+float64(vector.Bit(n == 1)), twice+float64(vector.Bit(n == 2))
	}
	seen := float64(len(runs))
	proportional := seen * rows / max(sampled, 1)
	if once == seen {
		return proportional, sampled > 0
	}
	return min(seen+once*(once-1)/(2*(twice+1)), proportional), true // the bias-corrected Chao1 estimator
}

// integerRange returns the number of integers between the bounds of a column.
func (s *Source) integerRange(field int, used []bool) (_ float64, ok bool) {
	if !plan.IsInteger(s.fields[field].Type) {
		return 0, false
	}
	low, high := math.Inf(1), math.Inf(-1)
	extend := func(b *vector.Bounds) {
		if v := b.Cols[field]; v != nil {
			low, high = min(low, float64(v.N[0])), max(high, float64(v.N[1]))
		}
	}
	s.eachListedFile(used, extend)
	for _, f := range s.files {
		if err := f.eachRowGroup(used, extend); err != nil {
			return 0, false
		}
	}
	return high - low + 1, low <= high
}

// Selectivity implements logical.Statistics.
func (s *Source) Selectivity(conditions []*logical.Expr) (_ float64, known bool) {
	condition := logical.And(conditions...)
	if condition.Contains(func(part *logical.Expr) bool { return part.Op == logical.OpParam }) { // Only the run knows its value.
		return 0, false
	}
	fields, used := slices.Clone(s.fields), make([]bool, len(s.fields))
	for i := range fields {
		fields[i].Name = "c" + strconv.Itoa(i)
	}
	names := map[*logical.Column]string{}
	for _, c := range logical.ColumnsOf(condition) {
		names[c] = fields[c.Origin.Field].Name
		used[c.Origin.Field] = true
	}
	if conditions[0].Node != nil {
		return s.share(logical.StepNode(condition, func(c *logical.Column) string { return names[c] }), fields, used)
	}
	text := logical.Printer{Names: names}.Text(condition)
	if share, ok := s.shares[text]; ok {
		return share, true
	}
	n, err := expr.Parse(text, fields, nil)
	if err != nil { // The compiler reports it at its step.
		return 0, false
	}
	share, known := s.share(n, fields, used)
	if known {
		s.shares[text] = share
	}
	return share, known
}

// share tests a condition on a sample.
func (s *Source) share(n *expr.Node, fields []plan.Field, used []bool) (_ float64, known bool) {
	n = expr.NullAsFalse(n)
	var (
		compiler      = eval.Compiler{Fields: fields}
		test          = compiler.Test(n)
		scope         eval.Scope
		total, tested float64
	)
	for _, f := range s.files {
		var sampled, matched float64
		share, err := f.sample(used, compiler.Excludes(n, true), math.MaxInt, func(b *vector.Batch) {
			sampled, matched = sampled+float64(b.Len), matched+float64(len(test(&scope, scope.Begin(b))))
		})
		switch {
		case errors.Is(err, errOnlyFooter) && share < 1: // The row groups that are left give an upper bound.
			sampled, matched = 1, 1
		case err != nil:
			return 0, false
		}
		total, tested = total+share*max(matched, 0.5)/max(sampled, 1), tested+1 // A rare value may be missing from the sample.
	}
	// The examined files of a table may all be excluded, or may be the only ones that are not.
	if share := s.listedShare(used, compiler.Excludes(n, true)); share < 1 && (total == 0 || share < total/tested) {
		return share, true
	}
	return total / max(tested, 1), tested > 0
}
