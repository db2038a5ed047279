package columns

import (
	"bytes"
	"math"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
)

// losslessConversion wraps a numeric conversion so that it fails if digits would be lost. It is used if the column's
// type was inferred from other files. If a contract declares the type, values are instead converted as in the cast
// step.
func losslessConversion(k *Kind, to Form, convert convert) convert {
	from := k.Form.Family
	switch {
	case from == "string" && slices.Contains(numericFamilies, to.Family):
		return func(v *Values, i int32) (datum, bool) {
			d, ok := convert(v, i)
			return d, ok && text.IsNumber(v.Text(i)) // rejects 007 and +41
		}
	case to.Family == "float" && slices.Contains([]string{"int", "uint", "decimal"}, from):
		return exactFloats(k, convert)
	case to.Family == "float" && from == "float" && to.Bits < k.Form.Bits:
		return func(v *Values, i int32) (datum, bool) {
			d, ok := convert(v, i)
			x := math.Float64frombits(v.N[i])
			return d, ok && (float64(float32(x)) == x || math.IsNaN(x))
		}
	}
	return convert
}

func exactFloats(k *Kind, toFloat convert) convert {
	const exactLimit = 1e15 // a float64 preserves 15 digits
	return func(v *Values, i int32) (datum, bool) {
		d, ok := toFloat(v, i)
		if n := int64(v.N[i]); !ok || len(v.Hi) == 0 && n < exactLimit && (n >= 0 || n > -exactLimit && k.Form.Family != "uint") {
			return d, ok
		}
		original, err := k.AppendText(nil, v, i)
		if bytes.IndexByte(original, '.') >= 0 {
			original = bytes.TrimSuffix(bytes.TrimRight(original, "0"), []byte("."))
		}
		return d, err == nil && string(original) == strconv.FormatFloat(math.Float64frombits(d.n), 'f', -1, 64)
	}
}

// shortestFloat converts a float32 to the float64 with the same shortest decimal form.
func shortestFloat(v *Values, i int32) (datum, bool) {
	return datum{n: math.Float64bits(text.Widen(math.Float64frombits(v.N[i])))}, true
}

// wholeDays converts the timestamps that a date can hold.
func wholeDays(k *Kind) convert {
	return func(v *Values, i int32) (datum, bool) {
		sec, nsec := k.time(v, i)
		return datum{n: sec}, nsec == 0 && (int64(sec)%86400 == 0 || types.AreInfinite(int64(sec)))
	}
}
