package columns

import (
	"math"
	"sync"

	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/pipeline/vector/kernel"
)

// isPlain reports whether the values and nulls of a page can be used without checking each one.
func (w *filler) isPlain(pg *Page) bool {
	c, v := w.column, pg.Values
	return v != nil && (pg.Present == nil || c.allowsNull()) && c.convert == nil && !c.nanIsMissing && v.Nsec == nil && len(v.Hi) == 0 &&
		(w.out.Kind != vector.Text || v.ValidUTF8 && c.nullMarkers == nil)
}

func (c *Column) allowsNull() bool { return c.missingIsNull && c.MissingRule == "" }

// Dictionary caches the entries of a dictionary page in the form of a vector. The zero value is ready to use.
type Dictionary struct {
	once    sync.Once
	entries vector.Vector // the last entry is a null
}

func (d *Dictionary) load(c *Column, v *Values) *vector.Vector {
	d.once.Do(func() {
		n := v.Len()
		d.entries.Reset(c.vectorType.Kind, n+1)
		copyWords(d.entries.N[:n], v, nil, 0)
		d.entries.SetNull(n)
		c.Kind.splitTimes(&d.entries, 0, n)
	})
	return &d.entries
}

// tryDefer makes the vector refer to the values in place, if they are all in one page or dictionary. It reports
// whether it did.
func (w *filler) tryDefer(pages []*Page, rows int) bool {
	first, hasNulls := pages[0], false
	v, from := first.Values, first.FirstValue+w.base-first.From
	for _, pg := range pages {
		if pg.Values != v || !w.isPlain(pg) || pg != first && pg.Index == nil {
			return false
		}
		hasNulls = hasNulls || pg.Present != nil
	}
	d := vector.Deferred{Words: vector.Cast[int64](v.N)}
	if w.out.Kind == vector.Text {
		d.Offsets = v.Offsets
	}
	switch {
	case hasNulls || w.column.Kind.UnitsPerSecond > 1:
		if first.Dictionary == nil {
			return false
		}
		e := first.Dictionary.load(w.column, v)
		d = vector.Deferred{Words: e.N, Hi: e.Hi, Null: e.Null, Codes: w.codes(pages, rows, e.Len()-1), Dictionary: e}
		if n := e.Len() - 1; !hasNulls {
			d.Words, d.Hi, d.Null, d.Dictionary = e.N[:n], e.Hi[:min(n, len(e.Hi))], nil, v
		}
	case first.Index != nil:
		d.Codes, d.Dictionary = w.codes(pages, rows, 0), v
	case w.out.Kind == vector.Text:
		d.Offsets = d.Offsets[from : from+rows+1]
	default:
		d.Words = d.Words[from : from+rows]
	}
	w.out.Defer(w.out.Kind, d, v.Data)
	return true
}

// codes returns the dictionary index of each row.
func (w *filler) codes(pages []*Page, rows, nullCode int) []int32 {
	if pg := pages[0]; len(pages) == 1 && pg.Present == nil {
		return pg.Index[w.base-pg.From:][:rows]
	}
	codes := w.out.IndexBuffer(rows)
	for _, pg := range pages {
		from, to := max(pg.From, w.base), min(pg.To, w.base+rows)
		out := codes[from-w.base : to-w.base]
		n := copy(out, pg.Index[pg.valuesBefore(from-pg.From):pg.valuesBefore(to-pg.From)])
		if n < len(out) {
			kernel.SpreadCodes(out, n, pg.Present[from-pg.From:], int32(nullCode))
		}
	}
	return codes
}

// tryBulkFill fills rows [from, to) from a page without checking each value. It returns false if the values need
// checking.
func (w *filler) tryBulkFill(pg *Page, from, to int) bool {
	if !w.isPlain(pg) {
		return false
	}
	v, out, perSecond := pg.Values, w.out.N[from-w.base:to-w.base], w.column.Kind.UnitsPerSecond
	first := pg.valuesBefore(from - pg.From)
	n := pg.valuesBefore(to-pg.From) - first
	if w.out.Kind != vector.Text && pg.Index == nil && n == w.out.Len() && perSecond <= 1 {
		w.out.BorrowWords(vector.Cast[int64](v.N)[first : first+n])
		return true
	}
	copyWords(out[:n], v, pg.Index, first)
	if w.out.Kind == vector.Text && !w.borrows {
		w.out.Data = vector.OwnTexts(w.out.Data, out[:n], v.Data)
	}
	if n < len(out) {
		present := pg.Present[from-pg.From : to-pg.From]
		kernel.SpreadWords(out, n, present)
		w.out.Null = vector.Grown(w.out.Null, w.out.Len())
		setNulls(w.out.Null[from-w.base:], present)
	}
	w.column.Kind.splitTimes(w.out, from-w.base, to-w.base)
	return true
}

func setNulls(nulls []bool, present []byte) {
	const eightOnes = 0x0101010101010101
	blocks, out := vector.Cast[uint64](present), vector.Cast[uint64](nulls)
	for i, block := range blocks {
		out[i] = block ^ eightOnes
	}
	for i := 8 * len(blocks); i < len(present); i++ {
		nulls[i] = present[i] == 0
	}
}

// copyWords fills out with consecutive values of a page, starting at first. Strings become spans of v.Data.
func copyWords(out []int64, v *Values, index []int32, first int) {
	switch words := vector.Cast[int64](v.N); {
	case len(out) == 0:
	case words != nil && index != nil:
		vector.Gather(out, words, index[first:first+len(out)])
	case words != nil:
		copy(out, words[first:first+len(out)])
	case index != nil:
		for i, s := range index[first : first+len(out)] {
			out[i] = vector.Span(int(v.Offsets[s]), int(v.Offsets[s+1]-v.Offsets[s]))
		}
	default:
		ends := v.Offsets[first : first+len(out)+1]
		for i := range out {
			out[i] = vector.Span(int(ends[i]), int(ends[i+1]-ends[i]))
		}
	}
}

// splitTimes converts rows [from, to) from the file's time unit to seconds and nanoseconds.
func (k *Kind) splitTimes(v *vector.Vector, from, to int) {
	if k.UnitsPerSecond <= 1 {
		return
	}
	hadFractions := len(v.Hi) > 0
	v.Hi = vector.Grown(v.Hi, v.Len())
	var fractions, magnitudes int64
	switch n, hi := v.N[from:to], v.Hi[from:to]; k.UnitsPerSecond { // division by a constant is several times faster
	case 1e3:
		fractions, magnitudes = divideTimes(n, hi, 1e3)
	case 1e6:
		fractions, magnitudes = divideTimes(n, hi, 1e6)
	default:
		fractions, magnitudes = divideTimes(n, hi, 1e9)
	}
	if magnitudes >= math.MaxInt64-1 {
		k.restoreInfinities(v.N[from:to], v.Hi[from:to])
	}
	if fractions == 0 && !hadFractions {
		v.Hi = v.Hi[:0]
	}
}

// divideTimes is small enough to be inlined. fractions is 0 if all times are whole seconds. magnitudes is at least
// the absolute value of each time, less one.
func divideTimes(n, hi []int64, perSecond int64) (fractions, magnitudes int64) {
	for i, t := range n {
		magnitudes |= t ^ t>>63
		seconds := t/perSecond + t%perSecond>>63
		n[i], hi[i] = seconds, (t-seconds*perSecond)*(1e9/perSecond)
		fractions |= hi[i]
	}
	return fractions, magnitudes
}
