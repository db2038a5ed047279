package types_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/tools/differential/values"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/testenv"
)

func parseType(t *testing.T, name string) types.Type {
	t.Helper()
	typ, err := types.ParseType(name)
	if err != nil || typ.String() != name {
		t.Fatalf("%s: got %s, %v", name, typ, err)
	}
	return typ
}

func TestGeneratorsHaveEveryKind(t *testing.T) {
	for kind := types.BooleanKind; kind < types.DurationKind; kind++ { // The databases lack the later kinds.
		if !slices.ContainsFunc(values.Types(), func(v values.Type) bool { return parseType(t, v.DuckDB).Kind == kind }) {
			t.Errorf("package values has no type of kind %d", kind)
		}
	}
}

func TestTextAndOrderAreThoseOfDuckDB(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	db, err := duckdb.Start(t.Context(), "../..", t.TempDir(), 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, edges := range values.Types() {
		var constants []string
		for _, v := range edges.Values {
			constants = append(constants, v.DuckDB)
		}
		const query = "SET TimeZone = 'UTC'; SELECT x::VARCHAR, rank() OVER (ORDER BY x) AS r FROM (VALUES (%s)) t (x) WHERE x IS NOT NULL ORDER BY r"
		result, err := db.Query(fmt.Sprintf(query, strings.Join(constants, "), (")))
		if err != nil {
			t.Fatal(err)
		}
		checkRanked(t, parseType(t, edges.DuckDB), result.Rows)
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// checkRanked takes the texts of some values with their ranks, in ascending order.
func checkRanked(t *testing.T, typ types.Type, rows [][]*string) {
	t.Helper()
	var previous types.Value
	for i, row := range rows {
		v, err := typ.Parse(*row[0])
		if err != nil {
			t.Fatal(err)
		}
		if got := typ.Format(v); got != *row[0] && typ != types.Binary {
			t.Errorf("%s: got %s, want %s", typ, got, *row[0])
		}
		want := 1
		if i == 0 {
			want = -1 // Null comes last.
		} else if *row[1] == *rows[i-1][1] {
			want = 0
		}
		if got := typ.Compare(v, previous); got != want {
			t.Errorf("%s: comparing %s with %s: got %d, want %d", typ, *row[0], typ.Format(previous), got, want)
		}
		previous = v
	}
}

func TestCommonTypeCanBeCastTo(t *testing.T) {
	all := values.Types()
	for _, x := range all {
		for _, y := range all {
			a, b := parseType(t, x.DuckDB), parseType(t, y.DuckDB)
			common, ok := types.Common(a, b)
			if reverse, _ := types.Common(b, a); common != reverse || ok && types.Cast(a, common) == nil {
				t.Errorf("%s and %s have the common types %s and %s", a, b, common, reverse)
			}
		}
	}
}

// Any name and any text give a value or an error, and scalars and lists survive their own JSON.
func FuzzParse(f *testing.F) {
	f.Add(`STRUCT("a""b" INTERVAL, c TIME[])`, `{'a"b': P1Y-2DT3.5S, c: [24:00, NULL]}`)
	f.Add(`MAP(ENUM('it''s', ''), DECIMAL(9,2))`, `{it's=1e2, ''=-.005}`)
	f.Add(`TIMESTAMP_NS WITH TIME ZONE[]`, `{"2024/2/9 1:02:03.4-0530"}`)
	f.Add(`BLOB`, `a\xFF`)
	f.Fuzz(func(t *testing.T, name, text string) {
		typ, err := types.ParseType(name)
		if err != nil {
			return
		}
		if again := parseType(t, typ.String()); again != typ {
			t.Fatalf("%s changes to %s", typ, again)
		}
		v, err := typ.Parse(text)
		if err != nil || typ.Contains(types.JSONKind, types.StructKind, types.MapKind) || !utf8.ValidString(text) {
			return
		}
		encoded := string(typ.AppendJSON(nil, v, types.Type.Format))
		again, err := typ.ParseJSON(encoded, types.Type.Parse)
		if err != nil || typ.Compare(v, again) != 0 {
			t.Errorf("%s: got %v, %v", encoded, again, err)
		}
	})
}
