package window

import (
	"math"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// frame says which rows of its key a row's aggregate covers.
type frame struct {
	unit     string // rows, groups or range
	from, to bound
	exclude  string // current, group, ties or ""
}

// bound is one end of a frame.
type bound struct {
	offset int64 // the distance in rows or groups, unless another field is set
	// value is a distance for each row. In a range it is a value of key instead, which is the last column of by=.
	value, key *expr.Node
	span       time.Duration // the frame starts just after this time before the row
}

// unbounded is a distance that no partition reaches.
const unbounded = math.MaxInt32

func clampOffset(offset int64) int64 { return min(max(offset, -unbounded), unbounded) }

func (f frame) hasCurrentRow() bool {
	return f.from.value == nil && f.to.value == nil && f.from.offset <= 0 && f.to.offset >= 0 && (f.exclude == "" || f.exclude == "ties")
}

// frame takes the options of a call's frame. The default is the step's frame.
func (p parser) frame(c *expr.CallSyntax) (f frame, err error) {
	f = frame{unit: "range", from: bound{offset: -unbounded, span: p.step.Span}}
	if p.step.N > 0 {
		f = frame{unit: "rows", from: bound{offset: clampOffset(1 - p.step.N)}}
	}
	if v, found := c.TakeOption("exclude"); found {
		if f.exclude = v.Text; !slices.Contains([]string{"current", "group", "ties"}, v.Text) {
			return f, v.Errorf("write exclude=current to omit the row itself", "exclude= must be current, group or ties")
		}
	}
	for _, unit := range []string{"rows", "groups", "range"} {
		v, found := c.TakeOption(unit)
		if !found {
			continue
		}
		ends := v.Elements()
		if f.unit = unit; len(ends) != 2 {
			return f, v.Errorf("write rows=[-3, 1] or range=[unbounded, current]", "%s= takes the two ends of the frame", unit)
		}
		if f.from, err = p.bound(unit, ends[0], -unbounded); err == nil {
			f.to, err = p.bound(unit, ends[1], unbounded)
		}
		break
	}
	return f, err
}

func (p parser) bound(unit string, v expr.Fragment, limit int64) (b bound, err error) {
	switch by := p.step.By; {
	case v.Text == "unbounded":
		return bound{offset: limit}, nil
	case v.Text == "current":
		return b, nil
	case unit == "range" && len(by) == 0:
		return b, v.Errorf("add by= to the step", "a range of values needs a column in by=")
	case unit == "range":
		if b.key, b.value, err = p.unified(expr.QuoteColumn(strings.TrimPrefix(by[len(by)-1], "-")), v); err != nil {
			return b, err
		}
		return bound{key: expr.PropagateNulls(b.key), value: expr.PropagateNulls(b.value)}, nil
	}
	switch n, err := p.parse(v); {
	case err != nil:
		return b, err
	case n.Kind != expr.Int:
		return b, expr.WrongType(unit+"=", v, n, "write a whole number, which is negative for earlier rows")
	case n.Op == expr.OpConst:
		return bound{offset: clampOffset(n.Int)}, nil
	default:
		return bound{value: expr.PropagateNulls(n)}, nil
	}
}

// spans gives each row the rows [from, to).
type spans struct{ from, to *numbers }

// frames holds each row's frame as disjoint spans in ascending order. There are several only with exclude=.
type frames []spans

// localFrames holds the frames of some consecutive rows in memory.
type localFrames []localSpans

type localSpans struct{ from, to []int32 }

// in returns the frames of a page. It reuses the memory of dst.
func (f frames) in(dst localFrames, p page) localFrames {
	dst = dst[:0]
	for _, s := range f {
		dst = append(dst, localSpans{s.from.in(p), s.to.in(p)})
	}
	return dst
}

// sameAsPrevious reports whether a row has the frame of the row before it.
func (f frames) sameAsPrevious(row int) bool {
	for _, s := range f {
		if row == 0 || s.from.get(row-1) != s.from.get(row) || s.to.get(row-1) != s.to.get(row) {
			return false
		}
	}
	return true
}

func (t *task) frames(f frame) frames {
	all := spans{t.edges(f.unit, f.from, 0), t.edges(f.unit, f.to, 1)}
	for p := range t.pages {
		to := all.to.in(p)
		for i, from := range all.from.in(p) {
			to[i] = max(to[i], from)
		}
	}
	if f.exclude == "" {
		return frames{all}
	}
	within := func(unit string, after int) *numbers {
		result := t.edges(unit, bound{}, after)
		for p := range t.pages {
			edges, from, to := result.in(p), all.from.in(p), all.to.in(p)
			for i, edge := range edges {
				edges[i] = min(max(edge, from[i]), to[i])
			}
		}
		return result
	}
	unit := "groups"
	if f.exclude == "current" {
		unit = "rows"
	}
	before, after := spans{all.from, within(unit, 0)}, spans{within(unit, 1), all.to}
	if f.exclude == "ties" {
		return frames{before, {within("rows", 0), within("rows", 1)}, after}
	}
	return frames{before, after}
}

// edges returns for each row the first row at a bound, or the first row after the bound if after is 1.
func (t *task) edges(unit string, b bound, after int) *numbers {
	if b.key != nil || b.span > 0 {
		return t.rangeEdges(b, after)
	}
	var peers *runs
	if unit != "rows" && max(b.offset, -b.offset) != unbounded {
		peers = t.peers()
	}
	result := t.indexes()
	for p := range t.pages {
		var (
			offsets []int64
			runs    []int32
		)
		if b.value != nil {
			offsets = t.value(b.value).in(p).N
		}
		if peers != nil {
			runs = peers.of.in(p)
		}
		edges := result.in(p)
		for from, to := range t.partitionsIn(p) {
			for i := max(from, 0); i < min(to, len(edges)); i++ {
				if offsets != nil {
					b.offset = clampOffset(offsets[i])
				}
				edge := int64(p.first+i+after) + b.offset
				if peers != nil {
					run := min(max(int64(runs[i])+int64(after)+b.offset, 0), int64(peers.count))
					edge = int64(peers.starts.get(int(run)))
				}
				edges[i] = int32(min(max(edge, int64(p.first+from)), int64(p.first+to)))
			}
		}
	}
	return result
}

// rangeEdges searches the last sort key, among the rows that are equal in the others.
func (t *task) rangeEdges(b bound, after int) *numbers {
	last := len(t.Keys) - 1
	keys, descending := &t.sortKeys[last], t.Keys[last].Descending
	if b.span == 0 {
		keys = t.value(b.key)
	}
	result, equal := t.indexes(), runs{of: t.indexes(), starts: t.indexes()}
	t.findRuns(&equal, last)
	edge, earliest := 0, &vector.Vector{}
	for p := range t.pages {
		values := earliest
		if b.span > 0 {
			subtractSpan(earliest, keys.in(p), b.span)
		} else {
			values = t.value(b.value).in(p)
		}
		if keys.pager != nil && keys == t.value(b.value) { // The search could evict the page.
			values = &vector.Vector{}
			values.Append(keys.in(p), nil)
		}
		edges := result.in(p)
		for i, run := range equal.of.in(p) {
			from, to := int(equal.starts.get(int(run))), int(equal.starts.get(int(run)+1))
			reached := func(row int) bool {
				if row == to {
					return true
				}
				key, k := keys.at(row)
				return vector.CompareValues(key, k, values, i, descending) >= after
			}
			// The edge is usually close to that of the previous row, so the steps start small.
			edge = max(edge, from)
			for step := 1; edge > from && reached(edge-1); step *= 2 {
				edge = max(edge-step, from)
			}
			step := 1
			for ; !reached(min(edge+step-1, to)); step *= 2 {
				edge += step
			}
			edge += sort.Search(min(step-1, to-edge), func(k int) bool { return reached(edge + k) })
			edges[i] = int32(edge)
		}
	}
	return result
}

// subtractSpan sets dst to the first instants that are less than span before times.
func subtractSpan(dst, times *vector.Vector, span time.Duration) {
	dst.Reset(times.Kind, 0)
	dst.Append(times, nil)
	for i := range times.N {
		dst.SetTime(i, times.Time(i).Add(1-span))
	}
}
