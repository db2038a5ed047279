package protobuf

import (
	"errors"
	"fmt"
	"math/big"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/runink/runink/connectors/kafka/bigdecimal"
	"github.com/runink/runink/internal/types"
)

const (
	dateType  = "google.type.Date"
	valueType = "google.protobuf.Value"
)

// isWrapper reports whether a well-known type stands for the value of its only field, as Int64Value and Struct do.
func isWrapper(m protoreflect.MessageDescriptor) bool {
	return m.Fields().Len() == 1 && (m.FullName().Parent() == "google.protobuf" || m.FullName() == "google.type.Decimal")
}

// textType is a well-known type whose JSON form is a string.
type textType struct {
	logical types.Type
	format  func(protoreflect.Message) (string, error)
	// parse returns the values of the fields, in the order of their numbers.
	parse func(text string) ([]any, error)
}

func get(m protoreflect.Message, number protoreflect.FieldNumber) protoreflect.Value {
	return m.Get(m.Descriptor().Fields().ByNumber(number))
}

var textTypes = map[protoreflect.FullName]textType{
	"google.protobuf.Timestamp": {
		logical: types.TimestampTZ,
		format: func(m protoreflect.Message) (string, error) {
			text, err := time.Unix(get(m, 1).Int(), get(m, 2).Int()).UTC().MarshalText()
			return string(text), err
		},
		parse: func(text string) ([]any, error) {
			t, err := time.Parse(time.RFC3339Nano, text)
			return []any{t.Unix(), int32(t.Nanosecond())}, err
		},
	},
	"google.protobuf.Duration": {
		logical: types.Interval,
		format: func(m protoreflect.Message) (string, error) {
			nanos := new(big.Int).Mul(big.NewInt(get(m, 1).Int()), big.NewInt(int64(time.Second)))
			if !nanos.Add(nanos, big.NewInt(get(m, 2).Int())).IsInt64() {
				return "", errors.New("the duration is longer than 292 years")
			}
			return time.Duration(nanos.Int64()).String(), nil
		},
		parse: func(text string) ([]any, error) {
			d, err := time.ParseDuration(text)
			return []any{int64(d / time.Second), int32(d % time.Second)}, err
		},
	},
	dateType: {
		logical: types.Date,
		format: func(m protoreflect.Message) (string, error) {
			return fmt.Sprintf("%04d-%02d-%02d", get(m, 1).Int(), get(m, 2).Int(), get(m, 3).Int()), nil
		},
		parse: func(text string) ([]any, error) {
			t, err := time.Parse(time.DateOnly, strings.TrimSuffix(text, "T00:00:00Z"))
			return []any{int32(t.Year()), int32(t.Month()), int32(t.Day())}, err
		},
	},
	"confluent.type.Decimal": {
		logical: types.Text, // each value has its own scale
		format: func(m protoreflect.Message) (string, error) {
			return bigdecimal.Format(get(m, 1).Bytes(), int(get(m, 3).Int()))
		},
		parse: func(text string) ([]any, error) {
			unscaled, scale, err := bigdecimal.Parse(text)
			return []any{unscaled, uint32(0), int32(scale)}, err
		},
	},
}
