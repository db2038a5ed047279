package synth

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/transform"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/sdk/frame"
)

func isCSV(f *format.Def) bool { return f.Name == csv.Def.Name || f.Name == csv.Tabs.Name }

func isJSON(f *format.Def) bool { return f.Name == jsonl.Def.Name || f.Name == jsonl.Array.Name }

// Write writes rows as a file in the Generator's format. It stops at the first error that rows yields.
func (m *Generator) Write(w io.Writer, rows iter.Seq2[Row, error]) error {
	if m.format.Columns != nil {
		return m.writeColumns(w, rows)
	}
	encoded := transform.NewWriter(w, plaintext.Encoder(m.readOptions.Encoding))
	if err := m.writeText(encoded, rows); err != nil {
		return err
	}
	return errs.Wrap(op, encoded.Close())
}

func (m *Generator) writeText(w io.Writer, rows iter.Seq2[Row, error]) error {
	out, line := bufio.NewWriter(w), m.appendJSON
	var before, between, after []byte
	switch {
	case isCSV(m.format):
		line = m.appendCSV
		if !m.readOptions.NoHeader {
			var names []string
			for _, c := range m.columns {
				names = append(names, c.Name)
			}
			before = csv.AppendHeader(nil, names, m.delimiter())
		}
	case m.format.Name == jsonl.Array.Name:
		before, between, after = []byte("[\n"), []byte(","), []byte("]\n")
	}
	for row, err := range rows {
		if err != nil {
			return err
		}
		if _, err := out.Write(append(line(append(out.AvailableBuffer(), before...), row), '\n')); err != nil {
			return errs.Wrap(op, err)
		}
		before = between
	}
	if slices.Equal(before, between) {
		before = nil // at least one row was written
	}
	_, err := out.Write(slices.Concat(before, after))
	return errs.Wrap(op, cmp.Or(err, out.Flush()))
}

func (m *Generator) delimiter() byte {
	return cmp.Or(m.readOptions.Delimiter, m.format.Delimiter, ",")[0]
}

func (m *Generator) appendCSV(dst []byte, row Row) []byte {
	point := cmp.Or(m.readOptions.Decimal, ".")
	if m.readOptions.Thousands == "." {
		point = ","
	}
	for i, cell := range row {
		if i > 0 {
			dst = append(dst, m.delimiter())
		}
		if cell == nil {
			continue
		}
		text := *cell
		if s := m.columns[i].scale; s != nil && (s.form.Family == "float" || s.form.Family == "decimal") {
			text = strings.Replace(text, ".", point, 1)
		}
		dst = csv.AppendString(dst, text, m.delimiter())
	}
	return dst
}

func (m *Generator) appendJSON(dst []byte, row Row) []byte {
	dst = append(dst, '{')
	for i, cell := range row {
		if i > 0 {
			dst = append(dst, ',')
		}
		c := m.columns[i]
		dst = append(rawjson.AppendString(dst, c.Name), ':')
		switch {
		case cell == nil:
			dst = append(dst, "null"...)
		case c.Type == "string" || c.Type == "duration" || c.Type == "time" && c.Epoch == "" || *cell == c.invalidValue():
			dst = rawjson.AppendString(dst, *cell)
		default:
			dst = append(dst, *cell...)
		}
	}
	return append(dst, '}')
}

// writeColumns writes a columnar file. Every column is nullable, so that a row can omit any value.
func (m *Generator) writeColumns(w io.Writer, rows iter.Seq2[Row, error]) error {
	var fields []plan.Field
	for _, c := range m.columns {
		if m.format.IsValidName != nil && !m.format.IsValidName(c.Name) {
			return errs.E(errs.Invalid, op, "a %s file cannot have a column named %q", m.format.Name, c.Name).WithHint("add --format jsonl")
		}
		f := *c.Field
		f.Nullable = true
		fields = append(fields, f)
	}
	out, err := m.format.Columns.Create(w, fields)
	if err != nil {
		return err
	}
	var body []byte
	for row, err := range rows {
		body = body[:0]
		for i := 0; i < len(row) && err == nil; i++ {
			body, err = appendCell(body, &fields[i], row[i])
		}
		if err != nil {
			return err
		}
		if bad, err := m.format.Columns.CheckRows(body, 1, fields); err != nil || bad != nil {
			return errs.E(errs.Invalid, op, "%w", errors.Join(append(bad, err)...)).WithHint("add --format jsonl")
		}
		if err := out.Write(body, 1); err != nil {
			return err
		}
	}
	return out.Close()
}

// appendCell appends one cell in the encoding of package frame.
func appendCell(dst []byte, f *plan.Field, cell *string) ([]byte, error) {
	dst = frame.AppendBool(dst, cell == nil)
	form := columns.FormOf(f.Type)
	if cell == nil {
		return append(dst, make([]byte, cmp.Or(form.Width(), 4)+form.ExtraWidth())...), nil
	}
	if form.Family == "time" {
		t, err := timeOf(f, *cell)
		return frame.AppendU32(frame.AppendU64(dst, frame.SecOf(t)), frame.NsecOf(t)), err
	}
	value, err := rule.Value(f.Type, "", *cell)
	var n uint64
	switch v := value.(type) {
	case string:
		return append(frame.AppendU32(dst, uint32(len(v))), v...), nil
	case bool:
		return frame.AppendBool(dst, v), nil
	case plan.Wide:
		return frame.AppendU64(frame.AppendU64(dst, uint64(v.Low)), uint64(v.High)), nil
	case int64:
		n = uint64(v)
	case uint64:
		n = v
	case time.Duration:
		n = uint64(v)
	case float64:
		n = math.Float64bits(v)
		if form.Bits == 32 {
			n = uint64(math.Float32bits(float32(v)))
		}
	default:
		return dst, errs.E(errs.Internal, op, "column %q has a value of type %T: %w", f.Name, v, err)
	}
	return binary.LittleEndian.AppendUint64(dst, n)[:len(dst)+form.Width()], nil
}
