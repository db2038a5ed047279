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
	mode     scripttest.Mode
	sqlNulls bool
	blocks   []string
	files    map[string]string // contracts
	inputs   []string          // statements that write the files of the sources
	tables   []string          // NAME AS (QUERY)
	notes    []string          // queries with a row for each rejection, which has the name of the step, and for each caveat that holds
	result   stream
	format   string // of the sink
	float32  bool   // a column may have this type, whose text DuckDB would read as another number
}

// caveat is a condition of SQL under which a row loosens the comparison of its whole trial.
type caveat struct{ note, when string }

const (
	noteOpen      = "open"       // the docs allow several results, so the trial is not judged
	noteMayReject = "may reject" // a step may reject more rows than the SQL does
	noteMayFail   = "may fail"   // the run may fail, because a sum does not fit
)

func open(when string) caveat { return caveat{noteOpen, when} }

// newTrial makes the trial of a seed, without the parts that are cut.
func newTrial(seed uint64, c *cuts) *trial {
	d := newDice(seed, c)
	t := &trial{files: map[string]string{}, mode: scripttest.Modes[0]}
	if d, ok := d.part(); ok {
		t.mode = pick(d, scripttest.Modes...)
	}
	if d, ok := d.part(); ok && d.oneIn(2) {
		t.sqlNulls, t.blocks = true, []string{"@nulls(sql)\nScenario: trial"}
	}
	s := t.source(d.fork(), "main", nil, d.oneIn(15))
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

// checked returns a query for the rows of a table for which no condition of rejects holds, with these further columns.
func (t *trial) checked(step, from string, columns, rejects []string, caveats []caveat) string {
	columns = append([]string{"*"}, columns...)
	var notes []string
	for _, note := range []string{noteOpen, noteMayReject, noteMayFail} {
		var conditions []string
		for _, c := range caveats {
			if c.note == note && !slices.Contains(conditions, c.when) {
				conditions = append(conditions, c.when)
			}
		}
		if condition := anyOf(conditions...); condition != "" {
			notes = append(notes, fmt.Sprintf("CASE WHEN %s THEN '%s' END", condition, note))
		}
	}
	rejected := anyOf(rejects...)
	if rejected == "" && len(notes) == 0 {
		return fmt.Sprintf("(SELECT %s FROM %s)", list(columns), from)
	}
	name := fmt.Sprint("checked", len(t.tables))
	t.table(name, "SELECT %s, [CASE WHEN %s THEN '%s' END, %s] AS _notes FROM %s", list(columns), cmp.Or(rejected, "false"), step, list(notes), from)
	t.notes = append(t.notes, fmt.Sprintf("FROM (SELECT unnest(_notes) AS _note FROM %s) WHERE _note IS NOT NULL", name))
	return fmt.Sprintf("(SELECT * EXCLUDE (_notes) FROM %s WHERE _notes[1] IS NULL)", name)
}

// anyOf joins conditions by OR. The empty condition is false.
func anyOf(conditions ...string) string {
	if conditions = slices.DeleteFunc(slices.Clone(conditions), func(c string) bool { return c == "" }); len(conditions) == 0 {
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
	var rejects []string
	var caveats []caveat
	switch {
	case t.format == "csv" && !t.float32 && !has(texts):
		caveats = []caveat{open(anyOf(notFinite...))}
	case t.format == "jsonl" && !t.float32 && !has(decimal):
		rejects = notFinite
	default:
		t.format = "parquet"
	}
	t.blocks = append(t.blocks, fmt.Sprintf(`@sink("file://result.%s", from=%s)`, t.format, s.name), `@dlq("file://rejected.jsonl")`)
	t.table("result", "FROM %s", t.checked("result", s.name, nil, rejects, caveats))
	t.result = s
}

func (t *trial) pipeline() string { return strings.Join(t.blocks, "\n\n") + "\n" }
