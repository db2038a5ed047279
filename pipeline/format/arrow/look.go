package arrow

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// Inspect implements format.Columnar.
func (f Format) Inspect(in io.ReaderAt, size int64, rows int) (t *format.Table, err error) {
	defer recoverCorrupt("schema", &err)
	s, batches, err := open(in, size)
	if err != nil {
		return nil, err
	}
	fields := batches.Schema().Fields()
	stats, statsErr := s.readBatchStats(fields)
	if statsErr != nil && rows > 0 {
		return nil, corruptError(fmt.Sprintf("record batch at row %d", stats.rows), statsErr)
	}
	t = &format.Table{Total: stats.rows, Categories: map[string][]string{}, Shapes: map[string]string{}}
	for key, shape := range batches.Schema().Metadata().ToMap() {
		if name, ok := strings.CutPrefix(key, columns.ShapeKey); ok {
			t.Shapes[name] = shape
		}
	}
	first := firstArrays(batches)
	for i, x := range fields {
		k, err := kindOf(x)
		if err != nil {
			t.Notes = append(t.Notes, format.Warningf("column %q is skipped because it %v, which this version cannot read", x.Name, err).About(format.Unreadable, x.Name))
			continue
		}
		if k.Note != "" {
			t.Notes = append(t.Notes, format.Warningf("column %q %s", x.Name, k.Note).About(format.ReadAsText, x.Name))
		}
		if k.Type == "" { // the column has the null type
			k, t.Untyped = columns.KindOf("string"), append(t.Untyped, x.Name)
		}
		shape := declaredShape(k.Shape(""), first[i])
		recorded, _ := x.Metadata.GetValue(columns.ShapeKey)
		t.Shapes[x.Name] = cmp.Or(recorded, shape.String())
		if isEnum(x.Type) {
			t.Categories[x.Name] = shape.Labels()
		}
		// When no rows are requested, only the start and end of a large remote file may have been downloaded, so the
		// batch headers may be unreadable. In that case, the schema alone decides whether a column is nullable.
		t.Fields = append(t.Fields, k.Field(x.Name))
		t.Fields[len(t.Fields)-1].Nullable = x.Nullable && (stats.nulls[i] || statsErr != nil)
	}
	if len(t.Fields) == 0 {
		return nil, errs.E(errs.Invalid, op, "the file has no columns that this version can read")
	}
	if rows != format.SchemaOnly {
		t.ListsWithNulls = columns.ListsWithNulls(f, t.Fields, in, size)
	}
	if rows > 0 {
		t.Rows, err = columns.First(f, t.Fields, in, size, rows)
	}
	return t, err
}

func isEnum(t arrow.DataType) bool {
	d, ok := t.(*arrow.DictionaryType)
	if !ok || !d.Ordered {
		return false
	}
	text, ok := d.ValueType.(arrow.BinaryDataType)
	return ok && text.IsUtf8()
}

func hasEnum(f arrow.Field) bool {
	nested, ok := f.Type.(arrow.NestedType)
	return isEnum(f.Type) || ok && slices.ContainsFunc(nested.Fields(), hasEnum)
}

// firstArrays returns the columns of the first batch if the labels of an enum are needed, and otherwise empty ones. That
// batch may be missing from the sample of a remote file, so a failure to read it only leaves the labels unknown.
func firstArrays(batches *ipc.Reader) (arrays []arrow.Array) {
	fields := batches.Schema().Fields()
	if slices.ContainsFunc(fields, hasEnum) && batches.Next() {
		return batches.RecordBatch().Columns()
	}
	for _, f := range fields {
		arrays = append(arrays, array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, 0))
	}
	return arrays
}

// declaredShape marks the strings in the shape of an array that are intervals or enums. It modifies the parts of s.
func declaredShape(s plan.Shape, a arrow.Array) plan.Shape {
	var parts []arrow.Array
	switch a := a.(type) {
	case *array.MonthInterval, *array.DayTimeInterval, *array.MonthDayNanoInterval:
		s.Stored = plan.Interval
	case *array.Dictionary:
		if isEnum(a.DataType()) && a.Dictionary().Len() > 0 {
			s.Stored = plan.Enum(labelsOf(a.Dictionary()))
		}
	case *array.Struct:
		for i := range a.NumField() {
			parts = append(parts, a.Field(i))
		}
	case *array.Map:
		parts = []arrow.Array{a.Keys(), a.Items()}
	case array.ListLike:
		parts = []arrow.Array{a.ListValues()}
	}
	for i := range min(len(s.Of), len(parts)) {
		s.Of[i] = declaredShape(s.Of[i], parts[i])
	}
	return s
}

func labelsOf(dictionary arrow.Array) (labels []string) {
	for k := range dictionary.Len() {
		if dictionary.IsValid(k) {
			labels = append(labels, dictionary.ValueStr(k))
		}
	}
	return labels
}
