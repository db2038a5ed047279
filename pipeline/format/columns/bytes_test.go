package columns

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

func TestPackedIntervalsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		packed := rapid.SliceOfN(rapid.Byte(), 12, 12).Draw(t, "packed")
		text := AppendPackedInterval(nil, packed)
		if got, err := appendInterval(nil, text); err != nil || !bytes.Equal(got, packed) {
			t.Fatalf("%s: got %x and %v, want %x", text, got, err, packed)
		}
	})
	for _, text := range []string{"", "P0M0DTS", "P0M0DT0.0001S", "P0M0DT4294967.296S", "P0M-1DT0S", "P18446744073709551617M0DT0S", "P0M0DT1Sx"} {
		if got, err := appendInterval(nil, []byte(text)); err == nil {
			t.Errorf("%q: got %x, want an error", text, got)
		}
	}
}
