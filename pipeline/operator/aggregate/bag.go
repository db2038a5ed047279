package aggregate

import (
	"encoding/binary"
	"math/bits"

	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// bag stores the individual values of each group, for aggregates that cannot be computed from a fixed-size state.
// All groups share one log.
type bag struct {
	kind   vector.Kind
	mode   bagMode
	order  []vector.SortKey // of the log of a rowBag
	groups int
	log    vector.Batch    // used unless the mode is distinctValues
	set    vector.KeyTable // used if the mode is distinctValues
	// counted has the number of each group's values that were counted in other tables. It may be shorter than groups.
	counted []int64

	repeats  repeatFilter
	incoming vector.Batch
	filtered vector.Batch
	probe    vector.Probe
	rows     []int32
	starts   []int32
	saved    vector.Vector
}

// bagMode selects which values a bag stores.
type bagMode int

const (
	allValues bagMode = iota
	distinctValues
	orderedValues // all values, with their stream positions
)

// The columns of a bag's log.
const (
	groupColumn = iota
	valueColumn
	positionColumn
)

func newBag(kind vector.Kind, mode bagMode) *bag { return &bag{kind: kind, mode: mode} }

func (b *bag) values() *bag { return b }

// bagOf returns the bag that a state is or embeds, or nil.
func bagOf(s aggState) *bag {
	if b, ok := s.(interface{ values() *bag }); ok {
		return b.values()
	}
	return nil
}

func (b *bag) resize(groups int) {
	b.groups = groups
	if groups == 0 {
		b.log.Clear()
		b.set.Clear()
		b.counted = b.counted[:0]
	}
}

func (b *bag) size() int64 { return b.log.Size() + b.set.Size() }

func (b *bag) resetIncoming(n int) {
	b.incoming.Reset(2+vector.Bit(b.mode == orderedValues), n)
	b.incoming.Own(groupColumn).Reset(vector.Int, n)
}

func (b *bag) setIncoming(groups []int32, values *vector.Vector, position int64) {
	b.resetIncoming(len(groups))
	for i, g := range groups {
		b.incoming.Cols[groupColumn].N[i] = int64(g)
	}
	b.incoming.Cols[valueColumn] = values
	if b.mode == orderedValues {
		b.incoming.Own(positionColumn).Count(uint64(position), len(groups))
	}
}

func (b *bag) add(groups []int32, args []*vector.Vector, position int64) {
	b.setIncoming(groups, args[0], position)
	if b.mode == distinctValues && len(args[0].Hi) == 0 && b.repeats.worthTrying() {
		b.rows = b.repeats.skip(b.rows, groups, args[0])
	} else if len(args[0].Null) == 0 {
		b.store(&b.incoming)
		return
	} else {
		n := 0
		b.rows = vector.Sized(b.rows, len(groups))
		for i, null := range args[0].Null {
			b.rows[n] = int32(i)
			n += vector.Bit(!null)
		}
		b.rows = b.rows[:n]
	}
	b.filtered.Pick(&b.incoming, b.rows, nil)
	b.filtered.Cols[valueColumn].Null = b.filtered.Cols[valueColumn].Null[:0]
	b.store(&b.filtered)
}

func (b *bag) store(rows *vector.Batch) {
	if b.mode == distinctValues {
		b.set.Add(&b.probe, rows.Cols, rows.Len)
	} else if rows.Len > 0 {
		b.log.Append(rows, nil)
	}
}

func (b *bag) stored() *vector.Batch {
	if b.mode == distinctValues {
		return &b.set.Keys
	}
	return &b.log
}

// eachGroup calls f once per group, with the log rows that belong to the group.
func (b *bag) eachGroup(f func(group int, log *vector.Batch, rows []int32)) {
	log := b.stored()
	b.starts, b.rows = vector.Grown(b.starts[:0], b.groups+2), vector.Sized(b.rows, log.Len)
	if log.Len > 0 {
		groups := log.Cols[groupColumn].N
		for _, g := range groups {
			b.starts[g+2]++
		}
		for g := range b.groups {
			b.starts[g+2] += b.starts[g+1]
		}
		for i, g := range groups {
			b.rows[b.starts[g+1]] = int32(i)
			b.starts[g+1]++
		}
	}
	for g := range b.groups {
		f(g, log, b.rows[b.starts[g]:b.starts[g+1]])
	}
}

func (b *bag) save(dst []*vector.Vector) []*vector.Vector {
	out := &b.saved
	out.Reset(vector.Text, b.groups)
	log := b.stored()
	// The log is read in its own order, once for the sizes and once to write each value to its group's place.
	ends := vector.Grown(out.N[:0], b.groups)
	for i := range log.Len {
		v := log.Cols[valueColumn]
		size := varintSize(v.High(i)) + 8
		if b.kind == vector.Text {
			size = varintSize(v.N[i]&vector.MaxText) + v.N[i]&vector.MaxText
		}
		if b.mode == orderedValues {
			size += varintSize(log.Cols[positionColumn].N[i])
		}
		ends[log.Cols[groupColumn].N[i]] += size
	}
	total := int64(0)
	for g, size := range ends {
		ends[g], total = total, total+size
	}
	out.Data = vector.Sized(out.Data, int(total))
	for i := range log.Len {
		g, v := log.Cols[groupColumn].N[i], log.Cols[valueColumn]
		data := out.Data[:ends[g]]
		if b.mode == orderedValues {
			data = binary.AppendVarint(data, log.Cols[positionColumn].N[i])
		}
		if b.kind == vector.Text {
			data = append(binary.AppendVarint(data, int64(len(v.Bytes(i)))), v.Bytes(i)...)
		} else {
			data = binary.LittleEndian.AppendUint64(binary.AppendVarint(data, v.High(i)), uint64(v.N[i]))
		}
		ends[g] = int64(len(data))
	}
	from := 0
	for g, end := range ends {
		out.Data = out.Data[:end]
		out.EndText(g, from)
		from = int(end)
	}
	return append(dst, out)
}

func varintSize(x int64) int64 { return int64(bits.Len64(uint64(x<<1^x>>63)|1)+6) / 7 }

func (b *bag) merge(groups []int32, saved []*vector.Vector) []*vector.Vector {
	const chunkRows = 2048
	n := 0
	start := func() {
		b.resetIncoming(chunkRows)
		b.incoming.Own(valueColumn).Reset(b.kind, chunkRows)
		n = 0
		if b.mode == orderedValues {
			b.incoming.Own(positionColumn).Reset(vector.Int, chunkRows)
		}
	}
	start()
	for i, g := range groups {
		for data := saved[0].Bytes(i); len(data) > 0; {
			b.incoming.Cols[groupColumn].N[n] = int64(g)
			var position int64
			position, data = ReadBag(b.incoming.Cols[valueColumn], n, data, b.mode == orderedValues)
			if b.mode == orderedValues {
				b.incoming.Cols[positionColumn].N[n] = position
			}
			n++
			if n == chunkRows {
				b.store(&b.incoming)
				start()
			}
		}
	}
	b.filtered.Slice(&b.incoming, 0, n)
	b.store(&b.filtered)
	return saved[1:]
}

// ReadBag decodes the first value of a saved bag into v[row]. It returns the value's position if the bag is ordered,
// and the remaining data.
func ReadBag(v *vector.Vector, row int, data []byte, ordered bool) (position int64, rest []byte) {
	if ordered {
		position, data = state.Varint(data)
	}
	x, rest := state.Varint(data)
	if v.Kind == vector.Text {
		v.SetBytes(row, rest[:x])
		return position, rest[x:]
	}
	v.SetHigh(row, x)
	v.N[row] = int64(binary.LittleEndian.Uint64(rest))
	return position, rest[8:]
}
