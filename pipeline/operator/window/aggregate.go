package window

import (
	"cmp"
	"math"

	"github.com/runink/runink/pipeline/vector"
)

// accumulator calculates an aggregate for the rows of keys.
type accumulator struct {
	function
	in, out      *vector.Vector // in is nil for count()
	scale        int
	heads, tails []partial
	overflow     bool // a sum has left two words
}

// partial is what an aggregate knows of some rows in a row.
type partial struct {
	n         int64 // values
	row       int64 // the one that min, max, first or last has chosen
	low, high int64 // a sum of integers, as in a vector
	sum       float64
}

func (a *accumulator) of(row int) partial {
	switch {
	case a.in == nil:
		return partial{n: 1}
	case a.in.IsNull(row):
		return partial{}
	}
	return partial{n: 1, row: int64(row), low: a.in.N[row], high: a.in.High(row), sum: a.in.Float(row)}
}

// join returns what is known of the rows of x and then those of y.
func (a *accumulator) join(x, y partial) partial {
	if x.n == 0 {
		return y
	}
	if y.n == 0 {
		return x
	}
	switch x.n += y.n; a.name {
	case "sum", "mean":
		low := x.low + y.low
		if (x.low^low)&(y.low^low) < 0 {
			y.high += y.low>>63 | 1
		}
		high := x.high + y.high
		a.overflow = a.overflow || (x.high^high)&(y.high^high) < 0
		if x.low, x.high = low, high; a.in.Kind == vector.Float {
			x.sum += y.sum
		}
	case "min", "max":
		if c := vector.CompareValues(a.in, int(y.row), a.in, int(x.row), false); c != 0 && c > 0 == (a.name == "max") {
			x.row = y.row
		}
	case "last":
		x.row = y.row
	}
	return x
}

// aggregate sets the results of one key. A moving one is the tail of one block of that many rows and the head of the next
// (van Herk, 1992), so its cost does not grow with their number.
func (a *accumulator) aggregate(at frame, moving int) {
	n := at.to - at.from
	block := cmp.Or(moving, n)
	a.heads = vector.Sized(a.heads, n)
	for i := range n {
		if a.heads[i] = a.of(at.from + i); i%block > 0 {
			a.heads[i] = a.join(a.heads[i-1], a.heads[i])
		}
	}
	if moving == 0 {
		for i := at.from; i < at.to; i++ {
			a.set(i, a.heads[int(at.lastPeer[i])-at.from])
		}
		return
	}
	a.tails = vector.Sized(a.tails, n)
	for i := n - 1; i >= 0; i-- {
		if a.tails[i] = a.of(at.from + i); i+1 < n && (i+1)%block > 0 {
			a.tails[i] = a.join(a.tails[i], a.tails[i+1])
		}
	}
	for i, p := range a.heads {
		if first := i - block + 1; first > 0 && first%block > 0 {
			p = a.join(a.tails[first], p)
		}
		a.set(at.from+i, p)
	}
}

func (a *accumulator) set(row int, p partial) {
	switch adds := a.name == "sum" || a.name == "mean"; {
	case a.name == "count":
		a.out.N[row] = p.n
	case p.n == 0 && adds:
		a.out.SetNull(row)
	case p.n == 0:
		a.out.N[row] = -1
	case !adds:
		a.out.N[row] = p.row
	case a.out.Kind == vector.Int:
		a.out.N[row] = p.low
		a.out.SetHigh(row, p.high)
	case a.name == "sum":
		a.out.N[row] = vector.FloatWord(p.sum)
	case a.in.Kind == vector.Float:
		a.out.N[row] = vector.FloatWord(p.sum / float64(p.n))
	default:
		a.out.N[row] = vector.FloatWord((float64(p.high)*(1<<64) + float64(p.low)) / (float64(p.n) * math.Pow10(a.scale)))
	}
}
