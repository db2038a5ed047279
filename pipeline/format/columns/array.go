package columns

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// Array is a column of rows that are being written, with its nested values taken apart as in Arrow. The parts of a
// struct have one slot for each slot of the struct.
type Array struct {
	plan.Shape
	Nulls  []byte   // not 0 for a null; may be nil
	Values *Values  // of a scalar
	Parts  []*Array // as in Shape.Of
	Starts []int    // the entries of list or map k are the slots [Starts[k], Starts[k+1]) of its parts

	form         Form
	fixed, extra []byte // the scalars as a frame column
}

// IsNull reports whether slot k is null.
func (a *Array) IsNull(k int) bool { return a.Nulls != nil && a.Nulls[k] != 0 }

// Packer is like AppendStored, for the strings of one format.
type Packer func(dst, text []byte, f *plan.Field) ([]byte, error)

// IsHeldAsText reports whether a field has another type in files than the text or JSON that holds its values.
func IsHeldAsText(f *plan.Field) bool { return f.Stored != "" && FormOf(f.Type).Width() == 0 }

// AsHeld returns the fields without the types for which IsHeldAsText.
func AsHeld(fields []plan.Field) []plan.Field {
	fields = slices.Clone(fields)
	for i := range fields {
		if IsHeldAsText(&fields[i]) {
			fields[i].Stored = ""
		}
	}
	return fields
}

// DecodeArray decodes the next column of c. It fails if a value does not have the field's shape.
func DecodeArray(c *frame.Cols, f *plan.Field, pack Packer) (*Array, error) {
	v, nulls, err := DecodeFrameColumn(c, f)
	if err != nil {
		return nil, err
	}
	return arrayOf(f, v, nulls, pack)
}

func arrayOf(f *plan.Field, v *Values, nulls []byte, pack Packer) (*Array, error) {
	a := newArray(f.Shape())
	if a.Parts == nil {
		a.Values, a.Nulls = v, nulls
		return a, a.pack(pack)
	}
	for k := range len(v.Offsets) - 1 {
		value := bytes.TrimSpace(v.Text(int32(k)))
		if nulls != nil && nulls[k] != 0 {
			value = nil
		} else if len(value) == 0 && f.Type != "json" { // A Go step left the list unset.
			value = []byte("[]")
		}
		if err := a.add(value); err != nil {
			return nil, ShapeError(a.Shape, err)
		}
		if a.IsNull(k) && !f.Nullable {
			return nil, ShapeError(a.Shape, errors.New("unexpected null"))
		}
	}
	return a, a.finish(pack)
}

func newArray(s plan.Shape) *Array {
	a := &Array{Shape: s, form: FormOf(s.Type), Starts: []int{0}}
	for _, part := range s.Of {
		a.Parts = append(a.Parts, newArray(part))
	}
	return a
}

// add appends a JSON value. An empty one is null.
func (a *Array) add(value []byte) (err error) {
	a.Nulls = append(a.Nulls, 0)
	if len(value) == 0 || string(value) == "null" {
		a.Nulls[len(a.Nulls)-1] = 1
		value = nil
	}
	switch {
	case a.Type == plan.Struct:
		return a.addMembers(value)
	case a.Parts != nil:
		return a.addEntries(value)
	case value == nil:
		a.fixed = append(a.fixed, make([]byte, cmp.Or(a.form.Width(), 4))...)
		a.extra = append(a.extra, make([]byte, a.form.ExtraWidth())...)
		return nil
	}
	a.fixed, a.extra, err = AppendScalar(a.fixed, a.extra, &a.form, a.Layout, value)
	return err
}

func (a *Array) addEntries(value []byte) (err error) {
	element := func(value []byte) bool {
		err = a.Parts[len(a.Parts)-1].add(value)
		return err == nil
	}
	entry := func(key, value []byte) bool {
		err = a.Parts[0].add(key)
		return err == nil && element(value)
	}
	if value != nil && (a.Type == plan.List && !rawjson.Elements(value, element) || a.Type == plan.Map && !rawjson.Members(value, entry)) {
		return cmp.Or(err, ErrTypeMismatch)
	}
	a.Starts = append(a.Starts, len(a.Parts[0].Nulls))
	return err
}

// addMembers treats a missing member as null.
func (a *Array) addMembers(value []byte) (err error) {
	next := 0
	member := func(key, value []byte) bool {
		name, keyErr := Unquote(key)
		if next == len(a.Parts) || a.Parts[next].Name != string(name) {
			next = slices.IndexFunc(a.Parts, func(p *Array) bool { return p.Name == string(name) })
		}
		if keyErr != nil || next < 0 || len(a.Parts[next].Nulls) == len(a.Nulls) {
			err = fmt.Errorf("unexpected member %s", key)
			return false
		}
		err = a.Parts[next].add(value)
		next++
		return err == nil
	}
	if value != nil && !rawjson.Members(value, member) {
		return cmp.Or(err, ErrTypeMismatch)
	}
	for _, p := range a.Parts {
		if err == nil && len(p.Nulls) < len(a.Nulls) {
			err = p.add(nil)
		}
	}
	return err
}

// finish checks and decodes the scalars that add has collected.
func (a *Array) finish(pack Packer) error {
	for _, p := range a.Parts {
		if err := p.finish(pack); err != nil {
			return err
		}
	}
	if a.Parts != nil {
		return nil
	}
	body := append(a.fixed, a.extra...)
	failures, err := CheckRows(body, len(a.Nulls), []plan.Field{a.Field})
	if err := cmp.Or(err, cmp.Or(failures...)); err != nil {
		return err
	}
	if a.Values, _, err = DecodeFrameColumn(frame.NewCols(body, uint32(len(a.Nulls))), &a.Field); err != nil {
		return err
	}
	return a.pack(pack)
}

// pack replaces the strings of a scalar with the bytes that the format stores.
func (a *Array) pack(pack Packer) (err error) {
	if !IsHeldAsText(&a.Field) {
		return nil
	}
	texts := a.Values
	a.Values = &Values{}
	for k := range len(texts.Offsets) - 1 {
		if !a.IsNull(k) {
			if a.Values.Data, err = pack(a.Values.Data, texts.Text(int32(k)), &a.Field); err != nil {
				return err
			}
		}
		a.Values.AppendText()
	}
	return nil
}

// CheckArrays is like CheckRows, and also finds the rows at which DecodeArray would fail.
func CheckArrays(body []byte, rows int, fields []plan.Field, pack Packer) ([]error, error) {
	failures, err := CheckRows(body, rows, fields)
	if err != nil || !slices.ContainsFunc(fields, func(f plan.Field) bool { return IsHeldAsText(&f) }) {
		return failures, err
	}
	c := frame.NewCols(body, uint32(rows))
	for _, f := range fields {
		v, nulls, err := DecodeFrameColumn(c, &f)
		if err != nil {
			return nil, err
		}
		if !IsHeldAsText(&f) {
			continue
		}
		if failures == nil { // All JSON is valid, so try the whole column at once.
			if _, err := arrayOf(&f, v, nulls, pack); err == nil {
				continue
			}
			failures = make([]error, rows)
		}
		for k := range rows {
			if failures[k] != nil || nulls != nil && nulls[k] != 0 {
				continue
			}
			if _, err := arrayOf(&f, &Values{Data: v.Data, Offsets: v.Offsets[k : k+2]}, nil, pack); err != nil {
				failures[k] = &sdk.RowError{Field: f.Name, Err: err}
			}
		}
	}
	return failures, nil
}
