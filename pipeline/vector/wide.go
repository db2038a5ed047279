package vector

import (
	"math/big"

	"github.com/runink/runink/internal/plan"
)

// Integers of more than 64 bits are rare, so package big calculates with them.

// Wide returns an integer of the vector.
func (v *Vector) Wide(i int) plan.Wide { return plan.Wide{Low: v.N[i], High: v.High(i)} }

// SetWide sets an integer.
func (v *Vector) SetWide(i int, w plan.Wide) {
	v.N[i] = w.Low
	v.SetHigh(i, w.High)
}

// Big sets z to an integer of the vector.
func (v *Vector) Big(z *big.Int, i int) *big.Int { return v.Wide(i).Big(z) }

// SetBig sets an integer, and reports whether two words hold it.
func (v *Vector) SetBig(i int, x *big.Int) bool {
	w, ok := plan.WideOf(x)
	if ok {
		v.SetWide(i, w)
	}
	return ok
}
