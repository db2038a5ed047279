package delta

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// schema is a table's schema. Each column has one element in FileNames, by which the log refers to it too.
type schema struct {
	connector.TableSchema
	partitions []*connector.Field
	mapped     bool // files use physical names
	lastID     int  // IDs that the table does not define are negative
}

// dataType is a type in the schema's JSON, where a primitive type is only a name.
type dataType struct {
	Type                            string
	Fields                          []structField
	ElementType, KeyType, ValueType *dataType
	SQLType                         *dataType // how a user-defined type is stored
}

type structField struct {
	Name     string
	Type     *dataType
	Nullable *bool
	Metadata struct {
		ID           *int         `json:"delta.columnMapping.id"`
		PhysicalName string       `json:"delta.columnMapping.physicalName"`
		TypeChanges  []typeChange `json:"delta.typeChanges"`
	}
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *dataType) UnmarshalJSON(data []byte) error {
	if data[0] == '"' {
		return json.Unmarshal(data, &t.Type)
	}
	type plain dataType
	return json.Unmarshal(data, (*plain)(t))
}

// typeNames holds the types that connector.Field names differently.
var typeNames = map[string]string{
	"integer": "int", "timestamp": "timestamptz", "timestamp_ntz": "timestamp", "void": "unknown", "array": "list", "decimal": "decimal(10,0)",
}

func parseSchema(m *metadata, p *protocol) (*schema, error) {
	if !strings.EqualFold(m.Format.Provider, "parquet") {
		return nil, errUnsupported("the file format %q", m.Format.Provider)
	}
	s := &schema{}
	switch mode := m.setting("delta.columnMapping.mode"); {
	case mode == "" || mode == "none" || !p.supportsColumnMapping():
	case mode == "name" || mode == "id":
		s.mapped, s.ByID = true, mode == "id"
	default:
		return nil, errUnsupported("the column mapping mode %q", mode)
	}
	var root dataType
	if err := json.Unmarshal([]byte(m.SchemaString), &root); err != nil {
		return nil, errCorrupt("its schema: %w", err)
	}
	if root.Type != "struct" {
		return nil, errCorrupt("its schema is not a struct")
	}
	row, err := s.convert(&root)
	if err != nil {
		return nil, err
	}
	s.Fields = row.Fields
	for _, name := range m.PartitionColumns {
		at := slices.IndexFunc(s.Fields, func(f connector.Field) bool { return strings.EqualFold(f.Name, name) })
		if at < 0 {
			return nil, errCorrupt("its schema lacks the partition column %q", name)
		}
		s.partitions = append(s.partitions, &s.Fields[at])
	}
	return s, nil
}

func (s *schema) convert(t *dataType) (connector.Field, error) {
	if t == nil {
		return connector.Field{}, errCorrupt("its schema lacks a type")
	}
	s.lastID--
	f := connector.Field{ID: s.lastID, Type: cmp.Or(typeNames[t.Type], t.Type)}
	var parts []*dataType
	switch name, _, _ := strings.Cut(t.Type, "("); name {
	case "udt":
		return s.convert(t.SQLType)
	case "char", "varchar":
		f.Type = "string"
	case "variant": // A reader without this type must expose the two parts of its encoding.
		f.Type = "struct"
		for _, name := range []string{"value", "metadata"} {
			s.lastID--
			f.Fields = append(f.Fields, connector.Field{ID: s.lastID, Name: name, FileNames: []string{name}, Type: "binary"})
		}
	case "array":
		parts = []*dataType{t.ElementType}
	case "map":
		parts = []*dataType{t.KeyType, t.ValueType}
	}
	for _, p := range parts {
		part, err := s.convert(p)
		if err != nil {
			return f, err
		}
		f.Fields = append(f.Fields, part)
	}
	for _, m := range t.Fields {
		member, err := s.convertMember(m)
		if err != nil {
			return f, err
		}
		f.Fields = append(f.Fields, member)
	}
	return f, nil
}

func (s *schema) convertMember(m structField) (connector.Field, error) {
	for _, change := range m.Metadata.TypeChanges {
		if !change.widens() {
			return connector.Field{}, errUnsupported("the type change of %q from %s to %s", m.Name, change.FromType, change.ToType)
		}
	}
	f, err := s.convert(m.Type)
	f.Name, f.FileNames, f.Required = m.Name, []string{m.Name}, m.Nullable != nil && !*m.Nullable
	if err != nil || !s.mapped {
		return f, err
	}
	if m.Metadata.PhysicalName == "" || m.Metadata.ID == nil {
		return f, errCorrupt("it uses column mapping, but %q lacks a physical name or an ID", m.Name)
	}
	f.FileNames[0] = m.Metadata.PhysicalName
	if s.ByID {
		f.ID = *m.Metadata.ID
	}
	return f, nil
}
