package aggregate

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	kept "github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// timed is an aggregate in windows, or one that updates its results.
//
// Rows are grouped by key and pane in a buffer. A flush appends each group to its key's value as a partial result, so it
// reads nothing. Partial results are merged when their window closes, and whenever a value has doubled.
type timed struct {
	*operator.Keyed
	g     *Grouping
	keys  int // the step's own; windows have two more
	cells int // of a partial result

	buffer      *table
	first, last []int64 // the times of each group's rows
	names       operator.Keys

	sessions *sessions // nil unless rows can be late for a session

	merged    *table
	rows      vector.Batch // partial results on their way into merged
	value, to []byte
	parts     []partial
	window    []partial // those of parts that count in one window
}

// partial is the result of some rows of a key. The times are those of its first and last row, or both the start of its pane.
// For late rows, last is the start of a later pane: they count only in the windows that end after it.
type partial struct {
	first, last int64
	cells       []byte
}

func (p partial) append(dst []byte) []byte {
	dst = binary.AppendVarint(binary.AppendVarint(dst, p.first), p.last-p.first)
	return append(binary.AppendVarint(dst, int64(len(p.cells))), p.cells...)
}

// partials returns those of a value, by their first time.
func partials(dst []partial, value []byte) []partial {
	for dst = dst[:0]; len(value) > 0; {
		var p partial
		var size int64
		p.first, value = kept.Varint(value)
		p.last, value = kept.Varint(value)
		size, value = kept.Varint(value)
		p.last, p.cells, value = p.first+p.last, value[:size], value[size:]
		dst = append(dst, p)
	}
	slices.SortFunc(dst, func(a, b partial) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.last, b.last)) })
	return dst
}

func newTimed(g *Grouping, calls []expr.Aggregate) (*timed, error) {
	k, err := operator.NewKeyed(g.Setup)
	if err != nil {
		return nil, err
	}
	t := &timed{Keyed: k, g: g, keys: len(g.keys)}
	k.Fire, k.Flush, k.Migrate = t.expire, t.flush, t.migrate
	if k.Timed.Window != "" {
		g.outputs, k.Fire = append(g.outputs, key(t.keys), key(t.keys+1)), t.fire
	}
	if k.Timed.Window == plan.Session && len(k.Timed.Times) > 0 {
		t.sessions = &sessions{timed: t, byKey: map[string]*history{}}
		k.Admit, k.Forgotten = t.sessions.admit, operator.NoTime
	}
	cells := make([]kept.Column, 1) // the position of the first row
	for i, name := range g.Plan.StateOf(g.Block).Fields {
		// Calls share no state, so that a call that is added later counts the same rows in all of its own.
		g.shared = len(g.states)
		g.Call(calls[i])
		own := g.cellsOf(calls[i])
		k.Fields, cells = append(k.Fields, operator.Field{Name: name, Cells: len(own)}), append(cells, own...)
	}
	t.cells, k.Forms = len(cells), []kept.Form{{Key: kept.KeyOf(g.In(0), g.keys), Value: kept.Groups, Columns: cells}}
	t.buffer, t.merged = g.newTable(), g.newTable()
	return t, nil
}

// empty returns the columns of a group without rows.
func empty(specs []stateSpec) (columns []*vector.Vector) {
	for _, spec := range specs {
		s := spec.make()
		s.resize(1)
		columns = s.save(columns)
	}
	return columns
}

// migrate keeps the states of the calls that were there before. The others begin without rows.
func (t *timed) migrate(from []operator.Field) func([]byte) []byte {
	blank, old := empty(t.g.states), map[string][]byte{}
	from = slices.Clone(from)
	for i, f := range from {
		if at := slices.IndexFunc(t.Fields, func(now operator.Field) bool { return plan.SameStateField(f.Name, now.Name) }); at >= 0 {
			from[i].Name = t.Fields[at].Name
		}
	}
	var cells []byte
	return func(value []byte) []byte {
		t.parts, t.to = partials(t.parts, value), t.to[:0]
		for _, p := range t.parts {
			rest := kept.SkipCells(p.cells, 1)
			cells = append(cells[:0], p.cells[:len(p.cells)-len(rest)]...)
			for _, f := range from {
				next := kept.SkipCells(rest, f.Cells)
				old[f.Name], rest = rest[:len(rest)-len(next)], next
			}
			columns := blank
			for _, f := range t.Fields {
				if cells = appendFitted(cells, old[f.Name], f.Cells); old[f.Name] == nil {
					cells = kept.AppendCells(cells, columns[:f.Cells], 0)
				}
				columns = columns[f.Cells:]
			}
			t.to = partial{p.first, p.last, cells}.append(t.to)
		}
		return t.to
	}
}

// appendFitted appends the cells of a call that now has so many. Only an exact sum can have another number than before: it also
// counts its values if its argument can be null. A sum that did not count them has at least one.
func appendFitted(dst, cells []byte, want int) []byte {
	if cells == nil {
		return dst
	}
	rest := cells
	for ; want > 0 && len(rest) > 0; want-- {
		rest = kept.SkipCells(rest, 1)
	}
	if dst = append(dst, cells[:len(cells)-len(rest)]...); want > 0 {
		dst = kept.AppendCells(dst, []*vector.Vector{{Kind: vector.Int, N: []int64{1}}}, 0)
	}
	return dst
}

// Use implements operator.Operator.
func (t *timed) Use([]bool) [][]bool { return [][]bool{t.WithTime(t.g.reads, 0)} }

// Worker implements operator.Operator.
func (t *timed) Worker(int, int) operator.Push {
	var (
		arguments = t.g.newArguments()
		grouped   vector.Batch
		panes     vector.Vector
		columns   []int
	)
	for i := range t.keys + 1 {
		columns = append(columns, i)
	}
	closes := func(at int64) int64 { return at + 1 } // Admit decides about the rows of sessions that are behind.
	if t.Timed.Window != plan.Session && t.Panes != nil {
		closes = t.Panes.End
	}
	return t.InOrder(func(in *vector.Batch, out operator.Output) error {
		if t.sessions != nil {
			t.sessions.begin(in, out)
		}
		timely, err := t.Timely(in, 0, out, closes)
		if err != nil || timely.Rows.Len == 0 {
			return err
		}
		b, rows, err := arguments.of(timely.Rows, out)
		if err != nil || len(rows) == 0 {
			return err
		}
		panes.Reset(vector.Int, b.Len)
		for i, row := range rows {
			if panes.N[i] = 0; t.Panes != nil {
				panes.N[i] = t.Panes.Of(timely.Times[row])*t.Panes.PerWindow + timely.Missed(row)
			}
		}
		grouped.Like(b, 0)
		grouped.Cols = append(append(grouped.Cols, b.Cols[:t.keys]...), &panes)
		groups, fresh := t.buffer.keys.Number(&grouped, columns, t.Account.Work()/4)
		arguments.add(t.buffer, b, groups, fresh, t.Rows+1)
		t.Rows += int64(b.Len)
		t.note(groups, fresh, rows, timely)
		if t.buffer.size() < t.Account.Work()/2 {
			return nil
		}
		return t.flush(out)
	})
}

// note keeps the times of the buffer's groups.
func (t *timed) note(groups, fresh, rows []int32, timely *operator.Timely) {
	t.first, t.last = vector.Grown(t.first, t.buffer.keys.Len()), vector.Grown(t.last, t.buffer.keys.Len())
	fixed := t.Panes != nil && t.Timed.Window != plan.Session
	for _, i := range fresh {
		first, last := timely.Times[rows[i]], timely.Times[rows[i]]
		if fixed {
			pane := t.Panes.Of(first)
			first, last = t.Panes.Start(pane), t.Panes.Start(pane+timely.Missed(rows[i]))
		}
		t.first[groups[i]], t.last[groups[i]] = first, last
		t.Buffered = min(t.Buffered, t.due(last))
	}
	for i := 0; i < len(groups) && !fixed; i++ {
		g, at := groups[i], timely.Times[rows[i]]
		t.first[g], t.last[g] = min(t.first[g], at), max(t.last[g], at)
	}
}

// due returns when a partial result is looked at whose last row has some time.
func (t *timed) due(last int64) int64 {
	switch {
	case t.Timed.Window == plan.Session:
		return last + int64(t.Timed.Size)
	case t.Panes != nil:
		return t.Panes.End(last)
	case t.Timed.TTL == plan.Forever:
		return kept.Never
	}
	return last + int64(t.Timed.TTL)
}

// flush empties the buffer into the table. An updating aggregate also puts out the results of those keys.
func (t *timed) flush(out operator.Output) error {
	if t.buffer.keys.Len() == 0 {
		return nil
	}
	saved := t.buffer.save()
	t.names.Take(saved.Cols[:t.keys], saved.Len)
	var cells []byte
	var grown []int
	for row := range saved.Len {
		group := t.find(&t.names, row, t.first[row])
		before, timer := t.Table.ValueLen(), t.due(t.last[row])
		if t.Panes != nil {
			timer = min(timer, t.Table.Timer())
		}
		cells = kept.AppendCells(cells[:0], saved.Cols[t.keys+1:], row)
		t.to = partial{t.first[row], t.last[row], cells}.append(t.to[:0])
		t.Table.Append(group, t.to, timer)
		if after := t.Table.ValueLen(); t.Panes == nil || before > 0 && after >= 64 && bits.Len(uint(after)) > bits.Len(uint(before)) {
			grown = append(grown, row)
		}
	}
	for some := range slices.Chunk(grown, 512) {
		if err := t.compact(some, out); err != nil {
			return err
		}
	}
	t.buffer.clear()
	t.first, t.last, t.Buffered = t.first[:0], t.last[:0], kept.Never
	return nil
}

// find chooses the key of a group that begins at some time. Each tumbling window has a key of its own.
func (t *timed) find(names *operator.Keys, row int, first int64) (group int) {
	key, group := names.Of(row)
	if t.Timed.Window == plan.Tumbling {
		key = binary.AppendVarint(key, first)
	}
	t.Table.Find(key)
	return group
}

// spans calls f with the partial results of each pane or session, and with their first and last time.
func (t *timed) spans(parts []partial, f func(parts []partial, first, last int64)) {
	belongs := func(p partial, first, last int64) bool {
		if t.Timed.Window == plan.Session {
			return p.first < last+int64(t.Timed.Size)
		}
		return t.Panes == nil || p.first == first && p.last == last
	}
	for len(parts) > 0 {
		n, last := 1, parts[0].last
		for ; n < len(parts) && belongs(parts[n], parts[0].first, last); n++ {
			last = max(last, parts[n].last)
		}
		f(parts[:n], parts[0].first, last)
		parts = parts[n:]
	}
}

// add has partial results of the table's chosen key merged into the group of two times.
func (t *timed) add(parts []partial, from, to int64) {
	if t.rows.Len == 0 {
		kept.Empty(&t.rows, t.keys+2+t.cells)
	}
	for _, p := range parts {
		kept.ReadCells(t.rows.Cols[:t.keys], t.Table.Key())
		kept.ReadCells(t.rows.Cols[t.keys+2:], p.cells)
		for i, at := range [2]int64{from, to} {
			v := t.rows.Cols[t.keys+i]
			v.Kind = vector.Time
			v.Resize(t.rows.Len + 1)
			operator.SetNanos(v, t.rows.Len, at)
		}
		t.rows.Len++
	}
	if t.rows.Len >= 1024 {
		t.merge()
	}
}

func (t *timed) merge() {
	if t.rows.Len > 0 {
		t.merged.merge(&t.rows, t.keys+2)
		t.rows.Len = 0
	}
}

// compact leaves one partial result for each pane or session in the values of some groups of the buffer.
func (t *timed) compact(rows []int, out operator.Output) error {
	defer t.merged.clear()
	for _, row := range rows {
		group := t.find(&t.names, row, t.first[row])
		t.value = t.Table.Value(t.value[:0])
		t.parts = partials(t.parts, t.value)
		t.spans(t.parts, t.add)
		t.Table.Set(group, nil, t.Table.Timer())
	}
	t.merge()
	saved := t.merged.save()
	var names operator.Keys
	var cells []byte
	names.Take(saved.Cols[:t.keys], saved.Len)
	for row := range saved.Len {
		cells = kept.AppendCells(cells[:0], saved.Cols[t.keys+2:], row)
		p := partial{saved.Cols[t.keys].Time(row).UnixNano(), saved.Cols[t.keys+1].Time(row).UnixNano(), cells}
		group := t.find(&names, row, p.first)
		t.to = p.append(t.to[:0])
		t.Table.Append(group, t.to, t.Table.Timer())
	}
	if t.Panes != nil {
		return nil
	}
	results, err := t.g.rowsOf(t.merged)
	if err != nil {
		return err
	}
	results.Cols = results.Cols[:len(t.g.outputs)]
	out.Made(results, out.Position(results.Len))
	return t.g.emit(results, out)
}

// expire forgets the keys of an updating aggregate that have had no row for their time.
func (t *timed) expire(out operator.Output) error {
	if err := t.flush(out); err != nil {
		return err
	}
	for {
		if _, ok := t.Table.NextDue(time.Now().UnixNano()); !ok {
			return nil
		}
		t.Table.Remove()
	}
}

// fire puts out the windows that have closed, by their end and then in the order in which their keys first came.
func (t *timed) fire(out operator.Output) error {
	if err := t.flush(out); err != nil || t.Table.Due() > t.Until() {
		return err
	}
	order := []vector.SortKey{{Column: t.keys + 1}, {Column: len(t.g.outputs)}}
	return t.Sorted(out, order, len(t.g.outputs), t.g.emit, func(w *spill.SortWriter) (err error) {
		finish := func() {
			if t.merge(); err == nil {
				err = t.g.finish(t.merged, w)
			}
			t.merged.clear()
		}
		var ended int64 // the last window of the chosen key
		closed := func(parts []partial, start, end int64) {
			ended = end
			if t.add(parts, start, end); t.merged.keys.Len() >= 2048 {
				finish()
			}
			t.Now = max(t.Now, end) // A drain closes windows ahead of time, and none may come twice.
		}
		for until := t.Until(); err == nil; {
			timer, ok := t.Table.NextDue(until)
			if !ok {
				break
			}
			t.value = t.Table.Value(t.value[:0])
			t.parts = partials(t.parts, t.value)
			group := t.Table.Group()
			ended = operator.NoTime
			if t.keep(t.close(timer, until, closed)); t.sessions != nil {
				t.sessions.closed(group, ended)
			}
		}
		finish()
		return err
	})
}

// close calls closed with the windows of the chosen key that end from one time until another. It returns the partial results
// of later windows, and the end of the next one.
func (t *timed) close(from, until int64, closed func(parts []partial, start, end int64)) (rest []partial, next int64) {
	rest, next = t.parts, kept.Never
	if t.Timed.Window == plan.Session {
		t.spans(t.parts, func(parts []partial, first, last int64) {
			if end := t.due(last); end <= until {
				closed(parts, first, end)
				rest = rest[len(parts):]
			} else {
				next = min(next, end)
			}
		})
		return rest, next
	}
	for pane := t.Panes.Of(from); len(rest) > 0; pane++ { // the pane behind the window
		pane = max(pane, t.Panes.Of(rest[0].first)+1)
		if next = t.Panes.Start(pane); next > until {
			break
		}
		t.window = t.window[:0]
		for _, p := range rest[:before(rest, next)] {
			if p.last < next {
				t.window = append(t.window, p)
			}
		}
		closed(t.window, t.Panes.Start(pane-t.Panes.PerWindow), next)
		rest = rest[before(rest, t.Panes.Start(pane+1-t.Panes.PerWindow)):]
	}
	return rest, next
}

// before returns how many partial results begin before a time.
func before(parts []partial, at int64) int {
	n, _ := slices.BinarySearchFunc(parts, at, func(p partial, at int64) int { return cmp.Compare(p.first, at) })
	return n
}

func (t *timed) keep(parts []partial, timer int64) {
	if len(parts) == 0 {
		t.Table.Remove()
		return
	}
	t.to = t.to[:0]
	for _, p := range parts {
		t.to = p.append(t.to)
	}
	t.Table.Set(t.Table.Group(), t.to, timer)
}
