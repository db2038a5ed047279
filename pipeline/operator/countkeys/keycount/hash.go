// Package keycount counts keys that repeat, and keys that another stream lacks, in bounded memory.
//
// It keeps 96 bits of a hash instead of a key. These are sorted into buckets when the memory is full, and then go to disk, or at
// the end. Each bucket is counted by itself, so that its table fits a processor's cache.
package keycount

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"time"
)

// Hash stands for a key. The zero Hash is that of no columns, and each method adds one column.
//
// It is the sum of the key's 64-bit words, each times a random number, modulo 2^128 (multilinear hashing).
type Hash struct{ hi, lo uint64 }

// The upper half of the hash of a single integer is the integer times firstFactor. That is odd, so different integers never get
// the same Key.
var (
	firstFactor  = rand.Uint64() | 1
	firstInverse = inverse(firstFactor)
)

// inverse returns the number that gives 1 if it is multiplied by odd. Each of Newton's steps doubles the bits that are right.
func inverse(odd uint64) uint64 {
	x := odd
	for range 5 {
		x *= 2 - odd*x
	}
	return x
}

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
	columns[0].words[0] = Hash{firstFactor, 1}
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

// First is a faster Hash{}.Int for the first column of a key.
func First(v uint64) Hash { return Hash{v * firstFactor, v} }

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

// ShortText is the most bytes of a text that Short takes.
const ShortText = 7

// Short packs a text and its length into an integer. Text(c, s) equals Int(c, Short(s)), but the compiler inlines only the latter.
func Short(s string) uint64 {
	n := uint64(len(s))
	if n >= 4 {
		b := []byte(s)
		return n | uint64(binary.LittleEndian.Uint32(b))<<8 | uint64(binary.LittleEndian.Uint32(b[n-4:])>>8)<<40
	}
	if n == 0 {
		return 0
	}
	return n | uint64(s[0])<<8 | uint64(s[n/2])<<16 | uint64(s[n-1])<<24
}

// Text adds a text. Its last word overlaps the one before, which is unambiguous because the length is added too.
func (h Hash) Text(c *Column, s string) Hash {
	n := len(s)
	if n <= ShortText {
		return h.Int(c, Short(s))
	}
	if n > longText {
		return h.longText(c, s)
	}
	b, last := []byte(s), uint(n-1)/8%(longText/8)
	for i := range last {
		h = h.add(&c.words[i], binary.LittleEndian.Uint64(b[i*8:i*8+8]))
	}
	return h.add(&c.words[last], binary.LittleEndian.Uint64(b[n-8:])).plus(&c.length[n])
}

func (h Hash) plus(o *Hash) Hash {
	lo, carry := bits.Add64(h.lo, o.lo, 0)
	hi, _ := bits.Add64(h.hi, o.hi, carry)
	return Hash{hi, lo}
}

func (h Hash) longText(c *Column, s string) Hash {
	return h.plus(&c.length[longText+1]).add(&c.words[0], maphash.String(c.seeds[0], s)).add(&c.words[1], maphash.String(c.seeds[1], s))
}
