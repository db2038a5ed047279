package compile

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/sql/sqltext"
)

// Query is a pipeline that consists of one SQL query and one sink. Any rejected row fails its run.
type Query struct {
	File, Text string // File names the text in messages
	Dialect    string // the value of @dialect, or ""
	// Partitioned holds the keys of @partitioned, or none.
	Partitioned map[string]string
	// Table returns the URI of a table that the query names, or "" if there is none.
	Table            func(name string) string
	TableNames       []string
	Sink, SinkFormat string            // SinkFormat may be empty
	SinkKeys         map[string]string // further keys of @sink, and "secret" as in read
	// Params declares the parameters. Only Pipeline uses their defaults, so a run must provide every value.
	Params []plan.Param
	// Constants replaces those Params that have one of the sql.ConstantTypes, by name.
	Constants map[string]plan.Param
	// Secrets holds values, by path, for sampling sources. They take precedence over the environment.
	Secrets map[string][]byte
	// IntegerDivision makes / on two integers return an integer, as in PostgreSQL and SQLite.
	IntegerDivision bool
	// Statistics, if set, replaces the statistics of each table. Tests use it to get the plans of large tables for small ones.
	Statistics func() logical.Statistics
	// DisabledRules lets tests check that no rule changes a result.
	DisabledRules []rules.Rule
	// Run, if set, runs a query with one column of text, and returns up to limit values. It finds the columns of a PIVOT.
	Run func(ctx context.Context, q *Query, limit int) ([]string, error)

	pivots *pivotValues // shared with the queries that are passed to Run
	// isDefinition is true if the columns must also fit the rows that the sources get later.
	isDefinition bool
}

// The names of a Query's generated file and blocks.
const (
	QueryFile = "query.dsl"
	QueryStep = "query"
	QuerySink = "result"
)

// secretKey is the option of read that names the secret for a connector.
const secretKey = "secret"

// FindTables sets the tables to the data files and directories in dir, and to the URIs in defined. Names match in any
// case. A name that several files have is omitted.
func (q *Query) FindTables(dir string, defined map[string]string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	tables, ambiguous := map[string]string{}, map[string]bool{}
	for _, e := range entries {
		name, _, _ := strings.Cut(strings.ToLower(e.Name()), ".")
		if name != "" && !plan.HasWildcard(e.Name()) && (e.IsDir() || infer.FormatOf(e.Name()) != "") {
			tables[name], ambiguous[name] = filepath.Join(dir, e.Name()), tables[name] != ""
		}
	}
	maps.DeleteFunc(tables, func(name, _ string) bool { return ambiguous[name] })
	for name, uri := range defined {
		tables[strings.ToLower(name)] = uri
	}
	q.TableNames, q.Table = slices.Sorted(maps.Keys(tables)), func(name string) string { return tables[strings.ToLower(name)] }
	return nil
}

// Compile compiles the query. Relative paths start at dir.
func (q *Query) Compile(ctx context.Context, dir string) (*Result, error) {
	q = q.withPivotValues(ctx)
	src := q.settings()
	for _, p := range q.Params {
		src = fmt.Appendf(src, "@param(%s, type=%s)\n", lang.Quote(p.Name), p.Type)
	}
	src = fmt.Appendf(src, "Scenario: Query\n\n@step(\"sql\", name=%s, file=%s, on_error=fail)\n\n%s\n", QueryStep, lang.Quote(q.File), q.sink(QuerySink))
	r, err := compileSource(ctx, dir, QueryFile, src, options{query: q})
	if q.pivots.err != nil {
		return nil, q.pivots.err
	}
	return r, err
}

// settings returns the annotations that decide what the query means.
func (q *Query) settings() []byte {
	var src []byte
	if q.Dialect != "" {
		src = fmt.Appendf(src, "@dialect(%s)\n", q.Dialect)
	}
	var keys []string
	for key, value := range mapsx.Sorted(q.Partitioned) {
		keys = append(keys, key+"="+lang.Quote(value))
	}
	if keys != nil {
		src = fmt.Appendf(src, "@partitioned(%s)\n", strings.Join(keys, ", "))
	}
	return src
}

// sinkValue quotes the value of a sink's key, or each of its elements if it is a list such as [id, day].
func sinkValue(value string) string {
	if !strings.HasPrefix(value, "[") || !strings.HasSuffix(value, "]") {
		return lang.Quote(value)
	}
	var elements []string
	for element := range strings.SplitSeq(value[1:len(value)-1], ",") {
		elements = append(elements, lang.Quote(strings.Trim(element, ` "`)))
	}
	return "[" + strings.Join(elements, ", ") + "]"
}

// sink returns the annotations of the sink.
func (q *Query) sink(name string) string {
	keys, secret := "", ""
	if q.SinkFormat != "" {
		keys = ", format=" + lang.Quote(q.SinkFormat)
	}
	for key, value := range mapsx.Sorted(q.SinkKeys) {
		if key == secretKey {
			secret = fmt.Sprintf(` @secret(%s, as="auth")`, lang.Quote(value))
		} else {
			keys += ", " + key + "=" + sinkValue(value)
		}
	}
	return fmt.Sprintf("@sink(%s, name=%q%s, on_error=fail)%s", lang.Quote(uriOf(q.Sink)), name, keys, secret)
}

// uriOf returns the URI for a path or a URI.
func uriOf(location string) string {
	if location == "-" || strings.Contains(location, "://") {
		return location
	}
	return "file://" + location
}

// Columns returns the columns of an item of a FROM clause, for completion. It returns nil if the table cannot be read;
// compiling a query over the table reports why.
func (q *Query) Columns(ctx context.Context, dir, table string) []plan.Field {
	all := *q
	all.File, all.Text, all.Sink, all.SinkFormat, all.SinkKeys = "table", "SELECT * FROM "+table, "-", "", nil
	r, err := all.Compile(ctx, dir)
	if err != nil || r.Diags.HasErrors() {
		return nil
	}
	p := r.Plans[0]
	return p.Schemas[p.Find(QuerySink).In[0]].Fields
}

// Pipeline returns a .dsl file that is equivalent to the query. tables lists the names for which Compile called Table.
// herd may be empty.
func (q *Query) Pipeline(compiled *plan.Plan, tables []string, herd string) ([]byte, error) {
	const op = "write pipeline"
	src := q.settings()
	if herd != "" {
		src = fmt.Appendf(src, "@herd(%s)\n", lang.Quote(herd))
	}
	for _, p := range q.Params {
		if c := q.Constants[p.Name]; c.Type == "decimal" {
			return nil, errs.E(errs.Invalid, op, "parameter %s is a decimal, and a pipeline has no decimal parameters", p.Name).
				WithHint("pass %[1]s:string=%[2]s and write ${%[1]s}::DECIMAL(digits, places), or pass %[1]s:float=%[2]s if it need not be exact", p.Name, c.Default)
		} else if c.Type != "" {
			return nil, errs.E(errs.Invalid, op, "parameter %s has type %s, which a pipeline does not support", p.Name, c.Type).
				WithHint("pass it as a string, and convert it in the query")
		}
		src = fmt.Appendf(src, "@param(%s, type=%s, default=%s)\n", lang.Quote(p.Name), p.Type, lang.Quote(p.Default))
	}
	src = append(src, "Scenario: Query\n\n"...)
	declared := map[string]bool{}
	for _, name := range tables {
		if name = strings.ToLower(name); declared[name] || q.Table(name) == "" {
			continue
		}
		if declared[name] = true; !isBlockName(name) {
			return nil, errs.E(errs.Invalid, op, "%q is not a valid name for a source", name).WithHint("write read('%s') in the query", q.Table(name))
		}
		uri := uriOf(q.Table(name))
		src = fmt.Appendf(src, "@source(%s, name=%q%s, on_error=fail)\n\n", lang.Quote(uri), name, sourceKeys(compiled, uri))
	}
	unique := func(name string) string {
		for declared[name] {
			name += "_"
		}
		return name
	}
	const quotes = `"""` + "\n"
	text := sqltext.Format(q.Text, "    ")
	src = fmt.Appendf(src, "@step(\"sql\", name=%q, on_error=fail)\n%s\n%s\n", unique(QueryStep), quotes+text+quotes, q.sink(unique(QuerySink)))
	var diags lang.Diagnostics
	file := lang.Parse(QueryFile, src, &diags)
	if diags.HasErrors() || lang.NormalizeSource(src) != string(src) {
		return nil, errs.E(errs.Invalid, op, "the query cannot be written as a doc string").
			WithHint(`remove no-break spaces and lines of three quotes, or keep the query in a file and write @step("sql", file="query.sql")`)
	}
	return lang.Format(file), nil
}

// sourceKeys returns the keys that make a @source read uri as a table of the compiled query does.
func sourceKeys(compiled *plan.Plan, uri string) string {
	var partitions, binary string
	for _, b := range compiled.Blocks {
		if b.URI != uri && b.URI != uri+"/" {
			continue
		}
		if b.FileOptions().Partitions {
			partitions = ", hive_partitioning=true"
		}
		names := slicesx.Map(b.FileOptions().Bytes, lang.Quote)
		if len(names) > 0 && b.Format == "parquet" {
			binary = ", bytes=[" + strings.Join(names, ", ") + "]"
		}
	}
	return partitions + binary
}

// moveSecretOption turns secret => 'PATH' in a call of read into the @secret of its source. It reports whether the
// source has that option.
func moveSecretOption(b *graph.Block) bool {
	head := b.AST.Head
	a := head.Arg(secretKey)
	if b.Query == nil || a == nil {
		return false
	}
	as := lang.Arg{Key: "as", KeyPos: a.KeyPos, Value: lang.Value{Text: "auth", Pos: a.KeyPos}}
	b.AST.Mods = append(b.AST.Mods, &lang.Annotation{Name: "secret", Pos: a.KeyPos, Args: []lang.Arg{{KeyPos: a.KeyPos, Value: a.Value}, as}})
	head.Args = slices.DeleteFunc(head.Args, func(a lang.Arg) bool { return a.Key == secretKey })
	return true
}
