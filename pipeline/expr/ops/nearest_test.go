package ops

import (
	"fmt"
	"strconv"
	"testing"

	"pgregory.net/rapid"
)

func TestFloatFromDecimalIsNearest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nearTie := rapid.Int64Range((1<<53+1)*100-2, (1<<53+1)*100+2)
		v := rapid.OneOf(rapid.Int64(), nearTie).Draw(t, "v")
		for scale := range 39 {
			want, err := strconv.ParseFloat(fmt.Sprintf("%de-%d", v, scale), 64)
			if got := FloatFromDecimal(nil, v, scale); err != nil || got != want {
				t.Fatalf("scale %d: got %v, want %v (%v)", scale, got, want, err)
			}
		}
	})
}
