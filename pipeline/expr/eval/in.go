package eval

import (
	"math"
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

const (
	// minHashedList is the minimum length at which a list of constants is searched with a hash table.
	minHashedList = 8
	// maxBitmapRange is the largest range of integers that is searched with a bitmap, which then takes 128 KiB.
	maxBitmapRange = 1 << 20
)

// set returns the rows of v whose value it contains.
type set func(v *vector.Vector, rows []int32) []int32

func (c *Compiler) in(n *expr.Node) Test {
	var (
		subject   *vector.Vector
		tests     []Test
		constants = &vector.Vector{Kind: kindOf(n.Args[0])}
	)
	useSet := len(n.Args) > minHashedList || constants.Kind == vector.Int
	for _, element := range n.Args[1:] {
		if v := c.constant(element); useSet && v != nil && (v.Kind != vector.Float || !math.IsNaN(v.Float(0))) {
			constants.Resize(constants.Len() + 1)
			constants.Set(constants.Len()-1, v, 0)
		} else {
			tests = append(tests, c.compare(expr.OpEq, func(*Scope, []int32) *vector.Vector { return subject }, element))
			useSet = len(n.Args) > minHashedList // In a short list, a later constant must not hide this element's errors.
		}
	}
	if constants.Len() > 0 {
		contains := newSet(constants)
		tests = slices.Insert(tests, 0, func(_ *Scope, rows []int32) []int32 { return contains(subject, rows) })
	}
	value, matchesAny := c.Value(n.Args[0], false), anyOf(tests)
	if len(tests) == 1 {
		matchesAny = tests[0]
	}
	return func(s *Scope, rows []int32) []int32 {
		if len(tests) == 0 || len(rows) == 0 {
			return rows[:0]
		}
		subject = value(s, rows)
		return matchesAny(s, rows)
	}
}

func newSet(values *vector.Vector) set {
	low := slices.Min(values.N)
	if width := uint64(slices.Max(values.N) - low); values.Kind == vector.Int && len(values.Hi) == 0 && width < maxBitmapRange {
		return bitmapSet(values.N, low, width+1)
	}
	var (
		table    vector.KeyTable
		probe    vector.Probe
		selected vector.Vector
		out      = []int32{}
	)
	table.Add(&probe, []*vector.Vector{values}, values.Len())
	return func(v *vector.Vector, rows []int32) []int32 {
		selected.Pick(v, rows)
		out = out[:0]
		for k, number := range table.Find(&probe, []*vector.Vector{&selected}, len(rows)) {
			if number >= 0 {
				out = append(out, rows[k])
			}
		}
		return out
	}
}

// bitmapSet has a bit for each of size integers from low, and one more, which stands for all other values.
func bitmapSet(values []int64, low int64, size uint64) set {
	bits := make([]uint64, size/64+1)
	for _, x := range values {
		bits[(x-low)/64] |= 1 << ((x - low) % 64)
	}
	var out []int32
	return func(v *vector.Vector, rows []int32) []int32 {
		out = vector.Sized(out, len(rows))
		dst, words, n := out, v.N, 0
		for _, i := range rows {
			at := min(uint64(words[i]-low), size)
			dst[n] = i
			n += int(bits[at/64] >> (at % 64) & 1)
		}
		if len(v.Hi) > 0 {
			return slices.DeleteFunc(dst[:n], func(i int32) bool { return v.Hi[i] != 0 })
		}
		return dst[:n]
	}
}
