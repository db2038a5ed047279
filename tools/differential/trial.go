// Package differential makes random pipelines with random data, and the same queries as SQL. Its test runs both, in
// Runink and in DuckDB, and compares the rows, their order, and how many rows each step has rejected.
//
// It promises: a seed always gives the same trial. The SQL departs from DuckDB's own rules only where differences.go
// quotes the docs. It never asks Runink's code what a result should be.
package differential

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/scripttest"
)

// kind is how values calculate. Its letter stands in the signatures of functions.go.
type kind byte

// In SQL these are BIGINT, DOUBLE, DECIMAL(38), VARCHAR, BOOLEAN, TIMESTAMP, BIGINT of microseconds, and VARCHAR[].
const (
	integer  kind = 'i'
	float    kind = 'f'
	decimal  kind = 'd'
	text     kind = 's'
	truth    kind = 'b'
	instant  kind = 't'
	duration kind = 'u' // only within expressions
	texts    kind = 'l'
)

// valueType is what columns and expressions have in common.
type valueType struct {
	kind     kind
	scale    int
	nullable bool // certainly, so that the compiler takes a test for null
	inexact  bool // its last digits may differ from DuckDB's, so steps only pass it on
}

func (v valueType) sql() string {
	if v.kind == decimal {
		return fmt.Sprintf("DECIMAL(38,%d)", v.scale)
	}
	return map[kind]string{integer: "BIGINT", float: "DOUBLE", text: "VARCHAR", truth: "BOOLEAN", instant: "TIMESTAMP", texts: "VARCHAR[]"}[v.kind]
}

type column struct {
	valueType
	name    string
	stored  string   // the name of its type in a pipeline; "" if a step has chosen it
	palette []string // the values of its source; nil if there are too many or a step has made it
	serial  bool     // it has the ids of a source
}

// stream is the output of a block, and a table of the SQL with the same name. The table's column _order orders its rows.
type stream struct {
	name    string
	columns []column
	rows    int  // at most about so many
	mixed   bool // the order of its rows is not promised
}

// where returns the exact columns of those kinds.
func (s stream) where(kinds string) []column {
	return slices.DeleteFunc(slices.Clone(s.columns), func(c column) bool { return c.inexact || !strings.Contains(kinds, string(c.kind)) })
}

func names(columns []column) []string {
	var out []string
	for _, c := range columns {
		out = append(out, c.name)
	}
	return out
}

func list(items []string) string { return strings.Join(items, ", ") }

// trial is one pipeline with its data and its SQL.
type trial struct {
	mode    scripttest.Mode
	blocks  []string
	files   map[string]string // contracts
	inputs  []string          // statements that write the files of the sources
	tables  []string          // NAME AS (QUERY)
	notes   []string          // queries for the names of rejecting steps, noteOpen and noteMayFail; one row for each case
	result  stream
	format  string // of the sink
	float32 bool   // a column may have this type, whose text DuckDB would read as another number
}

const (
	noteOpen    = "open"     // the docs allow several results, so the trial is not judged
	noteMayFail = "may fail" // the run has a reason to fail
)

// newTrial makes the trial of a seed, without the parts that are cut.
func newTrial(seed uint64, c *cuts) *trial {
	d := newDice(seed, c)
	t := &trial{files: map[string]string{}, mode: scripttest.Modes[0]}
	if d, ok := d.part(); ok {
		t.mode = pick(d, scripttest.Modes...)
	}
	s := t.source(d.fork(), "main", nil, d.oneIn(25))
	for i, d := range d.parts(1, 4) {
		s = pick(d, steps...)(t, d, fmt.Sprint("s", i), s)
	}
	t.sink(d.fork(), s)
	return t
}

// step adds a step to the pipeline.
func (t *trial) step(kind, name, from string, args ...string) {
	t.blocks = append(t.blocks, fmt.Sprintf("@step(%s)", list(append([]string{`"` + kind + `"`, "name=" + name, "from=" + from}, args...))))
}

// table adds a table to the SQL.
func (t *trial) table(name, format string, args ...any) {
	t.tables = append(t.tables, name+" AS MATERIALIZED ("+fmt.Sprintf(format, args...)+")")
}

// checked returns a query for the rows of a table that a step does not reject, with these further columns.
// The conditions say when the step rejects a row, and when its result is open.
func (t *trial) checked(step, from string, columns, rejects, open []string) string {
	rejects, open = withoutEmpty(rejects), withoutEmpty(open)
	if len(rejects)+len(open) == 0 {
		return fmt.Sprintf("(SELECT %s FROM %s)", list(append([]string{"*"}, columns...)), from)
	}
	name := fmt.Sprint("checked", len(t.tables))
	note := fmt.Sprintf("CASE WHEN %s THEN '%s' WHEN %s THEN '%s' END AS _note", cmp.Or(anyOf(open...), "false"), noteOpen, cmp.Or(anyOf(rejects...), "false"), step)
	t.table(name, "SELECT %s FROM %s", list(slices.Concat([]string{"*"}, columns, []string{note})), from)
	t.notes = append(t.notes, fmt.Sprintf("SELECT _note FROM %s WHERE _note IS NOT NULL", name))
	return fmt.Sprintf("(SELECT * EXCLUDE (_note) FROM %s WHERE _note IS NULL)", name)
}

func withoutEmpty(conditions []string) []string {
	return slices.DeleteFunc(slices.Clone(conditions), func(c string) bool { return c == "" })
}

// anyOf joins conditions by OR. The empty condition is false.
func anyOf(conditions ...string) string {
	if conditions = withoutEmpty(conditions); len(conditions) == 0 {
		return ""
	}
	return "(" + strings.Join(conditions, " OR ") + ")"
}

// sink ends the pipeline in a format that DuckDB reads exactly.
func (t *trial) sink(d dice, s stream) {
	has := func(k kind) bool { return slices.ContainsFunc(s.columns, func(c column) bool { return c.kind == k }) }
	var notFinite []string
	for _, c := range s.columns {
		if c.kind == float {
			notFinite = append(notFinite, "NOT isfinite("+c.name+")")
		}
	}
	t.format = pick(d, "parquet", "parquet", "csv", "jsonl")
	var rejects, open []string
	switch {
	case t.format == "csv" && !t.float32 && !has(texts):
		open = notFinite
	case t.format == "jsonl" && !t.float32 && !has(decimal):
		rejects = notFinite
	default:
		t.format = "parquet"
	}
	t.blocks = append(t.blocks, fmt.Sprintf(`@sink("file://result.%s", from=%s)`, t.format, s.name), `@dlq("file://rejected.jsonl")`)
	t.table("result", "FROM %s", t.checked("result", s.name, nil, rejects, open))
	t.result = s
}

func (t *trial) pipeline() string { return strings.Join(t.blocks, "\n\n") + "\n" }
