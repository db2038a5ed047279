package text_test

import (
	"math/big"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/internal/types/text"
)

// exact returns s as an integer in units of 10^-scale, or false if that is not an integer of at most 18 digits.
func exact(s string, scale int) (int64, bool) {
	if at := strings.IndexAny(s, "eE"); at >= 0 { // a large exponent would exhaust memory
		if e, err := strconv.Atoi(s[at+1:]); err != nil || e > 999 || e < -999 {
			return 0, false
		}
	}
	r, ok := new(big.Rat).SetString(s)
	if !ok {
		return 0, false
	}
	r.Mul(r, new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)))
	limit := big.NewInt(1e18)
	if !r.IsInt() || r.Num().CmpAbs(limit) >= 0 {
		return 0, false
	}
	return r.Num().Int64(), true
}

func checkDecimal(t *testing.T, s string, scale int) {
	if !text.IsNumber([]byte(s)) {
		return
	}
	want, ok := exact(s, scale)
	got, err := text.Decimal([]byte(s), scale)
	zero := strings.Trim(strings.ToLower(s)+"e", "-0.")[0] == 'e' // the exponent of zero is irrelevant
	if ok != (err == nil) && !zero || ok && got != want {
		t.Fatalf("%s with scale %d: got %d, %v; want %d, %v", s, scale, got, err, want, ok)
	}
	if err != nil {
		return
	}
	back := string(text.AppendDecimal(nil, got, scale))
	if again, ok := exact(back, scale); !ok || again != got {
		t.Fatalf("AppendDecimal of %s with scale %d = %s, want the same value", s, scale, back)
	}
	if _, fraction, _ := strings.Cut(back, "."); len(fraction) != scale {
		t.Fatalf("fractional digits of %s = %d, want %d", back, len(fraction), scale)
	}
}

var decimals = []string{
	"0", "-0", "1", "12.5", "0.05", "-0.05", "1.250", "1.255", "1e3", "15E-1", "1e-3", "0e99999999999", "1e17", "1e16", "1e99",
	"999999999999999999", "9999999999999999.99", "1000000000000000000", "-10000000000000000.01", "0.000000000000000001", "100000000000000000000e-10",
}

func TestDecimal(t *testing.T) {
	for _, s := range decimals {
		for _, scale := range []int{0, 1, 2, 9, 18} {
			checkDecimal(t, s, scale)
		}
	}
}

func FuzzDecimal(f *testing.F) {
	for _, s := range decimals {
		f.Add(s, uint8(2))
	}
	f.Fuzz(func(t *testing.T, s string, scale uint8) { checkDecimal(t, s, int(scale%19)) })
}
