// Package keycount counts keys that repeat, and keys that another stream lacks, in bounded memory.
//
// It keeps a hash of 16 bytes instead of a key. Hashes are sorted into buckets while the rows flow, and go to
// disk when the memory is full. Each bucket is counted by itself at the end, so that its table fits a processor's cache.
package keycount

import (
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"time"
)

// Hash stands for a key. The zero Hash is that of no columns, and each method adds one column.
//
// It is the sum of the key's 64-bit words, each times a random number, modulo 2^128 (multilinear hashing). Two different keys
// get the same hash with a probability of 2^-128 if a word differs in its lowest bit, and of 2^-65 at most.
type Hash struct{ hi, lo uint64 }

// longText is the most bytes of a text that are hashed word by word. Longer texts are first reduced to two words.
const longText = 64

// Column has the random numbers of one column of a key. Hashes can be compared only if the same Columns made them.
type Column struct {
	words  [longText / 8]Hash
	length [longText + 2]Hash
	seeds  [2]maphash.Seed
}

// NewColumns draws the numbers for a key of n columns.
func NewColumns(n int) []Column {
	columns := make([]Column, n)
	for i := range columns {
		c := &columns[i]
		for _, numbers := range [][]Hash{c.words[:], c.length[:]} {
			for k := range numbers {
				numbers[k] = Hash{rand.Uint64(), rand.Uint64()}
			}
		}
		c.seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}
	}
	// The low half of the hash of a single integer is the integer itself, which a bitmap relies on.
	columns[0].words[0] = Hash{rand.Uint64() | 1, 1}
	return columns
}

func (h Hash) add(factor *Hash, word uint64) Hash {
	hi, lo := bits.Mul64(factor.lo, word)
	lo, carry := bits.Add64(h.lo, lo, 0)
	hi, _ = bits.Add64(h.hi, hi+factor.hi*word, carry)
	return Hash{hi, lo}
}

// Int adds an integer.
func (h Hash) Int(c *Column, v uint64) Hash { return h.add(&c.words[0], v) }

// Bool adds a truth value.
func (h Hash) Bool(c *Column, v bool) Hash {
	if v {
		return h.Int(c, 1)
	}
	return h
}

// Time adds an instant, whatever its zone.
func (h Hash) Time(c *Column, t time.Time) Hash {
	return h.add(&c.words[0], uint64(t.Unix())).add(&c.words[1], uint64(t.Nanosecond()))
}

// Text adds a text. Its last word overlaps the one before, which is unambiguous because the length is added too.
func (h Hash) Text(c *Column, s string) Hash {
	n := len(s)
	var last uint64
	switch {
	case n > longText:
		return h.longText(c, s)
	case n >= 8:
		for rest, i := s, uint(1); len(rest) > 8; rest, i = rest[8:], i+1 {
			h = h.add(&c.words[i%(longText/8)], word(rest))
		}
		last = word(s[n-8:])
	case n >= 4:
		last = halfWord(s) | halfWord(s[n-4:])<<32
	case n > 0:
		last = uint64(s[0]) | uint64(s[n/2])<<8 | uint64(s[n-1])<<16
	}
	lo, carry := bits.Add64(h.lo, c.length[n].lo, 0)
	return Hash{h.hi + c.length[n].hi + carry, lo}.add(&c.words[0], last)
}

func (h Hash) longText(c *Column, s string) Hash {
	return h.add(&c.length[longText+1], 1).add(&c.words[0], maphash.String(c.seeds[0], s)).add(&c.words[1], maphash.String(c.seeds[1], s))
}

func word(s string) uint64 {
	_ = s[7]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 | uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

func halfWord(s string) uint64 {
	_ = s[3]
	return uint64(uint32(s[0]) | uint32(s[1])<<8 | uint32(s[2])<<16 | uint32(s[3])<<24)
}

// mix spreads the hashes of regular keys, such as consecutive numbers, over buckets and slots. Different hashes stay different.
func mix(hashes []Hash) {
	const odd = 0x9e3779b97f4a7c15
	for i := range hashes {
		h := &hashes[i]
		h.hi = (h.hi ^ h.hi>>32) * odd
	}
}
