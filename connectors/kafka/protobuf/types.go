package protobuf

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/runink/runink/internal/types"
)

// scalarTypes maps the names of Protobuf's kinds to Runink's types. An enum is text, because it may gain values.
var scalarTypes = map[string]types.Type{
	"int32": types.Int(32), "sint32": types.Int(32), "sfixed32": types.Int(32), "uint32": types.Uint(32), "fixed32": types.Uint(32),
	"int64": types.Int64, "sint64": types.Int64, "sfixed64": types.Int64, "uint64": types.Uint(64), "fixed64": types.Uint(64),
	"bool": types.Boolean, "float": types.Float32, "double": types.Float64, "string": types.Text, "enum": types.Text, "bytes": types.Binary,
}

// A type grows exponentially if its messages refer to each other many times. The messages beyond these limits are JSON.
const (
	maxTypeDepth   = 6
	maxTypeMembers = 1000
)

// typeBuilder counts the members in the type of one column.
type typeBuilder struct{ members int }

func columnType(f protoreflect.FieldDescriptor) types.Type { return new(typeBuilder).fieldType(f, nil) }

// fieldType returns the type of a field. enclosing lists the messages around it.
func (b *typeBuilder) fieldType(f protoreflect.FieldDescriptor, enclosing []protoreflect.FullName) types.Type {
	if f.IsMap() {
		return types.Map(b.fieldType(f.MapKey(), enclosing), b.fieldType(f.MapValue(), enclosing))
	}
	t := scalarTypes[f.Kind().String()]
	if m := f.Message(); m != nil {
		t = b.typeOfMessage(m, enclosing)
	}
	if f.IsList() {
		return types.List(t)
	}
	return t
}

func (b *typeBuilder) typeOfMessage(m protoreflect.MessageDescriptor, enclosing []protoreflect.FullName) types.Type {
	name := m.FullName()
	if known, ok := textTypes[name]; ok {
		return known.logical
	}
	if name == valueType || m.Fields().Len() == 0 || slices.Contains(enclosing, name) || len(enclosing) == maxTypeDepth || b.members >= maxTypeMembers {
		return types.JSON
	}
	b.members += m.Fields().Len()
	members := make([]types.Member, m.Fields().Len())
	for i := range members {
		f := m.Fields().Get(i)
		members[i] = types.Member{Name: string(f.Name()), Type: b.fieldType(f, append(enclosing, name))}
	}
	if isWrapper(m) {
		return members[0].Type
	}
	return types.Struct(members...)
}
