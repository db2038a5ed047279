package columns

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"github.com/runink/runink/pipeline/format/text"
)

// keepingDigits makes a conversion to a number fail where digits would be lost. It is for a type that other files have
// suggested; a contract converts as the step cast does.
func keepingDigits(k *Kind, to Form, convert convert) convert {
	from := k.Form.Family
	switch {
	case from == "string" && slices.Contains(numbers, to.Family):
		return func(v *Values, i int32) (datum, bool) {
			d, ok := convert(v, i)
			return d, ok && text.IsNumber(v.Text(i)) // which 007 and +41 are not
		}
	case to.Family == "float" && slices.Contains([]string{"int", "uint", "decimal"}, from):
		return exactFloats(k, convert)
	}
	return convert
}

func exactFloats(k *Kind, to convert) convert {
	const sure = 1e15 // a float keeps 15 digits
	return func(v *Values, i int32) (datum, bool) {
		d, ok := to(v, i)
		if n := int64(v.N[i]); !ok || len(v.Hi) == 0 && n < sure && (n >= 0 || n > -sure && k.Form.Family != "uint") {
			return d, ok
		}
		was, err := k.AppendText(nil, v, i)
		if bytes.IndexByte(was, '.') >= 0 {
			was = bytes.TrimSuffix(bytes.TrimRight(was, "0"), []byte("."))
		}
		return d, err == nil && string(was) == strconv.FormatFloat(math.Float64frombits(d.n), 'f', -1, 64)
	}
}

// shortestFloat converts a float32 to the float64 that prints like it.
func shortestFloat(v *Values, i int32) (datum, bool) {
	return datum{n: math.Float64bits(text.Widen(math.Float64frombits(v.N[i])))}, true
}
