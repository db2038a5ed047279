package main

import (
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/testenv"
)

func TestVerdicts(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	for name, want := range map[string]string{
		"sqlite": "2 right, 0 as DuckDB, 0 refused, 1 wrong, 0 accepted, 0 skipped",
		"duckdb": "3 right, 1 as DuckDB, 1 refused, 1 wrong, 1 accepted, 1 skipped",
	} {
		var out strings.Builder
		r := &runner{out: &out, root: "../..", sqlite: name == "sqlite", every: 1, timeout: time.Hour}
		if err := r.run(t.Context(), []string{"testdata/" + name + ".test"}); err == nil || !strings.Contains(out.String(), want) {
			t.Errorf("%s: got %v and\n%s\nwant an error and %s", name, err, &out, want)
		}
	}
}

func TestRegressionTests(t *testing.T) {
	testenv.Needs(t, "PostgreSQL")
	const want = "1 right, 0 as DuckDB, 1 refused, 0 wrong, 0 accepted, 1 skipped"
	var out strings.Builder
	r := &runner{out: &out, root: "../..", postgres: true, every: 1, timeout: time.Hour}
	if err := r.run(t.Context(), []string{"testdata/regress/sql"}); err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("got %v and\n%s\nwant %s", err, &out, want)
	}
}

func TestFunctionExamples(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	var out strings.Builder
	r := &runner{out: &out, root: "../..", examples: true, every: 40, timeout: time.Hour}
	if err := r.run(t.Context(), nil); err != nil || r.counts[right] == 0 {
		t.Errorf("got %v and\n%s\nwant some right answers and no wrong ones", err, &out)
	}
}
