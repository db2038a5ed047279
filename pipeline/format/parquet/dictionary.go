package parquet

import (
	"bytes"
	"hash/maphash"
	"math/bits"

	"github.com/runink/runink/pipeline/format/columns"
)

// The most values and bytes of a dictionary. A reader holds it while it reads the column.
const (
	dictionaryValues = 1<<16 - 1
	dictionaryBytes  = 1 << 20
)

// trial is after how many values a dictionary is given up if almost none of them has repeated.
const trial = 4096

// dictionary numbers the distinct values of a column in the order in which they first occur, so the seed of the
// hash does not show in the file.
type dictionary struct {
	columns.Values
	codes []uint16 // for each value of the column, its place in Values

	// slots is a table with open addressing. A slot has 16 bits of a hash above a code plus one, and is 0 if it is free.
	slots []uint32
	seed  maphash.Seed
}

// build reports whether a dictionary pays for the cells, and then holds it: on average each value must occur twice.
func (d *dictionary) build(c *cells) bool {
	n := c.count()
	most := min(n/2, dictionaryValues)
	if most == 0 {
		return false
	}
	d.slots = sized(d.slots, 2<<bits.Len(uint(most)))
	clear(d.slots)
	d.N, d.Data, d.Ends, d.codes = d.N[:0], d.Data[:0], append(d.Ends[:0], 0), sized(d.codes, n)
	add := d.addTexts
	if len(c.N) > 0 {
		add = d.addNumbers
	}
	first := min(n, trial)
	if !add(&c.Values, 0, first, most) {
		return false
	}
	// Among k draws from m values about k²/2m repeat. With fewer than for m = 2n, the rest is not worth hashing.
	if repeated := first - d.count(); repeated < first*first/(4*n) {
		return false
	}
	return add(&c.Values, first, n, most)
}

func (d *dictionary) count() int { return max(len(d.N), len(d.Ends)-1) }

// addNumbers finds the codes of the values from..to (exclusive). It is false if that takes more than most codes.
func (d *dictionary) addNumbers(v *columns.Values, from, to, most int) bool {
	slots, known, codes := d.slots, d.N, d.codes[from:to]
	mask := uint64(len(slots) - 1)
	for i, x := range v.N[from:to] {
		hi, lo := bits.Mul64(x, 0x9e3779b97f4a7c15)
		at := (hi ^ lo>>32) & mask
		for slots[at] != 0 && known[slots[at]-1] != x {
			at = (at + 1) & mask
		}
		if slots[at] == 0 {
			if len(known) == most {
				d.N = known
				return false
			}
			known = append(known, x)
			slots[at] = uint32(len(known))
		}
		codes[i] = uint16(slots[at] - 1)
	}
	d.N = known
	return true
}

// addTexts is addNumbers for texts.
func (d *dictionary) addTexts(v *columns.Values, from, to, most int) bool {
	slots := d.slots
	mask := uint64(len(slots) - 1)
	for i := from; i < to; i++ {
		text := v.Text(int32(i))
		hash := maphash.Bytes(d.seed, text)
		at, tag := hash&mask, uint32(hash>>48)
		for slots[at] != 0 && (slots[at]>>16 != tag || !bytes.Equal(d.Text(int32(uint16(slots[at]))-1), text)) {
			at = (at + 1) & mask
		}
		if slots[at] == 0 {
			if len(d.Ends) > most || len(d.Data)+len(text) > dictionaryBytes {
				return false
			}
			d.Data = append(d.Data, text...)
			slots[at] = tag<<16 | uint32(len(d.Ends))
			d.Ends = append(d.Ends, uint32(len(d.Data)))
		}
		d.codes[i] = uint16(slots[at]) - 1
	}
	return true
}
