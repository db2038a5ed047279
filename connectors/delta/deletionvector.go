package delta

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"path"
	"strings"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/google/uuid"

	"github.com/runink/runink/sdk/connector"
)

// deletionVector says where the bitmap of a file's deleted rows is.
type deletionVector struct {
	vectorID
	SizeInBytes uint32
	Cardinality int64
}

type vectorID struct {
	StorageType    string
	PathOrInlineDv string
	Offset         int64
}

func (t *table) readVector(ctx context.Context, v *deletionVector) (connector.Positions, error) {
	data, err := t.vectorBytes(ctx, v)
	if err != nil {
		return nil, err
	}
	deleted, err := decodeBitmap(data, v.Cardinality)
	if err != nil {
		return nil, errCorrupt("a deletion vector: %w", err)
	}
	return deleted, nil
}

func (t *table) vectorBytes(ctx context.Context, v *deletionVector) ([]byte, error) {
	switch v.StorageType {
	case "i":
		data := decodeZ85(v.PathOrInlineDv)
		if len(data) < int(v.SizeInBytes) {
			return nil, errCorrupt("an inline deletion vector is invalid")
		}
		return data[:v.SizeInBytes], nil
	case "u": // a directory, followed by a UUID in 20 characters
		at := max(len(v.PathOrInlineDv)-20, 0)
		id, err := uuid.FromBytes(decodeZ85(v.PathOrInlineDv[at:]))
		if err != nil {
			return nil, errCorrupt("the name of the deletion vector %q: %w", v.PathOrInlineDv, err)
		}
		return t.storedVector(ctx, t.root+path.Join("/", v.PathOrInlineDv[:at], "deletion_vector_"+id.String()+".bin"), v)
	case "p":
		location, err := resolve(t.root, v.PathOrInlineDv)
		if err != nil {
			return nil, err
		}
		return t.storedVector(ctx, location, v)
	}
	return nil, errUnsupported("deletion vectors of storage type %q", v.StorageType)
}

// storedVector reads a vector from a file. The file starts with a version byte, and each vector lies between its size
// and its checksum.
func (t *table) storedVector(ctx context.Context, location string, v *deletionVector) ([]byte, error) {
	size, err := t.store.Size(ctx, location)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	if err := t.store.CopyRange(ctx, location, size, max(v.Offset, 1), int64(v.SizeInBytes)+8, &b); err != nil {
		return nil, err
	}
	length, data, sum := b.Next(4), b.Next(int(v.SizeInBytes)), b.Next(4)
	if binary.BigEndian.Uint32(length) != v.SizeInBytes || binary.BigEndian.Uint32(sum) != crc32.ChecksumIEEE(data) {
		return nil, errCorrupt("the deletion vector in %s has a wrong size or checksum", location)
	}
	return data, nil
}

const portableMagic = 1681511377

// decodeBitmap decodes a 64-bit Roaring bitmap, which is a series of 32-bit bitmaps with their high words.
func decodeBitmap(data []byte, cardinality int64) (deleted connector.Positions, _ error) {
	var head struct {
		Magic   uint32
		Bitmaps uint64
	}
	r := bytes.NewReader(data)
	if err := binary.Read(r, binary.LittleEndian, &head); err != nil || head.Magic != portableMagic {
		return nil, errors.New("it is not in the portable Roaring format")
	}
	for range head.Bitmaps {
		var high uint32
		if err := binary.Read(r, binary.LittleEndian, &high); err != nil {
			return nil, err
		}
		rows := roaring.New()
		if _, err := rows.ReadFrom(r); err != nil {
			return nil, err
		}
		for row := range roaring.Values(rows) {
			if err := deleted.Add(int64(high)<<32 | int64(row)); err != nil {
				return nil, err
			}
		}
	}
	if n := deleted.Count(0, math.MaxInt64); n != cardinality {
		return nil, fmt.Errorf("it has %d rows, but the log says %d", n, cardinality)
	}
	return deleted, nil
}

const z85Digits = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"

// decodeZ85 decodes ZeroMQ's RFC 32. It returns nil for an invalid character.
func decodeZ85(s string) (data []byte) {
	for ; len(s) >= 5; s = s[5:] {
		var word uint32
		for i := range 5 {
			digit := strings.IndexByte(z85Digits, s[i])
			if digit < 0 {
				return nil
			}
			word = word*85 + uint32(digit)
		}
		data = binary.BigEndian.AppendUint32(data, word)
	}
	return data
}
