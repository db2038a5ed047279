package paths

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	parquetgo "github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/differential/known"
	"github.com/runink/runink/tools/e2e/processes"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testenv"
)

// TestResultsOfThePreviousRelease runs each query of released.txt on each type. Whatever the release wrote must stay the same.
//
//test:covers pipeline/sql pipeline/logical pipeline/infer
func TestResultsOfThePreviousRelease(t *testing.T) {
	r := newRelease(t)
	for _, c := range slices.Concat(r.columns, spelledColumns()) {
		for _, s := range []*store{parquet, csv, jsonLines} {
			if s != jsonLines || c.typ.nested() {
				r.compare(c, s)
			}
		}
	}
	for _, class := range r.differences.Classes() {
		t.Errorf("%s: %s", class, r.differences[class])
	}
	t.Logf("%d of %d results differ", len(r.differences), r.compared)
}

//test:covers pipeline/format/parquet pipeline/format/avro
func TestDurationsInFilesOfThePreviousRelease(t *testing.T) {
	r := newRelease(t)
	r.must(r.writeFile("in.csv", "a,b\n2024-01-01 00:00:00,2024-01-01 09:00:00\n2024-01-01 00:00:00,2024-01-01 10:00:00\n"))
	longest := sqlBlock("q", "SELECT hour(b) AS h FROM t ORDER BY d DESC LIMIT 1")
	for _, file := range []string{"spans.parquet", "spans.avro"} {
		_, err := r.output("sql", "SELECT b, b - a AS d FROM read('in.csv')", "--out", file)
		r.must(err)
		r.expect(`{"h":10}`, "", fileSource(file), longest)
		r.must(r.runBlocks(fileSource("in.csv"), sqlBlock("q", "SELECT b, hour(b) || 'h0m0s' AS d FROM t"), fileSink(file)))
		r.expect(`{"h":9}`, "", fileSource(file), longest)
	}
}

// The release writes these files and tables in its default language, which has other types.
//
//test:covers pipeline/format pipeline/infer
func TestDirectoryWithFilesOfThePreviousRelease(t *testing.T) {
	r := newRelease(t)
	orders := r.addOrders()
	const intervals = `@step("select", fields=[i])`
	for _, extension := range []string{"parquet", "avro", "arrow", "csv", "jsonl"} {
		for _, names := range [][]string{{"a.", "b."}, {"b.", "a."}} {
			r.reset()
			r.runInRelease(orders, intervals, fileSink("days/"+names[0]+extension))
			r.must(r.runBlocks(orders, intervals, fileSink("days/"+names[1]+extension)))
			query := sqlBlock("q", "SELECT count(DISTINCT i) AS n, max(i) AS i FROM t")
			r.expect(`{"n":2,"i":"P0M10DT0S"}`, "", fileSource("days/*."+extension), query)
		}
	}
}

//test:covers connectors/iceberg
func TestIcebergTableOfThePreviousRelease(t *testing.T) {
	r := newRelease(t)
	orders := r.addOrders()
	table, _ := icebergCopy.arguments(r.env)
	sink := "@sink(" + table + ")"
	r.runInRelease(orders, sink)
	err := r.runBlocks(orders, sink)
	if err == nil || !strings.HasSuffix(err.Error(), "another form: raw is BLOB, tags is VARCHAR[]") {
		t.Errorf("got %v", err)
	}
	r.must(r.runBlocks(orders, `@step("derive", raw="string(raw)", tags="string(tags)")`, sink))
	query := sqlBlock("q", "SELECT count(*) AS n, count(DISTINCT (i, r, raw, tags::text)) AS d, max(i) AS i, max(r) AS r FROM t")
	r.expect(`{"n":4,"d":2,"i":"P0M10DT0S","r":0.2}`, "", sourceBlock("t", table), query)
}

type release struct {
	*env
	program     string
	queries     []string // without their start, SELECT id
	differences known.Failures
	compared    int
}

func newRelease(t *testing.T) *release {
	testenv.Needs(t, testenv.Time)
	e := newEnv(t)
	program, err := processes.Build(t.Context(), released.Newest(), false)
	e.must(err)
	text, err := os.ReadFile("testdata/released.txt")
	e.must(err)
	return &release{env: e, program: string(program), queries: strings.Split(strings.TrimSpace(string(text)), "\n"), differences: known.Failures{}}
}

func (r *release) output(args ...string) ([]byte, error) {
	cmd := exec.CommandContext(r.t.Context(), r.program, args...)
	cmd.Dir = r.dir
	return cmd.CombinedOutput()
}

func (r *release) runInRelease(blocks ...string) {
	r.t.Helper()
	r.must(r.writeFile(pipelineFile, pipeline(blocks...)))
	if out, err := r.output("run", "--local", pipelineFile); err != nil {
		r.t.Fatalf("%v\n%s", err, out)
	}
}

func (r *release) compare(c column, s *store) {
	j, err := path{c, s, nil, direct, &probe{sql: "SELECT id, id AS v FROM t", applies: anyType}}.prepare(r.env)
	if c.spelled {
		j, err = path{c, s, nil, direct, rankProbe}.prepare(r.env)
	}
	if errors.Is(err, errImpossible) {
		return
	}
	r.must(err)
	r.reset()
	source, err := s.write(r.env, j.input)
	r.must(err)
	queries := r.runAccepted(source)
	for i, query := range queries {
		want := r.readResult(i)
		if !want.hasValue {
			continue
		}
		r.compared++
		// Each query runs alone, because one query can change how a column is read for all.
		err := r.run(queryPipeline(source, []string{query}), local.Options{})
		if err == nil {
			err = r.readResult(0).extends(want)
		}
		if err != nil {
			r.differences[known.Class{Group: query, Member: c.name + "." + s.name}] = err.Error()
		}
	}
}

const linesPerQuery = 7

// queryPipeline gives each query a sink, and drops the rows that fail.
func queryPipeline(source string, queries []string) string {
	var dsl strings.Builder
	dsl.WriteString("@language(\"0.5\")\nScenario: released\n\n" + sourceBlock("t", source) + "\n\n@dlq(\"file://dropped.jsonl\")\n\n")
	for i, query := range queries {
		if strings.HasPrefix(query, "(") || strings.Contains(query, "UNION") || !strings.Contains(query, "FROM t") {
			query += " FROM t"
		}
		fmt.Fprintf(&dsl, "%s\n\n%s\n\n", sqlBlock(fmt.Sprint("q", i), "SELECT id, "+query), fileSink(resultFile(i)))
	}
	return dsl.String()
}

func resultFile(query int) string { return fmt.Sprintf("out%d.parquet", query) }

var errorLine = regexp.MustCompile(`\.dsl:(\d+):\d+: (?:error|step|sink)`)

// runAccepted returns the queries that succeed in the release. It runs them together, because a process is slow to start.
func (r *release) runAccepted(source string) []string {
	queries := slices.Clone(r.queries)
	for {
		r.must(r.writeFile(pipelineFile, queryPipeline(source, queries)))
		out, err := r.output("run", "--local", pipelineFile)
		if err == nil {
			return queries
		}
		for _, match := range errorLine.FindAllSubmatch(out, -1) {
			line, err := strconv.Atoi(string(match[1]))
			r.must(err)
			queries[line/linesPerQuery-1] = ""
		}
		if !slices.Contains(queries, "") {
			r.t.Errorf("the release fails: %v\n%s", err, out[max(0, len(out)-500):])
			return nil
		}
		queries = filter(queries, func(query string) bool { return query != "" })
	}
}

// storedResult is a Parquet file as its bytes say, including which columns may be null.
type storedResult struct {
	schema   string
	rows     map[int64]string // by id
	hasValue bool             // the release did not reject every row but the nulls
}

func (r *release) readResult(query int) storedResult {
	data, err := os.ReadFile(r.path(resultFile(query)))
	r.must(err)
	reader := parquetgo.NewReader(strings.NewReader(string(data)))
	result := storedResult{schema: strings.Join(strings.Fields(reader.Schema().String()), " "), rows: map[int64]string{}}
	rows := make([]parquetgo.Row, reader.NumRows())
	if _, err := reader.ReadRows(rows); err != io.EOF {
		r.must(err)
	}
	for _, row := range rows {
		for _, v := range row[1:] {
			result.hasValue = result.hasValue || !v.IsNull()
			text := v.String()
			if v.Kind() == parquetgo.Double { // String has only the digits of a float32.
				text = fmt.Sprint(v.Double())
			}
			result.rows[row[0].Int64()] += fmt.Sprintf("%q ", text)
		}
	}
	r.must(reader.Close())
	return result
}

// extends allows further rows, which the release has rejected.
func (s storedResult) extends(old storedResult) error {
	if s.schema != old.schema {
		return fmt.Errorf("got %s, was %s", s.schema, old.schema)
	}
	for _, id := range slices.Sorted(maps.Keys(old.rows)) {
		if s.rows[id] != old.rows[id] {
			return fmt.Errorf("row %d: got %s, was %s", id, s.rows[id], old.rows[id])
		}
	}
	return nil
}
