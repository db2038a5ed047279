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
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// timedAggregate is a windowed aggregate, or an updating aggregate (one with ttl= and no window).
//
// Rows are first grouped by key and pane in an in-memory buffer. A flush appends each group to its key's value in
// the state table as a partial result, so flushing does not need to read existing values. Partial results are merged
// when their window closes, and whenever a value has doubled in size.
type timedAggregate struct {
	*operator.Keyed
	g         *Grouping
	keyCount  int // number of key= columns; a window adds two more keys
	cellCount int // number of cells in a partial result

	buffer                *groupTable
	firstTimes, lastTimes []int64 // the time range of each buffered group
	encoder               operator.KeyEncoder

	sessions      *sessionTracker // nil except for session windows on event time
	emittingEarly bool

	merged         *groupTable
	rows           vector.Batch // partial results waiting to be added to merged
	value, encoded []byte
	parts          []partial
	window         []partial // the subset of parts that belongs to one window
}

// partial is the aggregate state for some of a key's rows. The meaning of first and last depends on the window:
//   - Normally, they are the timestamps of the first and last row.
//   - For tumbling and sliding windows, both are the start of the rows' pane.
//   - If the rows of such a pane were late, last is the start of a later pane. The rows then count only in the
//     windows that end after last.
type partial struct {
	first, last int64
	cells       []byte
}

func (p partial) append(dst []byte) []byte {
	dst = binary.AppendVarint(binary.AppendVarint(dst, p.first), p.last-p.first)
	return append(binary.AppendVarint(dst, int64(len(p.cells))), p.cells...)
}

// decodePartials decodes the partial results in a table value, sorted by their first timestamp.
func decodePartials(dst []partial, value []byte) []partial {
	for dst = dst[:0]; len(value) > 0; {
		var p partial
		var size int64
		p.first, value = state.Varint(value)
		p.last, value = state.Varint(value)
		size, value = state.Varint(value)
		p.last, p.cells, value = p.first+p.last, value[:size], value[size:]
		dst = append(dst, p)
	}
	slices.SortFunc(dst, func(a, b partial) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.last, b.last)) })
	return dst
}

func newTimedAggregate(g *Grouping, calls []expr.Aggregate) (*timedAggregate, error) {
	k, err := operator.NewKeyed(g.Setup)
	if err != nil {
		return nil, err
	}
	g.checkpointed = true
	t := &timedAggregate{Keyed: k, g: g, keyCount: len(g.keys)}
	k.Fire, k.Flush, k.Migrate = t.expire, t.flush, t.migrate
	if k.Timed.Window != "" {
		g.outputs, k.Fire = append(g.outputs, keyOutput(t.keyCount), keyOutput(t.keyCount+1)), t.fire
	}
	if k.Timed.Early {
		g.outputs = append(g.outputs, t.finalOutput)
	}
	if k.Timed.Window == plan.Session && len(k.Timed.Times) > 0 {
		t.sessions = &sessionTracker{timedAggregate: t, byKey: map[string]*sessionHistory{}}
		k.Admit, k.Forgotten = t.sessions.admit, operator.NoTime
	}
	cells := make([]state.Column, 1) // cell 0 is the position of the first row
	for i, name := range g.Plan.StateOf(g.Block).Fields {
		// Calls do not share states here, because a call can be added in a later version of the pipeline. The new
		// call starts empty, so it must not use a state that already includes earlier rows.
		g.firstShareable = len(g.states)
		g.Call(calls[i])
		callCells := g.describeCells(calls[i])
		k.Fields, cells = append(k.Fields, operator.Field{Name: name, Cells: len(callCells)}), append(cells, callCells...)
	}
	t.cellCount, k.Schemas = len(cells), []state.RecordSchema{{Key: state.KeyOf(g.In(0), g.keys), Value: state.Groups, Columns: cells}}
	t.buffer, t.merged = g.newTable(), g.newTable()
	return t, nil
}

// emptyColumns returns the saved columns of a single group with no rows.
func emptyColumns(specs []stateSpec) (columns []*vector.Vector) {
	for _, spec := range specs {
		s := spec.make()
		s.resize(1)
		columns = s.save(columns)
	}
	return columns
}

// migrate returns a function that converts values written by an earlier pipeline version. Calls that already existed
// keep their state, and new calls start empty.
func (t *timedAggregate) migrate(oldFields []operator.Field) func([]byte) []byte {
	blankColumns, oldCells := emptyColumns(t.g.states), map[string][]byte{}
	oldFields = slices.Clone(oldFields)
	for i, f := range oldFields {
		if at := slices.IndexFunc(t.Fields, func(current operator.Field) bool { return plan.SameStateField(f.Name, current.Name) }); at >= 0 {
			oldFields[i].Name = t.Fields[at].Name
		}
	}
	var cells []byte
	return func(value []byte) []byte {
		t.parts, t.encoded = decodePartials(t.parts, value), t.encoded[:0]
		for _, p := range t.parts {
			unread := state.SkipCells(p.cells, 1)
			cells = append(cells[:0], p.cells[:len(p.cells)-len(unread)]...)
			for _, f := range oldFields {
				afterField := state.SkipCells(unread, f.Cells)
				oldCells[f.Name], unread = unread[:len(unread)-len(afterField)], afterField
			}
			columns := blankColumns
			for _, f := range t.Fields {
				cells = appendResized(cells, oldCells[f.Name], f.Cells)
				if oldCells[f.Name] == nil {
					cells = state.AppendCells(cells, columns[:f.Cells], 0)
				}
				columns = columns[f.Cells:]
			}
			t.encoded = partial{p.first, p.last, cells}.append(t.encoded)
		}
		return t.encoded
	}
}

// appendResized appends a call's old cells to dst, adjusted to the call's current number of cells, cellCount. Only
// an exact sum can change its number of cells: it has an extra cell for the count of values if its argument is
// nullable. A sum that was saved without a count gets the count 1, because it had at least one value.
func appendResized(dst, cells []byte, cellCount int) []byte {
	if cells == nil {
		return dst
	}
	rest := cells
	for ; cellCount > 0 && len(rest) > 0; cellCount-- {
		rest = state.SkipCells(rest, 1)
	}
	dst = append(dst, cells[:len(cells)-len(rest)]...)
	if cellCount > 0 {
		dst = state.AppendCells(dst, []*vector.Vector{{Kind: vector.Int, N: []int64{1}}}, 0)
	}
	return dst
}

// Use implements operator.Operator.
func (t *timedAggregate) Use([]bool) [][]bool { return [][]bool{t.WithTime(t.g.usedColumns, 0)} }

// Worker implements operator.Operator.
func (t *timedAggregate) Worker(int, int) operator.Push {
	var (
		arguments = t.g.newArgEvaluator()
		grouped   vector.Batch
		panes     vector.Vector
		columns   []int
	)
	for i := range t.keyCount + 1 {
		columns = append(columns, i)
	}
	deadline := func(rowTime int64) int64 { return rowTime + 1 } // For sessions, Admit decides whether a row behind the watermark is late.
	if t.Timed.Window != plan.Session && t.Panes != nil {
		deadline = t.Panes.End
	}
	return t.InOrder(func(in *vector.Batch, out operator.Output) error {
		if t.sessions != nil {
			t.sessions.begin(in, out)
		}
		accepted, err := t.FilterLate(in, 0, out, deadline)
		if err != nil || accepted.Rows.Len == 0 {
			return err
		}
		b, rows, err := arguments.evaluateOrReject(accepted.Rows, out)
		if err != nil || len(rows) == 0 {
			return err
		}
		panes.Reset(vector.Int, b.Len)
		for i, row := range rows {
			panes.N[i] = 0
			if t.Panes != nil {
				panes.N[i] = t.Panes.Of(accepted.Times[row])*t.Panes.PerWindow + accepted.Missed(row)
			}
		}
		grouped.ResetFrom(b, 0)
		grouped.Cols = append(append(grouped.Cols, b.Cols[:t.keyCount]...), &panes)
		groups, newGroupRows := t.buffer.keys.Number(&grouped, columns, t.Account.WorkerBytes()/4)
		arguments.add(t.buffer, b, groups, newGroupRows, t.Rows+1)
		t.Rows += int64(b.Len)
		t.recordTimes(groups, newGroupRows, rows, accepted)
		if t.buffer.size() < t.Account.WorkerBytes()/2 {
			return nil
		}
		return t.flush(out)
	})
}

// recordTimes updates the time range of each buffered group.
func (t *timedAggregate) recordTimes(groups, newGroupRows, rows []int32, accepted *operator.AcceptedRows) {
	t.firstTimes, t.lastTimes = vector.Grown(t.firstTimes, t.buffer.keys.Len()), vector.Grown(t.lastTimes, t.buffer.keys.Len())
	fixedWindows := t.Panes != nil && t.Timed.Window != plan.Session
	for _, i := range newGroupRows {
		first, last := accepted.Times[rows[i]], accepted.Times[rows[i]]
		if fixedWindows {
			pane := t.Panes.Of(first)
			first, last = t.Panes.Start(pane), t.Panes.Start(pane+accepted.Missed(rows[i]))
		}
		t.firstTimes[groups[i]], t.lastTimes[groups[i]] = first, last
		t.Buffered = min(t.Buffered, t.dueTime(last))
	}
	for i := 0; i < len(groups) && !fixedWindows; i++ {
		g, rowTime := groups[i], accepted.Times[rows[i]]
		t.firstTimes[g], t.lastTimes[g] = min(t.firstTimes[g], rowTime), max(t.lastTimes[g], rowTime)
	}
}

// dueTime returns the timer for a partial result whose last row has the given timestamp.
func (t *timedAggregate) dueTime(last int64) int64 {
	switch {
	case t.Timed.Window == plan.Session:
		return last + int64(t.Timed.Size)
	case t.Panes != nil:
		return t.Panes.End(last)
	case t.Timed.TTL == plan.Forever:
		return state.Never
	}
	return last + int64(t.Timed.TTL)
}

// flush moves the buffered groups into the state table. An updating aggregate, or one with early results, also emits
// the new results for those keys.
func (t *timedAggregate) flush(out operator.Output) error {
	if t.buffer.keys.Len() == 0 {
		return nil
	}
	saved := t.buffer.save()
	t.encoder.SetBatch(saved.Cols[:t.keyCount], saved.Len)
	var cells []byte
	var rowsToCompact []int
	for row := range saved.Len {
		group := t.seekGroup(&t.encoder, row, t.firstTimes[row])
		oldLen, timer := t.Table.ValueLen(), t.dueTime(t.lastTimes[row])
		if t.Panes != nil {
			timer = min(timer, t.Table.Timer())
		}
		cells = state.AppendCells(cells[:0], saved.Cols[t.keyCount+1:], row)
		t.encoded = partial{t.firstTimes[row], t.lastTimes[row], cells}.append(t.encoded[:0])
		t.Table.Append(group, t.encoded, timer)
		if newLen := t.Table.ValueLen(); t.Panes == nil || oldLen > 0 && newLen >= 64 && bits.Len(uint(newLen)) > bits.Len(uint(oldLen)) {
			rowsToCompact = append(rowsToCompact, row)
		}
	}
	for chunk := range slices.Chunk(rowsToCompact, 512) {
		if err := t.compact(chunk, out); err != nil {
			return err
		}
	}
	if t.Timed.Early && t.Block.IsStreaming() {
		if err := t.emitEarly(out); err != nil {
			return err
		}
	}
	t.buffer.clear()
	t.firstTimes, t.lastTimes, t.Buffered = t.firstTimes[:0], t.lastTimes[:0], state.Never
	return nil
}

// seekGroup moves the table's cursor to the key of the group that starts at first, and returns the key group. Each
// tumbling window has its own table key.
func (t *timedAggregate) seekGroup(encoder *operator.KeyEncoder, row int, first int64) (group int) {
	key, group := encoder.Of(row)
	if t.Timed.Window == plan.Tumbling {
		key = binary.AppendVarint(key, first)
	}
	t.Table.Find(key)
	return group
}

// eachSpan calls f once per pane or session, with its partial results and their first and last timestamps.
func (t *timedAggregate) eachSpan(parts []partial, f func(parts []partial, first, last int64)) {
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

// queueMerge queues partial results of the table's current key for merging. The target group is identified by that
// key and by the timestamps from and to.
func (t *timedAggregate) queueMerge(parts []partial, from, to int64) {
	if t.rows.Len == 0 {
		state.ResetBatch(&t.rows, t.keyCount+2+t.cellCount)
	}
	for _, p := range parts {
		state.ReadCells(t.rows.Cols[:t.keyCount], t.Table.Key())
		state.ReadCells(t.rows.Cols[t.keyCount+2:], p.cells)
		for i, timestamp := range [2]int64{from, to} {
			v := t.rows.Cols[t.keyCount+i]
			v.Kind = vector.Time
			v.Resize(t.rows.Len + 1)
			operator.SetNanos(v, t.rows.Len, timestamp)
		}
		t.rows.Len++
	}
	if t.rows.Len >= 1024 {
		t.merge()
	}
}

func (t *timedAggregate) merge() {
	if t.rows.Len > 0 {
		t.merged.merge(&t.rows, t.keyCount+2)
		t.rows.Len = 0
	}
}

// compact merges the table values of the given buffered groups down to one partial result per pane or session. An
// updating aggregate also emits the merged results.
func (t *timedAggregate) compact(rows []int, out operator.Output) error {
	defer t.merged.clear()
	for _, row := range rows {
		group := t.seekGroup(&t.encoder, row, t.firstTimes[row])
		t.value = t.Table.Value(t.value[:0])
		t.parts = decodePartials(t.parts, t.value)
		t.eachSpan(t.parts, t.queueMerge)
		t.Table.Set(group, nil, t.Table.Timer())
	}
	t.merge()
	saved := t.merged.save()
	var encoder operator.KeyEncoder
	var cells []byte
	encoder.SetBatch(saved.Cols[:t.keyCount], saved.Len)
	for row := range saved.Len {
		cells = state.AppendCells(cells[:0], saved.Cols[t.keyCount+2:], row)
		p := partial{saved.Cols[t.keyCount].Time(row).UnixNano(), saved.Cols[t.keyCount+1].Time(row).UnixNano(), cells}
		group := t.seekGroup(&encoder, row, p.first)
		t.encoded = p.append(t.encoded[:0])
		t.Table.Append(group, t.encoded, t.Table.Timer())
	}
	if t.Panes != nil {
		return nil
	}
	return t.emitMerged(out)
}

func (t *timedAggregate) emitMerged(out operator.Output) error {
	results, err := t.g.rowsOf(t.merged)
	if err != nil {
		return err
	}
	results.Cols = results.Cols[:len(t.g.outputs)]
	out.SetOrigins(results, out.Position(results.Len))
	return t.g.emit(results, out)
}

// expire deletes the keys of an updating aggregate that have received no row within the TTL.
func (t *timedAggregate) expire(out operator.Output) error {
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

// fire emits the windows that have closed, ordered by window end and then by the first appearance of their keys.
func (t *timedAggregate) fire(out operator.Output) error {
	if err := t.flush(out); err != nil || t.Table.Due() > t.FireUpTo() {
		return err
	}
	order := []vector.SortKey{{Column: t.keyCount + 1}, {Column: len(t.g.outputs)}}
	return t.Sorted(out, order, len(t.g.outputs), t.g.emit, func(w *spill.SortWriter) (err error) {
		finish := func() {
			t.merge()
			if err == nil {
				err = t.g.finish(t.merged, w)
			}
			t.merged.clear()
		}
		var lastWindowEnd int64 // the end of the last window closed for the current key
		onClose := func(parts []partial, start, end int64) {
			lastWindowEnd = end
			t.queueMerge(parts, start, end)
			if t.merged.keys.Len() >= 2048 {
				finish()
			}
			t.Now = max(t.Now, end) // Draining closes windows before the watermark reaches them. Advance the watermark, so that no window is emitted twice.
		}
		for until := t.FireUpTo(); err == nil; {
			timer, ok := t.Table.NextDue(until)
			if !ok {
				break
			}
			t.value = t.Table.Value(t.value[:0])
			t.parts = decodePartials(t.parts, t.value)
			group := t.Table.Group()
			lastWindowEnd = operator.NoTime
			t.storePartials(t.closeWindows(timer, until, onClose))
			if t.sessions != nil {
				t.sessions.recordClosed(group, lastWindowEnd)
			}
		}
		finish()
		return err
	})
}

// closeWindows calls onClose for each window of the current key that ends between from and until. It returns the
// partial results that later windows still need, and the end of the next window.
func (t *timedAggregate) closeWindows(from, until int64, onClose func(parts []partial, start, end int64)) (openParts []partial, nextEnd int64) {
	openParts, nextEnd = t.parts, state.Never
	if t.Timed.Window == plan.Session {
		t.eachSpan(t.parts, func(parts []partial, first, last int64) {
			if end := t.dueTime(last); end <= until {
				onClose(parts, first, end)
				openParts = openParts[len(parts):]
			} else {
				nextEnd = min(nextEnd, end)
			}
		})
		return openParts, nextEnd
	}
	for pane := t.Panes.Of(from); len(openParts) > 0; pane++ { // the first pane after the window
		pane = max(pane, t.Panes.Of(openParts[0].first)+1)
		nextEnd = t.Panes.Start(pane)
		if nextEnd > until {
			break
		}
		onClose(t.partsBefore(openParts, nextEnd), t.Panes.Start(pane-t.Panes.PerWindow), nextEnd)
		openParts = openParts[countBefore(openParts, t.Panes.Start(pane+1-t.Panes.PerWindow)):]
	}
	return openParts, nextEnd
}

// partsBefore returns the partial results that count in a window with the given end. None of parts may precede the
// window. The result is valid until the next call.
func (t *timedAggregate) partsBefore(parts []partial, end int64) []partial {
	t.window = t.window[:0]
	for _, p := range parts[:countBefore(parts, end)] {
		if p.last < end {
			t.window = append(t.window, p)
		}
	}
	return t.window
}

// countBefore returns the number of partial results that start before cutoff.
func countBefore(parts []partial, cutoff int64) int {
	n, _ := slices.BinarySearchFunc(parts, cutoff, func(p partial, cutoff int64) int { return cmp.Compare(p.first, cutoff) })
	return n
}

func (t *timedAggregate) storePartials(parts []partial, timer int64) {
	if len(parts) == 0 {
		t.Table.Remove()
		return
	}
	t.encoded = t.encoded[:0]
	for _, p := range parts {
		t.encoded = p.append(t.encoded)
	}
	t.Table.Set(t.Table.Group(), t.encoded, timer)
}
