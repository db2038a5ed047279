package registry

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/runink/runink/internal/types"
)

func addJSON(t table) {
	t.add("to_json to_jsonb json_quote row_to_json array_to_json", takes(anyValue).returns(types.JSON, func(a *Args) (types.Value, error) {
		return a.json(0), nil
	}))
	t.add("row_to_json array_to_json", takes(anyValue, types.Boolean).returns(types.JSON, func(a *Args) (types.Value, error) {
		return a.json(0), nil // The second argument asks for line breaks, which a JSON value does not keep.
	}))
	t.add("json", takes(types.JSON).returns(types.JSON, firstArgument))
	t.add("json_extract", takes(types.JSON, types.Text).returns(types.JSON, extractJSON))
	t.add("json_exists", takes(types.JSON, types.Text).returns(types.Boolean, func(a *Args) (types.Value, error) {
		part, err := extractJSON(a)
		return part != nil, err
	}))
	t.add("#>", takes(types.JSON, types.List(types.Text)).returns(types.JSON, extractByKeys))
	t.add("json_valid", unary(func(text string) bool { return json.Valid([]byte(text)) }))
	t.add("json_array json_build_array jsonb_build_array", takes(anyValue).orMore().orNull().returns(types.JSON, buildArray))
	t.add("json_build_object jsonb_build_object", takes(anyValue).orMore().orNull().returns(types.JSON, buildObject))
	t.add("json_object", takes().returns(types.JSON, buildObject), takes(types.Text, anyValue).orMore().orNull().returns(types.JSON, buildObject))
	t.add("json_typeof jsonb_typeof", takes(types.JSON).returns(types.Text, jsonType))
}

func (a *Args) json(i int) string {
	return string(a.Params[i].AppendJSON(nil, a.Values[i], types.Type.Format))
}

func buildArray(a *Args) (types.Value, error) {
	var elements []string
	for i := range a.Values {
		elements = append(elements, a.json(i))
	}
	return "[" + strings.Join(elements, ",") + "]", nil
}

func buildObject(a *Args) (types.Value, error) {
	if len(a.Values)%2 != 0 {
		return nil, errors.New("a JSON object needs a value after each key")
	}
	var members []string
	for i := 0; i < len(a.Values); i += 2 {
		if a.Values[i] == nil {
			return nil, errors.New("a key of a JSON object is null")
		}
		key := types.Text.AppendJSON(nil, a.Params[i].Format(a.Values[i]), types.Type.Format)
		members = append(members, string(key)+":"+a.json(i+1))
	}
	return "{" + strings.Join(members, ",") + "}", nil
}

func jsonType(a *Args) (types.Value, error) {
	switch text := a.text(0); {
	case strings.HasPrefix(text, "{"):
		return "object", nil
	case strings.HasPrefix(text, "["):
		return "array", nil
	case strings.HasPrefix(text, `"`):
		return "string", nil
	case text == "true", text == "false":
		return "boolean", nil
	case text == "null":
		return "null", nil
	}
	return "number", nil
}
