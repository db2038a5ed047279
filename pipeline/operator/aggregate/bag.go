package aggregate

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	kept "github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// bag keeps the values of each group, for calls that a few numbers do not serve. They are in one log for all groups.
type bag struct {
	kind   vector.Kind
	keeps  keeping
	groups int
	log    vector.Batch    // unless the values are distinct
	set    vector.KeyTable // if they are

	next   vector.Batch
	kept   vector.Batch
	probe  vector.Probe
	rows   []int32
	starts []int32
	saved  vector.Vector
}

// keeping says which values a bag keeps.
type keeping int

const (
	allValues keeping = iota
	distinctValues
	orderedValues // with their positions
)

// The columns of a bag's log.
const (
	groupColumn = iota
	valueColumn
	positionColumn
)

func newBag(kind vector.Kind, keeps keeping) *bag { return &bag{kind: kind, keeps: keeps} }

func (b *bag) resize(groups int) {
	if b.groups = groups; groups == 0 {
		b.log.Clear()
		b.set.Clear()
	}
}

func (b *bag) size() int64 { return b.log.Size() + b.set.Size() }

func (b *bag) begin(n int) {
	b.next.Reset(2+vector.Bit(b.keeps == orderedValues), n)
	b.next.Own(groupColumn).Reset(vector.Int, n)
}

func (b *bag) add(groups []int32, args []*vector.Vector, position int64) {
	b.begin(len(groups))
	for i, g := range groups {
		b.next.Cols[groupColumn].N[i] = int64(g)
	}
	if b.next.Cols[valueColumn] = args[0]; b.keeps == orderedValues {
		b.next.Own(positionColumn).Count(uint64(position), len(groups))
	}
	if len(args[0].Null) == 0 {
		b.keep(&b.next)
		return
	}
	b.rows = b.rows[:0]
	for i, null := range args[0].Null {
		if !null {
			b.rows = append(b.rows, int32(i))
		}
	}
	b.kept.Pick(&b.next, b.rows, nil)
	b.kept.Cols[valueColumn].Null = b.kept.Cols[valueColumn].Null[:0]
	b.keep(&b.kept)
}

func (b *bag) keep(rows *vector.Batch) {
	if b.keeps == distinctValues {
		b.set.Add(&b.probe, rows.Cols, rows.Len)
	} else if rows.Len > 0 {
		b.log.Append(rows, nil)
	}
}

// each calls f with the entries of each group.
func (b *bag) each(f func(group int, log *vector.Batch, rows []int32)) {
	log := &b.log
	if b.keeps == distinctValues {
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
	b.each(func(group int, log *vector.Batch, rows []int32) {
		from := len(out.Data)
		for _, row := range rows {
			i, v := int(row), log.Cols[valueColumn]
			if b.keeps == orderedValues {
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
	const together = 2048
	n := 0
	start := func() {
		b.begin(together)
		b.next.Own(valueColumn).Reset(b.kind, together)
		if n = 0; b.keeps == orderedValues {
			b.next.Own(positionColumn).Reset(vector.Int, together)
		}
	}
	start()
	for i, g := range groups {
		for data := saved[0].Bytes(i); len(data) > 0; {
			b.next.Cols[groupColumn].N[n] = int64(g)
			var position int64
			if position, data = ReadBag(b.next.Cols[valueColumn], n, data, b.keeps == orderedValues); b.keeps == orderedValues {
				b.next.Cols[positionColumn].N[n] = position
			}
			if n++; n == together {
				b.keep(&b.next)
				start()
			}
		}
	}
	b.kept.Slice(&b.next, 0, n)
	b.keep(&b.kept)
	return saved[1:]
}

// ReadBag sets a row to the first value of a saved bag. It returns the value's position if the bag is ordered, and the other values.
func ReadBag(v *vector.Vector, row int, data []byte, ordered bool) (position int64, rest []byte) {
	if ordered {
		position, data = kept.Varint(data)
	}
	x, rest := kept.Varint(data)
	if v.Kind == vector.Text {
		v.SetBytes(row, rest[:x])
		return position, rest[x:]
	}
	v.SetHigh(row, x)
	v.N[row] = int64(binary.LittleEndian.Uint64(rest))
	return position, rest[8:]
}

func (b *bag) counts(out *vector.Vector) {
	out.Reset(vector.Int, b.groups)
	clear(out.N)
	if b.set.Len() > 0 {
		for _, g := range b.set.Keys.Cols[groupColumn].N {
			out.N[g]++
		}
	}
}

func (b *bag) lists(out *vector.Vector, element expr.Kind) {
	out.Reset(vector.Text, b.groups)
	b.each(func(group int, log *vector.Batch, rows []int32) {
		slices.SortFunc(rows, func(x, y int32) int { return cmp.Compare(log.Cols[positionColumn].N[x], log.Cols[positionColumn].N[y]) })
		from := len(out.Data)
		out.Data = append(out.Data, '[')
		for k, row := range rows {
			if k > 0 {
				out.Data = append(out.Data, ',')
			}
			out.Data = append(out.Data, ops.Element(elementOf(log.Cols[valueColumn], int(row), element))...)
		}
		out.Data = append(out.Data, ']')
		out.EndText(group, from)
	})
}

func elementOf(v *vector.Vector, i int, kind expr.Kind) any {
	switch kind {
	case expr.String:
		return v.String(i)
	case expr.Float:
		return v.Float(i)
	case expr.Bool:
		return v.N[i] != 0
	}
	if v.High(i) != 0 {
		return uint64(v.N[i])
	}
	return v.N[i]
}

// percentiles interpolates between the two values around a part from 0 to 1. NaN is the greatest value.
func (b *bag) percentiles(out *vector.Vector, part float64) {
	out.Reset(vector.Float, b.groups)
	var numbers []float64
	b.each(func(group int, log *vector.Batch, rows []int32) {
		if len(rows) == 0 {
			out.SetNull(group)
			return
		}
		numbers = numbers[:0]
		for _, row := range rows {
			if f := log.Cols[valueColumn].Float(int(row)); !math.IsNaN(f) {
				numbers = append(numbers, f+0) // without the sign of a zero
			}
		}
		at := part * float64(len(rows)-1)
		i := int(at)
		result := math.NaN()
		switch {
		case i < len(numbers) && at == float64(i):
			result = nth(numbers, i)
		case i+1 < len(numbers):
			result = nth(numbers, i)
			if next := slices.Min(numbers[i+1:]); next != result {
				result += float64((at - float64(i)) * (next - result))
			}
		}
		out.N[group] = vector.FloatWord(result)
	})
}

// nth returns the value that a sort would put at i, and moves no smaller one behind it (Hoare's selection).
func nth(v []float64, i int) float64 {
	for rounds := 64; len(v) > 16 && rounds > 0; rounds-- {
		a, b, c := v[0], v[len(v)/2], v[len(v)-1]
		pivot := max(min(a, b), min(max(a, b), c))
		less := 0
		for k, x := range v {
			v[k], v[less] = v[less], x
			less += vector.Bit(x < pivot)
		}
		if i < less {
			v = v[:less]
			continue
		}
		same := less
		for k := less; k < len(v); k++ {
			x := v[k]
			v[k], v[same] = v[same], x
			same += vector.Bit(x == pivot)
		}
		if i < same {
			return pivot
		}
		v, i = v[same:], i-same
	}
	slices.Sort(v)
	return v[i]
}
