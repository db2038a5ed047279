package paths

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// DuckDB parses JSON numbers as floats, so this package converts JSON itself.

// toJSON prints a value that contains no map.
func toJSON(t *dataType, v *value) string {
	if v == nil {
		return "null"
	}
	var parts []string
	for i, part := range v.Parts {
		parts = append(parts, toJSON(t.part(i), part))
	}
	text := cmp.Or(v.spelling, v.Text)
	switch {
	case t.is("list"):
		return "[" + strings.Join(parts, ",") + "]"
	case t.is("struct"):
		for i, field := range t.Fields {
			parts[i] = strconv.Quote(field) + ":" + parts[i]
		}
		return "{" + strings.Join(parts, ",") + "}"
	case t.is("integer", "float", "decimal", "boolean", "json") && json.Valid([]byte(text)):
		return text
	}
	return strconv.Quote(text)
}

func fromJSON(t *dataType, raw json.RawMessage) (*value, error) {
	switch {
	case len(raw) == 0 || string(raw) == "null":
		return nil, nil
	case t.is("list"):
		return listFromJSON(t, raw)
	case t.nested():
		return objectFromJSON(t, raw)
	case t.is("json", "boolean") || t.is("integer", "float", "decimal") && raw[0] != '"':
		return &value{Text: string(raw)}, nil
	}
	v := &value{}
	return v, json.Unmarshal(raw, &v.Text)
}

func listFromJSON(t *dataType, raw json.RawMessage) (*value, error) {
	var elements []json.RawMessage
	if err := json.Unmarshal(raw, &elements); err != nil {
		return nil, err
	}
	list := compound()
	for _, e := range elements {
		v, err := fromJSON(t.part(0), e)
		if err != nil {
			return nil, err
		}
		list.Parts = append(list.Parts, v)
	}
	return list, nil
}

// objectFromJSON reads a struct, or a map in the order of its entries.
func objectFromJSON(t *dataType, raw json.RawMessage) (*value, error) {
	if raw[0] != '{' {
		return nil, fmt.Errorf("%s is not an object", raw)
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	if _, err := decoder.Token(); err != nil {
		return nil, err
	}
	object := &value{Parts: make([]*value, len(t.Fields))}
	for decoder.More() {
		token, err := decoder.Token()
		if err != nil {
			return nil, err
		}
		key := fmt.Sprint(token)
		var member json.RawMessage
		if err := decoder.Decode(&member); err != nil {
			return nil, err
		}
		switch i := slices.Index(t.Fields, key); {
		case i >= 0:
			object.Parts[i], err = fromJSON(t.part(i), member)
		case t.is("map"):
			var v *value
			v, err = fromJSON(t.part(0).part(1), member)
			object.Parts = append(object.Parts, compound(&value{Text: key}, v))
		default:
			err = fmt.Errorf("%s has no member %q", t.SQL, key)
		}
		if err != nil {
			return nil, err
		}
	}
	return object, nil
}

// tableFromJSON reads an array of rows.
func tableFromJSON(t *dataType, array []byte) (table, error) {
	var records []struct {
		ID int
		V  json.RawMessage
	}
	if err := json.Unmarshal(array, &records); err != nil {
		return table{}, err
	}
	result := table{Type: t}
	for _, r := range records {
		v, err := fromJSON(t, r.V)
		if err != nil {
			return table{}, fmt.Errorf("%s: %w", r.V, err)
		}
		result.Rows = append(result.Rows, row{r.ID, v})
	}
	return result, nil
}
