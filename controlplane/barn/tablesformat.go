package barn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"go.etcd.io/bbolt"
)

// tablesFormat is the format of the tables.
type tablesFormat struct {
	number byte // of formatOf, or checksummedFormat
	// plainFrom is the first key that has not gained its checksum yet, or "" if all have.
	plainFrom string
}

// In checksummedFormat, each value is followed by the CRC-32C of its key and itself, because bbolt protects only its two
// meta pages.
const checksummedFormat = 3

var fullyChecksummed = tablesFormat{number: checksummedFormat}

func (f tablesFormat) hasChecksum(key []byte) bool {
	return f.number == checksummedFormat && (f.plainFrom == "" || string(key) < f.plainFrom)
}

// migrationStep is how many bytes gain their checksums in one flush. A single transaction would need the memory and
// the disk space for another copy of the state, on all replicas at once.
const migrationStep = 2 << 20

// addChecksums converts about limit bytes of the values that have no checksum, and returns the resulting format.
func (f tablesFormat) addChecksums(kv *bbolt.Bucket, limit int) (tablesFormat, error) {
	key, value := kv.Cursor().Seek([]byte(f.plainFrom))
	for key != nil && limit > 0 {
		v, err := f.decode(key, value)
		if err != nil {
			return f, err
		}
		if err := kv.Put(key, fullyChecksummed.encode(key, v)); err != nil {
			return f, err
		}
		limit -= len(key) + len(value)
		key, value = kv.Cursor().Seek(append(bytes.Clone(key), 0)) // A write invalidates a cursor.
	}
	return tablesFormat{checksummedFormat, string(key)}, nil
}

// store records the format in the meta bucket.
func (f tablesFormat) store(meta *bbolt.Bucket) error {
	if err := meta.Put(keyFormat, []byte{f.number}); err != nil {
		return err
	}
	if f.plainFrom == "" {
		return meta.Delete(keyPlainFrom)
	}
	return meta.Put(keyPlainFrom, fullyChecksummed.encode(keyPlainFrom, Value{Data: []byte(f.plainFrom)}))
}

// loadFormat is the inverse of store.
func loadFormat(meta *bbolt.Bucket) (tablesFormat, error) {
	number, plainFrom := meta.Get(keyFormat), meta.Get(keyPlainFrom)
	if len(number) != 1 {
		return tablesFormat{}, errors.New("the format is missing")
	}
	if plainFrom == nil {
		return tablesFormat{number: number[0]}, nil
	}
	v, err := fullyChecksummed.decode(keyPlainFrom, plainFrom)
	return tablesFormat{number[0], string(v.Data)}, err
}

var checksumTable = crc32.MakeTable(crc32.Castagnoli)

func checksumOf(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, checksumTable), checksumTable, value)
}

func (f tablesFormat) encode(key []byte, v Value) []byte {
	b := appendValue(make([]byte, 0, 2*binary.MaxVarintLen64+len(v.Data)+crc32.Size), v)
	if f.hasChecksum(key) {
		b = binary.BigEndian.AppendUint32(b, checksumOf(key, b))
	}
	return b
}

// decode is the inverse of encode. Data aliases b.
func (f tablesFormat) decode(key, b []byte) (Value, error) {
	if f.hasChecksum(key) {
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
