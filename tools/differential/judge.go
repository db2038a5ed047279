package differential

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/pipeline/scripttest"
	"github.com/runink/runink/tools/duckdb"
)

// judge runs trials in one folder, with one process of DuckDB.
type judge struct {
	db  *duckdb.Session
	dir string
}

func newJudge(ctx context.Context, root, dir string) (*judge, error) {
	db, err := duckdb.Start(ctx, root, dir, 1)
	if err != nil {
		return nil, err
	}
	// The queries are small, and the optimizer would take longer than they do.
	setup := "PRAGMA disable_optimizer; SET parquet_metadata_cache = false; SET enable_external_file_cache = false;"
	for _, d := range differences {
		setup += d.macros
	}
	if _, err := db.Query(setup); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &judge{db, dir}, nil
}

// outcome is what one side has made of a trial.
type outcome struct {
	rows  [][]*string
	notes map[string]int // rejected rows by step
}

// verdict is the comparison of both sides.
type verdict struct {
	open       bool   // nothing was compared
	failed     bool   // the pipeline gave no result
	rows       int    // of the result
	difference string // "" if there is none
}

// run runs a trial on both sides. An error is a fault of the generator or the machine, not of Runink.
func (j *judge) run(ctx context.Context, t *trial) (verdict, error) {
	if err := j.prepare(t); err != nil {
		return verdict{}, err
	}
	want, err := j.expected(t)
	if err != nil || want.notes[noteOpen] > 0 {
		return verdict{open: true}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute) // so that a run that hangs is reported with its seed
	defer cancel()
	_, err = scripttest.Run(ctx, j.dir, t.pipeline(), t.mode)
	switch {
	case want.notes[noteMayFail]+want.notes[noteMayReject] > 0 && err != nil && strings.Contains(err.Error(), "does not fit"):
		return verdict{}, nil
	case err != nil:
		return verdict{failed: true, difference: "the run fails: " + err.Error()}, nil
	}
	got, err := j.written(t)
	if err != nil {
		return verdict{difference: "the output cannot be read: " + err.Error()}, nil
	}
	for step, rows := range got.notes {
		if want.notes[noteMayReject] > 0 && rows > want.notes[step] {
			return verdict{open: true}, nil
		}
	}
	delete(want.notes, noteMayReject)
	delete(want.notes, noteMayFail)
	if t.format == "jsonl" {
		dropZeroSigns(t.result, got, want)
	}
	return verdict{rows: len(want.rows), difference: compare(t.result, got, want)}, nil
}

// prepare leaves only the inputs of the trial in the folder.
func (j *judge) prepare(t *trial) error {
	old, err := os.ReadDir(j.dir)
	for _, f := range old {
		err = errors.Join(err, os.RemoveAll(filepath.Join(j.dir, f.Name())))
	}
	for name, content := range t.files {
		err = errors.Join(err, os.WriteFile(filepath.Join(j.dir, name), []byte(content), 0o644))
	}
	if err == nil {
		_, err = j.db.Query(strings.Join(t.inputs, ";\n"))
	}
	return err
}

// shown returns the SQL for the text of each column.
func shown(columns []column) string {
	var out []string
	for _, c := range columns {
		value := c.name
		switch c.kind {
		case float:
			value += "::DOUBLE"
		case instant:
			value = "make_timestamp(epoch_us(" + value + "))"
		}
		out = append(out, value+"::VARCHAR AS "+c.name)
	}
	return list(out)
}

// query gives the rows of the result and the notes. The first column is null or the note.
func (t *trial) query() string {
	parts := append([]string{fmt.Sprintf("SELECT NULL::VARCHAR AS _note, _order, %s FROM result", shown(t.result.columns))}, t.notes...)
	return fmt.Sprintf("WITH\n%s\nSELECT * EXCLUDE (_order) FROM (%s) ORDER BY _order", strings.Join(t.tables, ",\n"), strings.Join(parts, "\nUNION ALL BY NAME "))
}

func (j *judge) expected(t *trial) (outcome, error) {
	a, err := j.db.Query(t.query())
	o := outcome{notes: map[string]int{}}
	for _, row := range a.Rows {
		if row[0] != nil {
			o.notes[*row[0]]++
		} else {
			o.rows = append(o.rows, row[1:])
		}
	}
	return o, err
}

// written has DuckDB read Runink's output.
func (j *judge) written(t *trial) (outcome, error) {
	var types []string
	for _, c := range t.result.columns {
		typ := c.sql()
		if t.format == "csv" && (c.kind == integer || c.kind == decimal) { // a cast would round
			typ = "VARCHAR"
		}
		types = append(types, c.name+": '"+typ+"'")
	}
	from := map[string]string{
		"parquet": "'result.parquet' t(" + list(names(t.result.columns)) + ")",
		"jsonl":   "read_json('result.jsonl', format = 'newline_delimited', maximum_object_size = 1000000, columns = {" + list(types) + "})",
		"csv": `read_csv('result.csv', auto_detect = false, header = true, quote = '"', escape = '"', new_line = '\n', allow_quoted_nulls = false, ` +
			"max_line_size = 200000, buffer_size = 400000, columns = {" + list(types) + "})",
	}[t.format]
	a, err := j.db.Query("SELECT " + shown(t.result.columns) + " FROM " + from)
	if err != nil {
		return outcome{}, err
	}
	o := outcome{rows: a.Rows, notes: map[string]int{}}
	letters, err := os.ReadFile(filepath.Join(j.dir, "rejected.jsonl"))
	for line := range strings.Lines(string(letters)) {
		var letter struct{ Step string }
		if err := json.Unmarshal([]byte(line), &letter); err != nil {
			return o, fmt.Errorf("dead letter %q: %w", line, err)
		}
		o.notes[letter.Step]++
	}
	return o, err
}

// dropZeroSigns is for JSON, of which DuckDB reads -0 as an integer.
func dropZeroSigns(s stream, outcomes ...outcome) {
	for _, o := range outcomes {
		for _, row := range o.rows {
			for i, c := range s.columns {
				if c.kind == float && cellText(row[i]) == `"-0.0"` {
					*row[i] = "0.0"
				}
			}
		}
	}
}

// compare describes the first difference.
func compare(s stream, got, want outcome) string {
	if s.mixed {
		sortOutcome(s, got)
		sortOutcome(s, want)
	}
	for i := range max(len(got.rows), len(want.rows)) {
		if i >= min(len(got.rows), len(want.rows)) || !sameRow(s.columns, got.rows[i], want.rows[i]) {
			return fmt.Sprintf("row %d differs (%s)\nRunink, %d rows: %s\nDuckDB, %d rows: %s", i, list(names(s.columns)),
				len(got.rows), rowText(got.rows, i), len(want.rows), rowText(want.rows, i))
		}
	}
	if !maps.Equal(got.notes, want.notes) {
		return fmt.Sprintf("rejected rows by step differ\nRunink: %v\nDuckDB: %v", got.notes, want.notes)
	}
	return ""
}

func rowText(rows [][]*string, i int) string {
	if i >= len(rows) {
		return "none"
	}
	var cells []string
	for _, v := range rows[i] {
		cells = append(cells, cellText(v))
	}
	return list(cells)
}

func cellText(v *string) string {
	if v == nil {
		return "null"
	}
	return strconv.Quote(strings.Replace(*v, "-nan", "nan", 1)) // the sign of NaN depends on the processor
}

// number reads a float of DuckDB's. Null is NaN.
func number(v *string) float64 {
	if v != nil {
		if f, err := strconv.ParseFloat(*v, 64); err == nil {
			return f
		}
	}
	return math.NaN()
}

func sameRow(columns []column, got, want []*string) bool {
	for i, c := range columns {
		a, b := number(got[i]), number(want[i])
		if near := c.inexact && !math.IsInf(b, 0) && math.Abs(a-b) <= 1e-9*max(math.Abs(b), 1); !near && cellText(got[i]) != cellText(want[i]) {
			return false
		}
	}
	return true
}

// sortOutcome orders rows by their exact columns, and then by the first digits of the others.
func sortOutcome(s stream, o outcome) {
	keys := map[**string]string{}
	for _, row := range o.rows {
		var exact, rest string
		for i, c := range s.columns {
			if c.inexact && row[i] != nil {
				rest += fmt.Sprintf(" %.5g", number(row[i])+1e-3)
			} else {
				exact += " " + cellText(row[i]) + strconv.Itoa(i)
			}
		}
		keys[&row[0]] = exact + rest
	}
	slices.SortFunc(o.rows, func(a, b []*string) int { return cmp.Compare(keys[&a[0]], keys[&b[0]]) })
}
