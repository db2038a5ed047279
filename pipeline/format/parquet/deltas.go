package parquet

import (
	"encoding/binary"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"
)

// narrowDeltas decodes integers of 32 bits that are stored as differences, into the memory of to.
//
// DuckDB calculates their differences with 64 bits, so these can have 33 bits or more. The library's decoder for 32 bits
// returns wrong values for them. The low half of a sum of 64 bits is right for every writer.
func narrowDeltas(to, data []byte) (encoding.Values, error) {
	wide, err := parquet.DeltaBinaryPacked.DecodeInt64(nil, data)
	to = to[:0]
	for _, v := range wide {
		to = binary.NativeEndian.AppendUint32(to, uint32(v))
	}
	return encoding.Int32ValuesFromBytes(to), err
}
