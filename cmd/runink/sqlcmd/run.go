package sqlcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

// queryRun is the execution of one statement.
type queryRun struct {
	*sqlSession
	compiled *compile.Result
	// preview is true if the result is not written anywhere. At most maxRows of it are then kept in table.
	preview bool
	maxRows int
	// wantsMarks makes a run on a cluster set marked to the plan with the marks of the catalog.
	wantsMarks bool

	marked *plan.Plan
	table  *infer.Table
	counts map[string]Count
}

// execute runs one statement, and prints its result. name names the text in messages.
func (s *sqlSession) execute(c *cobra.Command, name, statement string) error {
	q, err := s.newQuery()
	if err != nil {
		return err
	}
	text, explain, analyze := sqltext.StripExplain(statement)
	q.File, q.Text = name, text
	if explain && (s.flags.dsl || s.flags.out != "") {
		return clibase.BadUsage(c, "EXPLAIN cannot be combined with --out or --dsl")
	}
	r := &queryRun{sqlSession: s, preview: explain || s.flags.out == "" && s.flags.format == ""}
	if !explain {
		r.maxRows = s.flags.rows
	}
	r.chooseSink(q)
	ctx := c.Context()
	if s.stdin != nil {
		ctx = compile.WithStdin(ctx, s.stdin.Open)
	}
	if s.flags.dsl {
		return r.printPipeline(ctx, c, q)
	}
	q.Run = func(ctx context.Context, q *compile.Query, limit int) ([]string, error) {
		return s.listValues(ctx, c, q, limit)
	}
	if explain && !analyze {
		err = r.compile(ctx, c, q)
	} else {
		err = r.run(ctx, c, q)
	}
	if err != nil || !r.preview {
		return inTermsOfSQL(err)
	}
	w := tabwriter.NewWriter(c.OutOrStdout(), 0, 8, 2, ' ', 0)
	if explain {
		printQueryPlan(w, r.compiled, r.counts)
	} else if clibase.PrintRows(w, r.table); len(r.table.Rows) < r.table.Sampled {
		fmt.Fprintf(w, "\nThe first %d of %d rows are shown. Use --rows, --format or --out for more.\n", len(r.table.Rows), r.table.Sampled)
	}
	return w.Flush()
}

func (r *queryRun) run(ctx context.Context, c *cobra.Command, q *compile.Query) error {
	if r.flags.herd != "" {
		return r.runOnCluster(ctx, c, q)
	}
	return r.runLocally(ctx, c, q)
}

// listValues implements compile.Query.Run.
func (s *sqlSession) listValues(ctx context.Context, c *cobra.Command, q *compile.Query, limit int) (values []string, _ error) {
	printing := *s
	printing.flags.out = ""
	r := &queryRun{sqlSession: &printing, preview: true, maxRows: limit, wantsMarks: true}
	r.chooseSink(q)
	if err := r.run(ctx, c, q); err != nil {
		return nil, err
	}
	if p := cmp.Or(r.marked, r.compiled.Plans[0]); slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return p.WritesPII(&b) }) {
		return nil, errs.E(errs.Invalid, "PIVOT", "its values are personal data, which the names of columns could not mask").WithHint("list the values with IN, or group by the column instead")
	}
	for _, row := range r.table.Rows {
		values = append(values, *row[0])
	}
	return values, nil
}

// inTermsOfSQL removes from an error the references to the generated pipeline, which the user has not written.
func inTermsOfSQL(err error) error {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		return err
	}
	if strings.HasPrefix(e.Place, compile.QueryFile+":") {
		e.Place = ""
	}
	if strings.Contains(e.Hint, "@dlq") {
		e.Hint = remedyInSQL(err.Error()) + "; to collect the rejected rows instead, print the pipeline with --dsl, and replace its on_error=fail with a @dlq"
		e.Err = withoutStepAdvice(e.Err)
	}
	return err
}

// withoutStepAdvice removes from a sink's rejection the advice for pipelines, and the repetition of the column's name.
func withoutStepAdvice(err error) error {
	message := fmt.Sprint(err)
	kind, column := rejectionIn(message)
	if kind != "encode" {
		return err
	}
	message = strings.Replace(message, "encode "+column+": "+column+":", "encode "+column+":", 1)
	advice := regexp.MustCompile(`; (cast the column to "string" to write it as text|if a file uses NaN .* @source)`)
	return errors.New(advice.ReplaceAllString(message, ""))
}

// rejectionIn examines a message, because a cluster reports only text.
func rejectionIn(message string) (kind, column string) {
	_, reason, _ := strings.Cut(message, "reject row: ")
	reason, _, _ = strings.Cut(reason, ":")
	kind, column, _ = strings.Cut(reason, " ")
	return kind, column
}

// remedyInSQL says how to avoid a rejected row.
func remedyInSQL(message string) string {
	switch kind, column := rejectionIn(message); {
	case kind == "decode" && column != "":
		return fmt.Sprintf("declare a type that holds every value, as in read(…, types => ARRAY['%[1]s=float64']) or '%[1]s=string'", column)
	case kind == "decode":
		return "correct the file, or the options of read(…)"
	case kind == "encode" && strings.Contains(message, "not a finite number"):
		return "write Parquet or Arrow, cast the column to TEXT, or select CASE WHEN isfinite(x) THEN x END"
	case kind == "encode" && strings.Contains(message, "only intervals"):
		return "write Arrow, cast the column to TEXT, or select its seconds with epoch(x)"
	case kind == "encode":
		return "cast the column to TEXT"
	}
	return "exclude such rows with WHERE, CASE or TRY_CAST"
}

// chooseSink sets the query's sink. A preview uses a columnar format, which keeps nulls, types and infinite floats.
func (r *queryRun) chooseSink(q *compile.Query) {
	q.Sink, q.SinkFormat = cmp.Or(r.flags.out, "-"), r.flags.format
	switch {
	case r.preview && r.flags.dsl:
		q.Sink = "out/result.csv"
	case r.preview && r.flags.herd != "":
		q.SinkFormat, q.SinkKeys = "parquet", nil
	case r.preview:
		q.SinkFormat, q.SinkKeys = arrow.Def.Name, nil
	}
	if q.Sink == "-" && r.flags.herd != "" { // A cluster has no standard output.
		q.Sink = plan.QueryResultDir + "result." + cmp.Or(q.SinkFormat, "jsonl")
	}
}

func (r *queryRun) compile(ctx context.Context, c *cobra.Command, q *compile.Query) error {
	compiled, err := q.Compile(ctx, r.workDir)
	if err == nil && r.flags.herd != "" {
		compiled.ForCluster()
	}
	r.compiled, err = clibase.ReportDiagnostics(compiled, err, c.ErrOrStderr(), "")
	return err
}

func (r *queryRun) printPipeline(ctx context.Context, c *cobra.Command, q *compile.Query) error {
	var used []string
	recording := *q
	recording.Table = func(name string) string {
		used = append(used, name)
		return q.Table(name)
	}
	if err := r.compile(ctx, c, &recording); err != nil {
		return err
	}
	text, err := q.Pipeline(r.compiled.Plans[0], used, r.flags.herd)
	if err == nil {
		_, err = c.OutOrStdout().Write(text)
	}
	return err
}

func (r *queryRun) runLocally(ctx context.Context, c *cobra.Command, q *compile.Query) error {
	prefetcher := &connect.Prefetcher{}
	defer func() { _ = prefetcher.Close() }() // any remaining connectors exit with this process
	if err := r.compile(prefetcher.Attach(ctx), c, q); err != nil {
		return err
	}
	p, given, stderr := r.compiled.Plans[0], maps.Clone(q.Secrets), c.ErrOrStderr()
	maps.DeleteFunc(given, func(path string, _ []byte) bool { // Another statement may use the secret.
		return !slices.ContainsFunc(p.AllSecrets(), func(x plan.Secret) bool { return x.Path == path })
	})
	params, err := clibase.ResolveParams(p, r.params)
	if err != nil {
		return err
	}
	secrets, err := clibase.ResolveSecrets(p, given, os.LookupEnv)
	if err == nil && r.stdin != nil {
		ctx, err = r.stdin.Rewind(ctx)
	}
	if err != nil {
		return err
	}
	connectors := &connect.Connectors{Plan: p, Params: params, Secrets: clibase.StringValues(secrets), Log: stderr, Prefetcher: prefetcher}
	program, options := stock.Program(), local.Options{
		Log: slog.New(slog.NewTextHandler(stderr, nil)), Note: local.NoteTo(stderr), Stdout: c.OutOrStdout(), Connectors: connectors, ShownWarnings: r.compiled.SourceWarnings,
		Identity: q.Text,
	}
	var head bytes.Buffer
	if r.preview {
		def := arrow.Def
		def.Columns = previewFormat{rows: r.maxRows}
		program.Formats, options.Stdout, options.DirectStdout = append([]*format.Def{&def}, program.Formats...), &head, true
	}
	res, err := local.Run(ctx, p, r.workDir, params, program, options)
	if cause, ok := errors.AsType[*errs.Error](context.Cause(ctx)); ok && err != nil {
		err = cause
	}
	if err = errors.Join(err, connectors.Close()); err != nil || !r.preview {
		return err
	}
	r.counts = map[string]Count{}
	for name, n := range res.Counts {
		r.counts[name] = Count{Rows: n.Out, BusyMicros: res.Usage[name].Busy.Microseconds()}
	}
	t, err := arrow.Def.Columns.Inspect(bytes.NewReader(head.Bytes()), int64(head.Len()), r.maxRows)
	if err != nil {
		return err
	}
	for i, f := range t.Fields { // The file has the types of some text columns as metadata.
		if shape, ok := plan.ParseShape(t.Shapes[f.Name]); ok {
			t.Fields[i].Stored = cmp.Or(shape.Stored, shape.StoredAs(f.Type))
		}
	}
	r.table = &infer.Table{Fields: t.Fields, Rows: t.Rows, Sampled: int(res.Outputs[0].Rows)}
	return nil
}

// previewFormat is Arrow, but writes only the batches that hold the first rows, so that the file fits in memory.
type previewFormat struct {
	arrow.Format
	rows int
}

// Create implements format.Columnar.
func (f previewFormat) Create(w io.Writer, fields []plan.Field) (format.ColumnWriter, error) {
	file, err := f.Format.Create(w, fields)
	return &previewWriter{file, f.rows}, err
}

type previewWriter struct {
	format.ColumnWriter
	wanted int
}

// Write implements format.ColumnWriter.
func (w *previewWriter) Write(columns []byte, rows int) error {
	if w.wanted <= 0 {
		return nil
	}
	w.wanted -= rows
	return w.ColumnWriter.Write(columns, rows)
}
