package aggregate

import (
	"encoding/binary"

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
	if len(args[0].Null) == 0 {
		b.store(&b.incoming)
		return
	}
	b.rows = b.rows[:0]
	for i, null := range args[0].Null {
		if !null {
			b.rows = append(b.rows, int32(i))
		}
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

// eachGroup calls f once per group, with the log rows that belong to the group.
func (b *bag) eachGroup(f func(group int, log *vector.Batch, rows []int32)) {
	log := &b.log
	if b.mode == distinctValues {
		log = &b.set.Keys
	}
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
	b.eachGroup(func(group int, log *vector.Batch, rows []int32) {
		from := len(out.Data)
		for _, row := range rows {
			i, v := int(row), log.Cols[valueColumn]
			if b.mode == orderedValues {
				out.Data = binary.AppendVarint(out.Data, log.Cols[positionColumn].N[i])
			}
			if b.kind == vector.Text {
				out.Data = append(binary.AppendVarint(out.Data, int64(len(v.Bytes(i)))), v.Bytes(i)...)
			} else {
				out.Data = binary.LittleEndian.AppendUint64(binary.AppendVarint(out.Data, v.High(i)), uint64(v.N[i]))
			}
		}
		out.EndText(group, from)
	})
	return append(dst, out)
}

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
