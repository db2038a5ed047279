package kafka

import (
	"encoding/json"

	"github.com/runink/runink/internal/plan"
	forms "github.com/runink/runink/pipeline/format/columns"
)

// jsonSchema returns a JSON Schema for the rows that a sink writes. It disallows additional properties, because a
// registry then treats adding a column as a compatible change.
func jsonSchema(title string, fields []plan.Field) ([]byte, error) {
	properties, required := map[string]any{}, []string{}
	for i := range fields {
		f := &fields[i]
		p := property(f)
		if !f.Nullable {
			required = append(required, f.Name)
		} else if len(p) > 0 { // null already matches the empty schema, and oneOf requires exactly one match
			p = map[string]any{"oneOf": []any{map[string]any{"type": "null"}, p}}
		}
		properties[f.Name] = p
	}
	return json.Marshal(map[string]any{
		"$schema": "http://json-schema.org/draft-07/schema#", "title": title, "type": "object",
		"properties": properties, "required": required, "additionalProperties": false,
	})
}

func property(f *plan.Field) map[string]any {
	form := forms.FormOf(f.Type)
	typed := func(name string) map[string]any { return map[string]any{"type": name} }
	switch form.Family {
	case "bool":
		return typed("boolean")
	case "int", "uint":
		return typed("integer")
	case "float", "decimal":
		return typed("number")
	case "json":
		return map[string]any{}
	case "list":
		items := map[string]string{"int64": "integer", "float64": "number", "bool": "boolean", "string": "string"}
		return map[string]any{"type": "array", "items": typed(items[form.Elem])}
	case "time":
		p := typed("string")
		if f.Layout == "" {
			p["format"] = "date-time"
		} else if forms.IsDate(f) {
			p["format"] = "date"
		}
		return p
	}
	return typed("string")
}
