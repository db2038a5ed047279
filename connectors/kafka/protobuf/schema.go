// Package protobuf converts between JSON rows and Protobuf messages whose schemas come from a schema registry.
//
// It does not use Protobuf's JSON mapping, which renames fields, omits zeros and quotes 64-bit integers. Values have
// the text forms of the pipeline's column types instead.
package protobuf

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// Schema is a compiled .proto file.
type Schema struct{ messages []messageType }

// messageType is a message that the file declares. Message indexes count only these, and not the entry types that the
// compiler generates for maps.
type messageType struct {
	protoreflect.MessageDescriptor
	nested []messageType
}

// Compile compiles a schema. imports holds the text of the files that it refers to, directly or not, by path.
func Compile(ctx context.Context, text string, imports map[string]string) (*Schema, error) {
	const rootPath = "(schema)"
	root, err := parse(rootPath, text)
	if err != nil {
		return nil, err
	}
	resolve := func(path string) (found protocompile.SearchResult, err error) {
		if path == rootPath {
			found.ParseResult = parser.Clone(root)
		} else if text, ok := imports[path]; ok && !strings.HasPrefix(path, "google/protobuf/") {
			found.ParseResult, err = parse(path, text)
		} else if text, ok := builtIn[path]; ok {
			found.ParseResult, err = parse(path, `syntax = "proto3"; `+text)
		} else {
			err = fmt.Errorf("import %s: %w", path, fs.ErrNotExist)
		}
		return found, err
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(resolve))}
	files, err := compiler.Compile(ctx, rootPath)
	if err != nil {
		return nil, err
	}
	return &Schema{declared(root.FileDescriptorProto().MessageType, files[0].Messages())}, nil
}

// parse parses a file without validating it. Registries print a map as a message with "option map_entry = true",
// which protoc would reject.
func parse(path, text string) (parser.Result, error) {
	errs := reporter.NewHandler(nil)
	file, err := parser.Parse(path, strings.NewReader(text), errs)
	if err != nil {
		return nil, err
	}
	return parser.ResultFromAST(file, false, errs)
}

func declared(parsed []*descriptorpb.DescriptorProto, linked protoreflect.MessageDescriptors) (types []messageType) {
	for i, m := range parsed {
		if !m.GetOptions().GetMapEntry() { // An explicit option is not interpreted yet, so only generated types have it.
			types = append(types, messageType{linked.Get(i), declared(m.NestedType, linked.Get(i).Messages())})
		}
	}
	return types
}

var errIndexes = errors.New("its message indexes do not name a message of the schema")

// cutIndexes returns the type that the message indexes at the start of b select, and the remaining bytes. The indexes
// and their count are zigzag varints. A count of zero stands for the first message.
func (s *Schema) cutIndexes(b []byte) (protoreflect.MessageDescriptor, []byte, error) {
	count, n := binary.Varint(b)
	if n <= 0 || count < 0 || len(s.messages) == 0 {
		return nil, nil, errIndexes
	}
	b = b[n:]
	found, candidates := s.messages[0], s.messages
	for range count {
		i, n := binary.Varint(b)
		if n <= 0 || i < 0 || i >= int64(len(candidates)) {
			return nil, nil, errIndexes
		}
		found, candidates, b = candidates[i], candidates[i].nested, b[n:]
	}
	return found.MessageDescriptor, b, nil
}

// find returns the message with the given full name, or the first message if name is empty, and its indexes.
func find(types []messageType, name string) (protoreflect.MessageDescriptor, []int) {
	for i, t := range types {
		if name == "" || string(t.FullName()) == name {
			return t.MessageDescriptor, []int{i}
		}
		if found, indexes := find(t.nested, name); found != nil {
			return found, slices.Insert(indexes, 0, i)
		}
	}
	return nil, nil
}

// builtIn declares the files that schemas may import without a reference, in addition to google/protobuf.
var builtIn = map[string]string{
	"confluent/meta.proto": `package confluent; import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
	"confluent/type/decimal.proto": `package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
	"google/type/date.proto":       `package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }`,
	"google/type/decimal.proto":    `package google.type; message Decimal { string value = 1; }`,
	"google/type/latlng.proto":     `package google.type; message LatLng { double latitude = 1; double longitude = 2; }`,
	"google/type/money.proto":      `package google.type; message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }`,
	"google/type/timeofday.proto":  `package google.type; message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }`,
}
