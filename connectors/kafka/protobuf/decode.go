package protobuf

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/runink/runink/connectors/coltype"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

// maxDepth limits the nesting of a message.
const maxDepth = 100

// AppendJSON decodes b, which holds message indexes and a message, and appends the message to dst as a JSON object.
// Equal messages give equal text.
func (s *Schema) AppendJSON(dst, b []byte) ([]byte, error) {
	typ, b, err := s.cutIndexes(b)
	if err != nil {
		return dst, err
	}
	m := dynamicpb.NewMessage(typ)
	if err := unmarshal(b, m); err != nil {
		return dst, err
	}
	p := printer{out: dst}
	p.object(m)
	return p.out, p.err
}

// unmarshal turns a panic of the library into an error, so that one damaged record cannot stop a stream. The library
// panics if a map entry repeats its key with another wire type.
func unmarshal(b []byte, m proto.Message) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("malformed message: %v", cause)
		}
	}()
	return proto.UnmarshalOptions{RecursionLimit: maxDepth}.Unmarshal(b, m)
}

// Columns returns the columns of the message in b, or nil if its indexes are invalid.
func (s *Schema) Columns(b []byte) (all []connector.Column) {
	typ, _, err := s.cutIndexes(b)
	for i := 0; err == nil && i < typ.Fields().Len(); i++ {
		f := typ.Fields().Get(i)
		t := columnType(f)
		c := coltype.Column(string(f.Name()), t) // nullable, because another version may lack the field
		if t == types.Interval {                 // A duration keeps the nanoseconds.
			c.Type = "duration"
			c.Declared = ""
		}
		all = append(all, c)
	}
	return all
}

// printer writes values as JSON, and remembers an error.
type printer struct {
	out []byte
	err error
}

// each writes n items between a pair of brackets.
func (p *printer) each(brackets string, n int, item func(i int)) {
	p.out = append(p.out, brackets[0])
	for i := range n {
		if i > 0 {
			p.out = append(p.out, ',')
		}
		item(i)
	}
	p.out = append(p.out, brackets[1])
}

func (p *printer) text(s string) { p.out = rawjson.AppendString(p.out, s) }

func (p *printer) name(s string) { p.out = append(rawjson.AppendString(p.out, s), ':') }

func (p *printer) null() { p.out = append(p.out, "null"...) }

func (p *printer) object(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	p.each("{}", fields.Len(), func(i int) {
		p.name(string(fields.Get(i).Name()))
		p.field(m, fields.Get(i))
	})
}

func (p *printer) field(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	switch v := m.Get(f); {
	case f.IsMap():
		var keys []protoreflect.MapKey
		for key := range v.Map().Range {
			keys = append(keys, key)
		}
		slices.SortFunc(keys, func(a, b protoreflect.MapKey) int { return strings.Compare(a.String(), b.String()) })
		p.each("{}", len(keys), func(i int) {
			p.name(keys[i].String())
			p.value(f.MapValue(), v.Map().Get(keys[i]))
		})
	case f.IsList():
		p.each("[]", v.List().Len(), func(i int) { p.value(f, v.List().Get(i)) })
	case f.HasPresence() && !m.Has(f) && (!f.HasDefault() || f.ContainingOneof() != nil):
		p.null()
	default:
		p.value(f, v)
	}
}

func (p *printer) value(f protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch x := v.Interface().(type) {
	case string:
		p.text(x)
	case []byte:
		p.text(string(columns.AppendHex(nil, x)))
	case float32:
		p.float(float64(x), 32)
	case float64:
		p.float(x, 64)
	case protoreflect.EnumNumber:
		if known := f.Enum().Values().ByNumber(x); known != nil {
			p.text(string(known.Name()))
		} else {
			p.text(strconv.Itoa(int(x)))
		}
	case protoreflect.Message:
		p.message(x)
	default:
		p.out = fmt.Append(p.out, x)
	}
}

func (p *printer) float(x float64, bits int) {
	if word := text.NonFinite(x); word != "" {
		p.text(word)
	} else {
		p.out = strconv.AppendFloat(p.out, x, 'g', -1, bits)
	}
}

func (p *printer) message(m protoreflect.Message) {
	typ := m.Descriptor()
	switch asText, isText := textTypes[typ.FullName()]; {
	case isText:
		formatted, err := asText.format(m)
		if err != nil {
			p.err = fmt.Errorf("%s: %w", typ.FullName(), err)
		}
		p.text(formatted)
	case isWrapper(typ):
		p.field(m, typ.Fields().Get(0))
	case typ.FullName() != valueType:
		p.object(m)
	default:
		if f := m.WhichOneof(typ.Oneofs().Get(0)); f != nil && f.Enum() == nil {
			p.field(m, f)
		} else {
			p.null()
		}
	}
}
