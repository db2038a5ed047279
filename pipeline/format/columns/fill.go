package columns

import (
	"errors"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// filler makes a vector of the pages of one column.
type filler struct {
	c    *Column
	p    *Rows
	out  *vector.Vector
	base int // the vector's first row, as pages count
	// borrows says that the vector's texts stay in the one page or dictionary that has them all.
	borrows bool
}

func (w *filler) fill(pages []*Page, rows int) {
	c, t := w.c, vector.TypeOf(w.c.Field.Type)
	if w.out.Reset(t.Kind, rows); !c.there || rows == 0 {
		for i := range rows {
			w.missing(i)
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
	if c.defers && !(t.Unsigned && t.Width == 8) && w.deferTo(pages, rows) {
		return
	}
	if t.Kind == vector.Text && c.convert == nil && c.fresh.s == "" && pages[0].Values != nil {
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
		if !w.plain(pg, from, to) {
			w.p.slots = pg.slots(w.p.slots[:0], from, to)
			w.values(pg.Values, w.p.slots, from-w.base)
		}
	}
	if t.Unsigned && t.Width == 8 {
		w.out.MarkUnsigned()
	}
}

// isPlain reports whether the values of a page need no look at each.
func (w *filler) isPlain(pg *Page) bool {
	c, v := w.c, pg.Values
	return pg.There == nil && c.convert == nil && !c.nan && v.Nsec == nil && len(v.Hi) == 0 && c.Kind.Second <= 1 && (w.out.Kind != vector.Text || v.Plain && c.nulls == nil)
}

// deferTo leaves the values where they are if one page or dictionary has them all, and reports whether that is so.
func (w *filler) deferTo(pages []*Page, rows int) bool {
	first := pages[0]
	v, from := first.Values, w.base-first.From
	for _, pg := range pages {
		if pg.Values != v || !w.isPlain(pg) || pg != first && pg.Index == nil {
			return false
		}
	}
	d := vector.Deferred{Words: vector.Cast[int64](v.N), Ends: v.Ends}
	switch {
	case first.Index != nil:
		d.Codes, d.Dictionary = slices.Clip(first.Index[from:min(from+rows, len(first.Index))]), v
		for _, pg := range pages[1:] {
			d.Codes = append(d.Codes, pg.Index[:min(rows-len(d.Codes), len(pg.Index))]...)
		}
	case w.out.Kind == vector.Text:
		d.Ends = d.Ends[from : from+rows+1]
	default:
		d.Words = d.Words[from : from+rows]
	}
	w.out.Defer(w.out.Kind, d, v.Data)
	return true
}

// plain takes rows of a page without a look at each, and reports whether it could.
func (w *filler) plain(pg *Page, from, to int) bool {
	v := pg.Values
	if !w.isPlain(pg) {
		return false
	}
	out := w.out.N[from-w.base : to-w.base]
	from, to = from-pg.From, to-pg.From
	switch words := vector.Cast[int64](v.N); {
	case w.out.Kind != vector.Text && pg.Index != nil:
		vector.Gather(out, words, pg.Index[from:to])
	case w.out.Kind != vector.Text && len(out) == w.out.Len():
		w.out.BorrowWords(words[from:to])
	case w.out.Kind != vector.Text:
		copy(out, words[from:to])
	case pg.Index != nil:
		for i, s := range pg.Index[from:to] {
			out[i] = vector.Span(int(v.Ends[s]), int(v.Ends[s+1]-v.Ends[s]))
		}
	default:
		ends := v.Ends[from : to+1]
		for i := range out {
			out[i] = vector.Span(int(ends[i]), int(ends[i+1]-ends[i]))
		}
	}
	if w.out.Kind == vector.Text && !w.borrows {
		w.out.Data = vector.OwnTexts(w.out.Data, out, v.Data)
	}
	return true
}

// values takes values by their slots, from a row on.
func (w *filler) values(v *Values, slots []int32, at int) {
	c, out := w.c, w.out
	for i, s := range slots {
		switch row := at + i; {
		case s < 0 || (c.nan || c.nulls != nil) && c.absent(v, s):
			w.missing(row)
		case c.convert != nil:
			d, ok := c.convert(v, s)
			if !ok {
				w.p.reject(w.base+row, sdk.Reject{Kind: sdk.KindDecode, Field: c.Name, Err: c.wrong})
				d = datum{}
			}
			w.put(row, d)
		case out.Kind == vector.Time:
			sec, nsec := c.Kind.time(v, s)
			out.N[row] = int64(sec)
			out.SetHigh(row, int64(nsec))
		case out.Kind != vector.Text:
			if out.N[row] = int64(v.N[s]); int(s) < len(v.Hi) {
				out.SetHigh(row, v.Hi[s])
			}
		case !v.Plain && !utf8.Valid(v.Text(s)):
			w.p.reject(w.base+row, sdk.Reject{Kind: sdk.KindDecode, Field: c.Name, Err: errBytes})
			out.N[row] = 0
		case w.borrows:
			out.N[row] = vector.Span(int(v.Ends[s]), len(v.Text(s)))
		default:
			out.SetBytes(row, v.Text(s))
		}
	}
}

// absent reports whether a value of the file stands for a missing one.
func (c *Column) absent(v *Values, i int32) bool {
	if c.nan {
		return math.IsNaN(math.Float64frombits(v.N[i]))
	}
	return v.Ends != nil && c.missing(v.Text(i))
}

// errBytes is the error of a binary value that is no text.
var errBytes = errors.New("the bytes are no text in UTF-8")

// missing sets what a missing value stands for, or refuses its row.
func (w *filler) missing(row int) {
	c := w.c
	if c.Missing != "" {
		w.p.reject(w.base+row, sdk.Reject{Kind: sdk.KindContract, Rule: c.Missing, Field: c.Name})
	}
	if c.null {
		w.out.SetNull(row)
	} else {
		w.put(row, c.fresh)
	}
}

func (w *filler) put(row int, d datum) {
	switch out := w.out; {
	case out.Kind == vector.Text:
		out.SetString(row, d.s)
	case out.Kind == vector.Float && w.c.Form.Bits == 32:
		out.N[row] = vector.FloatWord(float64(float32(math.Float64frombits(d.n))))
	default:
		out.N[row] = int64(d.n)
		out.SetHigh(row, d.hi)
	}
}
