package plan

import (
	"math/big"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestDecimalScale(t *testing.T) {
	for typ, want := range map[string]int{
		"decimal(0)": 0, "decimal(18)": 18, "decimal(38,0)": 0, "decimal(38,38)": 38,
		"decimal(19)": -1, "decimal(38,39)": -1, "decimal(20,2)": -1, "decimal(38, 2)": -1, "decimal(-1)": -1, "decimal(": -1,
	} {
		if scale, ok := Scale(typ); ok != (want >= 0) || ok && scale != want {
			t.Errorf("Scale(%s) = %d, %v; want %d (-1 means invalid)", typ, scale, ok, want)
		}
	}
}

func TestWideUnits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`-?(0|[1-9][0-9]{0,39})(\.[0-9]{1,3}0{0,40})?(e-?[12]?[0-9])?`).Draw(t, "text")
		scale, digits := rapid.IntRange(0, WideDigits).Draw(t, "scale"), rapid.IntRange(1, WideDigits).Draw(t, "digits")
		want, _ := new(big.Rat).SetString(text)
		want.Mul(want, new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)))
		numDigits := len(strings.TrimPrefix(want.Num().String(), "-"))
		got, err := WideUnits([]byte(text), scale)
		if (err == nil) != (want.IsInt() && numDigits <= WideDigits) || err == nil && (got.Big(new(big.Int)).Cmp(want.Num()) != 0 || got.Fits(digits) != (numDigits <= digits)) {
			t.Fatalf("got %v, %v; want %v", got, err, want)
		}
	})
}

func TestParseStored(t *testing.T) {
	const invalid = "invalid"
	deep := strings.Repeat("list(", maxShapeDepth+1) + "bool" + strings.Repeat(")", maxShapeDepth+1)
	for _, tc := range [][3]string{
		{"time", "int96", "int96"},
		{"duration", "int96", invalid},
		{"decimal(2)", "15 digits", "15 digits"},
		{"decimal(2)", "18 digits", ""},
		{"decimal(2)", "1 digits", invalid},
		{"decimal(38,2)", "15 digits", invalid},
		{"string", "bytes 16", "bytes 16"},
		{"string", "bytes 0", invalid},
		{"int64", "uuid", invalid},
		{"[]int64", "list(int64)", ""},
		{"[]int64", "struct(a int64)", invalid},
		{"json", "struct(a%2C date;b map(string[uuid];list(decimal(38 2)[20 digits])))", "struct(a%2C date; b map(string[uuid]; list(decimal(38 2)[20 digits])))"},
		{"json", "struct(a int8; a int8)", invalid},
		{"json", "struct()", invalid},
		{"json", "map(list(int8); int8)", invalid},
		{"json", "list(int8", invalid},
		{"json", "list(int8[uuid])", invalid},
		{"json", "int8", invalid},
		{"json", deep, invalid},
	} {
		got, ok := ParseStored(tc[0], tc[1])
		if !ok {
			got = invalid
		}
		if got != tc[2] {
			t.Errorf("%s for type %s: got %q, want %q", tc[1], tc[0], got, tc[2])
		}
	}
}

func TestMergeStored(t *testing.T) {
	for _, tc := range [][4]string{
		{"decimal(2)", "9 digits", "15 digits", "15 digits"},
		{"decimal(2)", "9 digits", "", ""},
		{"string", "uuid", "", ""},
		{"string", "bytes 2", "bytes 3", "bytes"},
		{"string", "bytes", "binary", ""},
		{"string", "enum|a|c", "enum|a|b|c", "enum|a|b|c"},
		{"string", "enum|b|a", "enum|a", "enum|b|a"},
		{"string", "enum|a|b", "enum|b|a", ""},
		{"string", "interval", "interval text", "interval text"},
		{"time", "int96", "ns", "ns"},
		{"[]int64", "list(int8)", "", ""},
		{"json", "struct(a time[ms]; b int8)", "struct(c bool; a time[ns])", "struct(a time[ns]; b int8; c bool)"},
		{"json", "struct(a int8)", "struct(a string)", ""},
		{"json", "struct(a int8)", "", ""},
	} {
		if got := (&Field{Type: tc[0], Stored: tc[1]}).MergeStored(&Field{Type: tc[0], Stored: tc[2]}); got != tc[3] {
			t.Errorf("%s: merging %q and %q = %q, want %q", tc[0], tc[1], tc[2], got, tc[3])
		}
	}
}
