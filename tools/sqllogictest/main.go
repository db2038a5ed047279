// Sqllogictest runs public queries, and counts Runink's right, refused and wrong answers. It reads the .test files of
// SQLite's sqllogictest or of DuckDB, PostgreSQL's regression tests, or the examples in DuckDB's catalog. DuckDB
// executes the statements that create and fill the tables.
//
//	go run ./tools/sqllogictest [-sqlite | -postgres] [-every N] [-v] FILE_OR_DIRECTORY...
//	go run ./tools/sqllogictest -examples
//
// It exits with status 1 if any answer is wrong.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/tools/differential/exceptions"
	"github.com/runink/runink/tools/servers"
)

// verdict is the outcome of one query.
type verdict string

const (
	right verdict = "right"
	// asDuckDB is an answer that is not in the file, but that DuckDB gives with its default settings.
	asDuckDB verdict = "as DuckDB"
	refused  verdict = "refused" // by the compiler, or by a run that fails
	wrong    verdict = "wrong"
	// excepted is an answer that differs from DuckDB's in one of the ways that package exceptions lists.
	excepted verdict = "excepted"
	// accepted is an answer to a query for which the file expects an error, often because of a limit of DuckDB.
	accepted verdict = "accepted"
	// skipped is a query for a plan or a setting, or a query whose tables or result are not available.
	skipped verdict = "skipped"
)

type runner struct {
	out                io.Writer
	root               string
	sqlite, verbose    bool
	postgres, examples bool
	every              int
	timeout            time.Duration

	db           *database
	pg           *postgres
	queries      int
	wrongAnswers int
	counts       map[verdict]int
	reasons      map[string]int
}

const usage = `Runs the queries of public test suites, and counts the right, refused and wrong answers.

Examples:
  sqllogictest -sqlite -every 10 sqllogictest/test
  sqllogictest -v duckdb/test/sql/join duckdb/test/sql/cte
  sqllogictest -postgres postgresql/src/test/regress/sql
  sqllogictest -examples

Flags:
`

// parseFlags returns the runner and the paths to run. It prints the help and any mistake to messages.
func parseFlags(args []string, messages io.Writer) (*runner, []string, error) {
	r, flags := &runner{out: os.Stdout}, flag.NewFlagSet("sqllogictest", flag.ContinueOnError)
	flags.SetOutput(messages)
	flags.StringVar(&r.root, "root", ".", "the root of the repository")
	flags.BoolVar(&r.sqlite, "sqlite", false, "the files are SQLite's, in which / divides integers")
	flags.BoolVar(&r.postgres, "postgres", false, "the files are PostgreSQL's regression tests; count the queries on which DuckDB agrees")
	flags.BoolVar(&r.examples, "examples", false, "run the examples of DuckDB's scalar functions")
	flags.BoolVar(&r.verbose, "v", false, "print the refused, accepted and excepted queries too")
	flags.IntVar(&r.every, "every", 1, "run only every `n`th query")
	flags.DurationVar(&r.timeout, "timeout", time.Minute, "the time limit for one query")
	flags.Usage = func() {
		fmt.Fprint(messages, usage)
		flags.PrintDefaults()
	}
	err := flags.Parse(args)
	if err == nil && (flags.NArg() == 0 && (r.postgres || !r.examples) || r.every < 1) {
		err = errors.New("specify at least one path, and a positive -every")
		fmt.Fprintln(messages, err)
	}
	return r, flags.Args(), err
}

func main() {
	r, paths, err := parseFlags(os.Args[1:], os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	} else if err != nil {
		os.Exit(2)
	}
	if err := r.run(context.Background(), paths); err != nil {
		fmt.Fprintln(os.Stderr, "sqllogictest:", err)
		os.Exit(1)
	}
}

func (r *runner) run(ctx context.Context, paths []string) (err error) {
	dir, err := os.MkdirTemp("", "sqllogictest")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if r.db, err = openDatabase(ctx, r.root, dir, r.sqlite, r.timeout); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.db.Close()) }()
	if r.examples {
		r.resetCounts()
		if err := r.runExamples(ctx); err != nil {
			return err
		}
		r.summarize("examples")
	}
	if len(paths) > 0 {
		err = servers.Run(os.Stderr, func(owner servers.Owner) error { return r.runSuite(ctx, servers.StartPostgres(owner), paths) })
	}
	if err == nil && r.wrongAnswers > 0 {
		return fmt.Errorf("wrong answers: %d", r.wrongAnswers)
	}
	return err
}

func (r *runner) runSuite(ctx context.Context, server *servers.Postgres, paths []string) (err error) {
	r.pg, err = connectPostgres(ctx, server, r.timeout)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.pg.Close(ctx)) }()
	if !r.postgres {
		return r.runPaths(ctx, paths, ".test", r.runFile)
	}
	dir := paths[0]
	if filepath.Ext(dir) == ".sql" {
		dir = filepath.Dir(dir)
	}
	r.resetCounts()
	if err := r.setUpRegression(ctx, dir); err != nil {
		return err
	}
	return r.runPaths(ctx, paths, ".sql", r.runRegression)
}

func (r *runner) runPaths(ctx context.Context, paths []string, extension string, runFile func(context.Context, string) error) error {
	for _, path := range paths {
		r.resetCounts()
		if err := filepath.WalkDir(path, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(file) != extension {
				return err
			}
			err = runFile(ctx, file)
			if errors.Is(err, errCrashed) {
				return r.restart(ctx, file, err)
			}
			return err
		}); err != nil {
			return err
		}
		r.summarize(path)
	}
	return nil
}

func (r *runner) resetCounts() {
	r.counts = map[verdict]int{}
	r.reasons = map[string]int{}
}

// sample reports whether the next query is one of those that -every selects.
func (r *runner) sample() bool {
	r.queries++
	return r.queries%r.every == 0
}

var (
	isSelect = regexp.MustCompile(`(?i)^(\s|\(|--.*\n)*(select|with|values|from)\b`)
	writes   = regexp.MustCompile(`(?i)\b(insert\s+into|delete\s+from|update\s+\w+\s+set)\b`)
	details  = regexp.MustCompile(`\b\d+\b|\n(?s:.*)`)
	// external matches the statements that name a URL or store a credential. They never run.
	external = regexp.MustCompile(`(?i)://|\bsecret\b`)
)

func (r *runner) runFile(ctx context.Context, file string) error {
	text, err := os.ReadFile(file)
	if err = errors.Join(err, r.db.reset()); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	records := parseScript(string(text))
	for i, rec := range records {
		v, detail, err := r.judge(ctx, records[:i], &rec)
		if err != nil {
			return fmt.Errorf("%s:%d: %w", file, rec.line, err)
		}
		r.count(fmt.Sprintf("%s:%d", file, rec.line), rec.sql, v, detail)
	}
	return nil
}

func (r *runner) count(place, query string, v verdict, detail string) {
	r.counts[v]++
	if v == wrong {
		r.wrongAnswers++
	}
	if v == refused {
		r.reasons[details.ReplaceAllString(detail, "…")]++
		detail, _, _ = strings.Cut(detail, "\n")
	}
	if v == wrong || r.verbose && (v == refused || v == accepted || v == excepted) {
		fmt.Fprintf(r.out, "%s: %s: %s\n\t%s\n", place, v, detail, strings.Join(strings.Fields(query), " "))
	}
}

// compare runs a query whose answer is known.
func (r *runner) compare(ctx context.Context, rec *record, want table) (_ verdict, detail string) {
	got, err := r.db.answer(ctx, rec.sql, r.timeout)
	switch {
	case errors.Is(err, errNoCopy):
		return skipped, ""
	case err != nil:
		return refused, err.Error()
	case sameRows(got, want, rec.isOrdered()):
		return right, ""
	default:
		return wrong, describeDifference(got, want)
	}
}

// judge runs a record. The verdict is empty if the record does not count.
func (r *runner) judge(ctx context.Context, earlier []record, rec *record) (_ verdict, detail string, _ error) {
	if external.MatchString(rec.sql) {
		return skipped, "", nil
	}
	if !isSelect.MatchString(rec.sql) || writes.MatchString(rec.sql) {
		return map[bool]verdict{true: skipped}[rec.isQuery], "", r.db.execute(rec.sql)
	}
	if !r.sample() || !rec.isQuery && !rec.mustFail {
		return "", "", nil
	}
	got, err := r.db.answer(ctx, rec.sql, r.timeout)
	switch {
	case rec.mustFail && err != nil:
		return "", "", nil
	case rec.mustFail:
		return accepted, strings.Join(rec.expected, " "), nil
	case errors.Is(err, errNoCopy):
		return skipped, "", nil
	case err != nil:
		return refused, err.Error(), nil
	case r.sqlite && rec.matchesSQLite(got), !r.sqlite && rec.hasResult && sameRows(got, rec.expectedRows(), rec.isOrdered()):
		return right, "", nil
	}
	want, err := r.db.Query(rec.sql)
	switch {
	case isRefusal(err) && !rec.hasResult:
		return skipped, "", nil
	case isRefusal(err) && rec.nullsFirst && sameRows(got, rec.expectedRows(), false):
		return right, "", nil
	case isRefusal(err):
		return wrong, describeDifference(got, rec.expectedRows()), nil
	case err != nil:
		return "", "", err
	case sameRows(got, want.Rows, rec.isOrdered()):
		return asDuckDB, "", nil
	case r.sqlite:
		return wrong, describeDifference(got, want.Rows), nil
	}
	exception, err := r.excuse(ctx, earlier, rec, got)
	if exception != exceptions.None {
		return excepted, exception.String(), err
	}
	return wrong, describeDifference(got, want.Rows), err
}

func (r *runner) summarize(path string) {
	const maxReasons = 15
	fmt.Fprintf(r.out, "%s:", path)
	for _, v := range []verdict{right, asDuckDB, refused, wrong, accepted, skipped, excepted} {
		fmt.Fprintf(r.out, " %d %s,", r.counts[v], v)
	}
	judged := r.counts[right] + r.counts[asDuckDB] + r.counts[refused] + r.counts[wrong] + r.counts[excepted]
	fmt.Fprintf(r.out, " %.1f %% refused\n", 100*float64(r.counts[refused])/float64(max(judged, 1)))
	reasons := slices.SortedFunc(maps.Keys(r.reasons), func(a, b string) int { return cmp.Or(r.reasons[b]-r.reasons[a], strings.Compare(a, b)) })
	for _, reason := range reasons[:min(len(reasons), maxReasons)] {
		fmt.Fprintf(r.out, "%6d %s\n", r.reasons[reason], strings.TrimSuffix(reason, "…"))
	}
}
