package protobuf

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/runink/runink/connectors/coltype"
	"github.com/runink/runink/sdk/connector"
)

// Rows converts JSON rows to messages of one type.
type Rows struct {
	typ     protoreflect.MessageDescriptor
	indexes []byte
	layouts map[string]string // of the timestamp columns that are not in ISO 8601
}

// NewRows returns the Rows for the message with the given full name, or for the first message if name is empty. The
// message must have a field for each column.
func (s *Schema) NewRows(name string, columns []connector.Column) (*Rows, error) {
	typ, indexes := find(s.messages, name)
	if typ == nil {
		return nil, fmt.Errorf("the schema has no message %q", name)
	}
	if slices.Equal(indexes, []int{0}) {
		indexes = nil
	}
	r := &Rows{typ: typ, indexes: binary.AppendVarint(nil, int64(len(indexes))), layouts: map[string]string{}}
	for _, i := range indexes {
		r.indexes = binary.AppendVarint(r.indexes, int64(i))
	}
	for _, c := range columns {
		f, err := fieldOf(typ, c.Name)
		if err != nil {
			return nil, err
		}
		if c.Layout != "" && coltype.Basic(columnType(f)) == "time" {
			r.layouts[c.Name] = c.Layout
		}
	}
	return r, nil
}

func fieldOf(typ protoreflect.MessageDescriptor, name string) (protoreflect.FieldDescriptor, error) {
	if f := typ.Fields().ByName(protoreflect.Name(name)); f != nil {
		return f, nil
	}
	return nil, fmt.Errorf("message %s has no field %s", typ.FullName(), name)
}

// Append appends the message indexes and the message for a row.
func (r *Rows) Append(dst, row []byte) ([]byte, error) {
	var members map[string]any
	in := json.NewDecoder(bytes.NewReader(row))
	in.UseNumber()
	if err := in.Decode(&members); err != nil {
		return nil, err
	}
	for name, layout := range r.layouts {
		if members[name] == nil {
			continue
		}
		t, err := time.Parse(layout, fmt.Sprint(members[name]))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		members[name] = t.Format(time.RFC3339Nano)
	}
	m := dynamicpb.NewMessage(r.typ)
	if err := setFields(m, members); err != nil {
		return nil, err
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(append(dst, r.indexes...), m)
}

var errWrongType = errors.New("the value does not have the field's type")

func setFields(m protoreflect.Message, members map[string]any) error {
	for name, value := range members {
		f, err := fieldOf(m.Descriptor(), name)
		if err != nil {
			return err
		}
		if err := setField(m, f, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func setField(m protoreflect.Message, f protoreflect.FieldDescriptor, value any) error {
	members, isObject := value.(map[string]any)
	elements, isArray := value.([]any)
	switch oneof := f.ContainingOneof(); {
	case value == nil && (f.HasPresence() || f.IsList() || f.IsMap()):
	case value == nil:
		return errors.New("the field is not optional, so consumers would read a null as zero")
	case oneof != nil && m.WhichOneof(oneof) != nil:
		return fmt.Errorf("another field of oneof %s also has a value", oneof.Name())
	case f.IsMap() && !isObject, f.IsList() && !isArray:
		return errWrongType
	case f.IsMap():
		entries := m.Mutable(f).Map()
		for name, member := range members {
			key, keyErr := valueOf(f.MapKey(), f.MapKey().Default(), name)
			v, err := valueOf(f.MapValue(), entries.NewValue(), member)
			if err = errors.Join(keyErr, err); err != nil {
				return err
			}
			entries.Set(key.MapKey(), v)
		}
	case f.IsList():
		list := m.Mutable(f).List()
		for _, element := range elements {
			v, err := valueOf(f, list.NewElement(), element)
			if err != nil {
				return err
			}
			list.Append(v)
		}
	default:
		v, err := valueOf(f, m.NewField(f), value)
		if err != nil {
			return err
		}
		m.Set(f, v)
	}
	return nil
}

// valueOf converts a JSON value. empty is a new value of the required type.
func valueOf(f protoreflect.FieldDescriptor, empty protoreflect.Value, value any) (protoreflect.Value, error) {
	if f.Message() != nil {
		return empty, setMessage(empty.Message(), value)
	}
	switch value.(type) {
	case string, json.Number, bool:
		scalar, err := parseScalar(f, empty.Interface(), fmt.Sprint(value))
		return protoreflect.ValueOf(scalar), err
	}
	return empty, errWrongType
}

func parseScalar(f protoreflect.FieldDescriptor, empty any, text string) (any, error) {
	switch empty.(type) {
	case bool:
		return strconv.ParseBool(text)
	case int32:
		n, err := strconv.ParseInt(text, 10, 32)
		return int32(n), err
	case int64:
		return strconv.ParseInt(text, 10, 64)
	case uint32:
		n, err := strconv.ParseUint(text, 10, 32)
		return uint32(n), err
	case uint64:
		return strconv.ParseUint(text, 10, 64)
	case float32:
		x, err := strconv.ParseFloat(text, 32)
		return float32(x), err
	case float64:
		return strconv.ParseFloat(text, 64)
	case []byte:
		if digits, isHex := strings.CutPrefix(text, `\x`); isHex {
			return hex.DecodeString(digits)
		}
		return []byte(text), nil
	case protoreflect.EnumNumber:
		if known := f.Enum().Values().ByName(protoreflect.Name(text)); known != nil {
			return known.Number(), nil
		}
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return nil, fmt.Errorf("enum %s has no value %q", f.Enum().FullName(), text)
		}
		return protoreflect.EnumNumber(n), nil
	}
	return text, nil
}

func setMessage(m protoreflect.Message, value any) error {
	typ := m.Descriptor()
	members, isObject := value.(map[string]any)
	switch asText, isText := textTypes[typ.FullName()]; {
	case isText:
		values, err := asText.parse(fmt.Sprint(value))
		for i := 0; err == nil && i < len(values); i++ {
			m.Set(typ.Fields().ByNumber(protoreflect.FieldNumber(i+1)), protoreflect.ValueOf(values[i]))
		}
		return err
	case isWrapper(typ):
		return setField(m, typ.Fields().Get(0), value)
	case typ.FullName() == valueType:
		text, err := json.Marshal(value)
		if err != nil {
			return err
		}
		return protojson.Unmarshal(text, m.Interface())
	case !isObject:
		return errWrongType
	}
	return setFields(m, members)
}
