package vector

import (
	"bytes"
	"cmp"
	"math"
	"math/bits"
)

// SortKey is a column that rows are ordered by. Nulls come last in both directions, and NaN comes right before them.
type SortKey struct {
	Column     int
	Descending bool
}

// Compare orders row i of a and row k of b as package cmp does.
func Compare(keys []SortKey, a *Batch, i int, b *Batch, k int) int {
	for _, key := range keys {
		if c := CompareValues(a.Cols[key.Column], i, b.Cols[key.Column], k, key.Descending); c != 0 {
			return c
		}
	}
	return 0
}

// CompareValues is Compare for one column.
func CompareValues(a *Vector, i int, b *Vector, k int, descending bool) (c int) {
	if x, y := a.IsNull(i), b.IsNull(k); x || y {
		return Bit(x) - Bit(y)
	}
	switch a.Kind {
	case Float:
		return cmp.Compare(floatOrder(a.N[i], descending), floatOrder(b.N[k], descending))
	case Text:
		c = bytes.Compare(a.Bytes(i), b.Bytes(k))
	case Time:
		c = cmp.Or(cmp.Compare(a.N[i], b.N[k]), cmp.Compare(a.High(i), b.High(k)))
	default:
		c = cmp.Or(cmp.Compare(a.High(i), b.High(k)), cmp.Compare(a.N[i], b.N[k]))
	}
	if descending {
		return -c
	}
	return c
}

// floatOrder returns a number that is less for a float that comes earlier.
func floatOrder(w int64, descending bool) uint64 {
	switch f := math.Float64frombits(uint64(w)); {
	case math.IsNaN(f):
		return math.MaxUint64
	case f == 0:
		w = 0
	}
	return uint64(w^(w>>63|math.MinInt64)) ^ -uint64(Bit(descending))
}

// OrderWords returns a word for each row that is never greater than that of a row which a sort puts behind it.
func OrderWords(dst []uint64, v *Vector, descending bool) []uint64 {
	dst = Sized(dst, v.Len())
	switch flip := -uint64(Bit(descending)); v.Kind {
	case Float:
		for i, w := range v.N {
			dst[i] = floatOrder(w, descending)
		}
	case Text:
		for i, w := range v.N {
			dst[i] = bits.ReverseBytes64(shortText(v.Data, int(w>>lengthBits), min(int(w&MaxText), 8))) ^ flip
		}
	default:
		for i, w := range v.N {
			dst[i] = uint64(w) ^ 1<<63 ^ flip
		}
		for i, hi := range v.Hi {
			if hi != 0 && v.Kind == Int {
				dst[i] = -uint64(Bit(hi > 0)) ^ flip
			}
		}
	}
	for i, null := range v.Null {
		dst[i] |= -uint64(Bit(null))
	}
	return dst
}

// Sorter sorts rows by radix, one word of their keys at a time. It looks at a further word only among rows that are equal
// in those before. One worker uses it.
type Sorter struct {
	batch          *Batch
	keys           []SortKey
	entries, spare []entry
}

type entry struct {
	word uint64
	row  int32
}

// SortBytes is the memory that a Sorter takes for each row.
const SortBytes = 36

// Sort returns the rows of a batch in the order of the keys. Equal rows keep their order.
func (s *Sorter) Sort(dst []int32, b *Batch, keys []SortKey) []int32 {
	s.batch, s.keys = b, keys
	s.entries, s.spare, dst = Sized(s.entries, b.Len), Sized(s.spare, b.Len), Sized(dst, b.Len)
	for i := range s.entries {
		s.entries[i].row = int32(i)
	}
	s.sort(s.entries, 0, 0)
	for i, e := range s.entries {
		dst[i] = e.row
	}
	s.batch = nil
	return dst
}

// sort orders rows that are equal in the keys before key, and in its words before level.
func (s *Sorter) sort(rows []entry, key, level int) {
	for len(rows) > 1 && key < len(s.keys) {
		k := s.keys[key]
		v := s.batch.Cols[k.Column]
		if level == 0 && len(v.Null) == 0 {
			level++
		}
		loadWords(rows, v, level, k.Descending)
		radix(rows, s.spare[:len(rows)])
		// The last run of equal words is sorted by the loop, so that long equal texts need no deep recursion.
		from := 0
		for i := 1; i < len(rows); i++ {
			if rows[i].word == rows[from].word {
				continue
			}
			if i-from > 1 {
				nextKey, nextLevel := next(v, rows[from].row, key, level)
				s.sort(rows[from:i], nextKey, nextLevel)
			}
			from = i
		}
		rows = rows[from:]
		key, level = next(v, rows[0].row, key, level)
	}
}

// textWord is how many bytes of a text make a word. Its last byte says how many of them there are, or that more follow.
const textWord = 7

// next returns the word that follows one of a row.
func next(v *Vector, row int32, key, level int) (nextKey, nextLevel int) {
	more := len(v.Hi) > 0 && level == 1
	if level == 0 {
		more = !v.Null[row]
	} else if v.Kind == Text {
		more = int(v.N[row]&MaxText) > level*textWord
	}
	if more {
		return key, level + 1
	}
	return key + 1, 0
}

// loadWords sets the word of each row: at level 0 whether it is null, and then the parts of its value.
func loadWords(rows []entry, v *Vector, level int, descending bool) {
	flip := -uint64(Bit(descending))
	switch {
	case level == 0:
		for i := range rows {
			rows[i].word = uint64(Bit(v.Null[rows[i].row]))
		}
	case v.Kind == Text:
		skip := (level - 1) * textWord
		for i := range rows {
			w := v.N[rows[i].row]
			left := int(w&MaxText) - skip
			word := bits.ReverseBytes64(shortText(v.Data, int(w>>lengthBits)+skip, min(left, textWord)))
			rows[i].word = (word | uint64(min(left, textWord+1))) ^ flip
		}
	case v.Kind == Float:
		for i := range rows {
			rows[i].word = floatOrder(v.N[rows[i].row], descending)
		}
	default:
		words := v.N
		if len(v.Hi) > 0 && (level == 1) == (v.Kind == Int) {
			words = v.Hi
		}
		flip ^= 1 << 63
		for i := range rows {
			rows[i].word = uint64(words[rows[i].row]) ^ flip
		}
	}
}

// radix sorts by word, stably, from the highest bits in which the words differ.
func radix(rows, spare []entry) {
	if len(rows) <= 32 {
		insertion(rows)
		return
	}
	low, high, falls := rows[0].word, rows[0].word, 0
	for i := 1; i < len(rows); i++ {
		w := rows[i].word
		low, high, falls = min(low, w), max(high, w), falls+Bit(w < rows[i-1].word)
	}
	if falls == 0 {
		return
	}
	const mostBits = 10
	digit := min(bits.Len(uint(len(rows)))-1, mostBits)
	shift := uint(max(bits.Len64(high-low)-digit, 0)) & 63
	var all [1<<mostBits + 1]int32
	ends := all[:(high-low)>>shift+2]
	for _, e := range rows {
		ends[(e.word-low)>>shift+1]++
	}
	largest := int32(0)
	for i := 1; i < len(ends); i++ {
		largest = max(largest, ends[i])
		ends[i] += ends[i-1]
	}
	for _, e := range rows {
		bucket := (e.word - low) >> shift
		spare[ends[bucket]] = e
		ends[bucket]++
	}
	copy(rows, spare)
	switch {
	case shift == 0:
	case largest <= 16:
		insertion(rows)
	default:
		from := int32(0)
		for _, to := range ends[:len(ends)-1] {
			if to-from > 1 {
				radix(rows[from:to], spare[from:to])
			}
			from = to
		}
	}
}

func insertion(rows []entry) {
	for i := 1; i < len(rows); i++ {
		e, k := rows[i], i
		for ; k > 0 && rows[k-1].word > e.word; k-- {
			rows[k] = rows[k-1]
		}
		rows[k] = e
	}
}
