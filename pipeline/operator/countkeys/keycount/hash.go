// Package keycount counts duplicate keys, and keys that are missing from another stream, in bounded memory.
//
// It stores a 96-bit hash in place of each key. The hashes are partitioned into buckets when the input ends. If
// memory fills up before that, they are partitioned early and spilled to disk. Each bucket is counted separately, so
// that its hash table fits in the CPU cache.
package keycount

import (
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"time"
)

// Hash is the hash of a key. The zero Hash represents a key with no columns, and each method adds one column.
//
// It is computed by multiplying each 64-bit word of the key by a random number and summing the products modulo 2^128
// (multilinear hashing).
type Hash struct{ hi, lo uint64 }

// The upper half of a single integer's hash is the integer times firstFactor. firstFactor is odd and therefore
// invertible, so different integers never have the same Key.
var (
	firstFactor  = rand.Uint64() | 1
	firstInverse = inverse(firstFactor)
)

// inverse returns the multiplicative inverse of odd modulo 2^64. Each Newton iteration doubles the number of correct
// bits.
func inverse(odd uint64) uint64 {
	x := odd
	for range 5 {
		x *= 2 - odd*x
	}
	return x
}

// longText is the maximum length in bytes of a string that is hashed word by word. Longer strings are first reduced
// to two words.
const longText = 64

// Column holds the random factors for one key column. Hashes are comparable only if they were computed with the same
// Columns.
type Column struct {
	words  [longText / 8]Hash
	length [longText + 2]Hash
	seeds  [2]maphash.Seed
}

// NewColumns generates the random factors for a key with n columns.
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

// Time adds an instant. The time zone does not affect the hash.
func (h Hash) Time(c *Column, t time.Time) Hash {
	return h.add(&c.words[0], uint64(t.Unix())).add(&c.words[1], uint64(t.Nanosecond()))
}

// ShortText is the maximum length in bytes of a string passed to Short.
const ShortText = 7

// Short packs a string and its length into an integer. Int(c, Short(s)) gives the same hash as Text(c, s) and is
// faster, because the Go compiler inlines Int and Short but not Text.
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

// Text adds a string. The last word may overlap the previous one, which is unambiguous because the length is hashed
// too.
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
