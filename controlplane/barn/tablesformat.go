package barn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// tablesFormat is the format of the tables. Formats 1 and 2 are those of formatOf. In checksummedFormat, each value is
// followed by the CRC-32C of its key and itself, because bbolt protects only its two meta pages.
type tablesFormat byte

const checksummedFormat tablesFormat = 3

var checksumTable = crc32.MakeTable(crc32.Castagnoli)

func checksumOf(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, checksumTable), checksumTable, value)
}

func (f tablesFormat) encode(key []byte, v Value) []byte {
	b := appendValue(make([]byte, 0, 2*binary.MaxVarintLen64+len(v.Data)+crc32.Size), v)
	if f == checksummedFormat {
		b = binary.BigEndian.AppendUint32(b, checksumOf(key, b))
	}
	return b
}

// decode is the inverse of encode. Data aliases b.
func (f tablesFormat) decode(key, b []byte) (Value, error) {
	if f == checksummedFormat {
		end := len(b) - crc32.Size
		if end < 0 || binary.BigEndian.Uint32(b[end:]) != checksumOf(key, b[:end]) {
			return Value{}, fmt.Errorf("key %q has a wrong checksum", key[:min(len(key), 80)])
		}
		b = b[:end]
	}
	return decodeValue(b)
}

// appendValue appends the on-disk encoding of v: its two revisions as uvarints, followed by its data.
func appendValue(b []byte, v Value) []byte {
	b = binary.AppendUvarint(b, v.Rev)
	b = binary.AppendUvarint(b, v.Created)
	return append(b, v.Data...)
}

// decodeValue is the inverse of appendValue. Data aliases b.
func decodeValue(b []byte) (v Value, err error) {
	for _, p := range [...]*uint64{&v.Rev, &v.Created} {
		u, n := binary.Uvarint(b)
		if n <= 0 {
			return Value{}, errors.New("truncated revision")
		}
		*p, b = u, b[n:]
	}
	v.Data = b
	return v, nil
}
