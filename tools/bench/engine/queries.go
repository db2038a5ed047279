package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/bench/measure"
)

// queryThreads is the number of threads that each engine may use for a query.
const queryThreads = 2

// suite is a set of queries whose results are averaged.
type suite struct {
	name    string // prefix of the result names
	files   string // glob pattern for the pipelines or SQL files, absolute or relative to tools/bench
	format  string // file format of the tables
	ordered bool   // whether the row order must match; a SQL file decides that with ORDER BY
}

// isSQL reports whether Runink runs the same SQL as DuckDB, instead of a pipeline.
func (s suite) isSQL() bool { return filepath.Ext(s.files) == ".sql" }

// workload is the data on which suites run.
type workload struct {
	data   string // directory that contains the tables
	size   string // human-readable size
	params map[string]string
}

// query is a SQL query, with the equivalent pipeline if its suite consists of pipelines.
type query struct {
	suite
	workload
	title    string // such as q01 or group03
	dsl, sql string
	tables   []string // the files and directories that the query reads
}

// TPCH measures the 22 TPC-H queries.
func TPCH(ctx context.Context, b *measure.Bench) error {
	return runSuites(ctx, b, []suite{{"tpch", "queries/tpch/q*.dsl", "parquet", true}}, tpchWorkload)
}

func tpchWorkload(ctx context.Context, b *measure.Bench) (workload, error) {
	scale := measure.Pick(b, b.Scale, 0.02)
	data, err := TPCHData(ctx, b, scale)
	return workload{data, fmt.Sprint("scale ", scale), map[string]string{"fraction": strconv.FormatFloat(0.0001/max(scale, 1), 'f', 10, 64)}}, err
}

// DBBench measures the group-by and join queries of db-benchmark.
func DBBench(ctx context.Context, b *measure.Bench) error {
	rows := measure.Pick(b, 5_000_000, 20_000)
	return runSuites(ctx, b, []suite{
		{"dbbench/parquet/groups", "queries/dbbench/group*.dsl", "parquet", false},
		{"dbbench/parquet/joins", "queries/dbbench/join*.dsl", "parquet", false},
		{"dbbench/csv/groups", "queries/dbbench/group*.dsl", "csv", false},
		{"dbbench/csv/joins", "queries/dbbench/join*.dsl", "csv", false},
	}, func(ctx context.Context, b *measure.Bench) (workload, error) {
		data, err := dbbenchData(ctx, b, rows, measure.Pick(b, 100, 10))
		return workload{data: data, size: fmt.Sprint(rows, " rows")}, err
	})
}

// prepareFunc returns a workload, and generates its data if necessary.
type prepareFunc func(context.Context, *measure.Bench) (workload, error)

// runSuites measures the queries that -queries selects.
func runSuites(ctx context.Context, b *measure.Bench, suites []suite, prepare prepareFunc) error {
	chosen, err := selectQueries(b, suites)
	if err != nil {
		return err
	}
	return runChosen(ctx, b, suites, chosen, prepare)
}

// runChosen measures the chosen queries of suites that share a workload, and are either all SQL or all pipelines. If
// a query fails, its suite reports no means, but the other queries still run.
func runChosen(ctx context.Context, b *measure.Bench, suites []suite, chosen map[suite][]string, prepare prepareFunc) error {
	if !slices.ContainsFunc(suites, func(s suite) bool { return len(chosen[s]) > 0 }) {
		return nil
	}
	w, err := prepare(ctx, b)
	if err != nil {
		return err
	}
	r, err := newQueryRun(ctx, b, w, suites[0].isSQL())
	if err != nil {
		return err
	}
	var runErr error
	for _, s := range suites {
		var lines []queryLine
		var suiteErr error
		for _, file := range chosen[s] {
			line, err := r.measure(ctx, s, file)
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case err != nil:
				b.Logf("   %s/%s failed", s.name, queryName(file))
				suiteErr = errors.Join(suiteErr, fmt.Errorf("%s/%s: %w", s.name, queryName(file), err))
			default:
				lines = append(lines, line)
			}
		}
		if len(lines) > 0 {
			runErr = errors.Join(runErr, r.report(s, lines, suiteErr == nil))
		}
		runErr = errors.Join(runErr, suiteErr)
	}
	return runErr
}

// selectQueries returns the files in each suite whose full name contains one of the substrings in -queries.
func selectQueries(b *measure.Bench, suites []suite) (map[suite][]string, error) {
	chosen := map[suite][]string{}
	var names []string
	for _, s := range suites {
		pattern := s.files
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(b.Root, "tools", "bench", pattern)
		}
		files, err := filepath.Glob(pattern)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			name := s.name + "/" + queryName(file)
			names = append(names, name)
			if b.Selected(name) {
				chosen[s] = append(chosen[s], file)
			}
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("-queries: no query name contains %q (available: %s)", b.Queries, strings.Join(names, ", "))
	}
	return chosen, nil
}

func queryName(file string) string {
	return strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
}

var (
	tableSource = regexp.MustCompile(`file://data/(\w+)\.parquet`)
	outerOrder  = regexp.MustCompile(`(?m)^ORDER BY`) // the clauses of subqueries are indented
	sqlWord     = regexp.MustCompile(`--.*|\w+`)      // a comment counts as one word
)

// readQuery reads a SQL file, or a pipeline and the SQL file next to it. It adapts them to the suite's file format
// and the workload's parameters.
func readQuery(s suite, w workload, file string) (query, error) {
	sql, err := os.ReadFile(strings.TrimSuffix(file, filepath.Ext(file)) + ".sql")
	if err != nil {
		return query{}, err
	}
	q := query{suite: s, workload: w, title: queryName(file)}
	q.params = map[string]string{}
	q.sql = os.Expand(string(sql), func(name string) string {
		q.params[name] = w.params[name]
		return w.params[name]
	})
	if s.isSQL() {
		q.sql = strings.TrimSuffix(strings.TrimSpace(q.sql), ";") // DuckDB runs it within COPY.
		q.ordered = outerOrder.MatchString(q.sql)
		q.tables, err = namedTables(w.data, q.sql)
		return q, err
	}
	dsl, err := os.ReadFile(file)
	if err != nil {
		return query{}, err
	}
	q.dsl = tableSource.ReplaceAllString(string(dsl), "file://data/$1."+s.format)
	for _, m := range tableSource.FindAllStringSubmatch(string(dsl), -1) {
		q.tables = append(q.tables, m[1]+"."+s.format)
	}
	slices.Sort(q.tables)
	q.tables = slices.Compact(q.tables)
	return q, nil
}

// namedTables returns the Parquet files and directories in dir whose names occur in sql.
func namedTables(dir, sql string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	words := sqlWord.FindAllString(sql, -1)
	var tables []string
	for _, e := range entries {
		if slices.Contains(words, strings.TrimSuffix(e.Name(), ".parquet")) {
			tables = append(tables, e.Name())
		}
	}
	return tables, nil
}
