package avro

import (
	"fmt"
	"strings"
	"time"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// node decodes the values of one schema.
type node struct {
	columns.Kind // the column type; Type is empty for the null schema
	// Exactly one of these is set. value appends a scalar value to v. nested appends a nested value to dst as JSON.
	// branches holds the branches of a union, one of which may be null.
	value    func(in *input, v *columns.Values)
	nested   func(in *input, dst []byte) ([]byte, byte)
	branches []*node

	parts  []*node // as in plan.Shape.Of
	isUUID bool    // for a string
}

// nullable reports whether the schema is null or a union that includes null.
func (n *node) nullable() bool {
	for _, x := range n.branches {
		if x.Type == "" {
			return true
		}
	}
	return n.Type == ""
}

// namedNodes builds nodes. It remembers the nodes of named schemas, which can be recursive.
type namedNodes map[string]*node

// node returns the node for a schema. It defines the mapping from Avro types to pipeline types, in which a logical
// type takes precedence over the underlying type.
// https://avro.apache.org/docs/1.12.0/specification/#logical-types
func (s namedNodes) node(schema avro.Schema) *node {
	switch t := schema.(type) {
	case *avro.RefSchema:
		return s[t.Schema().FullName()]
	case *avro.NullSchema:
		return &node{value: func(*input, *columns.Values) {}}
	case *avro.PrimitiveSchema:
		return primitiveNode(t)
	case *avro.FixedSchema:
		n := fixedNode(t)
		s[t.FullName()] = n
		return n
	case *avro.EnumSchema:
		n := enumNode(t.Symbols())
		s[t.FullName()] = n
		return n
	case *avro.ArraySchema:
		return arrayNode(s.node(t.Items()))
	case *avro.MapSchema:
		return mapNode(s.node(t.Values()))
	case *avro.RecordSchema:
		n := &node{Kind: columns.NestedKind()}
		s[t.FullName()] = n
		s.fillRecord(n, t)
		return n
	case *avro.UnionSchema:
		n := &node{}
		for _, x := range t.Types() {
			n.branches = append(n.branches, s.node(x))
		}
		n.Kind = unionKind(n.branches)
		return n
	}
	panic(fmt.Sprintf("unexpected schema type %T", schema))
}

// unionKind returns the kind of a union's only non-null branch, or JSON if there are several.
func unionKind(branches []*node) columns.Kind {
	var k columns.Kind
	for _, x := range branches {
		switch {
		case x.Type == "":
		case k.Type == "":
			k = x.Kind
		default:
			return columns.NestedKind()
		}
	}
	return k
}

func numberNode(typ string, read func(*input) uint64) *node {
	return &node{Kind: columns.KindOf(typ), value: func(in *input, v *columns.Values) { v.N = append(v.N, read(in)) }}
}

func readLong(in *input) uint64 { return uint64(in.long()) }

// stringNode returns a node for strings. decode reads one string and appends it to dst.
func stringNode(decode func(in *input, dst []byte) []byte) *node {
	return &node{Kind: columns.KindOf("string"), value: func(in *input, v *columns.Values) {
		v.Data = decode(in, v.Data)
		v.AppendText()
	}}
}

func timestampNode(l avro.LogicalType, unit time.Duration) *node {
	n, zone := numberNode("time", readLong), ""
	if strings.HasPrefix(string(l), "local-") {
		zone = plan.Local
	}
	n.Kind = columns.TimeKind(unit, zone)
	return n
}

// timeOfDayNode returns a node that reads times of day as durations since midnight.
func timeOfDayNode(unit time.Duration) *node {
	n := numberNode("duration", func(in *input) uint64 { return uint64(in.long() * int64(unit)) })
	n.Kind = columns.DurationKind(unit, plan.Clock)
	return n
}

// logicalType returns the logical type of a schema. For a type that the library does not know, it falls back to
// prop, the value of the logicalType property.
func logicalType(l avro.LogicalSchema, prop any) avro.LogicalType {
	if l != nil {
		return l.Type()
	}
	name, _ := prop.(string)
	return avro.LogicalType(name)
}

func primitiveNode(t *avro.PrimitiveSchema) *node {
	switch l := logicalType(t.Logical(), t.Prop("logicalType")); {
	case l == avro.Date && t.Type() == avro.Int:
		n := numberNode("time", func(in *input) uint64 { return uint64(columns.SecondsOfDay(in.long())) })
		n.UnitsPerSecond, n.Layout = 1, time.DateOnly
		return n
	case l == avro.TimeMillis && t.Type() == avro.Int:
		return timeOfDayNode(time.Millisecond)
	case l == avro.Decimal && t.Logical() != nil:
		return decimalNode(t.Logical(), (*input).bytes)
	case l == avro.UUID && t.Type() == avro.String:
		n := stringNode(appendString)
		n.isUUID = true
		return n
	case l == jsonType && t.Type() == avro.String:
		n := stringNode(appendString)
		n.Kind = columns.KindOf("json")
		return n
	case t.Type() != avro.Long:
	case l == avro.TimeMicros:
		return timeOfDayNode(time.Microsecond)
	case l == avro.TimestampMillis, l == avro.LocalTimestampMillis:
		return timestampNode(l, time.Millisecond)
	case l == avro.TimestampMicros, l == avro.LocalTimestampMicros:
		return timestampNode(l, time.Microsecond)
	case l == "timestamp-nanos", l == "local-timestamp-nanos":
		return timestampNode(l, time.Nanosecond)
	}
	switch t.Type() {
	case avro.Boolean:
		return numberNode("bool", func(in *input) uint64 {
			b := in.take(1)
			if b == nil || b[0] > 1 {
				in.fail(errInvalidValue)
				return 0
			}
			return uint64(b[0])
		})
	case avro.Int:
		return numberNode("int32", func(in *input) uint64 {
			n := in.long()
			if n != int64(int32(n)) {
				in.fail(errInvalidValue)
			}
			return uint64(n)
		})
	case avro.Long:
		return numberNode("int64", readLong)
	case avro.Float:
		return numberNode("float32", func(in *input) uint64 { return floatBits(in.float()) })
	case avro.Double:
		return numberNode("float64", (*input).double)
	case avro.Bytes:
		n := stringNode(func(in *input, dst []byte) []byte { return columns.AppendHex(dst, in.bytes()) })
		n.Stored = plan.Bytes
		return n
	}
	return stringNode(appendString)
}

func appendString(in *input, dst []byte) []byte { return append(dst, in.bytes()...) }

// jsonType is a custom logical type for strings that contain JSON. Other readers treat it as a plain string.
const jsonType = "json"

func fixedNode(t *avro.FixedSchema) *node {
	read := func(in *input) []byte { return in.take(int64(t.Size())) }
	write, stored := columns.AppendHex, plan.FixedBytes(t.Size())
	switch l := logicalType(t.Logical(), t.Prop("logicalType")); {
	case l == avro.Decimal && t.Logical() != nil:
		return decimalNode(t.Logical(), read)
	case l == avro.Duration && t.Size() == 12:
		write, stored = columns.UnsignedIntervals.AppendText, plan.Interval
	case l == avro.UUID && t.Size() == 16:
		write, stored = columns.AppendUUID, plan.UUID
	}
	n := stringNode(func(in *input, dst []byte) []byte {
		if b := read(in); len(b) == t.Size() {
			return write(dst, b)
		}
		return dst
	})
	n.Stored = stored
	return n
}

func enumNode(symbols []string) *node {
	return stringNode(func(in *input, dst []byte) []byte {
		i := in.long()
		if i < 0 || i >= int64(len(symbols)) {
			in.fail(errInvalidValue)
			return dst
		}
		return append(dst, symbols[i]...)
	})
}

// decimalNode returns a node for decimals, which are stored as unscaled two's complement integers.
func decimalNode(l avro.LogicalSchema, read func(*input) []byte) *node {
	t := l.(*avro.DecimalLogicalSchema)
	n := &node{Kind: columns.DecimalKind(t.Precision(), t.Scale())}
	n.value = func(in *input, v *columns.Values) {
		if n.Type == "string" {
			v.AppendDigits(columns.Signed(read(in)), t.Scale())
		} else if w, ok := columns.BigEndian(read(in)); !v.AppendDecimal(w, n.Form) || !ok {
			in.fail(errInvalidValue)
		}
	}
	return n
}
