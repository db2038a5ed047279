// Package differential generates random pipelines with random data, together with the equivalent SQL. Its test runs
// the pipeline in Runink and the SQL in DuckDB, and compares the rows, their order, and the number of rows that each
// step rejected.
//
// A seed always produces the same trial. The SQL uses DuckDB's own semantics, except for the documented differences
// listed in differences.go. Expected results never come from Runink's own code.
package differential

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/scripttest"
)

// kind is the type of a value in an expression. Its letter is used in the signatures in functions.go.
type kind byte

// In SQL these are BIGINT, DOUBLE, DECIMAL(38), VARCHAR, BOOLEAN, TIMESTAMP, BIGINT (microseconds) and VARCHAR[].
const (
	integer   kind = 'i'
	float     kind = 'f'
	decimal   kind = 'd'
	text      kind = 's'
	boolean   kind = 'b'
	timestamp kind = 't'
	duration  kind = 'u' // only within expressions
	textList  kind = 'l'
)

// valueType is the type information shared by columns and expressions.
type valueType struct {
	kind     kind
	scale    int
	nullable bool // known to be nullable, so the compiler accepts a null check
	inexact  bool // the last digits may differ from DuckDB's, so later steps only pass the value through
}

func (v valueType) sql() string {
	if v.kind == decimal {
		return fmt.Sprintf("DECIMAL(38,%d)", v.scale)
	}
	return map[kind]string{integer: "BIGINT", float: "DOUBLE", text: "VARCHAR", boolean: "BOOLEAN", timestamp: "TIMESTAMP", textList: "VARCHAR[]"}[v.kind]
}

type column struct {
	valueType
	name    string
	stored  string   // type name in the pipeline; empty if a step inferred the type
	palette []string // distinct values in the source; nil if there are too many or a step computed the column
	serial  bool     // holds a source's row IDs
}

// stream is the output of a block, and also the SQL table of the same name. The table's _order column defines the
// row order.
type stream struct {
	name      string
	columns   []column
	rows      int  // approximate upper bound
	unordered bool // row order is not guaranteed
}

// columnsOfKind returns the exact (not inexact) columns of the given kinds.
func (s stream) columnsOfKind(kinds string) []column {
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
	inputs   []string          // statements that write the source files
	tables   []string          // NAME AS (QUERY)
	notes    []string          // queries that return one row per rejection (the step's name) and per caveat that applies
	result   stream
	format   string // the sink's format
	float32  bool   // a column may be a float32, whose text form DuckDB would parse as a different number
}

// caveat is a SQL condition that relaxes the comparison of the whole trial if any row satisfies it.
type caveat struct{ note, when string }

const (
	noteUnspecified = "open"       // the docs allow more than one result, so the trial is not compared
	noteMayReject   = "may reject" // a step may reject more rows than the SQL does
	noteMayFail     = "may fail"   // the run may fail because a sum overflows
)

func unspecifiedIf(when string) caveat { return caveat{noteUnspecified, when} }

// modes returns the script modes that the trials use. RUNINK_MODE selects those whose names begin with its value.
func modes() []scripttest.Mode {
	return slices.DeleteFunc(slices.Clone(scripttest.Modes), func(m scripttest.Mode) bool { return !strings.HasPrefix(m.Name, os.Getenv("RUNINK_MODE")) })
}

// newTrial generates the trial for a seed, leaving out the parts that shrinking has removed.
func newTrial(seed uint64, c *shrinkState) *trial {
	d := newPartRand(seed, c)
	t := &trial{files: map[string]string{}, mode: scripttest.Modes[0]}
	if d, ok := d.part(); ok {
		t.mode = pick(d, modes()...)
	}
	if d, ok := d.part(); ok && d.oneIn(2) {
		t.sqlNulls = true
	} else {
		t.blocks = []string{"@nulls(reject)\nScenario: trial"}
	}
	s := t.source(d.fork(), "main", nil, d.oneIn(15))
	for i, d := range d.parts(1, 4) {
		s = pick(d, steps...)(t, d, fmt.Sprint("s", i), s)
	}
	t.sink(d.fork(), s)
	return t
}

// toDeadLetters lets a trial compare the rejected rows of a block whose rows exclude others. By default they fail the run.
const toDeadLetters = "on_error=dlq"

// step adds a step to the pipeline.
func (t *trial) step(kind, name, from string, args ...string) {
	if !slices.Contains(args, "on_error=skip") {
		args = append(slices.Clone(args), toDeadLetters)
	}
	t.blocks = append(t.blocks, fmt.Sprintf("@step(%s)", list(append([]string{`"` + kind + `"`, "name=" + name, "from=" + from}, args...))))
}

// table adds a table to the SQL.
func (t *trial) table(name, format string, args ...any) {
	t.tables = append(t.tables, name+" AS MATERIALIZED ("+fmt.Sprintf(format, args...)+")")
}

// checked returns a subquery that adds the given columns to a table and drops the rows that match a condition in
// rejects. It records rejections and caveats in t.notes.
func (t *trial) checked(step, from string, columns, rejects []string, caveats []caveat) string {
	columns = append([]string{"*"}, columns...)
	var notes []string
	for _, note := range []string{noteUnspecified, noteMayReject, noteMayFail} {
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

// anyOf joins conditions with OR. An empty condition counts as false.
func anyOf(conditions ...string) string {
	if conditions = slices.DeleteFunc(slices.Clone(conditions), func(c string) bool { return c == "" }); len(conditions) == 0 {
		return ""
	}
	return "(" + strings.Join(conditions, " OR ") + ")"
}

// sink ends the pipeline with a sink in a format that DuckDB can read without loss.
func (t *trial) sink(d partRand, s stream) {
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
	case t.format == "csv" && !t.float32 && !has(textList):
		caveats = []caveat{unspecifiedIf(anyOf(notFinite...))}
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
