package join

import (
	"encoding/binary"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// intervalJoin joins the rows of two streams whose timestamps are within a given interval of each other. The state
// table has a list of rows for each side and key. A pair is emitted when the later of its two rows arrives. An
// unmatched left row is emitted once it is too late for a match to arrive.
type intervalJoin struct {
	*timedJoin
	minOffset, maxOffset int64 // bounds on the right timestamp minus the left timestamp
	expiryStep           int64 // lists expire at multiples of this, so that a long list is not rewritten once per row

	refs        []entryRef // locations of the loaded left rows
	changedRefs []entryRef
	matched     []bool // per row of the current left batch
	entry       []byte
}

// entryRef locates a left row in the state table.
type entryRef struct {
	row    int32 // a row of the right batch that has the same key
	offset int   // byte offset in the key's list; -1 if the entry is already marked as matched
}

// nextEntry decodes the first entry of a list. An entry consists of a matched flag byte, the row's timestamp, the
// size of its cells, and the cells.
func nextEntry(list []byte) (matched bool, rowTime int64, cells, rest []byte) {
	rowTime, rest = state.Varint(list[1:])
	size, rest := state.Varint(rest)
	return list[0] != 0, rowTime, rest[:size], rest[size:]
}

// lastMatchTime returns the latest timestamp that a match can have, for a row of the given input with timestamp
// rowTime.
func (v *intervalJoin) lastMatchTime(input int, rowTime int64) int64 {
	if input == 0 {
		return rowTime + v.maxOffset
	}
	return rowTime - v.minOffset
}

func (v *intervalJoin) expiry(input int, rowTime int64) int64 {
	return (v.lastMatchTime(input, rowTime)/v.expiryStep + 1) * v.expiryStep
}

// Worker implements operator.Operator.
func (v *intervalJoin) Worker(_, input int) operator.Push {
	return v.InOrder(func(in *vector.Batch, out operator.Output) error {
		accepted, err := v.FilterLate(in, input, out, func(rowTime int64) int64 { return rowTime + 1 })
		if err != nil || accepted.Rows.Len == 0 {
			return err
		}
		// The output's event time may come from either side, so this input's per-row watermarks do not apply to the
		// output.
		rows, origins := *accepted.Rows, *accepted.Rows.From
		rows.From, origins.Marks = &origins, nil
		matchable := v.begin(&rows, input)
		v.matched = vector.Grown(v.matched[:0], rows.Len)
		for pending := matchable; len(pending) > 0 && err == nil; {
			pending = v.findPairs(pending, accepted.Times, input)
			if input == 0 {
				err = v.matchLeft(&rows, out)
			} else {
				err = v.matchRight(&rows, out)
			}
		}
		if err != nil {
			return err
		}
		v.storeRows(&rows, matchable, accepted.Times, input)
		if input == 1 || len(matchable) == rows.Len {
			return nil
		}
		return v.emitUnmatched(&rows, vector.Without(nil, vector.Rows(rows.Len), matchable), out)
	})
}

// findPairs pairs rows with the stored rows of the other side that are within the interval. It stops after about
// maxPairs pairs and returns the rows that remain for the next call.
func (v *intervalJoin) findPairs(rows []int32, times []int64, input int) (pending []int32) {
	oppositeInput, p := 1-input, v.p
	v.clearLoaded(oppositeInput)
	pairs := [2][]int32{p.lefts[:0], p.rights[:0]}
	for v.refs = v.refs[:0]; len(rows) > 0 && len(pairs[0]) < maxPairs; rows = rows[1:] {
		row := rows[0]
		v.find(row, oppositeInput)
		v.value = v.Table.Value(v.value[:0])
		for list := v.value; len(list) > 0; {
			offset := len(v.value) - len(list)
			matched, storedTime, cells, remaining := nextEntry(list)
			delta := (storedTime - times[row]) * int64(oppositeInput-input)
			list = remaining
			if delta < v.minOffset || delta > v.maxOffset || matched && (p.semi || p.anti) {
				continue
			}
			pairs[input], pairs[oppositeInput] = append(pairs[input], row), append(pairs[oppositeInput], v.load(oppositeInput, cells))
			if matched {
				offset = -1
			}
			v.refs = append(v.refs, entryRef{row, offset})
		}
	}
	p.lefts, p.rights, p.unmatchedRows = pairs[0], pairs[1], p.unmatchedRows[:0]
	return rows
}

// matchLeft emits the pairs for newly arrived left rows.
func (v *intervalJoin) matchLeft(rows *vector.Batch, out operator.Output) error {
	p := v.p
	if err := p.filterPairs(rows, &v.loaded[1], out); err != nil {
		return err
	}
	for row, err := range p.rowErrs { // A rejected row must not be emitted later as unmatched.
		v.matched[row] = v.matched[row] || err != nil
	}
	v.markAndFilter(func(left int32) (first bool) {
		first, v.matched[left] = !v.matched[left], true
		return first
	})
	return p.emit(&operator.Progress{Batch: rows}, &v.loaded[1], out)
}

// matchRight emits the pairs for newly arrived right rows, and marks the stored left rows as matched.
func (v *intervalJoin) matchRight(rows *vector.Batch, out operator.Output) error {
	p, lefts := v.p, v.loadedLefts(out)
	if err := p.filterPairs(lefts, rows, out); err != nil {
		return err
	}
	lists := map[string][]byte{}
	v.changedRefs = v.changedRefs[:0]
	mark := func(left int32) (first bool) {
		ref := v.refs[left]
		if ref.offset < 0 {
			return false
		}
		key, _ := v.encoder.Of(int(ref.row))
		list := lists[string(key)]
		if list == nil {
			v.find(ref.row, 0)
			list, v.changedRefs = v.Table.Value(nil), append(v.changedRefs, ref)
			lists[string(v.key[1:])] = list
		}
		first, list[ref.offset] = list[ref.offset] == 0, 1
		return first
	}
	for left, err := range p.rowErrs {
		if err != nil {
			mark(int32(left))
		}
	}
	v.markAndFilter(mark)
	for _, ref := range v.changedRefs {
		group := v.find(ref.row, 0)
		v.Table.Set(group, lists[string(v.key[1:])], v.Table.Timer())
	}
	return p.emit(&operator.Progress{Batch: lefts}, rows, out)
}

// markAndFilter marks the left row of each pair as matched, and keeps only the pairs that the join kind emits.
func (v *intervalJoin) markAndFilter(mark func(left int32) (first bool)) {
	p, n := v.p, 0
	for i, left := range p.lefts {
		if first := mark(left); !p.anti && (first || !p.semi) {
			p.lefts[n], p.rights[n] = left, p.rights[i]
			n++
		}
	}
	p.lefts, p.rights = p.lefts[:n], p.rights[:n]
}

// storeRows appends rows to their keys' lists for the given input.
func (v *intervalJoin) storeRows(in *vector.Batch, rows []int32, times []int64, input int) {
	for _, row := range rows {
		group := v.find(row, input)
		v.value = state.AppendCells(v.value[:0], in.Cols, int(row))
		v.entry = binary.AppendVarint(append(v.entry[:0], byte(vector.Bit(v.matched[row]))), times[row])
		v.entry = append(binary.AppendVarint(v.entry, int64(len(v.value))), v.value...)
		v.Table.Append(group, v.entry, min(v.Table.Timer(), v.expiry(input, times[row])))
	}
}

// emitUnmatched handles left rows that have no match, according to the join kind.
func (v *intervalJoin) emitUnmatched(in *vector.Batch, rows []int32, out operator.Output) error {
	p := v.p
	p.lefts, p.rights, p.unmatchedRows = p.lefts[:0], p.rights[:0], p.unmatchedRows[:0]
	for _, row := range rows {
		if p.reportsUnmatched {
			p.unmatchedRows = append(p.unmatchedRows, row)
		} else if p.keepsLeft || p.anti {
			p.lefts, p.rights = append(p.lefts, row), append(p.rights, -1)
		}
	}
	return p.emit(&operator.Progress{Batch: in}, &vector.Batch{}, out)
}

// expire removes the stored rows that can no longer get a match, and emits the unmatched left rows among them.
func (v *intervalJoin) expire(out operator.Output) error {
	for until, more := v.FireUpTo(), true; more; {
		for v.clearLoaded(0); v.loaded[0].Len < 1024; {
			if _, more = v.Table.NextDue(until); !more {
				break
			}
			v.pruneList(int(v.Table.Key()[0]), until)
		}
		if v.loaded[0].Len == 0 {
			break
		}
		if err := v.emitUnmatched(v.loadedLefts(out), vector.Rows(v.loaded[0].Len), out); err != nil {
			return err
		}
	}
	return nil
}

// pruneList removes the expired rows from the current key's list, and loads the unmatched left rows among them.
func (v *intervalJoin) pruneList(input int, until int64) {
	v.value, v.entry = v.Table.Value(v.value[:0]), v.entry[:0]
	timer := int64(state.Never)
	for list := v.value; len(list) > 0; {
		matched, rowTime, cells, remaining := nextEntry(list)
		if lastMatch := v.lastMatchTime(input, rowTime); lastMatch >= until {
			v.entry, timer = append(v.entry, list[:len(list)-len(remaining)]...), min(timer, v.expiry(input, rowTime))
		} else {
			v.Now = max(v.Now, lastMatch+1) // Draining expires rows before the watermark reaches them, so advance the watermark past them.
			if input == 0 && !matched {
				v.load(0, cells)
			}
		}
		list = remaining
	}
	if len(v.entry) == 0 {
		v.Table.Remove()
	} else {
		v.Table.Set(v.Table.Group(), v.entry, timer)
	}
}
