package avro

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Inspect implements format.Columnar.
func (Format) Inspect(in io.ReaderAt, size int64, rows int) (*format.Table, error) {
	f, err := open(in, size)
	if err != nil {
		return nil, err
	}
	defer f.close()
	t := &format.Table{Shapes: map[string]string{}}
	for _, x := range f.fields {
		if x.Note != "" {
			t.Notes = append(t.Notes, format.Warningf("column %q %s", x.name, x.Note).About(format.ReadAsText, x.name))
		}
		t.Shapes[x.name] = x.withUUIDs(x.Shape("")).String()
		typ := x.Type
		if typ == "" { // the field has the null type
			typ, t.Untyped = "string", append(t.Untyped, x.name)
		}
		t.Fields = append(t.Fields, plan.Field{Name: x.name, Type: typ, Layout: x.Layout, Stored: x.Stored, Nullable: x.nullable()})
	}
	for key, shape := range f.meta {
		if name, ok := strings.CutPrefix(key, columns.ShapeKey); ok {
			t.Shapes[name] = string(shape)
		}
	}
	if len(t.Fields) == 0 {
		return nil, errs.E(errs.Invalid, op, "the file's records have no fields")
	}
	if rows != format.SchemaOnly {
		t.ListsWithNulls = columns.ListsWithNulls(Format{}, t.Fields, in, size)
	}
	if f.isOfEarlierRelease() {
		const sampleRows = 100 // Without statistics, every file of a source is sampled.
		maps.Copy(t.Shapes, columns.SpanShapes(Format{}, t.Fields, in, size, sampleRows))
	}
	for at := f.start; err == nil; {
		var b block
		b, at, err = f.blockAt(at)
		t.Total += int64(b.rows)
	}
	// When no rows are requested, only the start and end of a large remote file may have been downloaded, so
	// unreadable blocks are not an error.
	if !errors.Is(err, io.EOF) && rows > 0 {
		return nil, err
	}
	if rows > 0 {
		t.Rows, err = columns.First(Format{}, t.Fields, in, size, rows)
		return t, err
	}
	return t, nil
}

func (f *file) isOfEarlierRelease() bool {
	return f.meta[recordsShapesKey] == nil && bytes.HasPrefix(f.meta["avro.schema"], []byte(`{"type":"record","name":"row",`))
}

// withUUIDs marks the strings in the node's shape that have the logical type uuid. It modifies the parts of s.
func (n *node) withUUIDs(s plan.Shape) plan.Shape {
	for _, branch := range n.branches {
		s = branch.withUUIDs(s)
	}
	if n.isUUID && s.Type == "string" {
		s.Stored = plan.UUID
	}
	for i := range min(len(s.Of), len(n.parts)) {
		s.Of[i] = n.parts[i].withUUIDs(s.Of[i])
	}
	return s
}
