package local_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tabledir"
)

// runQuery runs a pipeline of one query and the given sinks.
func runQuery(t *testing.T, dir, query string, options local.Options, sinks ...string) error {
	dsl := "Scenario: Test\n\n@step(\"sql\", name=q, on_error=fail)\n\"\"\"\n" + query + "\n\"\"\"\n"
	for _, sink := range sinks {
		dsl += "\n@sink(" + sink + ", on_error=fail)\n"
	}
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil {
		return err
	} else if r.Diags.HasErrors() {
		return errors.New(r.Diags.Render())
	}
	_, err = local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), options)
	return err
}

func mustRun(t *testing.T, dir, query string, sinks ...string) {
	t.Helper()
	if err := runQuery(t, dir, query, local.Options{}, sinks...); err != nil {
		t.Fatal(err)
	}
}

func expectRows(t *testing.T, dir, query, want string) {
	t.Helper()
	var out strings.Builder
	if err := runQuery(t, dir, query, local.Options{Stdout: &out}, `"-", format=csv`); err != nil || strings.Join(strings.Fields(out.String()), " ") != want {
		t.Errorf("%s = %q, %v; want %s", query, out.String(), err, want)
	}
}

const replaceT, appendT = `"table://t"`, `"table://t", mode=append`

func TestTableModes(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, dir, "SELECT 1 AS a, 'x' AS b", appendT)
	mustRun(t, dir, "SELECT NULL::TEXT AS b, 2 AS a", appendT)
	mustRun(t, dir, "SELECT * FROM t WHERE a > 2", appendT)
	mustRun(t, dir, "SELECT a + 2 AS a, b FROM PUBLIC.T", appendT)
	expectRows(t, dir, "SELECT a, b IS NULL AS n FROM t", "a,n 1,false 2,true 3,false 4,true")
	if got, err := tabledir.In(dir).Read("t"); err != nil || got.Version != 3 || got.Rows != 4 {
		t.Errorf("table = %+v, %v; want four rows in version 3", got, err)
	}
	mustRun(t, dir, "SELECT sum(a) AS total FROM t", replaceT, `"table://q.t"`)
	expectRows(t, dir, "SELECT * FROM t UNION ALL SELECT * FROM q.t", "total 10 10")
	mustRun(t, dir, "SELECT * FROM t WHERE total < 0", replaceT)
	expectRows(t, dir, "SELECT count(*) AS n FROM t", "n 0")
	if left, err := filepath.Glob(filepath.Join(string(tabledir.In(dir)), ".t*")); err != nil || len(left) != 1 {
		t.Errorf("the table has the directories %v, %v; want only the latest", left, err)
	}
}

func TestRefusedWriteChangesNoTable(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, dir, "SELECT 1 AS a", replaceT, `"table://u"`)
	for query, want := range map[string]string{
		"SELECT 'x' AS a":                               `column "a" has type`,
		"SELECT 1 AS a, 2 AS b":                         `the table has no column "b"`,
		"SELECT (a::TEXT || 'x')::BIGINT AS a FROM t":   "reject row",
		"SELECT * FROM read('table://t', version => 1)": "only its latest version",
	} {
		if err := runQuery(t, dir, query, local.Options{}, `"table://u"`, appendT); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: error = %v, want %s", query, err, want)
		}
		expectRows(t, dir, "SELECT * FROM t UNION ALL SELECT * FROM u", "a 1 1")
	}
}

// Each run either adds its row or fails, whether it appends or rewrites the table.
func TestConcurrentWritersLoseNoRows(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, dir, "SELECT 0 AS a", replaceT)
	failures := make([]error, 12)
	var runs sync.WaitGroup
	for i := 1; i < len(failures); i++ {
		runs.Go(func() {
			query, sink := fmt.Sprintf("SELECT %d AS a", i), appendT
			if i%3 == 0 {
				query, sink = "SELECT * FROM t UNION ALL "+query, replaceT
			}
			failures[i] = runQuery(t, dir, query, local.Options{}, sink)
		})
	}
	runs.Wait()
	want := "a"
	for i, err := range failures {
		if err == nil {
			want += fmt.Sprint(" ", i)
		} else if i%3 != 0 {
			t.Errorf("append %d: %v", i, err)
		}
	}
	expectRows(t, dir, "SELECT * FROM t ORDER BY a", want)
}

func TestStreamHidesTable(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, dir, "SELECT 1 AS a", replaceT)
	if err := os.WriteFile(filepath.Join(dir, "t.csv"), []byte("a\n2\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const dsl = "@source(\"file://t.csv\", on_error=fail)\n\n@step(\"sql\", on_error=fail)\n\"\"\"\nSELECT * FROM t\n\"\"\"\n\n@sink(\"-\")\n"
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil || !strings.Contains(r.Diags.Render(), "stream t hides table t") || slices.Contains(r.Plans[0].ManagedTables("source"), "t") {
		t.Errorf("Source = %v, %s; want the file, with a warning", err, r.Diags.Render())
	}
}

func TestDamagedTable(t *testing.T) {
	dir, copied := t.TempDir(), t.TempDir()
	mustRun(t, dir, "SELECT 1 AS a", appendT)
	mustRun(t, dir, "SELECT 2 AS a", appendT)
	files := filepath.Dir(tabledir.In(dir).Files("t"))
	if err := os.CopyFS(filepath.Dir(tabledir.In(copied).Files("t")), os.DirFS(files)); err != nil {
		t.Fatal(err)
	}
	mustRun(t, copied, "SELECT sum(a) AS a FROM t", replaceT)
	expectRows(t, copied, "FROM t", "a 3")

	if err := os.Remove(filepath.Join(files, "0000000001.parquet")); err != nil {
		t.Fatal(err)
	}
	if err := runQuery(t, dir, "FROM t", local.Options{}, `"file://out.csv"`); !strings.Contains(fmt.Sprint(err), "only 1 of its 2 files") {
		t.Errorf("error = %v, want a missing file", err)
	}
}
