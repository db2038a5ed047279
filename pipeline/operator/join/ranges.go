package join

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// A condition such as start <= at and at < end would test every pair of rows with equal keys. A range index finds a
// small superset of the pairs that can satisfy it. The whole condition is then tested on those pairs, in their original
// order, so the index changes neither the output nor the dead letters.

// inequality is a part of a join's condition that compares a value of each side.
type inequality struct {
	left, right *expr.Node
	atLeast     bool // the right value must be at least the left one; otherwise it must be at most that
	strict      bool // equal values do not match
	nullMatches bool // as in end == nil or at < end
}

// inequalityOf returns n as an inequality, or nil. The first leftColumns fields of pair are those of the left side.
func inequalityOf(n *expr.Node, pair []plan.Field, leftColumns int) *inequality {
	readsOnly := func(n *expr.Node, left bool) bool {
		names := n.Fields()
		return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return plan.FieldIndex(pair, name) < leftColumns != left })
	}
	switch n.Op {
	case expr.OpOr:
		test, q := n.Args[0], inequalityOf(n.Args[1], pair, leftColumns)
		if q != nil && test.Op == expr.OpIsNull && test.Args[0].Op == expr.OpField && q.right.Op == expr.OpField && test.Args[0].Name == q.right.Name {
			q.nullMatches = true
			return q
		}
	case expr.OpLt, expr.OpLe, expr.OpGt, expr.OpGe:
		a, b, less := n.Args[0], n.Args[1], n.Op == expr.OpLt || n.Op == expr.OpLe
		if readsOnly(b, true) {
			a, b, less = b, a, !less
		}
		if readsOnly(a, true) && readsOnly(b, false) && a.Kind == b.Kind && a.Scale == b.Scale {
			return &inequality{left: a, right: b, atLeast: less, strict: n.Op == expr.OpLt || n.Op == expr.OpGt}
		}
	}
	return nil
}

// findInequalities finds the first two inequalities of the condition. It stops at any other part that can fail, because
// that part must see every pair that the parts before it accept.
func (j *Join) findInequalities() error {
	n, err := j.Parse("where", j.Block.Step.Where, j.pair)
	if err != nil {
		return err
	}
	parts, sqlNulls := operator.Conjuncts(n), j.Plan.UsesSQLNulls(j.Block)
	for i, part := range parts {
		if sqlNulls && part.Op == expr.OpOr && part.Args[1].Op == expr.OpIsNull {
			slices.Reverse(part.Args)
		}
		q := inequalityOf(part, j.pair, len(j.In(0)))
		if q == nil && i == 0 && j.Block.Step.AsOf {
			return errs.E(errs.Invalid, "read asof", "%q does not start with an inequality", j.Block.Step.Where)
		}
		if len(j.inequalities) == 2 || q == nil && (part.FailsOnValues() || !sqlNulls && part.CanFail(false)) {
			break
		}
		if q != nil && sqlNulls {
			q.left, q.right = expr.PropagateNulls(q.left), expr.PropagateNulls(q.right)
		}
		if q != nil {
			j.inequalities = append(j.inequalities, *q)
		}
	}
	j.onlyAsOf = j.Block.Step.AsOf && len(parts) == 1
	j.oneSuffices = (j.semi || j.anti) && len(parts) == 1
	return nil
}

// words returns a word for each value, such that a right value can satisfy the inequality only if its word is at most
// that of the left value. If its word is less, it does satisfy it. A null gets the word forNull.
func (q *inequality) words(dst []uint64, v *vector.Vector, forNull uint64) []uint64 {
	const micros, maxSeconds = 1e6, math.MaxInt64/1_000_000 - 1
	dst = vector.OrderWords(dst, v, false)
	for i := range dst {
		if v.Kind == vector.Time { // OrderWords has only whole seconds.
			t := min(max(v.N[i], -maxSeconds), maxSeconds) * micros
			if len(v.Hi) > 0 && -maxSeconds < v.N[i] && v.N[i] < maxSeconds {
				t += v.Hi[i] / 1000
			}
			dst[i] = uint64(t) ^ 1<<63
		}
		if q.atLeast {
			dst[i] = ^dst[i]
		}
		if len(v.Null) > 0 && v.Null[i] {
			dst[i] = forNull
		}
	}
	return dst
}

// rangeBytes is the memory that a range index needs for each row and inequality.
const rangeBytes = 20

// minRangeRows is the number of rows with one key from which searching is cheaper than testing all of them.
const minRangeRows = 8

// rangeIndex holds the right rows of each key, sorted by the words of the first inequality. Its slices are indexed like
// rowLists.rows.
type rangeIndex struct {
	byKey    rowLists
	onlyAsOf bool
	// oneSuffices is true if any row that satisfies the first inequality decides the result for a left row.
	oneSuffices bool
	rows        []int32
	first       []uint64
	// second is a segment tree of the least words of the second inequality, or nil. Node i has the children 2i and
	// 2i+1, and the leaves start at len(rows).
	second []uint64
}

// newRangeIndex returns the index for rows of the right side, or nil if it would not help or could hide an error.
func (j *Join) newRangeIndex(right *vector.Batch, byKey rowLists) *rangeIndex {
	starts, longest := byKey.starts, int32(0)
	for i := 1; i < len(starts) && len(j.inequalities) > 0; i++ {
		longest = max(longest, starts[i]-starts[i-1])
	}
	if longest < minRangeRows {
		return nil
	}
	var (
		pairs vector.Batch
		scope eval.Scope
		words [2][]uint64
	)
	pairs.Reset(len(j.pair), right.Len)
	for i, column := range j.fromRight {
		pairs.Cols[len(j.In(0))+i] = right.Cols[column]
	}
	for i, q := range j.inequalities {
		v := j.Compiler(j.pair).Value(q.right, q.nullMatches || j.Plan.UsesSQLNulls(j.Block))(&scope, scope.Begin(&pairs))
		if scope.Errors() != nil || hasNaN(v) {
			return nil
		}
		words[i] = q.words(nil, v, uint64(vector.Bit(q.nullMatches))-1)
	}
	x := &rangeIndex{byKey: byKey, onlyAsOf: j.onlyAsOf, oneSuffices: j.oneSuffices && j.Combine == nil, rows: slices.Clone(byKey.rows)}
	for i := 1; i < len(starts); i++ {
		slices.SortFunc(x.rows[starts[i-1]:starts[i]], func(a, b int32) int { return cmp.Compare(words[0][a], words[0][b]) })
	}
	x.first = vector.Gather(nil, words[0], x.rows)
	if n := len(x.rows); words[1] != nil {
		x.second = make([]uint64, 2*n)
		vector.Gather(x.second[n:], words[1], x.rows)
		for i := n - 1; i > 0; i-- {
			x.second[i] = min(x.second[2*i], x.second[2*i+1])
		}
	}
	return x
}

func hasNaN(v *vector.Vector) bool {
	return v.Kind == vector.Float && slices.ContainsFunc(v.N, func(word int64) bool { return math.IsNaN(math.Float64frombits(uint64(word))) })
}

// leftWords computes the words of the left side's rows for one worker.
type leftWords struct {
	values []eval.Value
	words  vector.Batch
	scope  eval.Scope
}

// of returns a column of words for each inequality. The first is null if a value of the row fails. All pairs of such a
// row are tested, so that it is rejected exactly as it would be without the index.
func (s *leftWords) of(j *Join, in *vector.Batch) []*vector.Vector {
	for _, q := range j.inequalities[len(s.values):] {
		s.values = append(s.values, j.Compiler(j.In(0)).Value(q.left, j.Plan.UsesSQLNulls(j.Block)))
	}
	s.words.Reset(len(s.values), in.Len)
	for i, value := range s.values {
		v, words := value(&s.scope, s.scope.Begin(in)), s.words.Own(i)
		words.Null = words.Null[:0]
		errs, first := s.scope.Errors(), s.words.Cols[0]
		if errs != nil && v.Kind == vector.Text { // The text of a failed row is undefined, so no text can be read safely.
			words.N, first.Null = make([]int64, in.Len), slices.Repeat([]bool{true}, in.Len)
			continue
		}
		words.N = vector.Sized(words.N, in.Len)
		j.inequalities[i].words(vector.Cast[uint64](words.N), v, 0)
		for row := 0; row < in.Len && (errs != nil || v.Kind == vector.Float); row++ {
			if errs != nil && errs[row] != nil || v.Kind == vector.Float && math.IsNaN(v.Float(row)) {
				first.Null = vector.Grown(first.Null, in.Len)
				first.Null[row] = true
			}
		}
	}
	return s.words.Cols
}

// appendInRange appends those right rows of a key number that may match a left row, given the result of leftWords.of.
func (x *rangeIndex) appendInRange(dst []int32, words []*vector.Vector, row int, number int32) []int32 {
	starts := x.byKey.starts
	if number < 0 || starts[number+1]-starts[number] < minRangeRows || len(words[0].Null) > 0 && words[0].Null[row] {
		return x.byKey.appendTo(dst, number)
	}
	word, before := uint64(words[0].N[row]), len(dst)
	from, end := int(starts[number]), int(starts[number+1])
	to := from + sort.Search(end-from, func(i int) bool { return x.first[from+i] > word })
	switch {
	case x.onlyAsOf: // The closest match has the same word as the left row, or the next smaller one.
		start := to
		for start > from && (start == to || x.first[start] == word || x.first[start-1] == x.first[start]) {
			start--
		}
		dst = append(dst, x.rows[start:to]...)
	case x.oneSuffices && x.first[from] < word:
		dst = append(dst, x.rows[from])
	case x.second != nil:
		dst = x.appendAtMost(dst, from, to, uint64(words[1].N[row]))
	case (to-from)*minRangeRows <= end-from:
		dst = append(dst, x.rows[from:to]...)
	default: // Sorting so many rows would cost more than testing the others.
		return x.byKey.appendTo(dst, number)
	}
	slices.Sort(dst[before:])
	return dst
}

// appendAtMost appends the rows in [from, to) whose second word is at most limit.
func (x *rangeIndex) appendAtMost(dst []int32, from, to int, limit uint64) []int32 {
	for from, to = from+len(x.rows), to+len(x.rows); from < to; from, to = (from+1)/2, to/2 {
		if from%2 == 1 {
			dst = x.appendSubtree(dst, from, limit)
		}
		if to%2 == 1 {
			dst = x.appendSubtree(dst, to-1, limit)
		}
	}
	return dst
}

func (x *rangeIndex) appendSubtree(dst []int32, node int, limit uint64) []int32 {
	switch {
	case x.second[node] > limit:
		return dst
	case node >= len(x.rows):
		return append(dst, x.rows[node-len(x.rows)])
	}
	return x.appendSubtree(x.appendSubtree(dst, 2*node, limit), 2*node+1, limit)
}

// closestPairs keeps the pair of each left row whose right value is closest to the left one. Among equal values it keeps
// the last when it looks back, and the first when it looks ahead.
func (p *prober) closestPairs(pairs []int32) []int32 {
	v, ahead := p.asOfValue(&p.scope, pairs), p.inequalities[0].atLeast
	p.closest = p.closest[:0]
	for _, pair := range pairs {
		if last := len(p.closest) - 1; last < 0 || p.lefts[p.closest[last]] != p.lefts[pair] {
			p.closest = append(p.closest, pair)
		} else if vector.CompareValues(v, int(pair), v, int(p.closest[last]), false) < 0 == ahead {
			p.closest[last] = pair
		}
	}
	return p.closest
}
