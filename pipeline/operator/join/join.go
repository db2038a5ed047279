// Package join is the step join. It also finds the partners for joins in Go.
package join

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// Join is a hash join. Its output has the order of the stream, and the partners of a row have that of the right side.
// The rows of the right side that a right or full join adds come last.
type Join struct {
	*operator.Setup
	// Combine, if it is set, makes what one worker makes the output with. Otherwise it has the columns of both sides.
	Combine func() Combine

	left, right       side
	keepsLeft         bool // a row of the stream without a partner is in the output
	keepsRight        bool
	inner, semi, anti bool

	// The columns of a pair are those of the stream, and then some of the right side.
	pair      []plan.Field
	fromRight []int
	where     *expr.Node
	tested    []bool // of a pair
	use       []bool // of the output

	kept
}

// Combine puts out pairs of rows. A negative right row stands for no partner.
type Combine func(at *operator.Progress, left []int32, right *vector.Batch, partners []int32, out operator.Output) error

// side is one input.
type side struct {
	keys []int
	// blank are the keys whose empty text has no partner: where a column cannot be null, it may stand for a missing value.
	blank []int
	use   []bool
}

func bind(s *operator.Setup) (operator.Operator, error) {
	j, err := New(s)
	if err == nil && s.Block.Step.Timed != nil {
		return newTimed(j)
	}
	return j, err
}

// New returns the join of a block.
func New(s *operator.Setup) (*Join, error) {
	st, kind := s.Block.Step, cmp.Or(s.Block.Step.JoinKind, "inner")
	if len(s.Block.In) != 2 {
		return nil, errs.E(errs.Invalid, "read join", "it has %d inputs", len(s.Block.In))
	}
	j := &Join{
		Setup: s, pair: slices.Clone(s.In(0)),
		keepsLeft: kind == "left" || kind == "full", keepsRight: kind == "right" || kind == "full", inner: kind == "inner", semi: kind == "semi", anti: kind == "anti",
	}
	for _, on := range st.On {
		l, r := j.left.addKey(s.In(0), on.Left), j.right.addKey(s.In(1), on.Right)
		if l == nil || r == nil || !expr.Comparable(l.Type, r.Type) {
			return nil, errs.E(errs.Invalid, "read on", "%s=%s", on.Left, on.Right)
		}
	}
	for _, e := range st.Exprs {
		at, err := operator.Columns(s.In(1), e.Expr)
		if err != nil {
			return nil, err
		}
		f := s.In(1)[at[0]]
		f.Name = e.Name
		j.pair, j.fromRight = append(j.pair, f), append(j.fromRight, at[0])
	}
	j.tested = make([]bool, len(j.pair))
	if st.Where != "" {
		var err error
		if j.where, err = s.Condition("where", st.Where, j.pair); err != nil {
			return nil, err
		}
		operator.Mark(j.tested, j.pair, j.where)
	}
	return j, nil
}

func (s *side) addKey(fields []plan.Field, name string) *plan.Field {
	at := plan.FieldIndex(fields, name)
	if at < 0 {
		return nil
	}
	if s.keys = append(s.keys, at); fields[at].Type == "string" && !fields[at].Nullable {
		s.blank = append(s.blank, at)
	}
	return &fields[at]
}

// keyed returns the rows that can have a partner. It may use buf.
func (s *side) keyed(buf *[]int32, b *vector.Batch) []int32 {
	rows := vector.Rows(b.Len)
	drop := func(lacks func(row int32) bool) {
		kept := vector.Sized(*buf, b.Len)[:0]
		for _, row := range rows {
			if !lacks(row) {
				kept = append(kept, row)
			}
		}
		*buf, rows = kept, kept
	}
	for _, k := range s.keys {
		if nulls := b.Cols[k].Null; slices.Contains(nulls, true) {
			drop(func(row int32) bool { return nulls[row] })
		}
	}
	for _, k := range s.blank {
		if spans := b.Cols[k].N; slices.ContainsFunc(spans, func(w int64) bool { return w&vector.MaxText == 0 }) {
			drop(func(row int32) bool { return spans[row]&vector.MaxText == 0 })
		}
	}
	return rows
}

// Use implements operator.Operator.
func (j *Join) Use(out []bool) [][]bool {
	j.use = out
	j.left.use, j.right.use = operator.Every(j.In(0)), operator.Every(j.In(1))
	if j.Combine == nil {
		clear(j.right.use)
		for i := range j.pair {
			used := j.tested[i] || i < len(out) && out[i]
			if i < len(j.left.use) {
				j.left.use[i] = used
			} else if used {
				j.right.use[j.fromRight[i-len(j.left.use)]] = true
			}
		}
	}
	if j.keepsRight { // its keys fill those of the stream
		j.right.use = operator.With(j.right.use, j.right.keys...)
	}
	return [][]bool{operator.With(j.left.use, j.left.keys...), operator.With(j.right.use, j.right.keys...)}
}

// onlyAsks reports whether the join needs to know no more than that a partner exists.
func (j *Join) onlyAsks() bool { return (j.semi || j.anti) && j.where == nil && j.Combine == nil }

// Defers implements operator.Deferrer.
func (j *Join) Defers(input int) bool { return input == 1 || j.disk == nil && j.Combine == nil }

// Worker implements operator.Operator.
func (j *Join) Worker(_, input int) operator.Push {
	if input == 1 {
		return j.collector()
	}
	if j.disk != nil {
		return j.disk.holder()
	}
	var loaded vector.Batch
	p := j.newProber()
	return func(in *vector.Batch, out operator.Output) error {
		at := &operator.Progress{Batch: in}
		keys := loaded.Load(in, j.left.keys)
		if (j.inner || j.semi) && j.where == nil && (j.index.starts == nil || j.onlyAsks()) && j.index.sifts(keys, &j.left) {
			return p.joinSifted(at, keys.Cols[j.left.keys[0]], out)
		}
		return p.join(at, &j.rows, j.index.find(&p.search, keys, &j.left), out)
	}
}
