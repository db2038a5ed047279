package window

import (
	"context"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/aggregate"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

type window struct {
	operator.Ordering
	setup     *operator.Setup
	groupKeys int // number of leading sort keys that come from key=
	maxRank   int64
	functions []*function
	nodes     []*expr.Node // the distinct expressions of all functions
	tasks     sync.Pool

	// Set in the tasks of a step without key=; see split.go.
	sorted  operator.Sink
	scanned *spill.Pages
}

func bind(s *operator.Setup) (operator.Operator, error) {
	st := s.Block.Step
	keys, err := operator.GroupOrder(s.In(0), st)
	if err != nil {
		return nil, err
	}
	w := &window{Fields: s.In(0), Keys: keys, setup: s, groupKeys: len(st.Key), maxRank: st.MaxRank}
	w.tasks.New = func() any { return w.newTask() }
	for _, e := range st.Exprs {
		f, err := parser{st, s.In(0), expr.Parser(s.In(0), s.Plan.Params)}.function(e.Expr)
		if err != nil {
			return nil, errs.E(errs.Invalid, "read "+e.Name, "%w", err)
		}
		if f.field.Name = e.Name; f.aggregate != nil {
			f.reducer = aggregate.NewReducer(s, *f.aggregate, &f.field)
		}
		w.functions = append(w.functions, f)
		for _, n := range f.expressions() {
			if !slices.ContainsFunc(w.nodes, n.Equal) {
				w.nodes = append(w.nodes, n)
			}
		}
	}
	if s.Block.IsIncremental() {
		// A query filters on its row numbers afterwards, so it does not need the rows that tie with the last one.
		ties := !st.SQL || slices.ContainsFunc(w.functions, func(f *function) bool { return f.name != "row_number" })
		return changelog.NewRanked(s, changelog.Ranking{Order: keys, Keys: w.groupKeys, Limit: w.maxRank, Ties: ties, Compute: w.computeGroups, Validate: w.validating})
	}
	if st.Timed != nil {
		return newTimedWindow(w)
	}
	return w, nil
}

func (w *window) compile(nodes []*expr.Node) (values []eval.Value) {
	for _, n := range nodes {
		values = append(values, w.setup.Compiler(w.Fields).Value(n, true))
	}
	return values
}

// Use implements operator.Operator.
func (w *window) Use(out []bool) [][]bool {
	in := slices.Clone(out[:len(w.Fields)])
	for _, n := range w.nodes {
		operator.MarkReads(in, w.Fields, n)
	}
	return w.Ordering.Use(in)
}

// Worker implements operator.Operator.
func (w *window) Worker(number, input int) operator.Push {
	return w.validating(w.SkipLowRanks(w.Ordering.Worker(number, input), w.groupKeys, w.maxRank))
}

// validating evaluates the expressions only to reject rows while their origin is known.
// Evaluating them again after the sort costs less than sorting and spilling their values.
func (w *window) validating(push operator.Push) operator.Push {
	var (
		scope    eval.Scope
		filtered vector.Batch
	)
	checks := w.compile(slicesx.Without(w.nodes, func(n *expr.Node) bool { return n.Op == expr.OpField || n.Op == expr.OpConst }))
	return func(in *vector.Batch, out operator.Output) error {
		rows := scope.Begin(in)
		for _, check := range checks {
			check(&scope, rows)
		}
		rows = scope.ValidRows(rows)
		if err := operator.RejectEach(out, in, scope.Errors()); err != nil || len(rows) == 0 {
			return err
		}
		return push(filtered.Keep(in, rows, nil), out)
	}
}

// LimitRank has the effect of max_rank=. The planner calls it before the first row.
func (w *window) LimitRank(n int64) { w.maxRank = n }

// Drain implements operator.Holder.
func (w *window) Drain(ctx context.Context, _ bool) (operator.Results, error) {
	if !w.BeginDrain() {
		return nil, nil
	}
	if w.scanned != nil {
		return w.withScannedResults(ctx)
	}
	return operator.Groups(ctx, w.Sorter, w.Account, w.groupStep())
}

func (w *window) groupStep() operator.GroupStep {
	return operator.GroupStep{
		Keys: w.Keys[:w.groupKeys], Limit: operator.GroupLimit{Rows: w.maxRank, Ties: w.Keys},
		Compute: w.computeGroups, Columns: len(w.Fields), ComputePages: w.computePages,
	}
}

func (w *window) computeGroups(rows *vector.Batch, ends []int32, out operator.Output) error {
	t := w.tasks.Get().(*task)
	defer w.tasks.Put(t)
	if err := t.run(out.Context(), rows, ends); err != nil {
		return err
	}
	return out.Emit(&t.result)
}
