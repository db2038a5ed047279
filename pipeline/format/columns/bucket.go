package columns

import (
	"encoding/binary"
	"math"
	"strings"

	"github.com/twmb/murmur3"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/connector"
)

// Bucket is a hash partition, as in appendix B of the Iceberg specification. The zero value may contain any value.
type Bucket struct {
	number, count int32
	// encode returns the bytes to hash, or false if the value's bucket is uncertain.
	encode func(*vector.Vector) ([]byte, bool)
}

// MayContain reports whether the value of a one-row vector may be in the bucket.
func (b Bucket) MayContain(v *vector.Vector) bool {
	if b.encode == nil || v.IsNull(0) {
		return true
	}
	data, ok := b.encode(v)
	return !ok || int32(murmur3.Sum32(data)&math.MaxInt32)%b.count == b.number
}

func (c *tableColumn) bucket(b connector.Bounds) Bucket {
	bucket := Bucket{number: b.Bucket, count: b.Buckets}
	switch {
	case b.Bucket < 0 || b.Bucket >= b.Buckets || !b.NoNulls:
	case c.kind.Form.Family == "int":
		bucket.encode = integerHashInput
	case c.kind.Stored == plan.UUID: // Some releases of DuckDB hash UUIDs incorrectly.
	case c.kind.Form.Family == "string" && !c.kind.IsBytes():
		bucket.encode = stringHashInput
	}
	return bucket
}

func integerHashInput(v *vector.Vector) ([]byte, bool) {
	return binary.LittleEndian.AppendUint64(nil, uint64(v.N[0])), v.Kind == vector.Int
}

// stringHashInput excludes the characters that need surrogate pairs, which early Java writers hashed incorrectly.
func stringHashInput(v *vector.Vector) ([]byte, bool) {
	return v.Bytes(0), !strings.ContainsFunc(v.String(0), func(r rune) bool { return r > math.MaxUint16 })
}
