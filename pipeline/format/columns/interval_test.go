package columns

import (
	"bytes"
	"encoding/hex"
	"errors"
	"testing"

	"pgregory.net/rapid"
)

func TestPackedIntervalsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := PackedIntervals(rapid.Bool().Draw(t, "signed"))
		packed := rapid.SliceOfN(rapid.Byte(), 12, 12).Draw(t, "packed")
		text := p.AppendText(nil, packed)
		if got, err := p.Pack(nil, text); err != nil || !bytes.Equal(got, packed) {
			t.Fatalf("%s: got %x and %v, want %x", text, got, err, packed)
		}
	})
}

func TestOnlyMonthsAndDaysHaveSigns(t *testing.T) {
	got, err := SignedIntervals.Pack(nil, []byte("P-7M-9DT0.011S"))
	if want := "f9fffffff7ffffff0b000000"; err != nil || hex.EncodeToString(got) != want {
		t.Errorf("got %x and %v, want %s", got, err, want)
	}
	if _, err := UnsignedIntervals.Pack(nil, []byte("P0M-1DT0S")); !errors.Is(err, errNegativeCount) {
		t.Errorf("got %v, want %v", err, errNegativeCount)
	}
	for _, text := range []string{"", "P0M0DTS", "P0M0DT0.0001S", "P0M0DT4294967.296S", "P0M0DT-1S", "P2147483648M0DT0S", "P18446744073709551617M0DT0S", "P0M0DT1Sx"} {
		if got, err := SignedIntervals.Pack(nil, []byte(text)); err == nil {
			t.Errorf("%q: got %x, want an error", text, got)
		}
	}
}
