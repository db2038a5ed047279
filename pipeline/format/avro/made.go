package avro

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// made is a field of a schema that is made here.
type made struct {
	Name    string          `json:"name"`
	Type    any             `json:"type"`
	Default json.RawMessage `json:"default,omitempty"`
}

func madeOf(f *plan.Field) made {
	m := made{Name: f.Name, Type: typeOf(f)}
	if f.Nullable { // readers with this schema also take rows that were written without the column
		m.Type, m.Default = []any{"null", m.Type}, json.RawMessage("null")
	}
	return m
}

// SchemaOf returns the schema of rows.
func SchemaOf(name string, fields []plan.Field) ([]byte, error) {
	members := make([]made, len(fields))
	for i := range fields {
		members[i] = madeOf(&fields[i])
	}
	return json.Marshal(struct {
		Type   string `json:"type"`
		Name   string `json:"name"`
		Fields []made `json:"fields"`
	}{"record", name, members})
}

// Evolved returns a schema of rows that keeps what it can of an older one: its name, and the fields that the rows fit or that
// have a default. References are as for NewMessage.
func Evolved(older string, fields []plan.Field, references ...string) ([]byte, error) {
	s, err := parse(older, references)
	if err != nil {
		return nil, err
	}
	r, ok := s.(*avro.RecordSchema)
	if !ok {
		return nil, errors.New("the schema has no records")
	}
	var record map[string]json.RawMessage
	var written []json.RawMessage
	if err := json.Unmarshal([]byte(older), &record); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(record["fields"], &written); err != nil {
		return nil, err
	}
	var members []any
	kept := map[string]bool{}
	for i, old := range r.Fields() {
		at := slices.IndexFunc(fields, func(f plan.Field) bool { return f.Name == old.Name() })
		if at < 0 && old.HasDefault() || at >= 0 && takesField(old.Type(), &fields[at]) == nil {
			members = append(members, written[i])
			kept[old.Name()] = true
		}
	}
	for i := range fields {
		if !kept[fields[i].Name] {
			members = append(members, madeOf(&fields[i]))
		}
	}
	if record["fields"], err = json.Marshal(members); err != nil {
		return nil, err
	}
	return json.Marshal(record)
}

// typeOf is the schema of a field, without its nulls.
func typeOf(f *plan.Field) any {
	form, stored := columns.FormOf(f.Type), columns.WithoutSeconds(f)
	unitNames := map[time.Duration]string{time.Millisecond: "millis", time.Microsecond: "micros", time.Nanosecond: "nanos"}
	logical := func(typ, name string) any { return map[string]any{"type": typ, "logicalType": name} }
	decimal := func(precision, scale int) any {
		return map[string]any{"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
	}
	switch form.Family {
	case "bool":
		return "boolean"
	case "int", "uint":
		switch {
		case form.Bits < 32 || form.Bits == 32 && form.Family == "int":
			return "int"
		case form.Bits == 64 && form.Family == "uint": // no integer of Avro has all
			return decimal(20, 0)
		}
		return "long"
	case "float":
		if form.Bits == 32 {
			return "float"
		}
		return "double"
	case "decimal":
		return decimal(f.Digits(), form.Scale)
	case "time":
		if columns.IsDate(f) {
			return logical("int", "date")
		}
		if stored.Zone == plan.Local {
			return logical("long", "local-timestamp-"+unitNames[stored.Unit])
		}
		return logical("long", "timestamp-"+unitNames[stored.Unit])
	case "duration":
		if isClock(stored) && stored.Unit == time.Millisecond {
			return logical("int", "time-millis")
		} else if isClock(stored) {
			return logical("long", "time-micros")
		}
	case "list":
		items := map[string]string{"int64": "long", "float64": "double", "bool": "boolean", "string": "string"}
		if f.NullElements {
			return map[string]any{"type": "array", "items": []string{"null", items[form.Elem]}}
		}
		return map[string]any{"type": "array", "items": items[form.Elem]}
	case "json":
		return logical("string", jsonType)
	}
	return "string" // also of a duration, for which Avro has no type
}

// isClock reports whether a duration is a time of day that Avro has a type for.
func isClock(s plan.Storage) bool { return s.IsClock() && s.Unit != time.Nanosecond }
