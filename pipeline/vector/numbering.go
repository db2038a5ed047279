package vector

import "math/bits"

// Numbering is a KeyTable for the batches of one worker, which mostly needs no hash if each column of the key has few
// values: the entries of small dictionaries, or integers close to each other. The values of a key then make a place in an
// array, which has the key's number once the table has told it.
type Numbering struct {
	KeyTable

	axes    []axis
	known   []int32 // by place: the number plus one
	useless bool    // the keys have too many values

	probe                           Probe
	loaded, missed                  Batch
	keys                            []*Vector
	places, numbers, unknown, fresh []int32
}

// axis gives a code below size to each value of a column.
type axis struct {
	size int
	// The code of an integer is its distance from low, plus one. That of a null is 0.
	low int64
	// Entries of dictionaries get their codes from a table, so that the next dictionary has the same.
	values     KeyTable
	dictionary any
	codes      []int32
}

// mostPlaces keeps the array within the cache of a core.
const mostPlaces = 1 << 17

// Clear forgets the keys.
func (t *Numbering) Clear() {
	t.KeyTable.Clear()
	clear(t.known)
}

// Size returns the bytes that the numbering takes.
func (t *Numbering) Size() int64 { return t.KeyTable.Size() + 4*int64(len(t.known)) }

// Number is KeyTable.Add for some columns of a batch, which may be deferred. The array may take so many bytes.
func (t *Numbering) Number(b *Batch, columns []int, bytes int64) (numbers, fresh []int32) {
	t.loaded.Like(b, len(b.Cols))
	copy(t.loaded.Cols, b.Cols)
	if t.useless || !t.place(columns, int(min(bytes/4, mostPlaces))) {
		return t.add(&t.loaded, columns)
	}
	t.numbers, t.unknown = Sized(t.numbers, b.Len), t.unknown[:0]
	numbers, known, lacks := t.numbers, t.known, int32(0)
	for i, place := range t.places[:len(numbers)] {
		n := known[place] - 1
		numbers[i], lacks = n, lacks|n
	}
	if lacks >= 0 {
		return numbers, nil
	}
	for i, n := range numbers {
		if n < 0 {
			t.unknown = append(t.unknown, int32(i))
		}
	}
	t.missed.LikeRows(b, t.unknown, len(b.Cols))
	for _, c := range columns {
		t.missed.PickColumn(c, t.loaded.Cols[c], t.unknown)
	}
	found, fresh := t.add(&t.missed, columns)
	for k, row := range t.unknown {
		numbers[row], known[t.places[row]] = found[k], found[k]+1
	}
	t.fresh = Gather(t.fresh, t.unknown, fresh)
	return numbers, t.fresh
}

func (t *Numbering) add(b *Batch, columns []int) (numbers, fresh []int32) {
	if len(columns) > 0 {
		b.Load(b, columns)
	}
	t.keys = b.Columns(t.keys[:0], columns)
	return t.Add(&t.probe, t.keys, b.Len)
}

// place finds the place of each row, and reports whether it could.
func (t *Numbering) place(columns []int, most int) bool {
	b := &t.loaded
	t.axes = Grown(t.axes, len(columns))
	size := 1
	for k, c := range columns {
		a, v := &t.axes[k], b.Cols[c]
		before, ok := [2]int64{int64(a.size), a.low}, false
		switch d := v.Deferred; {
		case d != nil && d.Codes != nil && (a.size == 0 || a.dictionary != nil):
			ok = a.fitDictionary(v, &t.probe, most)
		case a.dictionary != nil || v.Kind == Text || v.Kind == Float || len(v.Hi) > 0:
			return false // the next batch may be different
		default:
			ok = a.fitRange(b.Load(b, columns[k:k+1]).Cols[c], most)
		}
		if before != [2]int64{int64(a.size), a.low} {
			t.known = t.known[:0]
		}
		if size *= a.size; !ok || size > most {
			t.useless, t.known, t.axes = true, nil, nil
			return false
		}
	}
	t.known = Grown(t.known, size)
	t.places = Grown(t.places[:0], b.Len)
	for k, c := range columns {
		t.axes[k].add(t.places, b.Cols[c], b.Index)
	}
	return true
}

func (a *axis) fitDictionary(v *Vector, p *Probe, most int) bool {
	if v.Deferred.Dictionary == a.dictionary {
		return true
	}
	if v.Deferred.Len() > most {
		return false
	}
	var entries Vector
	entries.Entries(v)
	codes, _ := a.values.Add(p, []*Vector{&entries}, entries.Len())
	a.dictionary, a.codes = v.Deferred.Dictionary, append(a.codes[:0], codes...)
	if n := a.values.Len(); n > a.size {
		a.size = n + n/8*Bit(a.size > 0)
	}
	return true
}

func (a *axis) fitRange(v *Vector, most int) bool {
	low, width, outside := a.low, uint64(max(a.size-1, 0)), 0
	for _, w := range v.N {
		outside |= Bit(uint64(w-low) >= width)
	}
	if outside == 0 {
		return true
	}
	high, some := low+int64(width)-1, width > 0
	for i, w := range v.N {
		switch {
		case v.IsNull(i):
		case some:
			low, high = min(low, w), max(high, w)
		default:
			low, high, some = w, w, true
		}
	}
	span := uint64(high - low)
	if a.size = max(a.size, 1); !some || low == a.low && span < width {
		return true
	}
	// Some room on both sides keeps the array from being cleared for each batch.
	room := int64(span / 32)
	_, carry := bits.Add64(uint64(high)^1<<63, uint64(room), 0)
	if span >= uint64(most) || low-room > low || carry != 0 {
		return false
	}
	a.low, a.size = low-room, int(span)+2*int(room)+2
	return true
}

// add takes the codes of a column into the places of its rows.
func (a *axis) add(places []int32, v *Vector, records []int32) {
	size, codes := int32(a.size), a.codes
	switch {
	case a.dictionary != nil && records == nil:
		for i, entry := range v.Deferred.Codes[:len(places)] {
			places[i] = places[i]*size + codes[entry]
		}
	case a.dictionary != nil:
		entries := v.Deferred.Codes
		for i, record := range records[:len(places)] {
			places[i] = places[i]*size + codes[entries[record]]
		}
	case len(v.Null) == 0:
		below := a.low - 1
		for i, w := range v.N[:len(places)] {
			places[i] = places[i]*size + int32(w-below)
		}
	default:
		for i, w := range v.N[:len(places)] {
			places[i] = places[i]*size + int32(w-a.low+1)*int32(Bit(!v.Null[i]))
		}
	}
}
