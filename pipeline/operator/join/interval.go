package join

import (
	"encoding/binary"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// interval joins rows of two streams whose times are near each other. Each side has a list of rows for each key. A pair
// is put out when its second row comes, and a left row without a partner when none can come any more.
type interval struct {
	*timed
	least, most int64 // of the right time minus the left one
	step        int64 // lists expire at multiples of this, so that a long one is not written again for each of its rows

	places  []place // of the left rows that were read
	changes []place
	matched []bool // by row of a left batch
	entry   []byte
}

// place is where the table has a left row.
type place struct {
	row    int32 // of the right batch, which has its key
	offset int   // in the list
}

// An entry of a list is a byte that says whether the row has had a partner, its time, and the size of its cells.
func nextEntry(list []byte) (matched bool, at int64, cells, rest []byte) {
	at, rest = state.Varint(list[1:])
	size, rest := state.Varint(rest)
	return list[0] != 0, at, rest[:size], rest[size:]
}

// reach returns the last time of a partner of a row.
func (v *interval) reach(input int, at int64) int64 {
	if input == 0 {
		return at + v.most
	}
	return at - v.least
}

func (v *interval) expiry(input int, at int64) int64 { return (v.reach(input, at)/v.step + 1) * v.step }

// Worker implements operator.Operator.
func (v *interval) Worker(_, input int) operator.Push {
	return v.InOrder(func(in *vector.Batch, out operator.Output) error {
		timely, err := v.Timely(in, input, out, func(at int64) int64 { return at + 1 })
		if err != nil || timely.Rows.Len == 0 {
			return err
		}
		// Either side may give the output its time, so the marks of this one say nothing about it.
		rows, from := *timely.Rows, *timely.Rows.From
		rows.From, from.Marks = &from, nil
		keyed := v.begin(&rows, input)
		v.matched = vector.Grown(v.matched[:0], rows.Len)
		for rest := keyed; len(rest) > 0 && err == nil; {
			rest = v.pair(rest, timely.Times, input)
			if input == 0 {
				err = v.matchLeft(&rows, out)
			} else {
				err = v.matchRight(&rows, out)
			}
		}
		if err != nil {
			return err
		}
		v.keep(&rows, keyed, timely.Times, input)
		if input == 1 || len(keyed) == rows.Len {
			return nil
		}
		return v.alone(&rows, vector.Without(nil, vector.Rows(rows.Len), keyed), out)
	})
}

// pair finds the rows of the other side that are near some rows in time. It returns the rows that it has left for the next call.
func (v *interval) pair(rows []int32, times []int64, input int) (rest []int32) {
	other, p := 1-input, v.p
	v.unload(other)
	pairs := [2][]int32{p.lefts[:0], p.rights[:0]}
	for v.places = v.places[:0]; len(rows) > 0 && len(pairs[0]) < mostPairs; rows = rows[1:] {
		row := rows[0]
		v.find(row, other)
		v.value = v.Table.Value(v.value[:0])
		for list := v.value; len(list) > 0; {
			offset := len(v.value) - len(list)
			matched, at, cells, behind := nextEntry(list)
			apart := (at - times[row]) * int64(other-input)
			if list = behind; apart < v.least || apart > v.most || matched && (p.semi || p.anti) {
				continue
			}
			pairs[input], pairs[other] = append(pairs[input], row), append(pairs[other], v.load(other, cells))
			if matched {
				offset = -1
			}
			v.places = append(v.places, place{row, offset})
		}
	}
	p.lefts, p.rights, p.missed = pairs[0], pairs[1], p.missed[:0]
	return rows
}

// matchLeft puts out the pairs of left rows that have just come.
func (v *interval) matchLeft(rows *vector.Batch, out operator.Output) error {
	p := v.p
	if err := p.test(rows, &v.kept[1], out); err != nil {
		return err
	}
	for row, err := range p.failed { // It has left as a rejected row.
		v.matched[row] = v.matched[row] || err != nil
	}
	v.narrow(func(left int32) (first bool) {
		first, v.matched[left] = !v.matched[left], true
		return first
	})
	return p.emit(&operator.Progress{Batch: rows}, &v.kept[1], out)
}

// matchRight puts out the pairs of right rows that have just come, and notes in the table which left rows have a partner.
func (v *interval) matchRight(rows *vector.Batch, out operator.Output) error {
	p, lefts := v.p, v.lefts(out)
	if err := p.test(lefts, rows, out); err != nil {
		return err
	}
	lists := map[string][]byte{}
	v.changes = v.changes[:0]
	mark := func(left int32) (first bool) {
		at := v.places[left]
		if at.offset < 0 {
			return false
		}
		key, _ := v.names.Of(int(at.row))
		list := lists[string(key)]
		if list == nil {
			v.find(at.row, 0)
			list, v.changes = v.Table.Value(nil), append(v.changes, at)
			lists[string(v.key[1:])] = list
		}
		first, list[at.offset] = list[at.offset] == 0, 1
		return first
	}
	for left, err := range p.failed {
		if err != nil {
			mark(int32(left))
		}
	}
	v.narrow(mark)
	for _, at := range v.changes {
		group := v.find(at.row, 0)
		v.Table.Set(group, lists[string(v.key[1:])], v.Table.Timer())
	}
	return p.emit(&operator.Progress{Batch: lefts}, rows, out)
}

// narrow marks the left row of each pair, and keeps the pairs that the kind of join puts out.
func (v *interval) narrow(mark func(left int32) (first bool)) {
	p, n := v.p, 0
	for i, left := range p.lefts {
		if first := mark(left); !p.anti && (first || !p.semi) {
			p.lefts[n], p.rights[n] = left, p.rights[i]
			n++
		}
	}
	p.lefts, p.rights = p.lefts[:n], p.rights[:n]
}

// keep adds rows to the lists of their side.
func (v *interval) keep(in *vector.Batch, rows []int32, times []int64, input int) {
	for _, row := range rows {
		group := v.find(row, input)
		v.value = state.AppendCells(v.value[:0], in.Cols, int(row))
		v.entry = binary.AppendVarint(append(v.entry[:0], byte(vector.Bit(v.matched[row]))), times[row])
		v.entry = append(binary.AppendVarint(v.entry, int64(len(v.value))), v.value...)
		v.Table.Append(group, v.entry, min(v.Table.Timer(), v.expiry(input, times[row])))
	}
}

// alone handles left rows that have no partner.
func (v *interval) alone(in *vector.Batch, rows []int32, out operator.Output) error {
	p := v.p
	p.lefts, p.rights, p.missed = p.lefts[:0], p.rights[:0], p.missed[:0]
	for _, row := range rows {
		if p.inner {
			p.missed = append(p.missed, row)
		} else if !p.semi {
			p.lefts, p.rights = append(p.lefts, row), append(p.rights, -1)
		}
	}
	return p.emit(&operator.Progress{Batch: in}, &vector.Batch{}, out)
}

// expire drops the rows for which no partner can come any more.
func (v *interval) expire(out operator.Output) error {
	for until, more := v.Until(), true; more; {
		for v.unload(0); v.kept[0].Len < 1024; {
			if _, more = v.Table.NextDue(until); !more {
				break
			}
			v.shorten(int(v.Table.Key()[0]), until)
		}
		if v.kept[0].Len == 0 {
			break
		}
		if err := v.alone(v.lefts(out), vector.Rows(v.kept[0].Len), out); err != nil {
			return err
		}
	}
	return nil
}

// shorten takes the rows that have expired out of the chosen list, and reads the left ones without a partner.
func (v *interval) shorten(input int, until int64) {
	v.value, v.entry = v.Table.Value(v.value[:0]), v.entry[:0]
	timer := int64(state.Never)
	for list := v.value; len(list) > 0; {
		matched, at, cells, behind := nextEntry(list)
		if reach := v.reach(input, at); reach >= until {
			v.entry, timer = append(v.entry, list[:len(list)-len(behind)]...), min(timer, v.expiry(input, at))
		} else if v.Now = max(v.Now, reach+1); input == 0 && !matched { // A drain lets rows expire ahead of time.
			v.load(0, cells)
		}
		list = behind
	}
	if len(v.entry) == 0 {
		v.Table.Remove()
	} else {
		v.Table.Set(v.Table.Group(), v.entry, timer)
	}
}
