package configfile

import (
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"buf.build/gen/go/bufbuild/protovalidate/protocolbuffers/go/buf/validate"
	"buf.build/go/protovalidate"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/configuration"
	"github.com/runink/runink/internal/errs"
)

// schema is a JSON Schema, by keyword.
type schema map[string]any

const durationPattern = `^([0-9]+d|([0-9.]+(h|m|s|ms|us|µs|ns))+)$`

// schemaBuilder takes comments from the OpenAPI document, because compiled descriptors have none.
type schemaBuilder struct {
	Components struct {
		Schemas map[string]struct {
			Description string
			Properties  map[string]struct{ Description string }
		}
	}
	secretNames map[protoreflect.FullName]string // the form of the names in each secret field
}

// Schema returns the JSON Schema (draft 7) of a configuration file.
func Schema() ([]byte, error) {
	b := &schemaBuilder{secretNames: map[protoreflect.FullName]string{}}
	if err := json.Unmarshal(v1.OpenAPI(), b); err != nil {
		return nil, errs.Wrap("read the OpenAPI document", err)
	}
	for _, s := range configuration.Sections() {
		if f, pattern := s.SecretField(); f != nil {
			b.secretNames[f.FullName()] = pattern
		}
	}
	root, err := b.message((&v1.Configuration{}).ProtoReflect())
	if err != nil {
		return nil, err
	}
	root["$schema"] = "http://json-schema.org/draft-07/schema#"
	root["title"] = "Runink cluster configuration"
	data, err := json.MarshalIndent(root, "", "  ")
	return append(data, '\n'), errs.Wrap("write the schema", err)
}

// message describes the type of the empty message m.
func (b *schemaBuilder) message(m protoreflect.Message) (schema, error) {
	comments := b.Components.Schemas[string(m.Descriptor().Name())]
	properties := schema{}
	for _, f := range settingsOf(m.Descriptor()) {
		s, err := b.field(m, f)
		if err != nil {
			return nil, err
		}
		describe(s, comments.Properties[string(f.Name())].Description)
		if pattern := b.secretNames[f.FullName()]; pattern != "" {
			s["description"] = "The name of the secret, in the form " + pattern + "."
		}
		properties[string(f.Name())] = s
	}
	s := schema{"type": "object", "properties": properties, "additionalProperties": false}
	describe(s, comments.Description)
	return s, nil
}

func describe(s schema, comment string) {
	if comment != "" {
		s["description"] = strings.ReplaceAll(comment, "\n", " ")
	}
}

func (b *schemaBuilder) field(parent protoreflect.Message, f protoreflect.FieldDescriptor) (schema, error) {
	rules, _ := proto.GetExtension(f.Options(), validate.E_Field).(*validate.FieldRules)
	switch {
	case f.IsMap():
		s := withKeywords(schema{"type": "object"}, rules.GetMap())
		s["propertyNames"] = withKeywords(schema{}, rules.GetMap().GetKeys().GetString())
		s["additionalProperties"] = scalarSchema(f.MapValue(), rules.GetMap().GetValues())
		return s, nil
	case f.IsList():
		s := withKeywords(schema{"type": "array"}, rules.GetRepeated())
		if isHostList(f) {
			s["type"] = []string{"string", "array"}
		}
		if !isRecord(f) {
			s["items"] = scalarSchema(f, rules.GetRepeated().GetItems())
			return s, nil
		}
		record, err := b.listedRecord(parent.NewField(f).List().NewElement().Message())
		s["items"] = record
		return s, err
	case isRecord(f):
		return b.message(parent.NewField(f).Message())
	}
	return scalarSchema(f, rules), nil
}

// listedRecord also lists the required fields, which are those that have no valid default. A single record has none,
// because {} resets it.
func (b *schemaBuilder) listedRecord(m protoreflect.Message) (schema, error) {
	s, err := b.message(m)
	if err != nil {
		return nil, err
	}
	configuration.SetDefaults(m.Interface())
	err = protovalidate.Validate(m.Interface())
	invalid, ok := errors.AsType[*protovalidate.ValidationError](err)
	if !ok {
		return s, errs.Wrap("write the schema", err)
	}
	required := map[string]bool{}
	for _, v := range invalid.Violations {
		if v.FieldDescriptor != nil && configuration.IsSetting(v.FieldDescriptor) {
			required[string(v.FieldDescriptor.Name())] = true
		}
	}
	if len(required) > 0 {
		s["required"] = slices.Sorted(maps.Keys(required))
	}
	return s, nil
}

func scalarSchema(f protoreflect.FieldDescriptor, rules *validate.FieldRules) schema {
	switch f.Kind() {
	case protoreflect.StringKind:
		return withKeywords(schema{"type": "string"}, rules.GetString())
	case protoreflect.BoolKind:
		return schema{"type": "boolean"}
	case protoreflect.MessageKind:
		return schema{"type": []string{"integer", "string"}, "pattern": durationPattern}
	}
	s := withKeywords(schema{"type": "integer"}, rules.GetInt32(), rules.GetUint32(), rules.GetInt64())
	patterns := map[unit]string{seconds: durationPattern, size: `^(0|[0-9.]+([KMGT]i?|B))$`, instant: `^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ]`}
	if pattern := patterns[unitOf(f)]; pattern != "" {
		s["type"], s["pattern"] = []string{"integer", "string"}, pattern
	}
	if unitOf(f) == size { // Any other number needs a unit.
		s["maximum"] = 0
	}
	return s
}

// withKeywords adds the rules of buf.validate that JSON Schema can express. The cluster checks all of them.
func withKeywords(s schema, rules ...proto.Message) schema {
	keywords := map[protoreflect.Name]string{
		"gt": "exclusiveMinimum", "gte": "minimum", "lt": "exclusiveMaximum", "lte": "maximum",
		"min_len": "minLength", "max_len": "maxLength", "max_bytes": "maxLength", "pattern": "pattern",
		"min_items": "minItems", "max_items": "maxItems", "unique": "uniqueItems", "max_pairs": "maxProperties",
	}
	for _, r := range rules {
		for f, v := range r.ProtoReflect().Range {
			switch f.Name() {
			case "in":
				s["enum"] = listValues(v.List())
			case "not_in":
				s["not"] = schema{"enum": listValues(v.List())}
			case "prefix":
				s["allOf"] = []schema{{"pattern": "^" + regexp.QuoteMeta(v.String())}}
			default:
				if keyword := keywords[f.Name()]; keyword != "" {
					s[keyword] = v.Interface()
				}
			}
		}
	}
	return s
}

func listValues(list protoreflect.List) (values []any) {
	for i := range list.Len() {
		values = append(values, list.Get(i).Interface())
	}
	return values
}
