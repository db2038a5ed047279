package parquet

import (
	"math"
	"slices"
	"testing"

	"github.com/parquet-go/parquet-go"
)

func TestNarrowDeltas(t *testing.T) {
	want := []int32{-1, 65536, math.MinInt32, math.MaxInt32, 2, math.MinInt32}
	var signed, unsigned []int64
	for _, v := range want {
		signed, unsigned = append(signed, int64(v)), append(unsigned, int64(uint32(v)))
	}
	for name, encode := range map[string]func() ([]byte, error){
		"32 bits":              func() ([]byte, error) { return parquet.DeltaBinaryPacked.EncodeInt32(nil, want) },
		"64 bits":              func() ([]byte, error) { return parquet.DeltaBinaryPacked.EncodeInt64(nil, signed) },
		"64 bits without sign": func() ([]byte, error) { return parquet.DeltaBinaryPacked.EncodeInt64(nil, unsigned) },
	} {
		data, err := encode()
		if err != nil {
			t.Fatal(err)
		}
		if got, err := narrowDeltas(nil, data); err != nil || !slices.Equal(got.Int32(), want) {
			t.Errorf("differences of %s give %v, %v", name, got.Int32(), err)
		}
	}
}
