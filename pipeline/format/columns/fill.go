package columns

import (
	"math"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// filler fills a vector from the pages of one column.
type filler struct {
	column *Column
	part   *Rows
	out    *vector.Vector
	base   int // the vector's first row, counted in the same way as Page.From
	// borrows is true if all of the vector's strings are in one page or dictionary, and are referenced instead of
	// copied.
	borrows bool
}

func (w *filler) fill(pages []*Page, rows int) {
	c, t := w.column, &w.column.vectorType
	w.out.Reset(t.Kind, rows)
	if !c.inFile && c.MissingRule == "" && rows > 1 { // such as a partition column
		one := filler{column: c, out: &vector.Vector{}}
		one.fill(nil, 1)
		w.out.Repeat(one.out, rows)
		return
	}
	if !c.inFile || rows == 0 {
		for i := range rows {
			w.setMissing(i)
		}
		return
	}
	end := w.base + rows
	for pages[0].To <= w.base {
		pages = pages[1:]
	}
	for pages[len(pages)-1].From >= end {
		pages = pages[:len(pages)-1]
	}
	if pg := pages[0]; pg.Tree != nil { // such a page has all rows of its part
		w.out.Defer(vector.Text, vector.Deferred{Nested: pg.Tree, Slots: vector.Rows(end - pg.From)[w.base-pg.From:]}, nil)
		return
	}
	if c.canDefer && !(t.Unsigned && t.Width == 8) && w.tryDefer(pages, rows) {
		return
	}
	if t.Kind == vector.Text && c.convert == nil && c.fallback.s == "" && pages[0].Values != nil {
		w.borrows = true
		for _, pg := range pages {
			w.borrows = w.borrows && pg.Values == pages[0].Values
		}
		if w.borrows {
			w.out.BorrowData(pages[0].Values.Data)
		}
	}
	for _, pg := range pages {
		from, to := max(pg.From, w.base), min(pg.To, end)
		if !w.tryBulkFill(pg, from, to) {
			w.part.slots = pg.slots(w.part.slots[:0], from, to)
			w.fillSlots(pg.Values, w.part.slots, from-w.base)
		}
	}
	if t.Unsigned && t.Width == 8 {
		w.out.MarkUnsigned()
	}
}

// fillSlots fills consecutive rows, starting at firstRow, with the values at the given slots.
func (w *filler) fillSlots(v *Values, slots []int32, firstRow int) {
	c, out := w.column, w.out
	for i, s := range slots {
		switch row := firstRow + i; {
		case s < 0 || (c.nanIsMissing || c.nullMarkers != nil) && c.isMissing(v, s):
			w.setMissing(row)
		case c.convert != nil:
			d, ok := c.convert(v, s)
			if !ok {
				w.part.reject(w.base+row, sdk.Reject{Kind: sdk.KindDecode, Field: c.Name, Err: c.convertErr})
				d = datum{}
			}
			w.put(row, d)
		case out.Kind == vector.Time:
			sec, nsec := c.Kind.time(v, s)
			out.N[row] = int64(sec)
			out.SetHigh(row, int64(nsec))
		case out.Kind != vector.Text:
			out.N[row] = int64(v.N[s])
			if int(s) < len(v.Hi) {
				out.SetHigh(row, v.Hi[s])
			}
		case !v.ValidUTF8 && !utf8.Valid(v.Text(s)):
			w.part.reject(w.base+row, sdk.Reject{Kind: sdk.KindDecode, Field: c.Name, Err: errInvalidUTF8})
			out.N[row] = 0
		case w.borrows:
			out.N[row] = vector.Span(int(v.Offsets[s]), len(v.Text(s)))
		default:
			out.SetBytes(row, v.Text(s))
		}
	}
}

// isMissing reports whether value i of the file counts as a missing value.
func (c *Column) isMissing(v *Values, i int32) bool {
	if c.nanIsMissing {
		return math.IsNaN(math.Float64frombits(v.N[i]))
	}
	return v.Offsets != nil && c.isNullMarker(v.Text(i))
}

// errInvalidUTF8 is the error for a binary value that is read as text but is not valid UTF-8.
const errInvalidUTF8 = format.Malformed("the bytes are not valid UTF-8")

// setMissing stores null or the fallback for a missing value. It rejects the row if the value is required.
func (w *filler) setMissing(row int) {
	c := w.column
	if c.MissingRule != "" {
		w.part.reject(w.base+row, sdk.Reject{Kind: sdk.KindContract, Rule: c.MissingRule, Field: c.Name})
	}
	if c.missingIsNull {
		w.out.SetNull(row)
	} else {
		w.put(row, c.fallback)
	}
}

func (w *filler) put(row int, d datum) {
	switch out := w.out; {
	case out.Kind == vector.Text:
		out.SetString(row, d.s)
	case out.Kind == vector.Float && w.column.Form.Bits == 32:
		out.N[row] = vector.FloatWord(float64(float32(math.Float64frombits(d.n))))
	default:
		out.N[row] = int64(d.n)
		out.SetHigh(row, d.hi)
	}
}
