package records

import (
	"slices"
	"strconv"
	"time"
	"unsafe"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Writer encodes rows with a fixed set of fields. It is safe for concurrent use. Its errors are of type
// *sdk.RowError.
type Writer struct {
	fields []field
	keys   []string // JSON keys, each with a leading comma and a trailing colon

	// EscapesDocuments applies jsonl.EscapeDocument to the JSON columns of JSON rows.
	EscapesDocuments bool
	// MarksNullRows tells a CSV row of only nulls from the empty lines that spreadsheets save, which sources skip. Its
	// first number, boolean or timestamp is written as "", which cannot be a value of those types.
	MarksNullRows bool
}

// NewWriter returns a Writer for the given fields.
func NewWriter(fields []plan.Field) *Writer {
	w := &Writer{}
	for i := range fields {
		w.fields = append(w.fields, newField(&fields[i]))
		w.keys = append(w.keys, ","+string(rawjson.AppendString(nil, fields[i].Name))+":")
	}
	return w
}

// AppendJSON appends a row as a JSON object, without a newline.
func (w *Writer) AppendJSON(dst []byte, b *vector.Batch, row int) (_ []byte, err error) {
	start := len(dst)
	for i, v := range b.Cols {
		if v == nil {
			continue
		}
		dst = append(dst, w.keys[i]...)
		switch { // Handling the most common types inline saves two calls.
		case len(v.Null) == 0 && w.fields[i].class == signed:
			dst = text.AppendInt(dst, v.N[row])
		case len(v.Null) == 0 && w.fields[i].class == plainString:
			dst = rawjson.AppendString(dst, v.String(row))
		default:
			if dst, err = w.AppendValue(dst, i, v, row); err != nil {
				return dst, err
			}
		}
	}
	if len(dst) == start {
		return append(dst, "{}"...), nil
	}
	dst[start] = '{'
	return append(dst, '}'), nil
}

// AppendValue appends the value of a column as JSON.
func (w *Writer) AppendValue(dst []byte, column int, v *vector.Vector, row int) ([]byte, error) {
	switch f := &w.fields[column]; {
	case v.IsNull(row):
		return append(dst, "null"...), nil
	case f.class == plainString:
		return rawjson.AppendString(dst, v.String(row)), nil
	case w.EscapesDocuments && f.Type == "json" && jsonl.EscapeDocument(v.String(row)) != v.String(row):
		return append(dst, jsonl.EscapeDocument(v.String(row))...), nil
	case f.class == timestamp || f.class == duration || f.writesByName(v, row):
		dst, err := f.appendText(append(dst, '"'), v, row)
		return append(dst, '"'), err
	default:
		return f.appendText(dst, v, row)
	}
}

// appendText appends a value that is neither null nor a plain string.
func (f *field) appendText(dst []byte, v *vector.Vector, row int) (_ []byte, err error) {
	switch w := v.N[row]; f.class {
	case signed:
		return text.AppendInt(dst, w), nil
	case unsigned:
		return strconv.AppendUint(dst, uint64(w), 10), nil
	case boolean:
		return strconv.AppendBool(dst, w != 0), nil
	case decimal, wideDecimal: // a plain decimal also goes through AppendWide, because in a dead letter it can have two words if it overflowed its column
		return text.AppendWide(dst, v.Wide(row), f.scale), nil
	case timestamp:
		return text.AppendTime(dst, v.Time(row), f.outputLayout), nil
	case duration:
		return text.AppendDuration(dst, time.Duration(w), f.Stored), nil
	case float:
		if f.writesByName(v, row) {
			return append(dst, text.NonFinite(v.Float(row))...), nil
		}
		dst, err = text.AppendFloat(dst, v.Float(row), 8*f.typ.Width)
	default:
		dst, err = jsonl.AppendNested(dst, v.String(row), f.elem)
	}
	if err != nil {
		return dst, &sdk.RowError{Field: f.Name, Err: err}
	}
	return dst, nil
}

// Header returns the header line of a CSV file.
func (w *Writer) Header(sep byte) []byte {
	var names []string
	for _, f := range w.fields {
		names = append(names, f.Name)
	}
	return csv.AppendHeader(nil, names, sep)
}

// AppendCSV appends a row as a CSV record, without a newline.
func (w *Writer) AppendCSV(dst []byte, b *vector.Batch, row int, sep byte) (_ []byte, err error) {
	start := len(dst)
	for i, v := range b.Cols {
		if i > 0 {
			dst = append(dst, sep)
		}
		switch f, from := &w.fields[i], len(dst); {
		case v.IsNull(row):
		case f.class == plainString:
			dst = csv.AppendString(dst, v.String(row), sep)
		default:
			if dst, err = f.appendText(dst, v, row); err != nil {
				return dst, err
			}
			if f.class == nested || f.class == timestamp { // these may need quotes
				end := len(dst)
				dst = csv.AppendString(dst, unsafe.String(unsafe.SliceData(dst[from:]), end-from), sep)
				dst = append(dst[:from], dst[end:]...)
			}
		}
	}
	if size := len(dst) - start; size == len(b.Cols)-1 && size > 0 && w.MarksNullRows {
		if i := slices.IndexFunc(w.fields, func(f field) bool { return f.class != plainString && f.class != nested && f.class != duration }); i >= 0 {
			dst = slices.Insert(dst, start+i, '"', '"')
		}
	}
	return dst, nil
}
