package parquet

import (
	"fmt"
	"math"
	"math/big"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

// promotedKind returns the kind that reads a leaf column as a table's scalar field. It allows Iceberg's type promotions
// and Delta Lake's type widenings.
func promotedKind(c *parquet.Column, f *connector.Field) (kind, error) {
	want, err := columns.TableKind(f)
	if err != nil {
		return kind{}, err
	}
	k, err := leafKind(c, false)
	if err != nil {
		return k, fmt.Errorf("%w in the file, which this version cannot read", err)
	}
	from, to, isByteArray := k.Form, want.Form, c.Type().Kind() == parquet.ByteArray
	switch {
	case f.Type == "string" && isByteArray && from.Width() == 0:
	case want.IsBytes() && isByteArray:
		k.replaceLoad(loadHex)
	case want.IsBytes() && k.IsBytes():
	case want.Stored == plan.UUID && (k.Stored == plan.UUID || k.Stored == plan.FixedBytes(16)):
		k.replaceLoad(formatFixed(16, columns.AppendUUID))
	case from.Family == "time" && to.Family == "time" && (want.Layout == "" || k.Layout != ""):
		want.UnitsPerSecond = k.UnitsPerSecond
	case from.Family == "int" && from.Bits <= 32 && f.Type == "double":
		k.replaceLoad(asFloats(k.load))
	case to.Family == "decimal" && (from.Family == "int" || from.Family == "decimal" && from.Scale < to.Scale):
		k.replaceLoad(rescaled(k.load, to.Scale-from.Scale, to))
	case from.Family == "uint" && to.Family == "int", from.Family == to.Family && (from.Bits > to.Bits || from.Wide && !to.Wide):
		return k, nil // Column.Bind checks that each value fits.
	case from.Family != to.Family || from.Scale != to.Scale || to.Family == "string" || to.Family == "time":
		return k, fmt.Errorf("has type %s in the table, but %s in the file", f.Type, k.Shape(""))
	}
	k.Kind = want
	return k, nil
}

type loader = func(encoding.Values, int) columns.Values

func asFloats(load loader) loader {
	return func(v encoding.Values, count int) columns.Values {
		in := load(v, count)
		out := make([]uint64, len(in.N))
		for i, n := range in.N {
			out[i] = math.Float64bits(float64(int64(n)))
		}
		return columns.Values{N: out}
	}
}

// rescaled appends zeros to integers or unscaled decimals.
func rescaled(load loader, zeros int, to columns.Form) loader {
	factor := types.Power(zeros)
	return func(v encoding.Values, count int) (out columns.Values) {
		in := load(v, count)
		var n, low big.Int
		for i := range in.N {
			w := in.Wide(i)
			n.Add(n.Lsh(n.SetInt64(w.High), 64), low.SetInt64(w.Low))
			if w, ok := plan.WideOf(n.Mul(&n, factor)); !ok || !out.AppendDecimal(w, to) {
				panic("decimal exceeds the precision of its column") // chunk.acquire converts the panic to an error
			}
		}
		return out
	}
}
