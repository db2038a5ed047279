// Package join implements the join step. It also finds the matching rows for joins written in Go.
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

// Join is a hash join. The left side, or stream, is the probe side, and the right side is the build side.
//
// The output is in stream order, and the matches of each row are in right-side order. The unmatched right rows of a
// right or full join come last.
type Join struct {
	*operator.Setup
	// Combine, if set, creates the function that one worker uses to build the output. By default, the output has the
	// columns of both sides.
	Combine func() Combine

	left, right       side
	keepsLeft         bool // whether unmatched stream rows appear in the output
	keepsRight        bool
	inner, semi, anti bool
	reportsUnmatched  bool // whether unmatched stream rows go to the port

	// pair is the schema of a matched pair: the stream's columns, followed by the right side's columns listed in
	// fromRight.
	pair         []plan.Field
	fromRight    []int
	where        *expr.Node
	whereColumns []bool // the columns of pair that where reads
	usedColumns  []bool // the output columns in use
	inequalities []inequality
	onlyAsOf     bool // the inequality of asof= is the whole condition
	oneSuffices  bool // a semi or anti join whose whole condition is one inequality

	buildSide
}

// Combine emits pairs of rows. A negative right row index means that the left row has no match.
type Combine func(progress *operator.Progress, left []int32, right *vector.Batch, rightRows []int32, out operator.Output) error

// side describes one input of the join.
type side struct {
	keys []int
	// emptyIsNull lists the key columns in which an empty string never matches. These are the non-nullable string
	// columns, where an empty string may represent a missing value.
	emptyIsNull []int
	usedColumns []bool
}

func bind(s *operator.Setup) (operator.Operator, error) {
	j, err := New(s)
	if err == nil && s.Block.IsIncremental() {
		return newIncrementalJoin(j)
	}
	if err == nil && s.Block.Step.Timed != nil {
		return newTimedJoin(j)
	}
	return j, err
}

// New returns the Join for a block.
func New(s *operator.Setup) (*Join, error) {
	st, kind := s.Block.Step, cmp.Or(s.Block.Step.JoinKind, "inner")
	if len(s.Block.In) != 2 {
		return nil, errs.E(errs.Invalid, "read join", "expected 2 inputs, got %d", len(s.Block.In))
	}
	j := &Join{
		Setup: s, pair: slices.Clone(s.In(0)),
		keepsLeft: kind == "left" || kind == "full", keepsRight: kind == "right" || kind == "full", inner: kind == "inner", semi: kind == "semi", anti: kind == "anti",
	}
	j.reportsUnmatched = j.inner && !st.SQL
	for _, on := range st.On {
		l, r := j.left.addKey(s.In(0), on.Left), j.right.addKey(s.In(1), on.Right)
		if l == nil || r == nil || !expr.Comparable(l.Type, r.Type) {
			return nil, errs.E(errs.Invalid, "read on", "%s=%s", on.Left, on.Right)
		}
	}
	if st.SQL {
		j.left.emptyIsNull, j.right.emptyIsNull = nil, nil
	}
	for _, e := range st.Exprs {
		columns, err := operator.Columns(s.In(1), e.Expr)
		if err != nil {
			return nil, err
		}
		f := s.In(1)[columns[0]]
		f.Name = e.Name
		j.pair, j.fromRight = append(j.pair, f), append(j.fromRight, columns[0])
	}
	j.whereColumns = make([]bool, len(j.pair))
	if st.Where != "" {
		var err error
		if j.where, err = s.Condition("where", st.Where, j.pair); err != nil {
			return nil, err
		}
		operator.MarkReads(j.whereColumns, j.pair, j.where)
		if err := j.findInequalities(); err != nil {
			return nil, err
		}
	}
	return j, nil
}

func (s *side) addKey(fields []plan.Field, name string) *plan.Field {
	column := plan.FieldIndex(fields, name)
	if column < 0 {
		return nil
	}
	s.keys = append(s.keys, column)
	if fields[column].Type == "string" && !fields[column].Nullable {
		s.emptyIsNull = append(s.emptyIsNull, column)
	}
	return &fields[column]
}

// matchableRows returns the rows whose key can match, which excludes null and missing keys. It may use buf as
// storage.
func (s *side) matchableRows(buf *[]int32, b *vector.Batch) []int32 {
	rows := vector.Rows(b.Len)
	for _, k := range s.keys {
		if v := b.Cols[k]; slices.Contains(v.Null, true) {
			*buf = v.NonNull(*buf, rows)
			rows = *buf
		}
	}
	for _, k := range s.emptyIsNull {
		if spans := b.Cols[k].N; slices.ContainsFunc(spans, isEmptyText) {
			*buf = slices.DeleteFunc(append((*buf)[:0], rows...), func(row int32) bool { return isEmptyText(spans[row]) })
			rows = *buf
		}
	}
	return rows
}

// mayLackKeys reports whether matchableRows has anything to check.
func (s *side) mayLackKeys(b *vector.Batch) bool {
	return len(s.emptyIsNull) > 0 || slices.ContainsFunc(s.keys, func(k int) bool { return slices.Contains(b.Cols[k].Null, true) })
}

func isEmptyText(span int64) bool { return span&vector.MaxText == 0 }

// unmatchMissing sets the key numbers of the rows that matchableRows omits to -1.
func (s *side) unmatchMissing(numbers []int32, b *vector.Batch) {
	for _, k := range s.keys {
		for i, null := range b.Cols[k].Null {
			numbers[i] |= -int32(vector.Bit(null))
		}
	}
	for _, k := range s.emptyIsNull {
		for i, span := range b.Cols[k].N {
			numbers[i] |= -int32(vector.Bit(isEmptyText(span)))
		}
	}
}

// Use implements operator.Operator.
func (j *Join) Use(out []bool) [][]bool {
	j.usedColumns = out
	j.left.usedColumns, j.right.usedColumns = operator.AllColumns(j.In(0)), operator.AllColumns(j.In(1))
	if j.Combine == nil {
		clear(j.right.usedColumns)
		for i := range j.pair {
			used := j.whereColumns[i] || i < len(out) && out[i]
			if i < len(j.left.usedColumns) {
				j.left.usedColumns[i] = used
			} else if used {
				j.right.usedColumns[j.fromRight[i-len(j.left.usedColumns)]] = true
			}
		}
	}
	if j.keepsRight { // unmatched right rows supply the stream's key columns
		j.right.usedColumns = operator.WithColumns(j.right.usedColumns, j.right.keys...)
	}
	return [][]bool{operator.WithColumns(j.left.usedColumns, j.left.keys...), operator.WithColumns(j.right.usedColumns, j.right.keys...)}
}

// existenceOnly reports whether the join only needs to know that a match exists, and not which rows match.
func (j *Join) existenceOnly() bool { return (j.semi || j.anti) && j.where == nil && j.Combine == nil }

// Defers implements operator.Deferrer.
func (j *Join) Defers(input int) bool { return input == 1 || j.disk == nil && j.Combine == nil }

// Worker implements operator.Operator.
func (j *Join) Worker(_, input int) operator.Push {
	if input == 1 {
		return j.buildWorker()
	}
	if j.disk != nil {
		return j.disk.spillWorker()
	}
	var loaded vector.Batch
	p := j.newProber()
	return func(in *vector.Batch, out operator.Output) error {
		progress := &operator.Progress{Batch: in}
		keepsOnlySingleMatches := (j.inner || j.semi) && j.where == nil && (j.index.starts == nil || j.existenceOnly())
		if codes := p.entries.lookUp(j, &p.search, in); codes != nil && keepsOnlySingleMatches {
			return p.joinEntries(progress, codes, out)
		} else if codes != nil {
			return p.join(progress, &j.rows, matches{p.entries.numbersOf(codes), j.index.rowLists}, out)
		}
		keys := loaded.Load(in, j.left.keys)
		if keepsOnlySingleMatches && j.index.canFilterDense(keys, &j.left) {
			return p.joinDense(progress, keys.Cols[j.left.keys[0]], out)
		}
		return p.join(progress, &j.rows, j.index.find(&p.search, keys, &j.left), out)
	}
}
