package local

import (
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// ParseCell returns a cell of an Examples table as a vector of one row. It accepts the notation of contracts, such as the
// field's layout, and what a cast to the field's type accepts. It never rounds a number.
func ParseCell(f *plan.Field, cell string) (*vector.Vector, error) {
	v := &vector.Vector{Kind: vector.TypeOf(f.Type).Kind, N: []int64{0}}
	t := stored.TypeOf(f.Shape())
	switch {
	case t == types.JSON || t.IsNested():
		text, err := nestedCell(f, t, cell)
		v.SetString(0, text)
		return v, err
	case f.Type == "string":
		return v, setCell(t, v, cell)
	case t == types.Interval:
		t = types.Duration
	}
	value, err := rule.Value(f.Type, f.Layout, cell)
	if err == nil {
		v.SetValue(0, value)
	} else if setCell(t, v, cell) != nil {
		return nil, err
	}
	return v, nil
}

func setCell(t types.Type, v *vector.Vector, cell string) error {
	value, err := stored.Parse(t, cell)
	if err != nil {
		return err
	}
	return stored.Set(t, v, 0, value)
}

// nestedCell returns the JSON text that a source would give for a cell in the notation of JSON or SQL.
func nestedCell(f *plan.Field, t types.Type, cell string) (string, error) {
	value, err := t.Parse(cell)
	if t.IsNested() && json.Valid([]byte(cell)) {
		value, err = t.ParseJSON(cell, stored.Parse)
	}
	if err != nil {
		return "", err
	}
	text := t.AppendJSON(nil, value, stored.Format)
	if element, isList := plan.Element(f.Type); isList {
		if f.NullElements {
			element += jsonl.OrNull
		}
		return jsonl.NewScanner(nil).Parse(text, &sdk.Slab{}, element)
	}
	if f.AlwaysList && text[0] != '[' {
		return "[" + string(text) + "]", nil
	}
	return string(text), nil
}

// exampleRow builds a batch of one row from cells.
func exampleRow(p *plan.Plan, schema plan.Schema, cells map[string]*string) (*vector.Batch, error) {
	fields, err := records.NewSchema(schema.Fields, nil, false)
	if err != nil {
		return nil, err
	}
	d := fields.JSON(nil)
	d.Decode([]byte("{}"), 0, 1)
	row := &d.Rows
	for i, f := range schema.Fields {
		if f.Type == "string" && !f.Nullable {
			row.Cols[i].SetString(0, zeroText(stored.TypeOf(f.Shape())))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(cells)) {
		i := plan.FieldIndex(schema.Fields, name)
		if i < 0 {
			return nil, errs.E(errs.Invalid, "read example", "%s has no field %q", schema.Name, name)
		}
		if cells[name] == nil {
			continue
		}
		switch v, err := ParseCell(&schema.Fields[i], *cells[name]); {
		case err == nil:
			row.Cols[i] = v
		default:
			return nil, errs.E(errs.Invalid, "read example", "%s: %w", name, err)
		}
	}
	return row, nil
}

// zeroText returns the zero value of a type that is held as text.
func zeroText(t types.Type) string {
	switch t.Kind {
	case types.IntervalKind:
		return stored.Format(t, types.Span{})
	case types.UUIDKind:
		return stored.Format(t, [16]byte{})
	case types.EnumKind:
		for _, label := range t.Parts {
			return label.Name
		}
	}
	return ""
}

// printCells returns the first row of a batch as JSON values.
func printCells(fields []plan.Field, row *vector.Batch) (cells map[string]json.RawMessage, err error) {
	fields = slices.Clone(fields)
	for i := range fields {
		fields[i].NullElements = true // allows NaN and the infinities
	}
	line, err := records.NewWriter(fields).AppendJSON(nil, row, 0)
	if err == nil {
		err = json.Unmarshal(line, &cells)
	}
	return cells, err
}

// equalCells reports whether the first rows of two vectors hold equal values of a field's type.
func equalCells(f *plan.Field, a, b *vector.Vector) bool {
	if a == nil || a.IsNull(0) || b.IsNull(0) {
		return a != nil && a.IsNull(0) == b.IsNull(0)
	}
	t := stored.TypeOf(f.Shape())
	if t == types.JSON {
		x, errX := decodeJSON(a.String(0))
		y, errY := decodeJSON(b.String(0))
		return errX == nil && errY == nil && equalJSON(x, y)
	}
	x, errX := stored.Get(t, a, 0)
	y, errY := stored.Get(t, b, 0)
	return errX == nil && errY == nil && t.Compare(x, y) == 0
}

func decodeJSON(text string) (value any, err error) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	err = d.Decode(&value)
	return value, err
}

// equalJSON ignores the order of members and the spelling of numbers.
func equalJSON(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, equalJSON)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, equalJSON)
	case json.Number:
		b, _ := b.(json.Number)
		x, okX := new(big.Rat).SetString(string(a))
		y, okY := new(big.Rat).SetString(string(b))
		return okX && okY && x.Cmp(y) == 0
	}
	return a == b
}
