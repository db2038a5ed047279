package avro

import (
	"fmt"
	"strings"
	"time"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// node reads the values of a schema.
type node struct {
	columns.Kind // as a column. Type is empty for a null
	// One of these is set: value appends a value to those of a column, nested one to its JSON, and any has the schemas of a
	// union, of which one may be a null.
	value  func(in *input, v *columns.Values)
	nested func(in *input, dst []byte) ([]byte, byte)
	any    []*node
}

// nullable reports whether the schema is a union with a null.
func (n *node) nullable() bool {
	for _, x := range n.any {
		if x.Type == "" {
			return true
		}
	}
	return n.Type == ""
}

// schemas makes nodes. It knows those with a name, which can stand within themselves.
type schemas map[string]*node

// node is the table of types: the logical type decides, else the type.
// https://avro.apache.org/docs/1.12.0/specification/#logical-types
func (s schemas) node(schema avro.Schema) *node {
	switch t := schema.(type) {
	case *avro.RefSchema:
		return s[t.Schema().FullName()]
	case *avro.NullSchema:
		return &node{value: func(*input, *columns.Values) {}}
	case *avro.PrimitiveSchema:
		return primitive(t)
	case *avro.FixedSchema:
		n := fixed(t)
		s[t.FullName()] = n
		return n
	case *avro.EnumSchema:
		n := enum(t.Symbols())
		s[t.FullName()] = n
		return n
	case *avro.ArraySchema:
		return list(s.node(t.Items()))
	case *avro.MapSchema:
		return object(s.node(t.Values()))
	case *avro.RecordSchema:
		n := &node{Kind: columns.NestedKind()}
		s[t.FullName()] = n
		s.record(n, t)
		return n
	case *avro.UnionSchema:
		n := &node{}
		for _, x := range t.Types() {
			n.any = append(n.any, s.node(x))
		}
		n.Kind = unionKind(n.any)
		return n
	}
	panic(fmt.Sprintf("the library has a schema of type %T", schema))
}

// unionKind is the kind of the one schema beside a null, or JSON where there are several.
func unionKind(of []*node) columns.Kind {
	var k columns.Kind
	for _, x := range of {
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

func number(typ string, read func(*input) uint64) *node {
	return &node{Kind: columns.KindOf(typ), value: func(in *input, v *columns.Values) { v.N = append(v.N, read(in)) }}
}

func long(in *input) uint64 { return uint64(in.long()) }

// texts makes a node of what appends a text.
func texts(write func(in *input, dst []byte) []byte) *node {
	return &node{Kind: columns.KindOf("string"), value: func(in *input, v *columns.Values) {
		v.Data = write(in, v.Data)
		v.AppendText()
	}}
}

func instant(l avro.LogicalType, unit time.Duration) *node {
	n, zone := number("time", long), ""
	if strings.HasPrefix(string(l), "local-") {
		zone = plan.Local
	}
	n.Kind = columns.TimeKind(unit, zone)
	return n
}

// sinceMidnight reads times of day: how long ago midnight was.
func sinceMidnight(unit time.Duration) *node {
	n := number("duration", func(in *input) uint64 { return uint64(in.long() * int64(unit)) })
	n.Kind = columns.DurationKind(unit, plan.Clock)
	return n
}

// logical returns the logical type, also one that the library does not know.
func logical(l avro.LogicalSchema, other any) avro.LogicalType {
	if l != nil {
		return l.Type()
	}
	name, _ := other.(string)
	return avro.LogicalType(name)
}

func primitive(t *avro.PrimitiveSchema) *node {
	switch l := logical(t.Logical(), t.Prop("logicalType")); {
	case l == avro.Date && t.Type() == avro.Int:
		n := number("time", func(in *input) uint64 { return uint64(in.long() * 86400) })
		n.Second, n.Layout = 1, time.DateOnly
		return n
	case l == avro.TimeMillis && t.Type() == avro.Int:
		return sinceMidnight(time.Millisecond)
	case l == avro.Decimal && t.Logical() != nil:
		return decimal(t.Logical(), (*input).bytes)
	case l == jsonType && t.Type() == avro.String:
		n := texts(text)
		n.Kind = columns.KindOf("json")
		return n
	case t.Type() != avro.Long:
	case l == avro.TimeMicros:
		return sinceMidnight(time.Microsecond)
	case l == avro.TimestampMillis, l == avro.LocalTimestampMillis:
		return instant(l, time.Millisecond)
	case l == avro.TimestampMicros, l == avro.LocalTimestampMicros:
		return instant(l, time.Microsecond)
	case l == "timestamp-nanos", l == "local-timestamp-nanos":
		return instant(l, time.Nanosecond)
	}
	switch t.Type() {
	case avro.Boolean:
		return number("bool", func(in *input) uint64 {
			b := in.take(1)
			if b == nil || b[0] > 1 {
				in.fail(errValue)
				return 0
			}
			return uint64(b[0])
		})
	case avro.Int:
		return number("int32", func(in *input) uint64 {
			n := in.long()
			if n != int64(int32(n)) {
				in.fail(errValue)
			}
			return uint64(n)
		})
	case avro.Long:
		return number("int64", long)
	case avro.Float:
		return number("float32", func(in *input) uint64 { return floatBits(in.float()) })
	case avro.Double:
		return number("float64", (*input).double)
	case avro.Bytes:
		n := texts(func(in *input, dst []byte) []byte { return columns.AppendHex(dst, in.bytes()) })
		n.Stored = plan.Bytes
		return n
	}
	return texts(text)
}

func text(in *input, dst []byte) []byte { return append(dst, in.bytes()...) }

// jsonType is a logical type of our own, for texts that hold JSON. Other readers take it for a string.
const jsonType = "json"

func fixed(t *avro.FixedSchema) *node {
	read := func(in *input) []byte { return in.take(int64(t.Size())) }
	write, stored := columns.AppendHex, plan.FixedBytes(t.Size())
	switch l := logical(t.Logical(), t.Prop("logicalType")); {
	case l == avro.Decimal && t.Logical() != nil:
		return decimal(t.Logical(), read)
	case l == avro.Duration && t.Size() == 12:
		write, stored = columns.AppendPackedInterval, plan.Interval
	case l == avro.UUID && t.Size() == 16:
		write, stored = columns.AppendUUID, plan.UUID
	}
	n := texts(func(in *input, dst []byte) []byte {
		if b := read(in); len(b) == t.Size() {
			return write(dst, b)
		}
		return dst
	})
	n.Stored = stored
	return n
}

func enum(symbols []string) *node {
	return texts(func(in *input, dst []byte) []byte {
		i := in.long()
		if i < 0 || i >= int64(len(symbols)) {
			in.fail(errValue)
			return dst
		}
		return append(dst, symbols[i]...)
	})
}

// decimal reads integers in two's complement, which count a number's last digit.
func decimal(l avro.LogicalSchema, read func(*input) []byte) *node {
	t := l.(*avro.DecimalLogicalSchema)
	n := &node{Kind: columns.DecimalKind(t.Precision(), t.Scale())}
	n.value = func(in *input, v *columns.Values) {
		if n.Type == "string" {
			v.AppendDigits(columns.Signed(read(in)), t.Scale())
		} else if w, ok := columns.BigEndian(read(in)); !v.AppendDecimal(w, n.Form) || !ok {
			in.fail(errValue)
		}
	}
	return n
}
