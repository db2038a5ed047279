package vector

import (
	"math"
	"math/big"
)

// Integers of more than 64 bits are rare, so package big calculates with them.

// Big sets z to an integer of the vector.
func (v *Vector) Big(z *big.Int, i int) *big.Int {
	var low big.Int
	return z.Add(z.Lsh(z.SetInt64(v.High(i)), 64), low.SetInt64(v.N[i]))
}

// SetBig sets an integer, and reports whether two words hold it.
func (v *Vector) SetBig(i int, x *big.Int) bool {
	if x.IsInt64() {
		v.N[i] = x.Int64()
		v.SetHigh(i, 0)
		return true
	}
	var z big.Int
	low := int64(z.And(x, z.SetUint64(math.MaxUint64)).Uint64())
	if z.Rsh(z.Sub(x, z.SetInt64(low)), 64); !z.IsInt64() {
		return false
	}
	v.N[i] = low
	v.SetHigh(i, z.Int64())
	return true
}
