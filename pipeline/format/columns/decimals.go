package columns

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/big"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr/ops"
)

// DecimalKind returns the kind for DECIMAL(digits, scale). The kind is text if no decimal type can hold the values.
func DecimalKind(digits, scale int) Kind {
	f := plan.DecimalField(digits, scale)
	if f.Type == "" {
		k := KindOf("string")
		k.Note = fmt.Sprintf("is text because its type is decimal(%d, %d) and decimals are limited to %d digits; use cast to convert the values that fit", digits, scale, plan.WideDigits)
		return k
	}
	return StoredKind(f.Type, f.Stored)
}

// Wide returns decimal i.
func (v *Values) Wide(i int) plan.Wide {
	if i < len(v.Hi) {
		return plan.Wide{Low: int64(v.N[i]), High: v.Hi[i]}
	}
	return plan.Wide{Low: int64(v.N[i])}
}

// AppendDecimal appends w and reports whether it fits in a decimal of form f.
func (v *Values) AppendDecimal(w plan.Wide, f Form) bool {
	if w.High != 0 {
		v.Hi = append(append(v.Hi, make([]int64, len(v.N)-len(v.Hi))...), w.High)
	}
	v.N = append(v.N, uint64(w.Low))
	return w.High == 0 || f.Wide && w.Fits(plan.WideDigits)
}

// WideOf converts a 128-bit two's complement integer to a plan.Wide.
func WideOf(high int64, low uint64) plan.Wide {
	return plan.Wide{Low: int64(low), High: high - int64(low)>>63}
}

// TwosComplementHigh returns the high word of w in two's complement. The low word is w.Low.
func TwosComplementHigh(w plan.Wide) int64 { return w.High + w.Low>>63 }

// BigEndian decodes a big-endian two's complement integer. It returns false if the integer does not fit in two
// words.
func BigEndian(b []byte) (plan.Wide, bool) {
	var padded [16]byte
	if len(b) > len(padded) {
		return plan.WideOf(Signed(b))
	}
	if len(b) > 0 && b[0] >= 0x80 {
		binary.BigEndian.PutUint64(padded[:], math.MaxUint64)
		binary.BigEndian.PutUint64(padded[8:], math.MaxUint64)
	}
	copy(padded[len(padded)-len(b):], b)
	return WideOf(int64(binary.BigEndian.Uint64(padded[:])), binary.BigEndian.Uint64(padded[8:])), true
}

// wideConversion implements conversion if the file or the field has wide decimals. It converts through the text
// form.
func wideConversion(k *Kind, to Form) (convert, bool) {
	from := k.Form.Family
	if from != "int" && from != "uint" && from != "float" && from != "decimal" && from != "string" {
		return nil, false
	}
	return func(v *Values, i int32) (datum, bool) {
		if from == "decimal" && to.Family == "decimal" && k.Form.Scale == to.Scale {
			return datum{n: v.N[i]}, v.Wide(int(i)).Fits(plan.MaxDigits)
		}
		var d datum
		b, err := k.AppendText(nil, v, i)
		switch s := string(b); {
		case err != nil:
		case to.Wide:
			w, _ := plan.WideOf(ops.WideFromText(&err, s, to.Scale)) // two words can hold 38 digits
			d = datumOf(w)
		case to.Family == "decimal":
			d = datumOf(ops.DecimalFromText(&err, s, to.Scale))
		case to.Family == "int":
			d = datumOf(ops.IntFromText(&err, s, to.Bits))
		case to.Family == "uint":
			d = datumOf(ops.UintFromText(&err, s, to.Bits))
		default:
			d = datumOf(ops.FloatFromText(&err, s, to.Bits))
		}
		return d, err == nil
	}, true
}

// AppendDigits appends a decimal as text, for columns that no decimal type can hold. A negative scale is the number
// of trailing zeros.
func (v *Values) AppendDigits(n *big.Int, scale int) {
	if scale < 0 {
		n, scale = n.Mul(n, types.Power(-scale)), 0
	}
	v.Data = text.AppendBig(v.Data, n, scale)
	v.AppendText()
}
