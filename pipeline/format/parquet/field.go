package parquet

import (
	"slices"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
)

// field says how a field is written: as one column, or as one for each leaf of its lists, maps and structs.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md#nested-types
type field struct {
	framed
	shape  plan.Shape
	root   *twig
	leaves []leaf
	schema []pqformat.SchemaElement // its part of the file's schema
}

// twig is a part of the values of a field.
type twig struct {
	*plan.Shape
	of       []*twig
	from, to int // its leaves
	nullable bool
	there    byte // the level of definition from which it is not null
	goesOn   byte // of a list or a map: the level of repetition of each entry but the first
}

func fieldOf(f *plan.Field) field {
	out := field{framed: framedOf(f), shape: f.Shape()}
	// A column of JSON without missing values can still have the value null.
	out.shape.Nullable = f.Nullable || f.Type == "json" && len(out.shape.Of) > 0
	out.root = out.add(new(out.shape), []string{f.Name}, out.shape.Nullable, 0, 0)
	return out
}

func (f *field) isNested() bool { return len(f.root.of) > 0 }

// add appends a shape to the schema. path ends with its name, and the levels are those of what it stands in.
func (f *field) add(s *plan.Shape, path []string, nullable bool, defined, repeated byte) *twig {
	if nullable {
		defined++
	}
	t := &twig{Shape: s, from: len(f.leaves), nullable: nullable, there: defined, goesOn: repeated + 1}
	below := func(names ...string) []string { return slices.Concat(path, names) }
	head := pqformat.SchemaElement{Name: path[len(path)-1], RepetitionType: repetition(nullable), NumChildren: thrift.New[int32](1)}
	entries := pqformat.SchemaElement{RepetitionType: thrift.New(pqformat.Repeated), NumChildren: thrift.New(int32(len(s.Of)))}
	switch s.Type {
	case plan.List:
		head.ConvertedType, head.LogicalType.Value, entries.Name = thrift.New(deprecated.List), &pqformat.ListType{}, "list"
		f.schema = append(f.schema, head, entries)
		t.of = []*twig{f.add(&s.Of[0], below("list", "element"), true, defined+1, t.goesOn)}
	case plan.Map:
		head.ConvertedType, head.LogicalType.Value, entries.Name = thrift.New(deprecated.Map), &pqformat.MapType{}, "key_value"
		f.schema = append(f.schema, head, entries)
		key := f.add(&s.Of[0], below("key_value", "key"), false, defined+1, t.goesOn)
		t.of = []*twig{key, f.add(&s.Of[1], below("key_value", "value"), true, defined+1, t.goesOn)}
	case plan.Struct:
		head.NumChildren = entries.NumChildren
		f.schema = append(f.schema, head)
		for i := range s.Of {
			t.of = append(t.of, f.add(&s.Of[i], below(s.Of[i].Name), true, defined, repeated))
		}
	default:
		value := s.Field
		value.Name, value.Nullable = head.Name, nullable
		l := leaf{framed: framedOf(&value), storage: storageOf(&value), element: elementOf(&value), path: path, defined: defined, repeated: repeated}
		f.schema, f.leaves = append(f.schema, l.element), append(f.leaves, l)
	}
	t.to = len(f.leaves)
	return t
}

func fieldsOf(given []plan.Field) []field {
	fields := make([]field, len(given))
	for i := range given {
		fields[i] = fieldOf(&given[i])
	}
	return fields
}
