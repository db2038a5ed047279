package registry

import (
	"errors"
	"math/big"

	"github.com/runink/runink/internal/types"
)

// addExact adds the overloads for the numbers that the engine's own operations cannot hold or round.
func addExact(t table) {
	for name, f := range map[string]func(z, x, y *big.Int) *big.Int{
		"&":     (*big.Int).And,
		"|":     (*big.Int).Or,
		"# xor": (*big.Int).Xor,
		"gcd":   greatestDivisor,
		"lcm":   leastMultiple,
		"div":   quotient,
		"<<":    shiftBy((*big.Int).Lsh),
		">>":    shiftBy((*big.Int).Rsh),
	} {
		t.add(name, takes(types.Int(128), types.Int(128)).returns(types.Int(128), func(a *Args) (types.Value, error) {
			z := f(new(big.Int), types.Big(a.Values[0]), types.Big(a.Values[1]))
			if z == nil {
				return nil, errors.New("division by zero")
			}
			return a.exact(z)
		}))
	}
	t.add("~", takes(types.Int(128)).returns(types.Int(128), func(a *Args) (types.Value, error) { return new(big.Int).Not(types.Big(a.Values[0])), nil }))
	t.add("round", takes(anyNumber, types.Int64).returns(wideNumber, toPlaces(true)))
	t.add("trunc", takes(anyNumber, types.Int64).returns(wideNumber, toPlaces(false)))
}

func greatestDivisor(z, x, y *big.Int) *big.Int { return z.GCD(nil, nil, x, y) }

func leastMultiple(z, x, y *big.Int) *big.Int {
	if x.Sign() == 0 {
		return z
	}
	z.Quo(x, greatestDivisor(z, x, y))
	return z.Abs(z.Mul(z, y))
}

func quotient(z, x, y *big.Int) *big.Int {
	if y.Sign() == 0 {
		return nil
	}
	return z.Quo(x, y)
}

func shiftBy(shift func(z, x *big.Int, n uint) *big.Int) func(z, x, y *big.Int) *big.Int {
	const allBits = 128
	return func(z, x, y *big.Int) *big.Int {
		switch {
		case y.Sign() < 0, y.Cmp(big.NewInt(allBits)) >= 0: // All bits leave, as for 64 bits.
			return shift(z, z.Abs(x), allBits)
		}
		return shift(z, x, uint(y.Int64()))
	}
}

// toPlaces rounds or truncates a number to some decimal places. A decimal keeps its scale.
func toPlaces(rounds bool) Kernel {
	const maxPlaces = 400
	return func(a *Args) (types.Value, error) {
		x := a.Params[0].Rat(a.Values[0])
		if x == nil {
			return a.Values[0], nil
		}
		places := int(max(-maxPlaces, min(a.int(1), maxPlaces)))
		unit := new(big.Rat).SetFrac(types.Power(max(-places, 0)), types.Power(max(places, 0)))
		x.Quo(x, unit)
		if rounds {
			x.Add(x, big.NewRat(int64(x.Sign()), 2))
		}
		x.SetInt(new(big.Int).Quo(x.Num(), x.Denom()))
		return a.Result.Parse(x.Mul(x, unit).FloatString(max(places, 0)))
	}
}
