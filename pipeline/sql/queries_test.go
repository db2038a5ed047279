package sql_test

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/testenv"
)

// database holds the same tables in DuckDB and in Parquet files.
type database struct {
	dir        string
	duckdb     *duckdb.Session
	statistics func() logical.Statistics // see compile.Query
	cluster    *taskstest.Cluster        // if set, queries run as tasks
	disabled   []rules.Rule
}

func newDatabase(t *testing.T, tables map[string]string) *database {
	t.Helper()
	testenv.Needs(t, "DuckDB")
	d := &database{dir: t.TempDir()}
	var err error
	if d.duckdb, err = duckdb.Start(t.Context(), "../..", d.dir, 1); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.duckdb.Close(); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
	})
	for name, query := range tables {
		if _, err := d.duckdb.Query(fmt.Sprintf("CREATE TABLE %s AS %s; COPY %[1]s TO '%[1]s.parquet'", name, query)); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// run runs a query over the files in dir.
func run(t *testing.T, dir, text string, adjust ...func(*compile.Query, *local.Options)) ([][]*string, error) {
	t.Helper()
	out := filepath.Join(dir, "out", "result.parquet")
	q := &compile.Query{File: "query", Text: text, Sink: "file://" + out, Table: func(name string) string {
		files, err := filepath.Glob(filepath.Join(dir, name+".*"))
		if err != nil || len(files) == 0 {
			return ""
		}
		return files[0]
	}}
	options := local.Options{Memory: 256 << 20}
	for _, f := range adjust {
		f(q, &options)
	}
	r, err := q.Compile(t.Context(), dir)
	if err != nil {
		return nil, err
	}
	if r.Diags.HasErrors() {
		return nil, errors.New(r.Diags.Render())
	}
	if _, err := local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), options); err != nil {
		return nil, err
	}
	result, err := infer.Files([]string{out}, "parquet", plan.ReadOptions{}, math.MaxInt32)
	if err != nil {
		t.Fatal(err)
	}
	return result.Rows, nil
}

// canonical prints rows so that equal values have the same text, whatever their types.
func canonical(rows [][]*string, ordered bool) []string {
	lines := make([]string, len(rows))
	for i, row := range rows {
		for _, cell := range row {
			lines[i] += canonicalValue(cell) + " | "
		}
	}
	if !ordered {
		slices.Sort(lines)
	}
	return lines
}

func canonicalValue(cell *string) string {
	if cell == nil {
		return "NULL"
	}
	if exact, ok := new(big.Rat).SetString(*cell); ok && !strings.Contains(*cell, "/") {
		v, _ := exact.Float64()
		return strconv.FormatFloat(v, 'g', 12, 64)
	}
	if at, err := time.Parse("2006-01-02T15:04:05", strings.TrimSuffix(*cell, "Z")); err == nil {
		return strconv.Quote(at.Format("2006-01-02 15:04:05.999999"))
	}
	return strconv.Quote(*cell)
}

// check compares the rows of a query with DuckDB's.
func (d *database) check(t *testing.T, query string) {
	t.Helper()
	want, err := d.duckdb.Query(query)
	if err != nil {
		t.Errorf("%s\n%v", query, err)
		return
	}
	d.compare(t, query, want.Rows)
}

func (d *database) compare(t *testing.T, query string, want [][]*string) {
	t.Helper()
	got, err := run(t, d.dir, query, func(q *compile.Query, o *local.Options) {
		q.Statistics = d.statistics
		q.DisabledRules = d.disabled
		if d.cluster != nil {
			o.RunSlice = d.cluster.RunSlice
		}
	})
	if err != nil {
		t.Errorf("%s\n%v", query, err)
		return
	}
	ordered := strings.LastIndex(query, "ORDER BY") > strings.LastIndex(query, ")")
	if g, w := canonical(got, ordered), canonical(want, ordered); !slices.Equal(g, w) {
		for len(g) > 0 && len(w) > 0 && g[0] == w[0] {
			g, w = g[1:], w[1:]
		}
		t.Errorf("%s\nfrom the first difference on, got:\n%.300s\nwant:\n%.300s", query, strings.Join(g, "\n"), strings.Join(w, "\n"))
	}
}

func TestQueriesGiveTheRowsOfDuckDB(t *testing.T) {
	data, err1 := filepath.Abs("testdata")
	files, err2 := filepath.Glob("testdata/*.sql")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	d := newDatabase(t, map[string]string{
		"orders": fmt.Sprintf("FROM read_csv(%s, types = {amount: 'DECIMAL(9, 2)', pieces: 'INTEGER'})", duckdb.Quote(data+"/orders.csv")),
		"shops":  "FROM " + duckdb.Quote(data+"/shops.csv"),
		"carts":  "FROM " + duckdb.Quote(data+"/carts.jsonl"),
		"times":  "FROM " + duckdb.Quote(data+"/times.csv"),
	})
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			for _, query := range queriesIn(t, filepath.Base(file)) {
				d.check(t, query)
			}
		})
	}
	d.dir = copyOfTestdata(t)
	for _, query := range queriesIn(t, "nested.sql") {
		d.check(t, "/* from JSON lines */ "+query)
	}
}
