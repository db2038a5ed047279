package iceberg

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
)

// schema is one version of a table's columns. iceberg.Schema is not used for this, because it rounds the defaults of
// long columns to float64, and rejects a whole table if one column has an unknown type.
type schema struct {
	Type        string  `json:"type"`
	ID          int     `json:"schema-id"`
	Identifiers []int   `json:"identifier-field-ids,omitempty"`
	Fields      []field `json:"fields"`
}

// field is a column, or a part of a nested column.
type field struct {
	ID             int              `json:"id"`
	Name           string           `json:"name"`
	Required       bool             `json:"required"`
	Type           dataType         `json:"type"`
	Doc            string           `json:"doc,omitempty"`
	InitialDefault *json.RawMessage `json:"initial-default,omitempty"`
	WriteDefault   *json.RawMessage `json:"write-default,omitempty"`
}

type dataType struct {
	kind             string // the type's name without its parameters
	precision, scale int
	length           int
	fields           []field // a struct's members, a list's element, or a map's key and value
}

func (t *dataType) nested() bool { return t.kind == "struct" || t.kind == "list" || t.kind == "map" }

func (t *dataType) String() string {
	switch t.kind {
	case "decimal":
		return fmt.Sprintf("decimal(%d,%d)", t.precision, t.scale)
	case "fixed":
		return fmt.Sprintf("fixed[%d]", t.length)
	}
	return t.kind
}

func parseType(name string) (t dataType, err error) {
	switch name = strings.ReplaceAll(name, " ", ""); {
	case strings.HasPrefix(name, "decimal"):
		t.kind = "decimal"
		if _, err := fmt.Sscanf(name, "decimal(%d,%d)", &t.precision, &t.scale); err == nil && t.scale >= 0 && max(t.scale, 1) <= t.precision && t.precision <= 38 {
			return t, nil
		}
	case strings.HasPrefix(name, "fixed"):
		t.kind = "fixed"
		if _, err := fmt.Sscanf(name, "fixed[%d]", &t.length); err == nil && t.length > 0 {
			return t, nil
		}
	default:
		if t.kind = name; !t.nested() {
			return t, nil
		}
	}
	return t, fmt.Errorf("the type %s is invalid", name)
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *dataType) UnmarshalJSON(text []byte) (err error) {
	if name := ""; json.Unmarshal(text, &name) == nil {
		*t, err = parseType(name)
		return err
	}
	var n struct {
		Type                string
		Fields              []field
		Element, Key, Value dataType
		ElementID           int  `json:"element-id"`
		KeyID               int  `json:"key-id"`
		ValueID             int  `json:"value-id"`
		ElementRequired     bool `json:"element-required"`
		ValueRequired       bool `json:"value-required"`
	}
	if err := json.Unmarshal(text, &n); err != nil {
		return err
	}
	*t = dataType{kind: n.Type, fields: n.Fields}
	switch n.Type {
	case "struct":
	case "list":
		t.fields = []field{{ID: n.ElementID, Name: "element", Required: n.ElementRequired, Type: n.Element}}
	case "map":
		t.fields = []field{{ID: n.KeyID, Name: "key", Required: true, Type: n.Key}, {ID: n.ValueID, Name: "value", Required: n.ValueRequired, Type: n.Value}}
	default:
		return fmt.Errorf("the nested type %q is not supported", n.Type)
	}
	return nil
}

// object is a JSON object.
type object = map[string]any

// MarshalJSON implements json.Marshaler.
func (t *dataType) MarshalJSON() ([]byte, error) {
	switch f := t.fields; t.kind {
	case "struct":
		return json.Marshal(object{"type": t.kind, "fields": f})
	case "list":
		return json.Marshal(object{"type": t.kind, "element-id": f[0].ID, "element": &f[0].Type, "element-required": f[0].Required})
	case "map":
		return json.Marshal(object{"type": t.kind, "key-id": f[0].ID, "key": &f[0].Type, "value-id": f[1].ID, "value": &f[1].Type, "value-required": f[1].Required})
	}
	return json.Marshal(t.String())
}

// library converts the schema for iceberg-go.
func (s *schema) library() (*iceberg.Schema, error) {
	text, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	out := new(iceberg.Schema)
	return out, json.Unmarshal(text, out)
}

// defaultText returns a default value without its quotes, or nil for null.
func defaultText(value *json.RawMessage) *string {
	if value == nil {
		return nil
	}
	if text := ""; json.Unmarshal(*value, &text) == nil {
		return &text
	}
	return new(string(*value))
}

func indexOfName(fields []field, name string) int {
	return slices.IndexFunc(fields, func(f field) bool { return f.Name == name })
}

// leavesOf returns the scalar fields in the order of their Parquet columns.
func leavesOf(fields ...field) (leaves []field) {
	for _, f := range fields {
		if f.Type.nested() {
			leaves = append(leaves, leavesOf(f.Type.fields...)...)
		} else {
			leaves = append(leaves, f)
		}
	}
	return leaves
}

// selectScalar returns the column that contains a scalar field, reduced to the structs that lead to the field. Fields in
// lists and maps are not found. The result is optional at every level.
func selectScalar(fields []field, id int) (field, bool) {
	for _, f := range fields {
		f.Required = false
		if f.ID == id && !f.Type.nested() {
			return f, true
		}
		if member, ok := selectScalar(f.Type.fields, id); ok && f.Type.kind == "struct" {
			f.Type.fields = []field{member}
			return f, true
		}
	}
	return field{}, false
}

// withIDs returns a copy of fields that is numbered from *last+1, and advances *last.
func withIDs(fields []field, last *int) []field {
	fields = slices.Clone(fields)
	for i := range fields {
		*last++
		fields[i].ID = *last
	}
	for i := range fields {
		fields[i].Type.fields = withIDs(fields[i].Type.fields, last)
	}
	return fields
}
