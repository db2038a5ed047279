package window

import (
	"cmp"
	"math"
	"time"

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

// aggregateOverSpan sets the results of one key, each over the rows whose time is less than span before its own. A row without a
// time has only its like. The rows in the frame are two stacks: tails of those before middle, and one partial of the others.
// So each row is joined twice, and no float is ever subtracted.
func (a *accumulator) aggregateOverSpan(at frame, times *vector.Vector, span time.Duration) {
	a.tails = vector.Sized(a.tails, at.to-at.from)
	first, middle, head := at.from, at.from, partial{}
	for row := at.from; row < at.to; {
		end := int(at.lastPeer[row]) + 1
		for i := row; i < end; i++ {
			head = a.join(head, a.of(i))
		}
		for first < row && (times.IsNull(first) || times.IsNull(row) || !times.Time(first).After(times.Time(row).Add(-span))) {
			first++
		}
		if first >= middle {
			tail := partial{}
			for i := end - 1; i >= first; i-- {
				tail = a.join(a.of(i), tail)
				a.tails[i-at.from] = tail
			}
			middle, head = end, partial{}
		}
		for result := a.join(a.tails[first-at.from], head); row < end; row++ {
			a.set(row, result)
		}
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
