package differential

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/scripttest"
)

// The SQL of a trial is also given to the SQL step. Each of its tables is a query of its own, whose inputs DuckDB has
// computed, so that syntax which the step refuses does not hide the other tables.

// sqlVerdict is the result for one query.
type sqlVerdict struct {
	query      string
	refusal    error // of the compiler, or of a run: the SQL relies on DuckDB's integers of 128 bits, for example
	difference string
}

var (
	acceptedRows    = regexp.MustCompile(`\(SELECT \* EXCLUDE \(_notes\) FROM (\w+) WHERE _notes\[1\] IS NULL\)`)
	fromFirst       = regexp.MustCompile(`(^|\()FROM `)
	macroDefinition = regexp.MustCompile(`CREATE MACRO (\w+)\((.*?)\) AS (.*);`)
	wordOrString    = regexp.MustCompile(`'[^']*'|\w+`)
)

// runSQL returns a verdict for each query of a trial, or none if the trial's result is unspecified.
func (j *runner) runSQL(ctx context.Context, t *trial) (verdicts []sqlVerdict, _ error) {
	if want, err := j.expected(t); err != nil || want.notes[noteUnspecified] > 0 {
		return nil, err
	}
	var tables []string
	for _, table := range t.tables {
		name, query, _ := strings.Cut(strings.TrimSuffix(table, ")"), " AS MATERIALIZED (")
		query = acceptedRows.ReplaceAllString(query, "$1")
		isCheck := strings.HasPrefix(name, "checked")
		if isCheck {
			query = "SELECT * EXCLUDE (_notes) FROM (" + query + ") WHERE _notes[1] IS NULL"
		}
		columns, err := j.export(name, query)
		if err != nil {
			return nil, err
		}
		inputs := slices.DeleteFunc(slices.Clone(tables), func(earlier string) bool {
			return !regexp.MustCompile(`(FROM|JOIN) ` + earlier + `\b`).MatchString(query)
		})
		if tables = append(tables, name); isCheck || len(inputs) == 0 || name == "result" {
			continue
		}
		v, err := j.askStep(ctx, t.mode, portable(query), inputs, stream{name: name, columns: columns, unordered: true})
		if err != nil {
			return nil, err
		}
		verdicts = append(verdicts, v)
	}
	return verdicts, nil
}

// export stores the result of a query in DuckDB and in a Parquet file, and returns its columns.
func (j *runner) export(name, query string) (columns []column, _ error) {
	described, err := j.db.Query(fmt.Sprintf("CREATE OR REPLACE TABLE %s AS %s; DESCRIBE %[1]s", name, query))
	if err != nil {
		return nil, err
	}
	var stored []string
	for _, row := range described.Rows {
		c, typ := column{name: *row[0]}, *row[1]
		c.kind, c.inexact = map[string]kind{"DOUBLE": float, "TIMESTAMP": timestamp}[typ], typ == "DOUBLE"
		columns, stored = append(columns, c), append(stored, fmt.Sprintf("%s::%s AS %[1]s", c.name, strings.Replace(typ, "HUGEINT", "DECIMAL(38)", 1)))
	}
	// A dictionary would merge 0 and -0.
	_, err = j.db.Query(fmt.Sprintf("COPY (SELECT %s FROM %s) TO '%[2]s.parquet' (DICTIONARY_SIZE_LIMIT 0)", list(stored), name))
	return columns, err
}

// askStep runs a query in a SQL step, and compares its rows with the table that DuckDB has computed.
func (j *runner) askStep(ctx context.Context, mode scripttest.Mode, query string, inputs []string, want stream) (sqlVerdict, error) {
	v, pipeline := sqlVerdict{query: query}, ""
	for _, name := range inputs {
		pipeline += fmt.Sprintf("@source(\"file://%s.parquet\")\n\n", name)
	}
	pipeline += "@step(\"sql\", file=\"query.sql\", on_error=fail)\n\n@sink(\"file://answer.parquet\", on_error=fail)\n\n@dlq(\"file://rejected.jsonl\")\n"
	if err := os.WriteFile(filepath.Join(j.dir, "query.sql"), []byte(query), 0o644); err != nil {
		return v, err
	}
	if _, v.refusal = scripttest.Run(ctx, j.dir, pipeline, mode); v.refusal != nil {
		return v, nil
	}
	var outcomes []outcome
	for _, from := range []string{"'answer.parquet' t(" + list(names(want.columns)) + ")", want.name} {
		a, err := j.db.Query("SELECT " + selectAsText(want.columns) + " FROM " + from)
		if err != nil {
			return v, err
		}
		outcomes = append(outcomes, outcome{rows: a.Rows})
	}
	v.difference = compare(want, outcomes[0], outcomes[1])
	return v, nil
}

// portable rewrites the abbreviations and the macros in a query.
func portable(query string) string {
	for _, d := range slices.Backward(differences) { // A macro may use earlier ones.
		for _, m := range slices.Backward(macroDefinition.FindAllStringSubmatch(d.macros, -1)) {
			query = expandMacro(query, m[1], strings.Split(m[2], ", "), m[3])
		}
	}
	query = strings.ReplaceAll(query, " AS FLOAT)", " AS REAL)")
	return fromFirst.ReplaceAllString(query, "${1}SELECT * FROM ")
}

func expandMacro(query, name string, params []string, body string) string {
	for _, call := range slices.Backward(regexp.MustCompile(`\b`+name+`\(`).FindAllStringIndex(query, -1)) {
		args, rest := splitArguments(query[call[1]:])
		query = query[:call[0]] + "(" + wordOrString.ReplaceAllStringFunc(body, func(word string) string {
			if i := slices.Index(params, word); i >= 0 {
				return "(" + args[i] + ")"
			}
			return word
		}) + ")" + rest
	}
	return query
}

// splitArguments splits the text after the opening bracket of a call.
func splitArguments(text string) (args []string, rest string) {
	depth, start, quoted := 0, 0, false
	for i, c := range text {
		switch {
		case c == '\'':
			quoted = !quoted
		case quoted:
		case c == ')' && depth == 0:
			return append(args, text[start:i]), text[i+1:]
		case c == ',' && depth == 0:
			args, start = append(args, text[start:i]), i+1
		case c == '(' || c == '[':
			depth++
		case c == ')' || c == ']':
			depth--
		}
	}
	return args, ""
}
