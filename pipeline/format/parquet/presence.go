package parquet

import (
	"encoding/binary"
	"math/bits"

	"github.com/runink/runink/pipeline/vector"
)

// presence says which rows of a page have a value, and where among the page's values it is.
type presence struct {
	words []uint64 // a bit for each row; empty if no row is null
	ranks []int32  // the number of values before each word
}

// decode reads the definition levels of a top-level column, and returns the number of values.
func (p *presence) decode(levels []byte, rows int) (values int, _ error) {
	p.words = p.words[:0]
	if len(levels) == 0 || allPresent(levels, rows) {
		return rows, nil
	}
	p.words = vector.Grown(p.words, rows/64+2)
	for r := (runReader{data: levels, width: 1, remaining: rows}); r.remaining > 0; {
		first := rows - r.remaining
		x, err := r.next()
		if err != nil {
			return 0, err
		}
		for done := 0; done < x.count; done += 64 {
			word := -uint64(x.value)
			if x.isPacked {
				word = readWord(levels[x.offset+done/8:])
			}
			p.put(first+done, word, min(x.count-done, 64))
		}
	}
	p.ranks = vector.Sized(p.ranks, len(p.words))
	for i, word := range p.words {
		p.ranks[i] = int32(values)
		values += bits.OnesCount64(word)
	}
	if values == rows {
		p.words = p.words[:0]
	}
	return values, nil
}

// put sets the bits of the rows from first on to the lowest count bits of word. Later rows must not have been set.
func (p *presence) put(first int, word uint64, count int) {
	word &= ^uint64(0) >> ((64 - count) & 63)
	i, shift := first>>6, first&63
	p.words[i] |= word << shift
	p.words[i+1] = word >> 1 >> (63 - shift)
}

func (p *presence) hasNulls() bool { return len(p.words) > 0 }

func (p *presence) valuesBefore(row int) int {
	if !p.hasNulls() {
		return row
	}
	return int(p.ranks[row>>6]) + bits.OnesCount64(p.words[row>>6]&(1<<(row&63)-1))
}

// bit returns 1 if the row has a value. The page must have nulls.
func (p *presence) bit(row int) byte { return byte(p.words[row>>6] >> (row & 63) & 1) }

// bytesOfBits has a byte for each bit of its index.
var bytesOfBits = func() (table [256]uint64) {
	for i := range table {
		for bit := range 8 {
			table[i] |= uint64(i>>bit&1) << (8 * bit)
		}
	}
	return table
}()

// expand returns the bits of the rows [from, to) as bytes. It reuses dst.
func (p *presence) expand(dst []byte, from, to int) []byte {
	dst = vector.Sized(dst, to-from+64)
	for row, shift := from, from&63; row < to; row += 64 {
		word := p.words[row>>6]>>shift | p.words[row>>6+1]<<1<<(63-shift)
		out := (*[64]byte)(dst[row-from:])
		for i := 0; i < len(out); i += 8 {
			binary.LittleEndian.PutUint64(out[i:], bytesOfBits[byte(word>>i)])
		}
	}
	return dst[:to-from]
}

// allPresent reports whether a page's encoded definition levels are runs that mark every row as non-null.
func allPresent(levels []byte, rows int) bool {
	for rows > 0 {
		head, n := binary.Uvarint(levels)
		if n <= 0 || head&1 != 0 || n == len(levels) || levels[n] != 1 {
			return false
		}
		levels, rows = levels[n+1:], rows-int(min(head>>1, uint64(rows)))
	}
	return true
}
