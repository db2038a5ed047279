package parquet

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math/bits"

	"github.com/runink/runink/pipeline/format/columns"
)

// Maximum number of values and bytes in a dictionary. A reader keeps the dictionary in memory while it reads the
// column.
const (
	maxDictionaryValues = 1<<16 - 1
	maxDictionaryBytes  = 1 << 20
)

// trialValues is the number of values that are added to a dictionary as a trial. If almost none of them are repeats,
// the column is written without a dictionary.
const trialValues = 4096

// dictionary numbers the distinct values of a column in order of first occurrence, so the file does not depend on
// the hash seed.
type dictionary struct {
	columns.Values
	codes []uint16 // for each value of the column, its index in Values

	// slots is an open-addressing hash table. A slot holds the code plus one in its low 16 bits and, for strings, 16
	// bits of the hash above them. A free slot is 0.
	slots []uint32
	seed  maphash.Seed
	// recent finds most short strings without hashing or comparing their bytes.
	recent [1 << recentBits]recentText
}

const recentBits = 10

// recentText is a string of at most shortText bytes, padded with zeros and followed by its length plus one.
type recentText struct {
	key  [3]uint64
	code uint16
}

const shortText = 23

// build tries to build a dictionary for c and reports whether dictionary encoding is worthwhile. On average, each
// value must occur at least twice.
func (d *dictionary) build(c *columnData) bool {
	n := c.count()
	maxCodes := min(n/2, maxDictionaryValues)
	if maxCodes == 0 {
		return false
	}
	d.slots = resize(d.slots, 2<<bits.Len(uint(maxCodes)))
	clear(d.slots)
	d.N, d.Data, d.Offsets, d.codes = d.N[:0], d.Data[:0], append(d.Offsets[:0], 0), resize(d.codes, n)
	add := d.addNumbers
	if len(c.N) == 0 {
		add = d.addTexts
		clear(d.recent[:])
	}
	trial := min(n, trialValues)
	if !add(&c.Values, 0, trial, maxCodes) {
		return false
	}
	// If k values are drawn from m distinct values, about k²/2m of them are repeats. If the trial has fewer repeats
	// than expected for m = 2n, the column almost certainly has too many distinct values for a dictionary, so stop
	// without hashing the rest.
	if repeated := trial - d.count(); repeated < trial*trial/(4*n) {
		return false
	}
	return add(&c.Values, trial, n, maxCodes)
}

func (d *dictionary) count() int { return max(len(d.N), len(d.Offsets)-1) }

// addNumbers assigns codes to the values in [from, to). It returns false if that requires more than maxCodes codes.
func (d *dictionary) addNumbers(v *columns.Values, from, to, maxCodes int) bool {
	slots, distinct, codes := d.slots, d.N, d.codes[from:to]
	mask := uint64(len(slots) - 1)
	for i, x := range v.N[from:to] {
		hi, lo := bits.Mul64(x, 0x9e3779b97f4a7c15)
		slot := (hi ^ lo>>32) & mask
		for slots[slot] != 0 && distinct[slots[slot]-1] != x {
			slot = (slot + 1) & mask
		}
		if slots[slot] == 0 {
			if len(distinct) == maxCodes {
				d.N = distinct
				return false
			}
			distinct = append(distinct, x)
			slots[slot] = uint32(len(distinct))
		}
		codes[i] = uint16(slots[slot] - 1)
	}
	d.N = distinct
	return true
}

// shortMasks[n] selects the first n bytes of a recentText.
var shortMasks = func() (masks [shortText + 1][3]uint64) {
	for n := range masks {
		for i := range n {
			masks[n][i/8] |= 0xff << (i % 8 * 8)
		}
	}
	return masks
}()

// addTexts is like addNumbers, but for strings.
func (d *dictionary) addTexts(v *columns.Values, from, to, maxCodes int) (fits bool) {
	le, codes, ends := binary.LittleEndian, d.codes[from:to], v.Offsets[from+1:to+1]
	start := v.Offsets[from]
	for i, end := range ends {
		rest, n := v.Data[start:], uint64(end-start)
		start = end
		if n > shortText || len(rest) <= shortText {
			if codes[i], fits = d.codeOf(rest[:n], maxCodes); !fits {
				return false
			}
			continue
		}
		mask := &shortMasks[n]
		a, b, c := le.Uint64(rest)&mask[0], le.Uint64(rest[8:])&mask[1], le.Uint64(rest[16:])&mask[2]|(n+1)<<56
		entry := &d.recent[(a*0x9e3779b97f4a7c15+b*0xd6e8feb86659fd93+c*0xff51afd7ed558ccd)>>(64-recentBits)]
		if (entry.key[0]^a)|(entry.key[1]^b)|(entry.key[2]^c) != 0 {
			if entry.code, fits = d.codeOf(rest[:n], maxCodes); !fits {
				return false
			}
			entry.key = [3]uint64{a, b, c}
		}
		codes[i] = entry.code
	}
	return true
}

// codeOf returns the code of a string, which it adds if necessary and possible.
func (d *dictionary) codeOf(text []byte, maxCodes int) (code uint16, fits bool) {
	slots := d.slots
	mask := uint64(len(slots) - 1)
	hash := maphash.Bytes(d.seed, text)
	slot, tag := hash&mask, uint32(hash>>48)
	for slots[slot] != 0 && (slots[slot]>>16 != tag || !bytes.Equal(d.Text(int32(uint16(slots[slot]))-1), text)) {
		slot = (slot + 1) & mask
	}
	if slots[slot] == 0 {
		if len(d.Offsets) > maxCodes || len(d.Data)+len(text) > maxDictionaryBytes {
			return 0, false
		}
		d.Data = append(d.Data, text...)
		slots[slot] = tag<<16 | uint32(len(d.Offsets))
		d.Offsets = append(d.Offsets, uint32(len(d.Data)))
	}
	return uint16(slots[slot]) - 1, true
}
