package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/sdk/connector"
)

// shownTable is the output of `show -o json`.
type shownTable struct {
	File    string            `json:"file"`
	Format  string            `json:"format"`
	Columns []plan.Field      `json:"columns"`
	Reading *plan.ReadOptions `json:"reading,omitempty"` // options that a source needs to read the values this way
	Notes   []string          `json:"notes,omitempty"`
	Rows    [][]*string       `json:"rows"` // null means a missing value
}

func newShowCmd() *cobra.Command {
	rows := 10
	c := &cobra.Command{
		Use:   "show FILE | RUN/SINK",
		Short: "Show the columns, types and first rows of a data file",
		Long: `Inspect a CSV, JSON, Parquet, Avro, Arrow, XML, fixed-width or Excel file as a pipeline would read it. The
command detects the encoding, compression, delimiter and header, infers column types from the first 8 MiB,
and prints the first rows. Missing values are shown as - and empty strings as "".

The argument can also be:
  - "-" for standard input
  - a directory, or a quoted pattern such as "sales/**/*.csv", to read all matching files
  - RUN/SINK for the output of a cluster run, as in "runink artifact get"
  - table://NAME for a local table or, with --herd, for one in the cluster
  - a URI such as s3://shop/may.csv, which its connector reads; pass @source keys with --key`,
		Example: `  runink show sales.csv
  runink show -n 3 flights.jsonl
  runink show 1hkz3v0c8q2m4x7a/late`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if rows < 0 {
				return errs.E(errs.Invalid, "show", "invalid row count %d", rows).WithField("--rows").WithHint("specify 0 or more")
			}
			inspect := inspectFile
			if isRunOutput(args[0]) {
				inspect = inspectRunOutput
			}
			if strings.HasPrefix(args[0], plan.TableScheme) {
				inspect = inspectTable
			} else if c.Flags().Changed("herd") {
				return badUsage(c, "--herd requires a table://")
			}
			t, err := inspect(c, args[0], rows)
			if err != nil {
				return err
			}
			out := shownTable{File: args[0], Format: t.Format, Columns: t.Fields, Notes: format.NoteTexts(t.Notes), Rows: t.Rows}
			if readOptions, _ := t.ForContract(); formatReadOptions(&readOptions) != "" {
				out.Reading = &readOptions
			}
			return emitJSON(c, out, func(w io.Writer) { printTable(w, t) })
		},
	}
	c.Flags().IntVarP(&rows, "rows", "n", rows, "number of rows to show")
	c.Flags().String("herd", "", "herd of the table, if it is not a local one")
	addReadingFlags(c)
	addOutputFlag(c)
	addClientFlags(c)
	return c
}

// inspectFile infers the schema of a file, or of standard input for "-". Columns that look like identifiers are
// typed as text, because there is no pipeline to show how they are used.
func inspectFile(c *cobra.Command, file string, rows int) (*infer.Table, error) {
	t, err := inferFile(c, file, rows)
	if err == nil {
		t.Tidy(func(infer.Alternative) bool { return true })
		t.PreferIdentifiers()
	}
	return t, err
}

func inferFile(c *cobra.Command, file string, rows int) (*infer.Table, error) {
	readOptions, err := readOptionsFromFlags(c)
	if err != nil {
		return nil, err
	}
	if file == "-" {
		t, err := infer.Read(c.InOrStdin(), "", readOptions, rows)
		if err != nil {
			return nil, err
		}
		return t, t.Complete(nil, nil, readOptions)
	}
	if strings.HasPrefix(file, plan.TableScheme) {
		return nil, errs.E(errs.Unimplemented, c.CommandPath(), "this command does not read tables").
			WithHint("a source takes its columns from the table; to see them, use runink show %s", file)
	}
	if plan.Scheme(file) != "" {
		return inspectURI(c, file, readOptions, rows)
	}
	paths, err := files.MatchFiles(file)
	if err != nil {
		return nil, err
	}
	format, err := infer.FormatOfFiles(file, paths, readOptions.Member)
	if err != nil {
		return nil, err
	}
	if problem, hint := compile.CheckTableOptions(&readOptions, format); problem != "" {
		return nil, errs.E(errs.Invalid, c.Name(), "%s", problem).WithHint("%s", hint)
	}
	t, err := infer.Files(paths, format, readOptions, rows)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(paths))
	for i, f := range paths {
		names[i] = files.PartitionName(".", f)
	}
	return t, t.Complete(names, nil, withDefaultPartitions(c, t, readOptions, file, names))
}

// inspectURI infers the schema of the data that a connector reads.
func inspectURI(c *cobra.Command, uri string, readOptions plan.ReadOptions, rows int) (t *infer.Table, err error) {
	keyFlags, err := c.Flags().GetStringArray("key")
	if err != nil {
		return nil, err
	}
	e := connector.Endpoint{Block: "shown", URI: uri}
	if e.Options, err = clibase.ParsePairs("--key", keyFlags); err != nil {
		return nil, err
	}
	if e.Auth, err = credentialsFromFlag(c); err != nil {
		return nil, err
	}
	format := cmp.Or(infer.FormatOf(readOptions.Member), infer.FormatOf(uri))
	facts, err := connect.Facts(c.Context(), e)
	if err != nil {
		return nil, err
	}
	e.Options = facts.Options
	if facts.Format != "" {
		format = facts.Format
	}
	if format == "" {
		return nil, errs.E(errs.Invalid, "read "+uri, "cannot determine the format").WithHint("specify a file, including its extension")
	}
	s, err := connect.FetchSample(c.Context(), e, compile.Sampling(format, strings.HasSuffix(strings.ToLower(uri), ".zip")))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Remove()) }()
	if s.Listing != nil {
		if t, err = infer.Listed(s.Listing, format, readOptions); err == nil {
			t.Rows, err = connect.FirstRows(c.Context(), e, s.Listing, formats.Find(format).Columns, t.Fields, rows)
		}
		return t, err
	}
	if s.MiddleOmitted {
		rows = 0
	}
	if t, err = infer.Samples(s.Files(), s.Truncated, format, readOptions, rows); err != nil {
		return nil, err
	}
	t.SampledAll = t.SampledAll && !s.HasUnsampledFiles
	return t, t.Complete(s.Names, s.Columns, withDefaultPartitions(c, t, readOptions, uri, s.Names))
}

// withDefaultPartitions gives options the partition columns that a @source has by default, unless the flag is set.
func withDefaultPartitions(c *cobra.Command, t *infer.Table, options plan.ReadOptions, location string, paths []string) plan.ReadOptions {
	if c.Flags().Changed("hive-partitioning") {
		return options
	}
	return t.WithFoundPartitions(options, location, paths)
}

// printColumns adds the SQL types if the file declares them. Those of a text file depend on the language version.
func printColumns(w io.Writer, t *infer.Table) {
	isDeclared := t.HasSchema() || t.Listed
	header := []any{"COLUMN", "TYPE", "MISSING VALUES"}
	if isDeclared {
		header = append(header, "SQL TYPE")
	}
	row(w, header...)
	shapes := clibase.ColumnShapes(t)
	for i, f := range t.Fields {
		missing := "no"
		if f.Nullable {
			missing = "yes"
		}
		typ := f.Type
		if f.Layout == time.DateOnly {
			typ = "date"
		} else if f.Layout != "" {
			typ += " " + f.Layout
		} else if f.Stored != "" && (!isDeclared || f.Type == "time") { // A SQL type does not name the zone.
			typ += " (" + f.Stored + ")"
		}
		cells := []any{f.Name, typ, missing, stored.TypeOf(shapes[i])}
		row(w, cells[:len(header)]...)
	}
}

func printTable(w io.Writer, t *infer.Table) {
	printColumns(w, t)
	quantifier := "all"
	if !t.SampledAll {
		quantifier = "the first"
	}
	switch {
	case t.Listed:
		fmt.Fprintln(w, "\nTypes come from the table's schema.")
	case t.HasSchema():
		fmt.Fprintln(w, "\nTypes come from the file's schema.")
	default:
		fmt.Fprintf(w, "\nTypes were inferred from %s %d rows.\n", quantifier, t.Sampled)
	}
	for _, n := range t.Notes {
		fmt.Fprintf(w, "Note: %s.\n", n.Text)
	}
	for _, r := range contractRemarks(t) {
		fmt.Fprintf(w, "With a contract: %s\n", r)
	}
	if len(t.Rows) == 0 {
		return
	}
	fmt.Fprintln(w)
	clibase.PrintRows(w, t)
}
