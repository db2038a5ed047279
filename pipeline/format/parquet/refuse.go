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

// CheckRows implements format.Columnar. It adds two checks to those that all formats share. If a field is stored as
// bytes, its string must be a valid encoding of those bytes. A nested value must match its field's shape.
func (Format) CheckRows(body []byte, rows int, planFields []plan.Field) ([]error, error) {
	rowErrors, err := columns.CheckRows(body, rows, withoutInt96(planFields))
	if err != nil || !slices.ContainsFunc(planFields, func(f plan.Field) bool { return needsConversion(&f) }) {
		return rowErrors, err
	}
	fields, cols := fieldsOf(planFields), make([]columnBytes, len(planFields))
	if err := splitColumns(cols, body, rows, fields); err != nil {
		return nil, fmt.Errorf("read columns: %w", err)
	}
	var s shredder
	for i := range fields {
		f, allRows := &fields[i], cols[i]
		if !needsConversion(&f.field) || f.validateRows(&s, &allRows, rows) == nil {
			continue
		}
		if rowErrors == nil {
			rowErrors = make([]error, rows)
		}
		for k := range rows {
			if err := f.validateRows(&s, &cols[i], 1); err != nil && rowErrors[k] == nil {
				rowErrors[k] = &sdk.RowError{Field: f.field.Name, Err: err}
			}
		}
	}
	return rowErrors, nil
}

// needsConversion reports whether the writer converts a field's strings to another representation, which can fail
// for some strings.
func needsConversion(f *plan.Field) bool {
	return f.Stored != "" && f.Stored != plan.Binary && !f.IsEnum() && columns.FormOf(f.Type).Width() == 0
}

func hasInt96(f plan.Field) bool { return isOrContainsInt96(f.Shape()) }

func isOrContainsInt96(s plan.Shape) bool {
	return s.Type == "time" && s.Storage().Int96 || slices.ContainsFunc(s.Of, isOrContainsInt96)
}

// withoutInt96 returns a copy of fields in which INT96 timestamps are marked as dates, so that columns.CheckRows
// applies the date check to them. That check suits INT96: it allows about the same range, and does not reject
// fractional seconds.
func withoutInt96(fields []plan.Field) []plan.Field {
	if !slices.ContainsFunc(fields, func(f plan.Field) bool { return f.Type == "time" && f.Storage().Int96 }) {
		return fields
	}
	fields = slices.Clone(fields)
	for i := range fields {
		if f := &fields[i]; f.Type == "time" && f.Storage().Int96 {
			f.Layout = time.DateOnly
		}
	}
	return fields
}

// validateRows consumes the next rows of a string column. It returns an error if any of them cannot be written.
func (f *field) validateRows(s *shredder, src *columnBytes, rows int) error {
	col := &columnBytes{}
	col.take(src, rows, &f.frameLayout)
	if !f.isNested() {
		return validateBytes(&f.leaves[0], col, rows)
	}
	s.reset(f)
	if err := s.addRows(col, rows); err != nil {
		return err
	}
	for i := range f.leaves {
		l, c := &f.leaves[i], &s.shredded[i]
		if l.isText() {
			if err := validateBytes(l, &c.columnBytes, c.count); err != nil {
				return err
			}
			continue
		}
		values := l.field
		values.Nullable = false
		rowErrors, err := columns.CheckRows(slices.Concat(c.fixed, c.extra), c.count, withoutInt96([]plan.Field{values}))
		if err = cmp.Or(err, cmp.Or(rowErrors...)); err != nil {
			return err
		}
	}
	return nil
}

// validateBytes returns an error if a string in col cannot be converted to the bytes that its leaf stores.
func validateBytes(l *leaf, col *columnBytes, rows int) (err error) {
	var b []byte
	texts := col.extra
	for k := 0; k < rows && err == nil && needsConversion(&l.field); k++ {
		n := col.textLen(k)
		if len(col.nulls) == 0 || col.nulls[k] == 0 {
			b, err = columns.AppendStored(b[:0], texts[:n], &l.field)
		}
		texts = texts[n:]
	}
	return err
}
