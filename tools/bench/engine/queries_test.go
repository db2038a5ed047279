package engine

import (
	"math"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/testenv"
)

func TestCompareResults(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	dir := t.TempDir()
	db, err := duckdb.Start(t.Context(), "../../..", dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	}()
	write := func(name, rows string) string {
		path := filepath.Join(dir, name+".parquet")
		if _, err := db.Query("COPY (FROM (VALUES " + rows + ") TO " + duckdb.Quote(path)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	want := write("want", "('a', 1.50, 1e0), ('b', NULL, 2e0)) t(k, d, f)")
	for name, c := range map[string]struct {
		rows    string
		ordered bool
		err     string
	}{
		"equal":                         {"('a', 1.50, 1e0), ('b', NULL, 2e0)) t(k, d, f)", true, ""},
		"different order":               {"('b', NULL, 2e0), ('a', 1.50, 1e0)) t(k, d, f)", false, ""},
		"order matters":                 {"('b', NULL, 2e0), ('a', 1.50, 1e0)) t(k, d, f)", true, "got row"},
		"different types and precision": {"('b', NULL, 2.000000000001e0), ('a', 1.5000, 1e0)) t(k, d, f)", false, ""},
		"different float":               {"('a', 1.50, 1.000001e0), ('b', NULL, 2e0)) t(k, d, f)", false, "got row"},
		"null instead of a float":       {"('a', 1.50, NULL), ('b', NULL, 2e0)) t(k, d, f)", false, "got row"},
		"different decimal":             {"('a', 1.5000000000001, 1e0), ('b', NULL, 2e0)) t(k, d, f)", false, "got row"},
		"missing row":                   {"('a', 1.50, 1e0)) t(k, d, f)", false, "1 rows instead of 2"},
		"different name":                {"('a', 1.50, 1e0), ('b', NULL, 2e0)) t(k, d, g)", true, ""},
		"missing column":                {"('a', 1.50), ('b', NULL)) t(k, d)", false, "got columns"},
	} {
		t.Run(name, func(t *testing.T) {
			rows, err := compareResults(db, write("got", c.rows), want, c.ordered)
			if c.err == "" && (err != nil || rows != 2) || c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) {
				t.Errorf("got %d rows, %v; want error %q", rows, err, c.err)
			}
		})
	}
}

func TestSelectQueries(t *testing.T) {
	s := suite{name: "tpch", files: "queries/tpch/q*.dsl"}
	for filter, want := range map[string]int{"": 22, "q01,q18": 2, "tpch/q2": 3, "q23": 0} {
		chosen, err := selectQueries(&measure.Bench{Root: "../../..", Queries: filter}, []suite{s})
		if len(chosen[s]) != want || (err != nil) != (want == 0) {
			t.Errorf("-queries %q selected %v, %v; want %d queries", filter, chosen[s], err, want)
		}
	}
}

func TestGeometricMean(t *testing.T) {
	got := geometricMean([]queryLine{{costs: []cost{{}, {1, 2, 10}}}, {costs: []cost{{}, {4, 8, 1000}}}}, 1)
	if math.Abs(got.CPU-2)+math.Abs(got.Wall-4)+math.Abs(got.Memory-100) > 1e-9 {
		t.Errorf("geometricMean() = %v, want {2 4 100}", got)
	}
}
