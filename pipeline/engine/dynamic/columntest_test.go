package dynamic

import (
	"math"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/sdk"
)

func TestColumnTestEqualsClosures(t *testing.T) {
	s, err := newSchema(plan.Schema{Fields: []plan.Field{
		{Name: "n", Type: "int64", Nullable: true}, {Name: "x", Type: "float64", Nullable: true}, {Name: "s", Type: "string", Nullable: true},
	}})
	if err != nil {
		t.Fatal(err)
	}
	rows := []Row{{{Null: true}, {Null: true}, {Null: true}}}
	for i, n := range []int64{math.MinInt64, -1, 0, 1, 5, 6, math.MaxInt64} {
		x := []float64{math.NaN(), math.Inf(-1), math.Inf(1), 0, 5, -1, 0.5}[i]
		rows = append(rows, Row{{N: uint64(n)}, {N: math.Float64bits(x)}, {S: []string{"", "a", "b", "c"}[i%4]}})
	}
	for src, simple := range map[string]bool{
		"n != nil": true, "x != nil": true, "n > 0": true, "n >= 0 and n < 6": true, "n == nil or (n >= -1 and n <= 5)": true, "n > 5 and n < 2": true,
		"x > 0": true, "x <= 5": true, "x == nil or (x >= 0 and x < 5.0)": true, "x > -1.0 and x != nil": true,
		`s != nil and s != ""`: true, `s != nil and not (s in ["a", "b"])`: true, `s == nil or (s in ["a", "c"])`: true, `s == "a"`: true, `not (s != "a")`: true,
		"n == nil": false, "n > 0 and x > 0": false, "x == nil or n > 0": false, "not (n > 0)": false, "n + 1 > 0": false, "x > 0 and x > 1": false,
		`s contains "a"`: false, `s > "a"`: false, "n in [1, 5]": false, "n > 0 or n < 0": false, "n > 0.5": false, "true": false,
	} {
		n, err := expr.Parse(src, s.Fields, nil)
		if err != nil {
			t.Fatal(err)
		}
		test, ok := s.columnTest(n)
		if ok != simple {
			t.Errorf("%s: one loop measures it: %t", src, ok)
		}
		closures := engine.Violations((&tableBuilder{}).predicate(s, n))()
		for _, row := range rows {
			if b := (&sdk.Batch[Row]{Rows: []Row{row}}); ok && test.violations(b, 0, 1) != closures(b, 0, 1) {
				t.Errorf("%s of %v: %d violations, and closures count %d", src, row, test.violations(b, 0, 1), closures(b, 0, 1))
			}
		}
	}
}
