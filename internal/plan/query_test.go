package plan

import (
	"testing"
)

func TestQueryInProse(t *testing.T) {
	query := Block{Prose: "When orders are counted"}
	query.SetQueryText("\n    SELECT a,\n      b\n    FROM t\n")
	if query.Description() != "When orders are counted" || query.QueryText() != "SELECT a,\n  b\nFROM t" {
		t.Errorf("got %q and %q", query.Description(), query.QueryText())
	}
	part := Block{Name: "q.1", Prose: "part of the query q: nullif(b, 0) AS x, a || ',(' AS y", Step: &Step{Exprs: []Named{{Name: "x"}, {Name: "y"}}}}
	for column, want := range map[string]string{"x": "nullif(b, 0) AS x", "y": "a || ',(' AS y", "a": ""} {
		if got := part.ExpressionOf(column); got != want {
			t.Errorf("column %s: got %q, want %q", column, got, want)
		}
	}
}
