package join

import (
	"encoding/binary"

	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// timed is what the joins share that keep rows in a state table. They keep all columns, so that the state does not depend on
// what later blocks read.
type timed struct {
	*operator.Keyed
	p     *prober
	names operator.Keys
	keyed []int32
	kept  [2]vector.Batch // rows of the table, by side
	from  vector.Origins
	json  *records.Writer
	key   []byte
	value []byte
}

func newTimed(j *Join) (operator.Operator, error) {
	k, err := operator.NewKeyed(j.Setup)
	if err != nil {
		return nil, err
	}
	t := &timed{Keyed: k, p: &prober{Join: j}, json: records.NewWriter(j.In(0))}
	if within := k.Timed.Within; within != nil {
		v := &interval{timed: t, least: int64(within[0]), most: int64(within[1]), step: int64(k.Timed.ExpiryStep())}
		k.Fire, k.Forms = v.expire, t.forms(state.RowEntries)
		return v, nil
	}
	l := &latest{timed: t}
	k.Fire, k.Forms = l.release, t.forms(state.Rows)
	return l, nil
}

func (t *timed) forms(value state.Coding) (forms []state.Form) {
	for input, s := range [2]*side{&t.p.left, &t.p.right} {
		forms = append(forms, state.Form{Key: state.KeyOf(t.In(input), s.keys), Value: value, Columns: state.ColumnsOf(t.In(input))})
	}
	return forms
}

// Use implements operator.Operator.
func (t *timed) Use(out []bool) [][]bool {
	t.p.Use(out)
	t.p = t.p.newProber()
	return [][]bool{operator.Every(t.In(0)), operator.Every(t.In(1))}
}

// begin takes the keys of a batch, and returns the rows that can have a partner.
func (t *timed) begin(in *vector.Batch, input int) []int32 {
	s := [2]*side{&t.p.left, &t.p.right}[input]
	t.names.Take(in.Columns(nil, s.keys), in.Len)
	return s.keyed(&t.keyed, in)
}

// find chooses the table's key for a row of the batch at hand and a side.
func (t *timed) find(row int32, input int) (group int) {
	key, group := t.names.Of(int(row))
	t.key = append(append(t.key[:0], byte(input)), key...)
	t.Table.Find(t.key)
	return group
}

// load adds a row to those that were read of a side.
func (t *timed) load(input int, cells []byte) int32 {
	b := &t.kept[input]
	state.ReadCells(b.Cols, cells)
	b.Len++
	return int32(b.Len - 1)
}

func (t *timed) unload(input int) { state.Empty(&t.kept[input], len(t.In(input))) }

// lefts returns the left rows that were read. Their records are gone, so a dead letter gets the rows as JSON.
func (t *timed) lefts(out operator.Output) *vector.Batch {
	b := &t.kept[0]
	t.from = vector.Origins{Source: t.Block.Name, Seq: out.Position(b.Len), First: -1, Original: func(dst []byte, o sdk.Origin) ([]byte, error) {
		if row, err := t.json.AppendJSON(dst, b, int(o.Pos)); err == nil {
			return row, nil
		}
		return dst, nil
	}}
	b.From, b.Index = &t.from, nil
	return b
}

// latest joins each row with the last right row of its key. Rows that come before the right side has been read to its
// present end wait in the table, with their number as timer.
type latest struct {
	*timed
	numbers []int32
}

// waitingSince is the timer of the first row that waits. It is long past, so the engine calls Fire while any row does.
const waitingSince = -1 << 62

// Worker implements operator.Operator.
func (l *latest) Worker(_, input int) operator.Push {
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
			if err := l.release(out); err != nil {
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
			l.Table.Set(group, l.value, waitingSince+l.Rows)
		}
		return nil
	})
}

func (l *latest) ready() bool { return l.RightReady || l.Ended || !l.Block.Endless() }

func (l *latest) join(in *vector.Batch, out operator.Output) error {
	l.unload(1)
	l.numbers = vector.Sized(l.numbers, in.Len)
	for i := range l.numbers {
		l.numbers[i] = -1
	}
	for _, row := range l.begin(in, 0) {
		if l.find(row, 1); l.Table.ValueLen() > 0 {
			l.value = l.Table.Value(l.value[:0])
			l.numbers[row] = l.load(1, l.value)
		}
	}
	return l.p.join(&operator.Progress{Batch: in}, &l.kept[1], matches{numbers: l.numbers}, out)
}

// release joins the rows that have waited.
func (l *latest) release(out operator.Output) error {
	for l.ready() && l.Table.Due() != state.Never {
		for l.unload(0); l.kept[0].Len < 1024; {
			if _, ok := l.Table.NextDue(operator.EndOfTime); !ok {
				break
			}
			l.value = l.Table.Value(l.value[:0])
			l.load(0, l.value)
			l.Table.Remove()
		}
		if l.kept[0].Len == 0 {
			break
		}
		if err := l.join(l.lefts(out), out); err != nil {
			return err
		}
	}
	return nil
}
