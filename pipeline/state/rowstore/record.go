package rowstore

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
)

// version is a row and the number of times that it occurs. Only a table without a key has counts above 1.
type version struct {
	row   []byte
	count uint64
}

// record is the value of a key: what the pipeline has received, and what the external system has. The two differ only
// while changes are withheld.
type record struct{ emitted, current version }

func (r *record) sameRow() bool { return bytes.Equal(r.emitted.row, r.current.row) }

func (r *record) settled() bool { return r.emitted.count == r.current.count && r.sameRow() }

// encode appends the two counts, the length of the emitted row plus one, and the two rows. If only one row is needed,
// the length is 0.
func (r *record) encode(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, r.emitted.count), r.current.count)
	switch {
	case r.current.count == 0:
		return append(append(b, 0), r.emitted.row...)
	case r.emitted.count == 0 || r.sameRow():
		return append(append(b, 0), r.current.row...)
	}
	return append(append(binary.AppendUvarint(b, uint64(len(r.emitted.row))+1), r.emitted.row...), r.current.row...)
}

func decodeRecord(value []byte) record {
	var head [3]uint64
	for i := range head {
		x, n := binary.Uvarint(value)
		head[i], value = x, value[n:]
	}
	r := record{version{value, head[0]}, version{value, head[1]}}
	if size := head[2]; size > 0 {
		r.emitted.row, r.current.row = value[:size-1], value[size-1:]
	}
	return r
}

// RowsOf returns the JSON objects in the value of a checkpointed record.
func RowsOf(value []byte) [][]byte {
	r := decodeRecord(value)
	if r.sameRow() {
		return [][]byte{r.current.row}
	}
	return [][]byte{r.emitted.row, r.current.row}
}

// A stored key consists of the split's name, the partition's name, and a hash of the connector's key. Hashing keeps
// personal data out of the keys, and lets a whole row serve as its own key.
const hashSize = 16

func appendName[T string | []byte](key []byte, name T) []byte {
	return append(binary.AppendUvarint(key, uint64(len(name))), name...)
}

func appendHash(key, data []byte) []byte {
	sum := sha256.Sum256(data)
	return append(key, sum[:hashSize]...)
}

func splitOf(key []byte) []byte {
	size, n := binary.Uvarint(key)
	return key[n:][:size]
}
