package stored

import (
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

func TestShapeKeepsType(t *testing.T) {
	scalars := []types.Type{types.Int(128), types.Decimal(38, 0), types.Decimal(9, 2), types.Enum(), types.Enum("", `a|b; ("c"], é`, "z")}
	for scalar := range scalarFields() {
		scalars = append(scalars, scalar)
	}
	for i := range uint8(8) {
		scalars = append(scalars, types.Type{Kind: types.TimestampKind, Scale: i / 2 * 3, Zoned: i%2 == 0})
	}
	for _, s := range scalars {
		for _, want := range []types.Type{s, types.List(s), types.Map(s, types.Struct(types.Member{Name: "a b", Type: s}))} {
			text := Shape(want).String()
			shape, ok := plan.ParseShape(text)
			if !ok || TypeOf(shape) != want {
				t.Errorf("%s is stored as %s, which is read as %s", want, text, shape)
			}
		}
	}
}

func TestTypeOfLayout(t *testing.T) {
	for layout, want := range map[string]types.Type{
		"01/02/2006": types.Date, "2 Jan 2006": types.Date, time.DateTime: types.Timestamp, "1/2/2006 3:04 PM": types.Timestamp,
		"": types.TimestampTZ, time.RFC1123: types.TimestampTZ, time.RFC3339: types.TimestampTZ,
	} {
		f := plan.Field{Type: "time", Layout: layout}
		for _, f := range []plan.Field{f, f.WithoutLayout()} {
			if got := TypeOf(f.Shape()); got != want {
				t.Errorf("%q: got %s, want %s", layout, got, want)
			}
		}
	}
}
