package keycount

import "encoding/binary"

// Key is what a Counter keeps of a key: the upper 96 bits of its Hash. docs/pipelines/quality.md gives the probability of a collision.
// More bits would slow a run down, because the kernel must clear each page for them.
type Key [12]byte

const (
	keySize = int64(len(Key{}))
	buckets = 256
)

// Set makes k the Key of a hash.
func (k *Key) Set(h Hash) {
	binary.LittleEndian.PutUint64(k[:], h.hi)
	binary.LittleEndian.PutUint32(k[8:], uint32(h.lo>>32))
}

func (k *Key) hi() uint64    { return binary.LittleEndian.Uint64(k[:]) }
func (k *Key) bucket() uint8 { return k[7] }

// integer returns the value of a key that is one integer.
func (k *Key) integer() uint64 { return k.hi() * firstInverse }

// mixed spreads regular keys, such as consecutive numbers, over shares and slots.
func (k *Key) mixed() uint64 {
	const odd = 0x9e3779b97f4a7c15
	return (k.hi() ^ k.hi()>>32) * odd
}
