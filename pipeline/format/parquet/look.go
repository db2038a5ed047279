package parquet

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Inspect implements format.Columnar.
func (Format) Inspect(in io.ReaderAt, size int64, rows int) (*format.Table, error) {
	f, err := open(in, size)
	if err != nil {
		return nil, err
	}
	t := &format.Table{}
	if f.createdBy == creator { // Other programs keep a file's metadata when they change its columns.
		t.Shapes = maps.Clone(f.shapes)
	}
	for _, g := range f.groups {
		t.Total += g.rows
	}
	arrowTypes, err := arrowKindsOf(f)
	if err != nil {
		t.Notes = append(t.Notes, format.Note{Text: fmt.Sprintf("cannot read the file's embedded Arrow schema, so durations are read as integers: %v", err)})
	}
	var unannotated []plan.Field
	for _, c := range f.root.Columns() {
		k, err := columnKind(c, false)
		if err != nil {
			t.Notes = append(t.Notes, format.Warningf("column %q is skipped because it %v, which this version cannot read", c.Name(), err).About(format.Unreadable, c.Name()))
			continue
		}
		k = arrowTypes.refine(c.Name(), k)
		if k.Note != "" {
			t.Notes = append(t.Notes, format.Warningf("column %q %s", c.Name(), k.Note).About(format.ReadAsText, c.Name()))
		}
		field := k.Field(c.Name())
		field.Nullable = c.Optional() && mayBeNull(f, &k, c)
		t.Fields, t.ReadOptions.Nested = append(t.Fields, field), t.ReadOptions.Nested || k.shape != nil && listSchemaOf(c) == nil
		switch {
		case hasType[*pqformat.NullType](logicalOf(c)):
			t.Untyped = append(t.Untyped, c.Name())
		case hasLeaf(c, isUnannotatedBytes) && !hasLeaf(c, isEncoded):
			unannotated = append(unannotated, field)
		case hasLeaf(c, isFixedBytes) || hasLeaf(c, isEncoded):
			t.ReadOptions.Bytes = append(t.ReadOptions.Bytes, c.Name())
		}
	}
	if t.Total > 0 && len(unannotated) > 0 {
		binary, err := findBinaryColumns(unannotated, in, size)
		if err != nil {
			return nil, err
		}
		t.ReadOptions.Bytes = append(t.ReadOptions.Bytes, binary...)
	}
	if len(t.Fields) == 0 {
		return nil, errs.E(errs.Invalid, op, "the file has no columns that this version can read")
	}
	for _, name := range t.ReadOptions.Bytes {
		t.Fields[plan.FieldIndex(t.Fields, name)].ReadAsBytes()
	}
	bytesFormat := formatWithBytes{names: t.ReadOptions.Bytes}
	if f.createdBy == releasedCreator {
		t.Shapes = columns.SpanShapes(bytesFormat, possibleSpans(f, t.Fields), in, size, sampleRows)
	}
	if rows == format.SchemaOnly {
		return t, nil
	}
	t.ListsWithNulls = columns.ListsWithNulls(bytesFormat, t.Fields, in, size)
	if rows == 0 {
		return t, nil
	}
	t.Rows, err = columns.First(bytesFormat, t.Fields, in, size, rows)
	return t, err
}

// possibleSpans returns the fields for which some maximum is a duration or an interval, so that the others need not be read.
func possibleSpans(f *metadata, fields []plan.Field) []plan.Field {
	return slicesx.Without(fields, func(field plan.Field) bool {
		c := f.root.Column(field.Name)
		return !c.Leaf() || !slices.ContainsFunc(f.groups, func(g groupMetadata) bool { return format.IsSpanText(g.chunks[c.Index()].maximum) })
	})
}

// formatWithBytes reads a file as if the source had declared the named columns as binary.
type formatWithBytes struct {
	Format
	names []string
}

// Open implements format.Columnar.
func (f formatWithBytes) Open(src *format.Source, in io.ReaderAt, size int64) (format.ColumnReader, error) {
	return f.Format.Open(&format.Source{Columns: src.Columns, ReadOptions: plan.ReadOptions{Bytes: f.names}}, in, size)
}

func hasLeaf(c *parquet.Column, match func(*parquet.Column) bool) bool {
	if c.Leaf() {
		return match(c)
	}
	return slices.ContainsFunc(c.Columns(), func(c *parquet.Column) bool { return hasLeaf(c, match) })
}

// mayBeNull reports whether an optional column contains nulls or has no statistics to rule them out. The schema
// alone is not enough, because many writers make every column optional.
func mayBeNull(f *metadata, k *kind, c *parquet.Column) bool {
	if !c.Leaf() && strings.HasPrefix(f.createdBy, "Polars") { // the null count that Polars writes for a nested column covers only the nulls inside lists, so it cannot be trusted
		return true
	}
	leaf := c.Index()
	if k.shape != nil {
		leaf = k.shape.leaves[0].Index()
	}
	for _, g := range f.groups {
		if g.chunks[leaf].hasNulls() {
			return true
		}
	}
	return false
}

// sampleRows is the number of rows that are checked to decide whether a byte array column holds text.
const sampleRows = 1000

// findBinaryColumns returns the names of the columns whose first values are not valid text, such as keys and images.
func findBinaryColumns(fields []plan.Field, in io.ReaderAt, size int64) (names []string, err error) {
	err = columns.Each(Format{}, fields, in, size, sampleRows, func(r *columns.Rows, row int) {
		for i, c := range r.Columns {
			s, _ := c.Text(r.Pages[i], row)
			invalidNested := row == r.From && slices.ContainsFunc(r.Pages[i], func(p *columns.Page) bool {
				return p.Values != nil && slices.Contains(p.Values.Status, columns.NestedInvalid)
			})
			if (invalidNested || !utf8.ValidString(s)) && !slices.Contains(names, c.Name) {
				names = append(names, c.Name)
			}
		}
	})
	return names, err
}
