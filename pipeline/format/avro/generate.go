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

// generatedField is a field of a schema that this package generates.
type generatedField struct {
	Name    string          `json:"name"`
	Type    any             `json:"type"`
	Default json.RawMessage `json:"default,omitempty"`
}

func generateField(f *plan.Field) generatedField {
	m := generatedField{Name: f.Name, Type: typeOf(f, "row_"+f.Name)}
	if f.Stored != "" {
		m.Type = typeOfShape(storable(f.Shape()), "row_"+f.Name)
	}
	if f.Nullable { // the default lets readers with this schema accept rows that were written without the column
		m.Type, m.Default = []any{"null", m.Type}, json.RawMessage("null")
	}
	return m
}

// SchemaOf returns a record schema with the given name for rows with these fields.
func SchemaOf(name string, fields []plan.Field) ([]byte, error) {
	members := make([]generatedField, len(fields))
	for i := range fields {
		members[i] = generateField(&fields[i])
	}
	return json.Marshal(struct {
		Type   string           `json:"type"`
		Name   string           `json:"name"`
		Fields []generatedField `json:"fields"`
	}{"record", name, members})
}

// EvolveSchema returns a schema for rows with these fields that preserves as much of oldSchema as possible. It keeps
// the schema's name and the fields that are compatible with the rows. A field that is missing from the rows is kept
// if it has a default. The references parameter has the same meaning as in NewMessage.
func EvolveSchema(oldSchema string, fields []plan.Field, references ...string) ([]byte, error) {
	s, err := parse(oldSchema, references)
	if err != nil {
		return nil, err
	}
	r, ok := s.(*avro.RecordSchema)
	if !ok {
		return nil, errors.New("the schema is not a record schema")
	}
	var record map[string]json.RawMessage
	var oldFields []json.RawMessage
	if err := json.Unmarshal([]byte(oldSchema), &record); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(record["fields"], &oldFields); err != nil {
		return nil, err
	}
	var members []any
	keptFields := map[string]bool{}
	for i, old := range r.Fields() {
		index := slices.IndexFunc(fields, func(f plan.Field) bool { return f.Name == old.Name() })
		if index < 0 && old.HasDefault() || index >= 0 && checkFieldCompatible(old.Type(), &fields[index]) == nil {
			members = append(members, oldFields[i])
			keptFields[old.Name()] = true
		}
	}
	for i := range fields {
		if !keptFields[fields[i].Name] {
			members = append(members, generateField(&fields[i]))
		}
	}
	if record["fields"], err = json.Marshal(members); err != nil {
		return nil, err
	}
	return json.Marshal(record)
}

// storable returns the nearest shape that Avro has. The keys of a map become strings, and a struct becomes JSON if a
// member's name is invalid.
func storable(s plan.Shape) plan.Shape {
	s.Of = slices.Clone(s.Of)
	for i, part := range s.Of {
		if s.Type == plan.Struct && !isValidName(part.Name) {
			return plan.Shape{Name: s.Name, Type: "json"}
		}
		s.Of[i] = storable(part)
	}
	if s.Type == plan.Map {
		s.Of[0].Field = plan.Field{Type: "string"}
	}
	return s
}

// typeOfShape is like typeOf, for a storable shape. Every part is nullable.
func typeOfShape(s plan.Shape, name string) any {
	switch s.Type {
	case plan.List:
		return map[string]any{"type": "array", "items": []any{"null", typeOfShape(s.Of[0], name)}}
	case plan.Map:
		return map[string]any{"type": "map", "values": []any{"null", typeOfShape(s.Of[1], name)}}
	case plan.Struct:
		var members []generatedField
		for _, m := range s.Of {
			members = append(members, generatedField{m.Name, []any{"null", typeOfShape(m, name+".of_"+m.Name)}, json.RawMessage("null")})
		}
		return map[string]any{"type": "record", "name": name, "fields": members}
	}
	return typeOf(&s.Field, name)
}

// typeOf returns the Avro type of a field, ignoring nullability. name is for a type that needs one.
func typeOf(f *plan.Field, name string) any {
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
		case form.Bits == 64 && form.Family == "uint": // no Avro integer type covers the full range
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
	case "string":
		switch {
		case f.Stored == plan.UUID:
			return logical("string", "uuid")
		case f.Stored == plan.Interval:
			return map[string]any{"type": "fixed", "logicalType": "duration", "name": name, "size": 12}
		case f.Stored != "" && !f.IsEnum():
			return "bytes"
		}
	case "json":
		return logical("string", jsonType)
	}
	return "string" // includes durations, for which Avro has no type
}

// isClock reports whether a duration is a time of day in a unit that Avro supports.
func isClock(s plan.Storage) bool { return s.IsClock() && s.Unit != time.Nanosecond }
