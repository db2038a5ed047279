package columns

import (
	"io"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
)

// ShapeKey starts the keys of a file's metadata that hold a LostShape. Unless the metadata belongs to the column, the
// column's name follows.
const ShapeKey = "runink.shape:"

// LostShape returns the text of a field's shape if a file that stores it as written would not show that shape, and
// otherwise "". A source reads it back, so that a query means the same on a copy as on the original.
func LostShape(f, written *plan.Field, sink plan.TableOptions) string {
	if sampled := sink.Types[f.Name]; sampled != "" {
		return sampled
	}
	logical := f.WithoutLayout()
	shape := logical.Shape().String()
	isForeign := strings.Contains(shape, "["+plan.Enum(nil)) || strings.Contains(shape, "["+plan.Int128)
	mayBeText := f.Type == "duration" && !f.Storage().IsClock() // Only Arrow has a type for every duration.
	if isForeign || mayBeText || shape != written.Shape().String() {
		return shape
	}
	return ""
}

// OmittedShapes returns the keys and values of the metadata for the columns that are only in directory names.
func OmittedShapes(written []plan.Field, sink plan.TableOptions) (keys, shapes []string) {
	for name, typ := range mapsx.Sorted(sink.Types) {
		if plan.FieldIndex(written, name) < 0 {
			keys = append(keys, ShapeKey+name)
			shapes = append(shapes, typ)
		}
	}
	return keys, shapes
}

// SpanShapes stands in for the LostShapes of a file of release 0.4, which wrote durations and intervals as plain text.
func SpanShapes(c format.Columnar, fields []plan.Field, in io.ReaderAt, size int64, sampleRows int) map[string]string {
	texts := slicesx.Without(fields, func(f plan.Field) bool { return f.Type != "string" || f.Stored != "" })
	if len(texts) == 0 {
		return nil
	}
	rows, _ := First(c, texts, in, size, sampleRows) // As in ListsWithNulls, the rows before an error are enough.
	shapes := map[string]string{}
	for i, f := range texts {
		var spans format.SpanTexts
		for _, row := range rows {
			if row[i] != nil {
				spans.Add([]byte(*row[i]))
			}
		}
		switch {
		case spans.AreDurations():
			shapes[f.Name] = "duration"
		case spans.AreIntervals():
			f.Stored = plan.IntervalText
			if spans.AreFullIntervals() {
				f.Stored = plan.Interval
			}
			shapes[f.Name] = f.Shape().String()
		}
	}
	return shapes
}
