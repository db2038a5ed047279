package records

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/vector"
)

// cellReader reads CSV one column at a time.
type cellReader struct {
	*Decoder
	sc    *csv.Scanner
	lines *csv.Lines
	spans []int64
	chunk vector.Vector // a view of the chunk, whose strings are the current spans
}

func (r *cellReader) read(data []byte, limit int) int {
	r.sc.Reset(data, r.records.Base, &r.records.Slab)
	r.chunk.Data = data
	for r.lines.Reset(); r.records.Len() < limit && r.lines.Split(limit-r.records.Len()); {
		firstRow, n := r.records.Len(), len(r.lines.Origins)
		r.capacity, r.spans = firstRow+n, vector.Sized(r.spans, n)
		for _, i := range r.used {
			r.Rows.Cols[i].Resize(firstRow)
			r.Rows.Cols[i].Resize(r.capacity)
			r.readColumn(i, firstRow)
		}
		anyIrregular := slices.Contains(r.lines.Irregular, true)
		for _, i := range r.used {
			switch v := r.Rows.Cols[i]; {
			case r.fields[i].class != plainString:
			case firstRow == 0 && !anyIrregular: // No record will be dropped, so all strings of the batch are in this chunk and need not be copied.
				v.BorrowData(data)
			default:
				v.Data = vector.OwnTexts(v.Data, v.N[firstRow:], data)
			}
		}
		if anyIrregular {
			r.rereadIrregular(firstRow)
		} else {
			r.records.Origins, r.records.Rows = append(r.records.Origins, r.lines.Origins...), make([]struct{}, r.capacity)
		}
	}
	return r.lines.Pos()
}

// readColumn reads the values of field i into the rows starting at firstRow. It marks the records that need the slow
// path as irregular.
func (r *cellReader) readColumn(i, firstRow int) {
	f, v, data := &r.fields[i], r.Rows.Cols[i], r.chunk.Data
	r.lines.Spans(r.spans, i)
	r.chunk.N = r.spans
	out, floats, plainNumbers := v.N[firstRow:], v.Floats()[firstRow:], r.lines.PlainNumbers()
	mayBeDate := f.class == timestamp && f.Epoch == "" && (f.Layout == "" || f.Layout == time.DateOnly)
	for k, span := range r.spans {
		from, n := vector.Unspan(span)
		ok, size := false, -1
		switch {
		case span == csv.Missing && (f.class != plainString || f.fallback.N[0] == 0 && !r.deviations.shouldReportMissing(i, f)):
			ok = true
			if f.class != plainString || f.fallback.IsNull(0) {
				v.Set(firstRow+k, f.fallback, 0)
			}
		case span == csv.Missing:
			r.lines.Irregular[k], ok = true, true
		case f.class == plainString:
			out[k], ok = span, true
		case f.class == signed && f.typ.Width >= 4:
			out[k], size = text.ShortInt(data[from:])
		case f.class == float && f.typ.Width == 8 && plainNumbers:
			floats[k], size = text.ShortFloat(data[from:])
		case f.class == decimal && plainNumbers:
			out[k], size = text.ShortDecimal(data[from:], f.scale)
		case mayBeDate:
			out[k], size = text.ShortDate(data[from:])
		}
		if !ok && size != n {
			r.sc.SelectColumn(i)
			read := f.fromCSV(r.sc, r.chunk.Bytes(k), v, firstRow+k)
			r.lines.Irregular[k] = r.lines.Failed() || !read
		}
	}
}

// rereadIrregular reads the irregular records again with the scanner, and compacts the vectors where a record yields
// no row.
func (r *cellReader) rereadIrregular(firstRow int) {
	for k, irregular := range r.lines.Irregular {
		row := r.records.Len()
		if irregular {
			r.clearRow(row)
			r.lines.SeekRecord(k)
			if r.sc.Next() {
				r.fromCSV(r.sc)
			}
			continue
		}
		r.records.Append(r.lines.Origins[k])
		if row == firstRow+k {
			continue
		}
		for _, i := range r.used {
			v := r.Rows.Cols[i]
			v.N[row] = v.N[firstRow+k]
			if len(v.Null) > 0 {
				v.Null[row] = v.Null[firstRow+k]
			}
			v.SetHigh(row, v.High(firstRow+k))
		}
	}
	r.lines.Failed()
}
