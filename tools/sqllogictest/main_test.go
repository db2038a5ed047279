package main

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

func TestVerdicts(t *testing.T) {
	testenv.Needs(t, "PostgreSQL")
	for name, want := range map[string]string{
		"sqlite": "2 right, 0 as DuckDB, 0 refused, 1 wrong, 0 accepted, 0 skipped",
		"duckdb": "3 right, 1 as DuckDB, 1 refused, 1 wrong, 1 accepted, 1 skipped, 2 excepted",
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

func TestRunContinuesAfterACrash(t *testing.T) {
	testenv.Needs(t, "PostgreSQL")
	const dir = "testdata/regress/sql"
	var out strings.Builder
	var err error
	r := &runner{out: &out, root: "../..", postgres: true, every: 1, timeout: time.Hour}
	if r.db, err = openDatabase(t.Context(), r.root, t.TempDir(), false, r.timeout); err != nil {
		t.Fatal(err)
	}
	defer func() { r.db.Close() }()
	if r.pg, err = connectPostgres(t.Context(), servers.StartPostgres(t), r.timeout); err != nil {
		t.Fatal(err)
	}
	for oracle, pid := range map[string]func() int{
		"DuckDB":     func() int { return r.db.PID() },
		"PostgreSQL": func() int { return int(r.pg.PID()) },
	} {
		out.Reset()
		err := r.runPaths(t.Context(), []string{dir + "/" + setupFile}, ".sql", func(ctx context.Context, _ string) error {
			if err := syscall.Kill(pid(), syscall.SIGKILL); err != nil {
				return err
			}
			_, _, err := r.judgeIfAgreed(ctx, &record{sql: "SELECT 1"})
			return err
		})
		if err != nil || !strings.Contains(out.String(), errCrashed.Error()) {
			t.Fatalf("%s: got %v and\n%s\nwant a report of the crash", oracle, err, &out)
		}
		if err := r.runPaths(t.Context(), []string{dir}, ".sql", r.runRegression); err != nil || r.counts[right] != 1 {
			t.Errorf("%s: got %v and\n%s\nwant a right answer after the crash", oracle, err, &out)
		}
	}
}
