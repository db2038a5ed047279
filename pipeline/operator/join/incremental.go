package join

import (
	"encoding/binary"

	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/changelog"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// incrementalJoin joins two changelogs. It stores both sides by key.
//
// At a barrier it visits each pair of rows of which at least one has changed. A pair has the product of its rows'
// numbers of copies, and the join emits the change of that product. If the result depends on whether a row has a
// match, the row's value also holds its number of distinct matches.
type incrementalJoin struct {
	*changelog.Step
	join  *Join
	sides [2]storedSide

	condition eval.Test
	scope     eval.Scope
	pairs     [][2]version // their rows are in the batches of the sides
	result    vector.Batch
	weights   []int64
	rowBufs   [2][]int32
	value     []byte
}

type storedSide struct {
	*changelog.Rows
	// The other sets exist only if matches are counted, and they are never committed. matches holds the change in each
	// row's number of matches, and unmatchable holds the rows with a null key.
	matches, unmatchable *changelog.Rows
}

// version is a row with its number of copies at the previous barrier and at this one.
type version struct {
	row           []byte
	group         int
	before, after int64
}

func newIncrementalJoin(j *Join) (_ operator.Operator, err error) {
	x := &incrementalJoin{join: j}
	if x.Step, err = changelog.NewStep(j.Setup, x.flush); err != nil {
		return nil, err
	}
	for i, countsMatches := range []bool{j.keepsLeft || j.semi || j.anti, j.keepsRight} {
		s, layout := &x.sides[i], changelog.Layout{Fields: j.In(i), Key: x.keysOf(i).keys, KeyOnly: i == 1 && j.existenceOnly()}
		if s.Rows = x.NewRows(layout); countsMatches {
			s.matches, s.unmatchable = x.NewRows(layout), x.NewRows(layout)
		}
	}
	return x, nil
}

func (x *incrementalJoin) keysOf(input int) *side {
	return [2]*side{&x.join.left, &x.join.right}[input]
}

func (x *incrementalJoin) emitsPairs() bool { return !x.join.semi && !x.join.anti }

// Worker implements operator.Operator.
func (x *incrementalJoin) Worker(_, input int) operator.Push {
	return x.InOrder(func(in *vector.Batch, _ operator.Output) error {
		s, rows := &x.sides[input], x.keysOf(input).matchableRows(&x.rowBufs[0], in)
		if s.Add(in, rows); len(rows) < in.Len && s.unmatchable != nil {
			x.rowBufs[1] = vector.Without(x.rowBufs[1], vector.Rows(in.Len), rows)
			s.unmatchable.Add(in, x.rowBufs[1])
		}
		return nil
	})
}

func (x *incrementalJoin) flush(out operator.Output) error {
	for input := range x.sides {
		for change := range x.sides[input].Pending.Scan(nil) {
			if err := x.visitPairs(input, change, out); err != nil {
				return err
			}
		}
	}
	if err := x.emitPairs(out); err != nil {
		return err
	}
	for input := range x.sides {
		if err := x.commit(input, out); err != nil {
			return err
		}
	}
	return nil
}

// versionOf returns the version of a row with a pending change. commit reports a negative number of copies.
func (x *incrementalJoin) versionOf(change state.Entry) version {
	before := changelog.Count(x.Tree.Find(change.Key))
	return version{change.Key, change.Group, before, max(before+changelog.Count(change.Value), 0)}
}

// takeChange is like versionOf, but also stores the change if it needs no number of matches. In a large state, finding
// the row a second time would cost as much as all other work. No later visit reads the row from the state.
func (x *incrementalJoin) takeChange(s *storedSide, change state.Entry) (version, error) {
	if s.matches != nil {
		return x.versionOf(change), nil
	}
	before, after, err := s.Commit(change)
	return version{change.Key, change.Group, before, after}, err
}

// visitPairs visits the pairs of a changed row. A pair of two changed rows is visited from the left.
func (x *incrementalJoin) visitPairs(input int, change state.Entry, out operator.Output) (err error) {
	var pair [2]version
	if pair[input], err = x.takeChange(&x.sides[input], change); err != nil {
		return err
	}
	other := &x.sides[1-input]
	key, otherChanged := other.KeyOf(change.Key), false
	for e := range other.Pending.Scan(key) {
		if otherChanged = true; input == 1 {
			break
		}
		pair[1] = x.versionOf(e)
		if err := x.addPair(&pair, out); err != nil {
			return err
		}
	}
	if v := pair[input]; !x.emitsPairs() && v.before > 0 && v.after > 0 {
		return nil
	}
	for e := range x.Tree.Scan(key) {
		if otherChanged && other.Pending.Find(e.Key) != nil {
			continue
		}
		n := changelog.Count(e.Value)
		pair[1-input] = version{e.Key, e.Group, n, n}
		if err := x.addPair(&pair, out); err != nil {
			return err
		}
	}
	return nil
}

func copiesOf(pair *[2]version) (before, after int64) {
	return pair[0].before * pair[1].before, pair[0].after * pair[1].after
}

func (x *incrementalJoin) addPair(pair *[2]version, out operator.Output) error {
	if before, after := copiesOf(pair); before == after {
		return nil
	}
	x.pairs = append(x.pairs, *pair)
	for i := range pair {
		x.sides[i].Load(pair[i].row)
	}
	if changelog.IsFull(&x.sides[0].Batch) || changelog.IsFull(&x.sides[1].Batch) {
		return x.emitPairs(out)
	}
	return nil
}

func (x *incrementalJoin) emitPairs(out operator.Output) error {
	if len(x.pairs) == 0 {
		return nil
	}
	left := x.sides[0].Rejectable(out)
	x.result.ResetFrom(left, 0)
	x.result.Cols = x.sides[1].Batch.Columns(append(x.result.Cols, left.Cols...), x.join.fromRight)
	rows, err := x.matchingPairs(left, out)
	x.weights = vector.Grown(x.weights[:0], len(x.pairs))
	for _, row := range rows {
		before, after := copiesOf(&x.pairs[row])
		x.weights[row] = after - before
		for i, v := range x.pairs[row] {
			if s := &x.sides[i]; s.matches != nil {
				s.matches.AddEncoded(v.row, v.group, min(after, 1)-min(before, 1))
			}
		}
	}
	if err == nil && x.emitsPairs() {
		err = x.Emit(&x.result, x.weights, changelog.Pass, out)
	}
	x.pairs = x.pairs[:0]
	x.sides[0].Unload()
	x.sides[1].Unload()
	return err
}

// matchingPairs evaluates where=. A pair for which that fails does not match, and its left row gets a dead letter.
func (x *incrementalJoin) matchingPairs(left *vector.Batch, out operator.Output) ([]int32, error) {
	if x.join.where == nil {
		return vector.Rows(left.Len), nil
	}
	if x.condition == nil {
		x.condition = x.Compiler(x.join.pair).Test(x.join.where)
	}
	rows := x.condition(&x.scope, x.scope.Begin(&x.result))
	for row, cause := range x.scope.Errors() {
		if before, after := copiesOf(&x.pairs[row]); cause != nil && after > before {
			if err := out.Reject(left, row, cause); err != nil {
				return nil, err
			}
		}
	}
	return x.scope.ValidRows(rows), nil
}

// commit stores the changes of a side that counts matches, and emits the changes of the rows that appear without a partner.
func (x *incrementalJoin) commit(input int, out operator.Output) error {
	s := &x.sides[input]
	if s.matches == nil {
		return nil
	}
	emitter := s.NewEmitter(func(b *vector.Batch, out operator.Output) error { return x.emitAlone(input, b, out) }, out)
	for e := range s.Pending.Scan(nil) {
		if err := x.commitRow(e, changelog.Count(e.Value), changelog.Count(s.matches.Pending.Find(e.Key)), emitter); err != nil {
			return err
		}
	}
	for e := range s.matches.Pending.Scan(nil) {
		if s.Pending.Find(e.Key) != nil {
			continue
		}
		if err := x.commitRow(e, 0, changelog.Count(e.Value), emitter); err != nil {
			return err
		}
	}
	for e := range s.unmatchable.Pending.Scan(nil) {
		if err := emitter.Add(e.Key, x.alone(changelog.Count(e.Value), 0)); err != nil {
			return err
		}
	}
	return emitter.Flush()
}

// alone returns how many copies of a row appear in the result without a partner.
func (x *incrementalJoin) alone(copies, matches int64) int64 {
	return copies * int64(vector.Bit(matches > 0 == x.join.semi))
}

func (x *incrementalJoin) commitRow(e state.Entry, addedCopies, addedMatches int64, emitter *changelog.Emitter) error {
	before, rest := state.Varint(x.Tree.Find(e.Key))
	matches := changelog.Count(rest)
	after, err := x.CheckCount(before + addedCopies)
	switch {
	case err != nil:
		return err
	case after == 0:
		x.Tree.Remove()
	default:
		x.value = binary.AppendVarint(binary.AppendVarint(x.value[:0], after), matches+addedMatches)
		x.Tree.Set(e.Group, x.value)
	}
	return emitter.Add(e.Key, x.alone(after, matches+addedMatches)-x.alone(before, matches))
}

// emitAlone emits rows of one side, with nulls in the other side's columns.
func (x *incrementalJoin) emitAlone(input int, b *vector.Batch, out operator.Output) error {
	j, fields, result := x.join, x.Out(), &x.result
	result.Reset(len(fields), b.Len)
	if input == 0 {
		copy(result.Cols, b.Cols)
	} else {
		for i, column := range j.left.keys {
			if result.Cols[column] == nil {
				result.Cols[column] = b.Cols[j.right.keys[i]]
			}
		}
		copy(result.Cols[len(j.In(0)):], b.Columns(nil, j.fromRight))
	}
	for i, v := range result.Cols {
		if v == nil {
			result.Own(i).Repeat(nullVector(&fields[i]), b.Len)
		}
	}
	out.SetOrigins(result, b.From.Seq)
	return out.Emit(result)
}
