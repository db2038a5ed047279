package parquet

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk"
)

// Refuse implements format.Columnar. Beyond what all formats refuse, a text may not stand for the bytes that its field is
// stored as, and a nested value may not have its field's shape.
func (Format) Refuse(body []byte, rows int, given []plan.Field) ([]error, error) {
	bad, err := columns.Refuse(body, rows, withoutInt96(given))
	if err != nil || !slices.ContainsFunc(given, func(f plan.Field) bool { return isChanged(&f) }) {
		return bad, err
	}
	fields, cols := fieldsOf(given), make([]columnBytes, len(given))
	if err := split(cols, body, rows, fields); err != nil {
		return nil, fmt.Errorf("read columns: %w", err)
	}
	var s shredder
	for i := range fields {
		f, all := &fields[i], cols[i]
		if !isChanged(&f.field) || f.misfit(&s, &all, rows) == nil {
			continue
		}
		if bad == nil {
			bad = make([]error, rows)
		}
		for k := range rows {
			if err := f.misfit(&s, &cols[i], 1); err != nil && bad[k] == nil {
				bad[k] = &sdk.RowError{Field: f.field.Name, Err: err}
			}
		}
	}
	return bad, nil
}

// isChanged reports whether the writer makes something else of a field's texts, and some texts may not do for that.
func isChanged(f *plan.Field) bool {
	return f.Stored != "" && f.Stored != plan.Binary && columns.FormOf(f.Type).Width() == 0
}

// withoutInt96 returns the fields with those of INT96 as dates, whose range is about the same and which refuse no fraction.
func withoutInt96(fields []plan.Field) []plan.Field {
	fields = slices.Clone(fields)
	for i := range fields {
		if f := &fields[i]; f.Type == "time" && f.Storage().Int96 {
			f.Layout = time.DateOnly
		}
	}
	return fields
}

// misfit takes the next rows off a column of texts, and returns why one of them cannot be written, or nil.
func (f *field) misfit(s *shredder, from *columnBytes, rows int) error {
	col := &columnBytes{}
	col.take(from, rows, &f.framed)
	if !f.isNested() {
		return noBytes(&f.leaves[0], col, rows)
	}
	s.begin(f)
	if err := s.rows(col, rows); err != nil {
		return err
	}
	for i := range f.leaves {
		l, c := &f.leaves[i], &s.shreds[i]
		if l.isText() {
			if err := noBytes(l, &c.columnBytes, c.count); err != nil {
				return err
			}
			continue
		}
		values := l.field
		values.Nullable = false
		bad, err := columns.Refuse(slices.Concat(c.fixed, c.rest), c.count, withoutInt96([]plan.Field{values}))
		if err = cmp.Or(err, cmp.Or(bad...)); err != nil {
			return err
		}
	}
	return nil
}

// noBytes returns why some text of a column does not stand for the bytes of its leaf, or nil.
func noBytes(l *leaf, col *columnBytes, rows int) (err error) {
	var b []byte
	texts := col.rest
	for k := 0; k < rows && err == nil && isChanged(&l.field); k++ {
		n := col.textLen(k)
		if len(col.nulls) == 0 || col.nulls[k] == 0 {
			b, err = columns.AppendStored(b[:0], texts[:n], &l.field)
		}
		texts = texts[n:]
	}
	return err
}
