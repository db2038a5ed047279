package records

import (
	"slices"

	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/pipeline/vector"
)

// cellReader reads CSV a column at a time.
type cellReader struct {
	*Decoder
	sc    *csv.Scanner
	lines *csv.Lines
	spans []int64
	chunk vector.Vector // its texts are those of the spans
}

func (r *cellReader) read(data []byte, limit int) int {
	r.sc.Reset(data, r.records.Base, &r.records.Slab)
	r.chunk.Data = data
	for r.lines.Reset(); r.records.Len() < limit && r.lines.Cut(limit-r.records.Len()); {
		had, n := r.records.Len(), len(r.lines.Origins)
		r.room, r.spans = had+n, vector.Sized(r.spans, n)
		for _, i := range r.used {
			r.Rows.Cols[i].Resize(had)
			r.Rows.Cols[i].Resize(r.room)
			r.column(i, had)
		}
		odd := slices.Contains(r.lines.Odd, true)
		for _, i := range r.used {
			switch v := r.Rows.Cols[i]; {
			case r.fields[i].class != plain:
			case had == 0 && !odd: // These are all rows, since no record is left out.
				v.BorrowData(data)
			default:
				v.Data = vector.OwnTexts(v.Data, v.N[had:], data)
			}
		}
		if odd {
			r.sortOut(had)
		} else {
			r.records.Origins, r.records.Rows = append(r.records.Origins, r.lines.Origins...), make([]struct{}, r.room)
		}
	}
	return r.lines.Pos()
}

// column reads the values of a field into the rows from first on. It makes the records odd that need more.
func (r *cellReader) column(i, first int) {
	f, v, data := &r.fields[i], r.Rows.Cols[i], r.chunk.Data
	r.lines.Spans(r.spans, i)
	r.chunk.N = r.spans
	out, floats, numbers := v.N[first:], v.Floats()[first:], r.lines.PlainNumbers()
	for k, span := range r.spans {
		from, n := vector.Unspan(span)
		ok, size := false, -1
		switch {
		case span == csv.Missing && (f.class != plain || f.fresh.N[0] == 0 && !r.surprises.awaitsGap(i, f)):
			if ok = true; f.class != plain || f.fresh.IsNull(0) {
				v.Set(first+k, f.fresh, 0)
			}
		case span == csv.Missing:
			r.lines.Odd[k], ok = true, true
		case f.class == plain:
			out[k], ok = span, true
		case f.class == signed && f.typ.Width >= 4:
			out[k], size = text.ShortInt(data[from:])
		case f.class == float && f.typ.Width == 8 && numbers:
			floats[k], size = text.ShortFloat(data[from:])
		case f.class == decimal && numbers:
			out[k], size = text.ShortDecimal(data[from:], f.scale)
		}
		if !ok && size != n {
			r.sc.Choose(i)
			read := f.fromCSV(r.sc, r.chunk.Bytes(k), v, first+k)
			r.lines.Odd[k] = r.lines.Failed() || !read
		}
	}
}

// sortOut reads the odd records again, and closes the gaps of those that give no row.
func (r *cellReader) sortOut(first int) {
	for k, odd := range r.lines.Odd {
		row := r.records.Len()
		if odd {
			r.empty(row)
			if r.lines.Alone(k); r.sc.Next() {
				r.fromCSV(r.sc)
			}
			continue
		}
		if r.records.Append(r.lines.Origins[k]); row == first+k {
			continue
		}
		for _, i := range r.used {
			v := r.Rows.Cols[i]
			if v.N[row] = v.N[first+k]; len(v.Null) > 0 {
				v.Null[row] = v.Null[first+k]
			}
			v.SetHigh(row, v.High(first+k))
		}
	}
	r.lines.Failed()
}
