package llm

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Schema returns the JSON Schema of an answer with these fields. Properties keep the contract's order, because a model
// writes them in that order. All are required, as OpenAI's strict mode demands; a nullable one may be null.
func Schema(fields []plan.Field) json.RawMessage {
	var properties, names []string
	for _, f := range fields {
		names = append(names, Quote(f.Name))
		properties = append(properties, Quote(f.Name)+":{"+strings.Join(keywords(f), ",")+"}")
	}
	return json.RawMessage(`{"type":"object","properties":{` + strings.Join(properties, ",") + `},"required":[` +
		strings.Join(names, ",") + `],"additionalProperties":false}`)
}

// Strict reports whether OpenAI's strict mode takes the schema of these fields. It wants a type for each, and a JSON column has none.
func Strict(fields []plan.Field) bool {
	return !slices.ContainsFunc(fields, func(f plan.Field) bool { return jsonType(f.Type) == "" })
}

// Quote returns a text as a JSON string.
func Quote(s string) string {
	text, _ := json.Marshal(s) // a string always has a JSON form
	return string(text)
}

func keywords(f plan.Field) (out []string) {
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
	if doc := strings.TrimSpace(f.Doc + " " + notation(f)); doc != "" {
		out = append(out, `"description":`+Quote(doc))
	}
	number := typ == "integer" || typ == "number"
	// Patterns are left to the contract: servers know other dialects than RE2, and refuse what they do not know.
	for _, r := range f.Rules {
		switch {
		case r.Name == "enum" && (number || typ == "string"):
			var values []string
			for _, v := range r.Args {
				values = append(values, literal(v, number))
			}
			if f.Nullable {
				values = append(values, "null")
			}
			out = append(out, `"enum":[`+strings.Join(values, ",")+`]`)
		case r.Name == "min" && number:
			out = append(out, `"minimum":`+literal(r.Args[0], true))
		case r.Name == "max" && number:
			out = append(out, `"maximum":`+literal(r.Args[0], true))
		}
	}
	return out
}

// literal writes an argument of a rule as JSON, which lacks some of Go's forms of numbers, such as .5.
func literal(text string, number bool) string {
	v, err := strconv.ParseFloat(text, 64)
	switch {
	case !number || err != nil:
		return Quote(text)
	case json.Valid([]byte(text)):
		return text
	}
	return strconv.FormatFloat(v, 'f', -1, 64)
}

// jsonType returns "" for a column that takes any JSON.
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

// notation tells the model how to write a value that JSON has no type for.
func notation(f plan.Field) string {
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
