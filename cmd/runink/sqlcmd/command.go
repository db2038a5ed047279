// Package sqlcmd implements `runink sql` for the binaries runink and runink-sql. It must not import the API or the
// control plane, whose initialization takes longer than a small query.
package sqlcmd

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

type sqlFlags struct {
	file, dir, out, format, herd, language string
	dialect                                string
	tables, params, secrets, outKeys       []string
	partitioned                            []string
	rows                                   int
	dsl, isWorker                          bool
}

// Root returns a root command for a process that runs only c, such as the result of New. It postpones garbage collection,
// which a small query does not need.
func Root(c *cobra.Command) *cobra.Command {
	heap.Postpone()
	root := clibase.NewRoot()
	root.AddCommand(c)
	clibase.EnforceUsage(root)
	return root
}

// New returns the sql command. If cluster is nil, it has no --herd flag.
func New(cluster Cluster) *cobra.Command {
	var f sqlFlags
	c := &cobra.Command{
		Use:   "sql [QUERY]",
		Short: "Run SQL queries on this machine or on the cluster",
		Long: `Run a query over files or other systems, and print its result as a table. With --herd, the query runs on the
cluster. Without a query, start a prompt, or run the statements on standard input.

A table's name refers to the file or directory with that name, such as orders.csv or orders/, or to a --table.
Use read('PATH') for any other path, pattern or connector URI, as in read('sales/*.csv', delimiter => ';').

Put EXPLAIN before a query to see its steps, or EXPLAIN ANALYZE to run it and see each step's row count.

The query fails if a row cannot be read or computed. To keep such rows in a dead-letter file, turn the query into a
pipeline with --dsl.`,
		Example: `  runink sql "SELECT count(*) FROM sales"
  runink sql "SELECT * FROM read('flights.jsonl') LIMIT 3" --format csv
  runink sql 'SELECT ${n} * 2 AS twice' --param n=21
  runink sql "EXPLAIN ANALYZE SELECT count(*) FROM sales"
  runink sql "SELECT count(*) FROM sales" --dsl`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return runSQL(c, args, f, cluster) },
	}
	fl := c.Flags()
	fl.StringVarP(&f.file, "file", "f", "", "read the query from this file")
	fl.StringVar(&f.dir, "dir", ".", "the directory that holds the tables")
	fl.StringArrayVar(&f.tables, "table", nil, "define a table, as NAME=PATH or NAME=URI (repeatable)")
	fl.StringArrayVarP(&f.params, "param", "p", nil, "the value of ${NAME}, as NAME=VALUE or NAME:TYPE=VALUE (repeatable)")
	fl.StringArrayVar(&f.secrets, "secret", nil, "secret value for use on this machine, as PATH=@FILE (repeatable)")
	fl.StringVar(&f.out, "out", "", "write the result to this file or URI, in any sink format")
	fl.StringArrayVar(&f.outKeys, "out-key", nil, "a key of the sink, as KEY=VALUE, such as table=totals or secret=shop/writer (repeatable)")
	fl.StringSliceVar(&f.partitioned, "partitioned", nil, "the keys of @partitioned, such as by=day,since=2026-03-01; --param partition=NAME then chooses the partition")
	fl.StringVar(&f.format, "format", "", "the format of the result, such as csv or jsonl; without --out, it is written to standard output")
	fl.IntVarP(&f.rows, "rows", "n", 100, "the maximum number of rows in the printed table")
	if cluster != nil {
		fl.StringVar(&f.herd, "herd", "", "run on the cluster, in this herd")
	}
	fl.StringVar(&f.language, "language", "", "has no effect")
	fl.Lookup("language").Hidden = true
	fl.StringVar(&f.dialect, "dialect", "", "whose result to return where the databases differ, as in @dialect: duckdb (the default) or postgres")
	fl.BoolVar(&f.dsl, "dsl", false, "print the equivalent pipeline instead of running the query")
	fl.BoolVar(&f.isWorker, worker.Flag, false, "run one query of the SQL endpoint")
	fl.Lookup(worker.Flag).Hidden = true
	return c
}

const opSQL = "run query"

// sqlSession holds what all statements of one `runink sql` share.
type sqlSession struct {
	flags   sqlFlags
	cluster Cluster
	workDir string
	base    compile.Query     // has no text, tables or sink
	tables  map[string]string // from --table
	params  map[string]string
	// stdin provides the rows for read('-'). It is nil if standard input carries the statements.
	stdin *clibase.BufferedStdin
}

func runSQL(c *cobra.Command, args []string, f sqlFlags, cluster Cluster) error {
	if f.isWorker {
		return worker.Serve(c.Context(), os.Stdin, os.Stdout)
	}
	s, err := newSQLSession(c, f, cluster)
	if err != nil {
		return err
	}
	if len(args) > 0 || f.file != "" {
		s.stdin = &clibase.BufferedStdin{In: c.InOrStdin()}
	}
	tty, isFile := c.InOrStdin().(*os.File)
	interactive, single := isFile && term.IsTerminal(int(tty.Fd())), f.out != "" || f.dsl
	switch {
	case len(args) > 0 && f.file != "":
		return missingQueryError()
	case len(args) > 0:
		return s.execute(c, "query", args[0])
	case f.file != "":
		in, err := os.Open(f.file)
		if err != nil {
			return errs.E(errs.Invalid, opSQL, "%w", err).WithField("--file").WithHint("specify a file that contains one query")
		}
		defer in.Close()
		return s.executeFrom(c, f.file, in)
	case interactive && single:
		return missingQueryError()
	case interactive:
		return s.prompt(c, tty)
	case single:
		return s.executeFrom(c, "stdin", c.InOrStdin())
	}
	return s.executeScript(c)
}

func missingQueryError() error {
	return errs.E(errs.Invalid, opSQL, "specify either a query or --file").WithHint(`for example: runink sql "SELECT count(*) FROM read('sales.csv')"`)
}

func newSQLSession(c *cobra.Command, f sqlFlags, cluster Cluster) (*sqlSession, error) {
	switch {
	case f.rows < 0:
		return nil, errs.E(errs.Invalid, opSQL, "invalid row count %d", f.rows).WithField("--rows").WithHint("specify 0 or more")
	case f.herd == "" && (c.Flags().Changed("context") || c.Flags().Changed("address")):
		return nil, clibase.BadUsage(c, "--context and --address require --herd")
	case len(f.outKeys) > 0 && f.out == "" && f.format == "":
		return nil, clibase.BadUsage(c, "--out-key requires --out or --format")
	}
	s := &sqlSession{flags: f, cluster: cluster, params: map[string]string{}, base: compile.Query{Constants: map[string]plan.Param{}}}
	if c.Flags().Changed("language") {
		if hint, err := lang.CheckVersion(f.language); err != nil {
			return nil, errs.E(errs.Invalid, opSQL, "%w", err).WithField("--language").WithHint("%s", hint)
		}
	}
	if c.Flags().Changed("dialect") {
		if err := clibase.OneOf("--dialect", f.dialect, lang.Dialects()...); err != nil {
			return nil, err
		}
		s.base.Dialect = f.dialect
	}
	var dirErr, tablesErr, keysErr, secretsErr, partitionedErr error
	s.workDir, dirErr = os.Getwd()
	s.tables, tablesErr = clibase.ParsePairs("--table", f.tables)
	s.base.SinkKeys, keysErr = clibase.ParsePairs("--out-key", f.outKeys)
	s.base.Secrets, secretsErr = clibase.SecretFlags(f.secrets)
	s.base.Partitioned, partitionedErr = clibase.ParsePairs("--partitioned", f.partitioned)
	for key := range s.base.Partitioned {
		if err := clibase.OneOf("--partitioned", key, "by", "since", "zone"); err != nil {
			return nil, err
		}
	}
	for key := range s.base.SinkKeys {
		if !graph.IsIdent(key) {
			return nil, clibase.BadUsage(c, "--out-key: invalid key %q", key)
		}
	}
	return s, cmp.Or(errs.Wrap(opSQL, dirErr), tablesErr, keysErr, secretsErr, partitionedErr, s.parseParams())
}

func (s *sqlSession) parseParams() error {
	pairs, err := clibase.ParsePairs("--param", s.flags.params)
	if err != nil {
		return err
	}
	partition, hasPartition := pairs[plan.ParamPartition]
	if hasPartition = hasPartition && len(s.base.Partitioned) > 0; hasPartition { // @partitioned declares it.
		delete(pairs, plan.ParamPartition)
	}
	for key, value := range mapsx.Sorted(pairs) {
		name, typ, _ := strings.Cut(key, ":")
		p := plan.Param{Name: name, Type: cmp.Or(typ, paramTypeOf(name, value)), Default: value}
		if _, repeated := s.params[name]; repeated || !graph.IsIdent(name) {
			return errs.E(errs.Invalid, opSQL, "the name %q is invalid or specified twice", name).WithField("--param").WithHint("use letters, digits and _, and do not start with a digit")
		}
		if err := clibase.OneOf("--param "+name, p.Type, slices.Concat(rule.ParamTypes, sql.ConstantTypes)...); err != nil {
			return err
		}
		if typ == "" && p.Type == "float" && !strings.ContainsAny(p.Default, "eE") { // The same literal is exact.
			p.Type = "decimal"
		}
		if slices.Contains(sql.ConstantTypes, p.Type) {
			s.base.Constants[name] = p
			p.Type = "string"
		}
		s.base.Params, s.params[name] = append(s.base.Params, p), p.Default
	}
	s.params, err = clibase.ResolveParams(&plan.Plan{Params: s.base.Params}, s.params)
	if hasPartition && err == nil {
		s.params[plan.ParamPartition] = partition
	}
	return err
}

// paramTypeOf returns the type of a parameter that declares none. JSON's syntax decides, so that 007 and +1 are text.
func paramTypeOf(name, value string) string {
	if name == plan.RunStarted {
		return "time"
	}
	for _, typ := range []string{"int", "float", "bool"} {
		if _, err := rule.Param(typ, value); err == nil && json.Valid([]byte(value)) {
			return typ
		}
	}
	return "string"
}

// newQuery returns a query without text. It lists the directory each time, because files can appear during a session.
func (s *sqlSession) newQuery() (*compile.Query, error) {
	q := s.base
	if err := q.FindTables(s.flags.dir, s.tables); err != nil {
		return nil, errs.E(errs.Invalid, opSQL, "%w", err).WithField("--dir").WithHint("specify a directory with data files")
	}
	return &q, nil
}

func (s *sqlSession) executeFrom(c *cobra.Command, name string, in io.Reader) error {
	text, err := io.ReadAll(io.LimitReader(interruptible{c.Context(), in}, sql.MaxBytes+1))
	if err != nil {
		return errs.Wrap(opSQL, err)
	}
	return s.execute(c, name, string(text))
}

// executeScript runs each statement on standard input as soon as it is complete, until one fails.
func (s *sqlSession) executeScript(c *cobra.Command) error {
	statements := bufio.NewScanner(interruptible{c.Context(), c.InOrStdin()})
	statements.Buffer(nil, sql.MaxBytes)
	statements.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		if text, _, found := sqltext.Cut(string(data)); found || atEOF && text != "" {
			return len(text), data[:len(text)], nil
		}
		return 0, nil, nil
	})
	text, empty := "", true
	for statements.Scan() && statements.Err() == nil { // After a read error, the statement may be incomplete.
		if text = sqltext.Padding(text) + statements.Text(); sqltext.IsEmpty(text) {
			continue
		}
		if err := s.execute(c, "stdin", text); err != nil {
			return err
		}
		empty = false
	}
	switch err := statements.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return errs.E(errs.Invalid, opSQL, "a statement is longer than %d bytes", sql.MaxBytes).WithHint("end each statement with a semicolon")
	case err == nil && empty:
		return missingQueryError()
	default:
		return errs.Wrap(opSQL, err)
	}
}
