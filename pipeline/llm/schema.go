package llm

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
)

// Schema returns the JSON Schema of an answer with the given fields. Properties keep the contract's order, because a
// model generates them in schema order. OpenAI's strict mode demands that every property be required, so a nullable
// field is required but may be null.
func Schema(fields []plan.Field) json.RawMessage {
	var properties, names []string
	for _, f := range fields {
		names = append(names, Quote(f.Name))
		properties = append(properties, Quote(f.Name)+":{"+strings.Join(schemaKeywords(f), ",")+"}")
	}
	return json.RawMessage(`{"type":"object","properties":{` + strings.Join(properties, ",") + `},"required":[` +
		strings.Join(names, ",") + `],"additionalProperties":false}`)
}

// Strict reports whether OpenAI's strict mode accepts the schema for these fields. Strict mode requires a type for
// every property, and a JSON column has none.
func Strict(fields []plan.Field) bool {
	return !slices.ContainsFunc(fields, func(f plan.Field) bool { return jsonType(f.Type) == "" })
}

// Quote returns s encoded as a JSON string.
func Quote(s string) string {
	text, _ := json.Marshal(s) // marshalling a string cannot fail
	return string(text)
}

func schemaKeywords(f plan.Field) (out []string) {
	typ := jsonType(f.Type)
	switch {
	case typ == "":
	case f.Nullable:
		out = append(out, `"type":["`+typ+`","null"]`)
	default:
		out = append(out, `"type":"`+typ+`"`)
	}
	if elem, ok := plan.Element(f.Type); ok {
		out = append(out, `"items":{"type":"`+jsonType(elem)+`"}`)
	}
	if doc := strings.TrimSpace(f.Doc + " " + formatHint(f) + membersHint(f)); doc != "" {
		out = append(out, `"description":`+Quote(doc))
	}
	number := typ == "integer" || typ == "number"
	// Pattern rules are left out of the schema, and are checked only when the answer is validated against the
	// contract. Servers use regular expression dialects other than RE2, and reject syntax that they do not support.
	for _, r := range f.Rules {
		switch {
		case r.Name == "enum" && (number || typ == "string"):
			var values []string
			for _, v := range r.Args {
				values = append(values, jsonLiteral(v, number))
			}
			if f.Nullable {
				values = append(values, "null")
			}
			out = append(out, `"enum":[`+strings.Join(values, ",")+`]`)
		case r.Name == "min" && number:
			out = append(out, `"minimum":`+jsonLiteral(r.Args[0], true))
		case r.Name == "max" && number:
			out = append(out, `"maximum":`+jsonLiteral(r.Args[0], true))
		}
	}
	return out
}

// membersHint tells the model the rules for the parts of a nested value, which its answer is checked against.
func membersHint(f plan.Field) string {
	for _, r := range f.Rules {
		if r.Name == member.RuleName {
			return " The value must match this description: " + strings.Join(r.Args, "")
		}
	}
	return ""
}

// jsonLiteral formats a rule argument as JSON. JSON does not support some of Go's number forms, such as .5.
func jsonLiteral(text string, number bool) string {
	v, err := strconv.ParseFloat(text, 64)
	switch {
	case !number || err != nil:
		return Quote(text)
	case json.Valid([]byte(text)):
		return text
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}

// jsonType returns the JSON Schema type for a column type, or "" if the column accepts any JSON value.
func jsonType(typ string) string {
	_, list := plan.Element(typ)
	_, decimal := plan.Scale(typ)
	switch {
	case list:
		return "array"
	case typ == "json":
		return ""
	case typ == "bool":
		return "boolean"
	case decimal || strings.HasPrefix(typ, "float"):
		return "number"
	case strings.HasPrefix(typ, "int") || strings.HasPrefix(typ, "uint"):
		return "integer"
	}
	return "string"
}

// formatHint returns a sentence that tells the model how to write a value for which JSON has no type.
func formatHint(f plan.Field) string {
	switch {
	case f.Type == "duration":
		return "A duration such as 1h30m."
	case f.Type == "time" && f.Layout != "":
		return "A time written like " + f.Layout + "."
	case f.Type == "time":
		return "A time in ISO 8601."
	}
	return ""
}
