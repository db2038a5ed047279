package join

import (
	"encoding/binary"

	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// timedJoin is the common base of the joins that keep rows in a state table. They store all columns, so that the
// state does not depend on which columns downstream blocks read.
type timedJoin struct {
	*operator.Keyed
	p         *prober
	encoder   operator.KeyEncoder
	matchable []int32
	loaded    [2]vector.Batch // rows loaded from the table, per side
	origins   vector.Origins
	json      *records.Writer
	key       []byte
	value     []byte
}

func newTimedJoin(j *Join) (operator.Operator, error) {
	k, err := operator.NewKeyed(j.Setup)
	if err != nil {
		return nil, err
	}
	t := &timedJoin{Keyed: k, p: &prober{Join: j}, json: records.NewWriter(j.In(0))}
	if k.Timed.Ordered {
		return newTemporalJoin(t)
	}
	if within := k.Timed.Within; within != nil {
		v := &intervalJoin{timedJoin: t, minOffset: int64(within[0]), maxOffset: int64(within[1]), expiryStep: int64(k.Timed.ExpiryStep())}
		k.Fire, k.Schemas = v.expire, t.recordSchemas(state.RowEntries)
		return v, nil
	}
	l := &latestJoin{timedJoin: t}
	k.Fire, k.Schemas = l.joinWaiting, t.recordSchemas(state.Rows)
	return l, nil
}

func (t *timedJoin) recordSchemas(value state.Encoding) (schemas []state.RecordSchema) {
	for input, s := range [2]*side{&t.p.left, &t.p.right} {
		schemas = append(schemas, state.RecordSchema{Key: state.KeyOf(t.In(input), s.keys), Value: value, Columns: state.ColumnsOf(t.In(input))})
	}
	return schemas
}

// Use implements operator.Operator.
func (t *timedJoin) Use(out []bool) [][]bool {
	t.p.Use(out)
	t.p = t.p.newProber()
	return [][]bool{operator.AllColumns(t.In(0)), operator.AllColumns(t.In(1))}
}

// begin prepares the keys of a batch, and returns the rows that can have a match.
func (t *timedJoin) begin(in *vector.Batch, input int) []int32 {
	s := [2]*side{&t.p.left, &t.p.right}[input]
	t.encoder.SetBatch(in.Columns(nil, s.keys), in.Len)
	return s.matchableRows(&t.matchable, in)
}

// find takes the key of row in the current batch, and moves the table's cursor to the given input's entry for that
// key. It returns the key group.
func (t *timedJoin) find(row int32, input int) (group int) {
	key, group := t.encoder.Of(int(row))
	t.key = append(append(t.key[:0], byte(input)), key...)
	t.Table.Find(t.key)
	return group
}

// load decodes a stored row into the loaded rows of the given input, and returns its index.
func (t *timedJoin) load(input int, cells []byte) int32 {
	b := &t.loaded[input]
	state.ReadCells(b.Cols, cells)
	b.Len++
	return int32(b.Len - 1)
}

func (t *timedJoin) clearLoaded(input int) { state.ResetBatch(&t.loaded[input], len(t.In(input))) }

// loadedLefts returns the loaded left rows. Their source records are no longer available, so a dead letter gets the
// row encoded as JSON.
func (t *timedJoin) loadedLefts(out operator.Output) *vector.Batch {
	b := &t.loaded[0]
	t.origins = vector.Origins{Source: t.Block.Name, Seq: out.Position(b.Len), First: -1, Original: func(dst []byte, o sdk.Origin) ([]byte, error) {
		if row, err := t.json.AppendJSON(dst, b, int(o.Pos)); err == nil {
			return row, nil
		}
		return dst, nil
	}}
	b.From, b.Index = &t.origins, nil
	return b
}

// latestJoin joins each row with the most recent right row for its key. Until the right side has caught up with its
// source for the first time, left rows wait in the state table. The timer of a waiting row is derived from its row
// number, so the rows are later joined in their original order.
type latestJoin struct {
	*timedJoin
	numbers []int32
}

// waitTimerBase is added to a waiting row's number to form its timer. It is far in the past, so the engine keeps
// calling Fire while any row is waiting.
const waitTimerBase = -1 << 62

// Worker implements operator.Operator.
func (l *latestJoin) Worker(_, input int) operator.Push {
	return l.InOrder(func(in *vector.Batch, out operator.Output) error {
		if input == 1 {
			for _, row := range l.begin(in, 1) {
				group := l.find(row, 1)
				l.value = state.AppendCells(l.value[:0], in.Cols, int(row))
				l.Table.Set(group, l.value, state.Never)
			}
			return nil
		}
		if l.ready() {
			if err := l.joinWaiting(out); err != nil {
				return err
			}
			return l.join(in, out)
		}
		l.begin(in, 0)
		for row := range in.Len {
			group := l.find(int32(row), 0)
			l.Rows++
			l.Table.Find(binary.AppendVarint(l.key, l.Rows))
			l.value = state.AppendCells(l.value[:0], in.Cols, row)
			l.Table.Set(group, l.value, waitTimerBase+l.Rows)
		}
		return nil
	})
}

func (l *latestJoin) ready() bool { return l.RightReady || l.Ended || !l.Block.IsStreaming() }

func (l *latestJoin) join(in *vector.Batch, out operator.Output) error {
	l.clearLoaded(1)
	l.numbers = vector.Sized(l.numbers, in.Len)
	for i := range l.numbers {
		l.numbers[i] = -1
	}
	for _, row := range l.begin(in, 0) {
		l.find(row, 1)
		if l.Table.ValueLen() > 0 {
			l.value = l.Table.Value(l.value[:0])
			l.numbers[row] = l.load(1, l.value)
		}
	}
	return l.p.join(&operator.Progress{Batch: in}, &l.loaded[1], matches{numbers: l.numbers}, out)
}

// joinWaiting joins the waiting rows once the right side is ready.
func (l *latestJoin) joinWaiting(out operator.Output) error {
	for l.ready() && l.Table.Due() != state.Never {
		for l.clearLoaded(0); l.loaded[0].Len < 1024; {
			if _, ok := l.Table.NextDue(operator.EndOfTime); !ok {
				break
			}
			l.value = l.Table.Value(l.value[:0])
			l.load(0, l.value)
			l.Table.Remove()
		}
		if l.loaded[0].Len == 0 {
			break
		}
		if err := l.join(l.loadedLefts(out), out); err != nil {
			return err
		}
	}
	return nil
}
