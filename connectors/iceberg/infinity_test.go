package iceberg

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
)

func TestInfinitiesDoNotFit(t *testing.T) {
	for kind, c := range map[string]struct {
		tick  time.Duration
		value parquet.Value
	}{
		"date":      {day, parquet.Int32Value(-math.MaxInt32)},
		"timestamp": {time.Microsecond, parquet.Int64Value(math.MaxInt64)},
	} {
		to := dataType{kind: kind}
		if _, err := converterFor(storedType{dataType: to, tick: c.tick}, &to)(c.value); !errors.Is(err, errInfinite) {
			t.Errorf("%s: got %v", kind, err)
		}
	}
}
