package registry

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
)

func addNumbers(t table) {
	t.add("even", unary(func(x float64) float64 { return math.Copysign(2*math.Ceil(math.Ceil(math.Abs(x))/2), x) }))
	t.add("signbit", unary(math.Signbit))
	t.add("nextafter", binary(math.Nextafter), takes(types.Float32, types.Float32).returns(types.Float32, func(a *Args) (types.Value, error) {
		return float64(math.Nextafter32(float32(a.Values[0].(float64)), float32(a.Values[1].(float64)))), nil
	}))
	t.add("gamma", exceptZero(math.Gamma))
	t.add("lgamma", exceptZero(func(x float64) float64 {
		y, _ := math.Lgamma(x)
		if math.Abs(x) < 0x1p-1022 { // Package math takes the logarithm of a subnormal number inexactly.
			return -math.Log(math.Abs(x)*0x1p64) + 64*math.Ln2
		}
		if math.IsInf(x, 0) {
			return math.Inf(1)
		}
		return y
	}))
	t.add("factorial", takes(types.Int64).returns(types.Int(128), factorial))
	t.add("bit_count", takes(anyInteger).returns(types.Int64, bitCount))
	t.add("to_base", takes(types.Int64, types.Int64).returns(types.Text, toBase), takes(types.Int64, types.Int64, types.Int64).returns(types.Text, toBase))
	t.add("width_bucket", takes(anyNumber, anyNumber, anyNumber, types.Int64).returns(types.Int64, widthBucket))
}

func exceptZero(f func(float64) float64) Overload {
	return checkedUnary(func(x float64) (float64, error) {
		if x == 0 {
			return 0, errors.New("the gamma function is not defined for 0")
		}
		return f(x), nil
	})
}

func factorial(a *Args) (types.Value, error) {
	const firstOverflow = 34
	if a.int(0) < 0 {
		return nil, errors.New("factorial is not defined for a negative number")
	}
	return a.exact(new(big.Int).MulRange(1, min(a.int(0), firstOverflow)))
}

// twosComplement returns the bits of an integer as a number without a sign.
func twosComplement(v types.Value, width uint8) *big.Int {
	modulus := new(big.Int).Lsh(big.NewInt(1), uint(width))
	return new(big.Int).Mod(types.Big(v), modulus)
}

func bitCount(a *Args) (types.Value, error) {
	return int64(strings.Count(twosComplement(a.Values[0], a.Params[0].Bits).Text(2), "1")), nil
}

func toBase(a *Args) (types.Value, error) {
	n, base := a.int(0), a.int(1)
	width, _ := elementAt(a.Values, 3).(int64)
	if n < 0 || base < 2 || base > 36 || width < 0 || width > 64 {
		return nil, errors.New("to_base needs a number from 0, a base from 2 to 36, and a length from 0 to 64")
	}
	return fmt.Sprintf("%0*s", width, strings.ToUpper(strconv.FormatInt(n, int(base)))), nil
}

func widthBucket(a *Args) (types.Value, error) {
	x, low, high := a.Params[0].Rat(a.Values[0]), a.Params[1].Rat(a.Values[1]), a.Params[2].Rat(a.Values[2])
	count := a.int(3)
	if x == nil || low == nil || high == nil || low.Cmp(high) == 0 || count < 1 || count > math.MaxInt32 {
		return nil, errors.New("width_bucket needs finite numbers, two different bounds and a positive count")
	}
	share := x.Quo(x.Sub(x, low), high.Sub(high, low))
	switch {
	case share.Sign() < 0:
		return int64(0), nil
	case share.Cmp(big.NewRat(1, 1)) >= 0:
		return count + 1, nil
	}
	share.Mul(share, big.NewRat(count, 1))
	return new(big.Int).Quo(share.Num(), share.Denom()).Int64() + 1, nil
}
