package columns

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/sdk/frame"
)

// convert converts value i to the field's type. It returns false if that type has no equivalent value.
type convert func(v *Values, i int32) (datum, bool)

// numericFamilies are the numeric type families.
var numericFamilies = []string{"int", "uint", "float", "decimal"}

// conversion returns the function that converts file values of kind k to the type of f, following the rules of the
// cast step. It returns nil if no conversion is needed, and false if the types are incompatible.
func conversion(k *Kind, f *plan.Field) (convert, bool) {
	from, to := k.Form, FormOf(f.Type)
	if from.Family == to.Family && from.Bits <= to.Bits && from.Scale == to.Scale && (to.Wide || !from.Wide) && from.Elem == to.Elem && to.Family != "list" && to.Family != "json" {
		return nil, true
	}
	if k.Nested {
		return fromNested(k, to, f.NullElements)
	}
	if to.Wide || from.Wide && slices.Contains(numericFamilies, to.Family) {
		return wideConversion(k, to)
	}
	bits := to.Bits
	switch to.Family {
	case "int":
		return numberConversion(k, func(e *error, x any) uint64 {
			switch x := x.(type) {
			case int64:
				return uint64(ops.IntFromInt(e, x, bits))
			case uint64:
				return uint64(ops.IntFromUint(e, x, bits))
			case float64:
				return uint64(ops.IntFromFloat(e, x, bits))
			case unscaledDecimal:
				return uint64(ops.IntFromInt(e, ops.IntFromDecimal(e, int64(x), from.Scale), bits))
			case string:
				return uint64(ops.IntFromText(e, x, bits))
			}
			return uint64(ops.IntFromBool(e, x.(bool), bits))
		}, "int", "uint", "float", "decimal", "string", "bool")
	case "uint":
		return numberConversion(k, func(e *error, x any) uint64 {
			switch x := x.(type) {
			case int64:
				return ops.UintFromInt(e, x, bits)
			case uint64:
				return ops.UintFromUint(e, x, bits)
			case float64:
				return ops.UintFromFloat(e, x, bits)
			case unscaledDecimal:
				return ops.UintFromInt(e, ops.IntFromDecimal(e, int64(x), from.Scale), bits)
			case string:
				return ops.UintFromText(e, x, bits)
			}
			return ops.UintFromBool(e, x.(bool), bits)
		}, "int", "uint", "float", "decimal", "string", "bool")
	case "float":
		return numberConversion(k, func(e *error, x any) uint64 {
			switch x := x.(type) {
			case int64:
				return math.Float64bits(ops.FloatFromInt(e, x, bits))
			case uint64:
				return math.Float64bits(ops.FloatFromUint(e, x, bits))
			case float64:
				return math.Float64bits(ops.FloatFromFloat(e, x, bits))
			case unscaledDecimal:
				return math.Float64bits(ops.FloatFromDecimal(e, int64(x), from.Scale))
			}
			return math.Float64bits(ops.FloatFromText(e, x.(string), bits))
		}, "int", "uint", "float", "decimal", "string")
	case "decimal":
		return numberConversion(k, func(e *error, x any) uint64 {
			switch x := x.(type) {
			case int64:
				return uint64(ops.DecimalFromInt(e, x, to.Scale))
			case uint64:
				return uint64(ops.DecimalFromUint(e, x, to.Scale))
			case float64:
				if from.Bits == 32 {
					x = text.Widen(x)
				}
				return uint64(ops.DecimalFromFloat(e, x, to.Scale))
			case unscaledDecimal:
				return uint64(ops.DecimalFromDecimal(e, int64(x), to.Scale-from.Scale))
			}
			return uint64(ops.DecimalFromText(e, x.(string), to.Scale))
		}, "int", "uint", "float", "decimal", "string")
	case "bool":
		return numberConversion(k, func(e *error, x any) uint64 {
			yes := false
			switch x := x.(type) {
			case int64:
				yes = ops.BoolFromInt(e, x, bits)
			case uint64:
				yes = ops.BoolFromUint(e, x, bits)
			case string:
				yes = ops.BoolFromText(e, x, bits)
			}
			return datumOf(yes).n
		}, "int", "uint", "string")
	case "duration":
		return numberConversion(k, func(e *error, x any) uint64 {
			return uint64(ops.DurationFromText(e, x.(string), 64))
		}, "string")
	case "time":
		return timeConversion(k, f)
	case "list", "json":
		return parseNested(k, to.Elem)
	}
	return func(v *Values, i int32) (datum, bool) {
		s, err := k.AppendText(nil, v, i)
		return datum{s: string(s)}, err == nil
	}, true
}

// parseNested returns a conversion that parses lists and JSON from strings.
func parseNested(k *Kind, elem string) (convert, bool) {
	if k.Form.Width() > 0 || k.Form.Family == "time" {
		return nil, false
	}
	return func(v *Values, i int32) (datum, bool) {
		s, err := new(ListReader).parse(v.Text(i), elem)
		return datum{s: s}, err == nil
	}, true
}

// numberConversion wraps fn as a conversion. fn accepts values of the given type families. numberConversion returns
// false if k is not in one of those families.
func numberConversion(k *Kind, fn func(*error, any) uint64, families ...string) (convert, bool) {
	for _, f := range families {
		if f == k.Form.Family {
			return func(v *Values, i int32) (datum, bool) {
				var err error
				n := fn(&err, k.value(v, i))
				return datum{n: n}, err == nil
			}, true
		}
	}
	return nil, false
}

// timeConversion returns a conversion to timestamps from strings, or from numbers if the contract specifies their
// unit.
func timeConversion(k *Kind, f *plan.Field) (convert, bool) {
	family := k.Form.Family
	if family != "string" && (f.Epoch == "" || family != "int" && family != "uint" && family != "float") {
		return nil, false
	}
	return func(v *Values, i int32) (datum, bool) {
		b, err := k.AppendText(nil, v, i)
		if err != nil {
			return datum{}, false
		}
		b = bytes.TrimSpace(b)
		var t time.Time
		if f.Epoch != "" {
			t, err = text.Epoch(b, f.Epoch)
		} else {
			t, err = text.TimeOrInfinity(b, f.Layout)
		}
		return datumOf(t), err == nil
	}, true
}

// unscaledDecimal is a decimal without its point: an integer in units of the last digit.
type unscaledDecimal int64

// value returns value i as the Go type that represents its type family.
func (k *Kind) value(v *Values, i int32) any {
	switch k.Form.Family {
	case "string", "list", "json":
		return string(v.Text(i))
	case "int":
		return int64(v.N[i])
	case "uint":
		return v.N[i]
	case "float":
		return math.Float64frombits(v.N[i])
	case "bool":
		return v.N[i] != 0
	case "decimal":
		return unscaledDecimal(v.N[i])
	case "duration":
		return time.Duration(v.N[i])
	}
	return frame.Time(k.time(v, i))
}

// time returns timestamp i as seconds and nanoseconds.
func (k *Kind) time(v *Values, i int32) (sec uint64, nsec uint32) {
	if v.Nsec != nil {
		return v.N[i], v.Nsec[i]
	}
	n := int64(v.N[i])
	if k.isInfinite(n) {
		return uint64(SecondsOfTimestamp(n)), 0
	}
	s, fraction := n/k.UnitsPerSecond, n%k.UnitsPerSecond
	if fraction < 0 {
		s, fraction = s-1, fraction+k.UnitsPerSecond
	}
	return uint64(s), uint32(fraction * (int64(time.Second) / k.UnitsPerSecond))
}

// AppendText appends value i in its CSV form.
func (k *Kind) AppendText(dst []byte, v *Values, i int32) ([]byte, error) {
	switch k.Form.Family {
	case "string", "list", "json":
		return append(dst, v.Text(i)...), nil
	case "int":
		return strconv.AppendInt(dst, int64(v.N[i]), 10), nil
	case "uint":
		return strconv.AppendUint(dst, v.N[i], 10), nil
	case "float":
		return text.AppendFloat(dst, math.Float64frombits(v.N[i]), k.Form.Bits)
	case "bool":
		return strconv.AppendBool(dst, v.N[i] != 0), nil
	case "decimal":
		return text.AppendWide(dst, v.Wide(int(i)), k.Form.Scale), nil
	case "duration":
		return text.AppendDuration(dst, time.Duration(v.N[i]), k.Stored), nil
	}
	f := k.Field("")
	return text.AppendTime(dst, frame.Time(k.time(v, i)), f.TextLayout()), nil
}

// AppendJSON appends value i as an element of a nested value. It also returns the element's status, such as
// NestedHasNull.
func (k *Kind) AppendJSON(dst []byte, v *Values, i int32) (out []byte, status byte) {
	switch k.Form.Family {
	case "bool", "int", "uint", "float", "decimal": // their text form is valid JSON
		if k.Form.Family == "float" {
			if word := text.NonFinite(math.Float64frombits(v.N[i])); word != "" {
				return rawjson.AppendString(dst, word), NestedHasNull
			}
		}
		out, err := k.AppendText(dst, v, i)
		if err != nil {
			return append(dst, "null"...), NestedInvalid
		}
		return out, NestedValid
	case "string":
		if b := v.Text(i); v.ValidUTF8 {
			return rawjson.AppendString(dst, unsafe.String(unsafe.SliceData(b), len(b))), NestedValid
		}
	}
	b, err := k.AppendText(nil, v, i)
	if err != nil || !utf8.Valid(b) || k.Form.Family == "json" && !json.Valid(b) {
		return append(dst, "null"...), NestedInvalid
	}
	if family := k.Form.Family; family == "json" || family != "string" && text.IsNumber(b) {
		return append(dst, b...), NestedValid
	}
	return rawjson.AppendString(dst, string(b)), NestedValid
}

// fromNested implements conversion for a column of nested values.
func fromNested(k *Kind, to Form, nullElements bool) (convert, bool) {
	if to.Width() > 0 || to.Family == "time" {
		return nil, false
	}
	parse, _ := parseNested(k, to.Elem)
	return func(v *Values, i int32) (datum, bool) {
		switch {
		case to.Family != "list" || nullElements && k.Form.Elem == to.Elem:
			return datum{s: string(v.Text(i))}, v.Status[i] != NestedInvalid
		case v.Status[i] != NestedValid:
			return datum{}, false
		case k.Form.Elem == to.Elem:
			return datum{s: string(v.Text(i))}, true
		}
		return parse(v, i)
	}, true
}
