package engine

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/runink/runink/tools/bench/measure"
)

func TestReadSQLQuery(t *testing.T) {
	w := workload{data: t.TempDir(), params: map[string]string{"table": "sales"}}
	for _, name := range []string{"readings", "sales.parquet", "stores.parquet"} {
		if err := os.WriteFile(filepath.Join(w.data, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		sql     string
		tables  []string
		ordered bool
	}{
		"ordered":               {"SELECT * FROM sales, readings\nORDER BY 1", []string{"readings", "sales.parquet"}, true},
		"ordered subquery":      {"SELECT * FROM (SELECT sales_id FROM stores\n  ORDER BY 1) s", []string{"stores.parquet"}, false},
		"comment and parameter": {"-- all stores\nSELECT * FROM ${table}", []string{"sales.parquet"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "q.sql")
			if err := os.WriteFile(file, []byte(c.sql), 0o644); err != nil {
				t.Fatal(err)
			}
			q, err := readQuery(sqlSuite("workloads/tuning"), w, file)
			if err != nil || !slices.Equal(q.tables, c.tables) || q.ordered != c.ordered {
				t.Errorf("got tables %v, ordered %t, %v; want %v, %t", q.tables, q.ordered, err, c.tables, c.ordered)
			}
		})
	}
}

func TestSQLResults(t *testing.T) {
	lines := []queryLine{
		{title: "best", costs: []cost{{CPU: 4, Memory: 30}, {CPU: 1, Memory: 60}}},
		{title: "worst", costs: []cost{{CPU: 8, Memory: 20}, {CPU: 16, Memory: 10}}},
	}
	for dir, want := range map[string]map[string]float64{
		"tuning":    {"sql/tuning/cpu/worst": 0.25, "sql/tuning/memory/worst": 0.5},
		"scans":     {"sql/scans/cpu/best": 0.25, "sql/scans/cpu/worst": 2},
		"joinorder": {"sql/joinorder/cpu/worst": 0.5},
	} {
		r := &queryRun{b: &measure.Bench{}}
		r.addSQLResults(sqlSuite("workloads/"+dir), lines)
		got := map[string]float64{}
		for _, result := range r.b.Results {
			got[result.Name] = result.Ratio
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: got ratios %v, want %v", dir, got, want)
		}
	}
}
