package debezium

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/connectors/coltype"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/sdk/connector"
)

// Schema lists the fields of a row or a struct.
type Schema []Field

// Field is a Kafka Connect schema, as the JSON converter writes it.
type Field struct {
	Name       string `json:"field"`
	Type       string `json:"type"`
	Logical    string `json:"name"` // such as io.debezium.time.Date
	Parameters struct {
		Scale     int `json:"scale,string"`
		Precision int `json:"connect.decimal.precision,string"`
	} `json:"parameters"`
	Fields Schema `json:"fields"`
	Items  *Field `json:"items"`

	converted bool // the Avro decoder has applied the logical type
}

// find returns the named field, or nil. likely is the index to try first.
func (s Schema) find(name string, likely int) *Field {
	if likely < len(s) && s[likely].Name == name {
		return &s[likely]
	}
	if i := slices.IndexFunc(s, func(f Field) bool { return f.Name == name }); i >= 0 {
		return &s[i]
	}
	return nil
}

// encodingName returns the field's key in encodings, if it has one.
func (f *Field) encodingName() string {
	for _, prefix := range []string{"io.debezium.time.", "io.debezium.data.", "org.apache.kafka.connect.data."} {
		if name, ok := strings.CutPrefix(f.Logical, prefix); ok && encodings[name].convert != nil {
			return name
		}
	}
	if f.Type == "bytes" {
		return "Bytes"
	}
	return ""
}

// scalarTypes maps the types of Kafka Connect and of Avro to Runink's.
var scalarTypes = map[string]types.Type{
	"int8": types.Int(8), "int16": types.Int(16), "int32": types.Int(32), "int": types.Int(32), "int64": types.Int64, "long": types.Int64,
	"float": types.Float32, "float32": types.Float32, "double": types.Float64, "float64": types.Float64,
	"boolean": types.Boolean, "string": types.Text, "enum": types.Text,
}

func (f *Field) logicalType() types.Type {
	switch name := f.encodingName(); {
	case name == "Decimal":
		return coltype.Decimal(max(cmp.Or(f.Parameters.Precision, types.MaxDigits), f.Parameters.Scale), f.Parameters.Scale)
	case name != "":
		return encodings[name].logical
	case f.Logical == "io.debezium.data.Uuid":
		return types.UUID
	case f.Items != nil:
		return types.List(f.Items.logicalType())
	case len(f.Fields) > 0:
		var members []types.Member
		for _, m := range f.Fields {
			members = append(members, types.Member{Name: m.Name, Type: m.logicalType()})
		}
		return types.Struct(members...)
	}
	return cmp.Or(scalarTypes[f.Type], types.JSON)
}

func (f *Field) column() connector.Column {
	c := coltype.Column(f.Name, f.logicalType()) // nullable, because NOT NULL may be dropped later
	if c.Type == "string" && strings.HasSuffix(f.Logical, "Decimal") {
		c.Native = "numeric"
	}
	return c
}

// FromAvro returns the schema of the rows in an Avro envelope, or nil if it is not an envelope.
func FromAvro(envelope avro.Schema) Schema {
	const depth = 5 // The envelope, the row, an array, a struct and its fields. The limit ends recursive schemas.
	if after := avroField("", envelope, depth).Fields.find("after", 1); after != nil {
		return after.Fields
	}
	return nil
}

func avroField(name string, schema avro.Schema, depth int) Field {
	f := Field{Name: name, Type: string(schema.Type())}
	if depth == 0 {
		return f
	}
	if s, ok := schema.(avro.PropertySchema); ok {
		f.Logical, _ = s.Prop("connect.name").(string)
	}
	switch s := schema.(type) {
	case *avro.RefSchema:
		return avroField(name, s.Schema(), depth)
	case *avro.UnionSchema:
		if _, i := s.Indices(); s.Nullable() {
			return avroField(name, s.Types()[i], depth)
		}
	case *avro.ArraySchema:
		f.Items = new(avroField("", s.Items(), depth-1))
	case *avro.RecordSchema:
		f.Logical = cmp.Or(f.Logical, s.FullName())
		for _, member := range s.Fields() {
			f.Fields = append(f.Fields, avroField(member.Name(), member.Type(), depth-1))
		}
	case *avro.PrimitiveSchema:
		f.converted = s.Logical() != nil
		if decimal, ok := s.Logical().(*avro.DecimalLogicalSchema); ok {
			f.Logical, f.Parameters.Precision, f.Parameters.Scale = "org.apache.kafka.connect.data.Decimal", decimal.Precision(), decimal.Scale()
		} else if parameters, ok := s.Prop("connect.parameters").(map[string]any); ok { // Avro does not allow every scale.
			if scale, err := strconv.Atoi(fmt.Sprint(parameters["scale"])); err == nil {
				f.Parameters.Scale = scale
			}
		}
	}
	return f
}

var declaration = regexp.MustCompile(`^\s*(\S.*?)\s*=\s*(\w+)(?:\((\d+)\))?\s*$`)

// Declare parses a comma-separated list such as "price=Decimal(2),created=MicroTimestamp".
func Declare(text string) (s Schema, err error) {
	for item := range strings.SplitSeq(text, ",") {
		m := declaration.FindStringSubmatch(item)
		if m == nil || encodings[m[2]].convert == nil || (m[2] == "Decimal") != (m[3] != "") {
			return nil, fmt.Errorf("%q is not a column with one of the encodings %s", item, strings.Join(slices.Sorted(maps.Keys(encodings)), ", "))
		}
		f := Field{Name: m[1], Logical: "io.debezium.data." + m[2]}
		if f.Parameters.Scale, err = strconv.Atoi(cmp.Or(m[3], "0")); err != nil {
			return nil, err
		}
		s = append(s, f)
	}
	return s, nil
}
