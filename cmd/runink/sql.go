package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/sql"
)

type sqlFlags struct {
	file, dir, out, format string
	tables                 []string
	rows                   int
}

func newSQLCmd() *cobra.Command {
	var f sqlFlags
	c := &cobra.Command{
		Use:   "sql QUERY",
		Short: "Run a SQL query on this machine",
		Long: `Run a query over files or other systems, and print its result as a table.

A table's name refers to the file or directory with that name, such as orders.csv or orders/, or to a --table.
Use read('PATH') for any other path, pattern or connector URI, as in read('sales/*.csv', delimiter => ';').

The query fails if a row cannot be read or computed. To keep such rows in a dead-letter file, or to run the query on a
cluster, put it in a pipeline as @step("sql").`,
		Example: `  runink sql "SELECT count(*) FROM sales"
  runink sql "SELECT * FROM read('flights.jsonl') LIMIT 3" --format csv`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return runQuery(c, args, f) },
	}
	c.Flags().StringVarP(&f.file, "file", "f", "", "read the query from this file")
	c.Flags().StringVar(&f.dir, "dir", ".", "the directory that holds the tables")
	c.Flags().StringArrayVar(&f.tables, "table", nil, "define a table, as NAME=PATH or NAME=URI (repeatable)")
	c.Flags().StringVar(&f.out, "out", "", "write the result to this file or URI, in any sink format")
	c.Flags().StringVar(&f.format, "format", "", "the format of the result, such as csv or jsonl; without --out, it is written to standard output")
	c.Flags().IntVarP(&f.rows, "rows", "n", 100, "the maximum number of rows in the printed table")
	return c
}

const opSQL = "run query"

// queryText returns the name and the text of the query.
func queryText(args []string, file string) (name, text string, _ error) {
	if (len(args) == 0) == (file == "") {
		return "", "", errs.E(errs.Invalid, opSQL, "specify either a query or --file").WithHint(`for example: runink sql "SELECT count(*) FROM read('sales.csv')"`)
	}
	if file == "" {
		return "query", args[0], nil
	}
	in, err := os.Open(file)
	if err != nil {
		return "", "", errs.E(errs.Invalid, opSQL, "%w", err).WithField("--file").WithHint("specify a file that contains one query")
	}
	defer in.Close()
	data, err := io.ReadAll(io.LimitReader(in, sql.MaxBytes+1))
	return file, string(data), errs.Wrap(opSQL, err)
}

// findTables returns the URIs of the tables by their names in lower case. A name that several files have is omitted.
func findTables(dir string, flags []string) (map[string]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, errs.E(errs.Invalid, opSQL, "%w", err).WithField("--dir").WithHint("specify a directory with data files")
	}
	tables, ambiguous := map[string]string{}, map[string]bool{}
	for _, e := range entries {
		name, _, _ := strings.Cut(strings.ToLower(e.Name()), ".")
		if name != "" && !plan.HasWildcard(e.Name()) && (e.IsDir() || infer.FormatOf(e.Name()) != "") {
			tables[name], ambiguous[name] = filepath.Join(dir, e.Name()), tables[name] != ""
		}
	}
	maps.DeleteFunc(tables, func(name, _ string) bool { return ambiguous[name] })
	defined, err := parsePairs("--table", flags)
	for name, uri := range defined {
		tables[strings.ToLower(name)] = uri
	}
	return tables, err
}

func runQuery(c *cobra.Command, args []string, f sqlFlags) (err error) {
	heap.Postpone()
	if f.rows < 0 {
		return errs.E(errs.Invalid, opSQL, "invalid row count %d", f.rows).WithField("--rows").WithHint("specify 0 or more")
	}
	q := &compile.Query{Sink: f.out, SinkFormat: f.format}
	if q.File, q.Text, err = queryText(args, f.file); err != nil {
		return err
	}
	tables, err := findTables(f.dir, f.tables)
	if err != nil {
		return err
	}
	q.TableNames, q.Table = slices.Sorted(maps.Keys(tables)), func(name string) string { return tables[strings.ToLower(name)] }
	temp, err := os.MkdirTemp("", "runink-sql-")
	if err != nil {
		return errs.Wrap(opSQL, err)
	}
	defer func() { err = errs.Join(err, os.RemoveAll(temp)) }()
	table := filepath.Join(temp, "result.parquet") // unlike text, it keeps nulls, types and infinite floats
	switch {
	case f.out == "" && f.format == "":
		q.Sink = "file://" + table
	case f.out == "":
		q.Sink = "-"
	case f.out != "-" && !strings.Contains(f.out, "://"):
		q.Sink = "file://" + f.out
	}
	if err := executeQuery(c, q); err != nil || f.out != "" || f.format != "" {
		return err
	}
	return printQueryResult(c, table, f.rows)
}

func executeQuery(c *cobra.Command, q *compile.Query) error {
	dir, err := os.Getwd()
	if err != nil {
		return errs.Wrap(opSQL, err)
	}
	prefetcher, stdin := &connect.Prefetcher{}, &bufferedStdin{in: c.InOrStdin()}
	defer func() { _ = prefetcher.Close() }() // any remaining connectors exit with this process
	r, err := q.Compile(compile.WithStdin(prefetcher.Attach(c.Context()), stdin.open), dir)
	if r, err = reportDiagnostics(r, err, c.ErrOrStderr(), ""); err != nil {
		return err
	}
	ctx, err := stdin.rewind(c.Context())
	if err != nil {
		return err
	}
	c.SetContext(ctx)
	_, err = localEngine(c, r.Plans[0], dir, nil, nil, nil, nil, r.SourceWarnings, prefetcher, local.StreamOptions{})
	if cause, ok := errors.AsType[*errs.Error](context.Cause(ctx)); ok && err != nil {
		return cause
	}
	return err
}

func printQueryResult(c *cobra.Command, file string, rows int) error {
	t, err := infer.Files([]string{file}, "parquet", plan.ReadOptions{}, rows)
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(c.OutOrStdout(), 0, 8, 2, ' ', 0)
	if printRows(w, t); len(t.Rows) < t.Sampled {
		fmt.Fprintf(w, "\nThe first %d of %d rows are shown. Use --rows, --format or --out for more.\n", len(t.Rows), t.Sampled)
	}
	return w.Flush()
}
