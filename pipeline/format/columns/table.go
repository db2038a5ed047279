package columns

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk/connector"
)

// TableKind returns the kind of a table's field. The error completes a sentence about the column.
func TableKind(f *connector.Field) (Kind, error) {
	if len(f.Fields) == 0 {
		return scalarTableKind(f.Type)
	}
	kinds, shapes := make([]Kind, len(f.Fields)), make([]plan.Shape, len(f.Fields))
	for i := range f.Fields {
		var err error
		if kinds[i], err = TableKind(&f.Fields[i]); err != nil {
			return Kind{}, err
		}
		shapes[i] = kinds[i].Shape(f.Fields[i].Name)
	}
	switch isMap := f.Type == plan.Map && len(kinds) == 2; {
	case f.Type == plan.List && len(kinds) == 1:
		return ListOf(&kinds[0]), nil
	case isMap && kinds[0].Nested: // JSON has no such keys
		return ListOf(new(ShapedKind(plan.Struct, kinds[0].Shape("key"), kinds[1].Shape("value")))), nil
	case isMap || f.Type == plan.Struct:
		return ShapedKind(f.Type, shapes...), nil
	}
	return Kind{}, fmt.Errorf("has type %s with %d parts", f.Type, len(kinds))
}

var plainTableTypes = map[string]string{
	"boolean": "bool", "byte": "int8", "short": "int16", "int": "int32", "long": "int64",
	"float": "float32", "double": "float64", "string": "string", "unknown": "string",
}

func scalarTableKind(typ string) (Kind, error) {
	if plain, ok := plainTableTypes[typ]; ok {
		return KindOf(plain), nil
	}
	switch typ {
	case "date":
		return DateKind(), nil
	case "time":
		return DurationKind(time.Microsecond, plan.Clock), nil
	case "timestamp":
		return TimeKind(time.Microsecond, plan.Local), nil
	case "timestamptz":
		return TimeKind(time.Microsecond, ""), nil
	case "timestamp_ns":
		return TimeKind(time.Nanosecond, plan.Local), nil
	case "timestamptz_ns":
		return TimeKind(time.Nanosecond, ""), nil
	case "uuid":
		return StoredKind("string", plan.UUID), nil
	case "binary":
		return StoredKind("string", plan.Bytes), nil
	}
	var n, scale int
	if _, err := fmt.Sscanf(typ, "decimal(%d,%d)", &n, &scale); err == nil && plan.DecimalOf(n, scale) != "" {
		return DecimalKind(n, scale), nil
	}
	if _, err := fmt.Sscanf(typ, "fixed[%d]", &n); err == nil {
		return StoredKind("string", plan.FixedBytes(n)), nil
	}
	return Kind{}, fmt.Errorf("has type %s", typ)
}

// DateKind returns the kind for dates, which Values holds as seconds.
func DateKind() Kind {
	return Kind{Type: "time", Form: FormOf("time"), UnitsPerSecond: 1, Layout: time.DateOnly}
}

// IsBytes reports whether the values are bytes, which a pipeline represents in hexadecimal.
func (k *Kind) IsBytes() bool { return strings.HasPrefix(k.Stored, plan.Bytes) }

// ParseTableValue parses a value in the form that connector.Field describes. It returns the same Go types as
// rule.Value.
func (k *Kind) ParseTableValue(s string) (any, error) {
	switch family := k.Form.Family; {
	case k.Nested:
		return nil, fmt.Errorf("the nested constant %.80q is not supported", s)
	case k.IsBytes():
		b, err := hex.DecodeString(s)
		return string(AppendHex(nil, b)), err
	case family == "float":
		return strconv.ParseFloat(s, k.Form.Bits)
	case family == "time":
		return text.Time([]byte(s), "")
	case family == "duration":
		t, err := time.Parse(time.DateTime, "1970-01-01 "+s)
		return time.Duration(t.UnixNano()), err
	}
	return rule.Value(k.Type, "", s)
}

// Constant is a value that a table's metadata supplies in place of a file's column.
type Constant struct {
	values     Values
	dictionary Dictionary
}

// NewConstant parses a value of a kind that TableKind returned.
func NewConstant(k *Kind, s string) (*Constant, error) {
	value, err := k.ParseTableValue(s)
	if err != nil {
		return nil, err
	}
	c := &Constant{}
	switch d := datumOf(value); {
	case k.Form.Width() == 0:
		c.values = Values{Data: []byte(d.s), Offsets: []uint32{0, uint32(len(d.s))}, ValidUTF8: true}
	case k.Form.Family == "time":
		c.values.N = []uint64{uint64(ToEpochUnits(d.n, uint32(d.hi), time.Second/time.Duration(k.UnitsPerSecond)))}
	case d.hi != 0:
		c.values = Values{N: []uint64{d.n}, Hi: []int64{d.hi}}
	default:
		c.values.N = []uint64{d.n}
	}
	return c, nil
}

// Page returns a page in which the rows [from, to) have the value.
func (c *Constant) Page(from, to int) *Page {
	return &Page{From: from, To: to, Values: &c.values, Index: make([]int32, to-from), Dictionary: &c.dictionary}
}
