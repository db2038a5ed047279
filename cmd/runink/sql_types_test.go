package main

import (
	"fmt"
	"strings"
	"testing"
)

// wantSQL runs a query, and looks for a text in its output and messages.
func wantSQL(t *testing.T, want string, args ...string) {
	t.Helper()
	stdout, stderr, status := runink(t, "", append([]string{"sql"}, args...)...)
	if !strings.Contains(stdout+stderr, want) || want == "" && status != 0 {
		t.Errorf("%q: got %q and %q, want %q", args, stdout, stderr, want)
	}
}

func TestCopiesKeepTheOrderOfTheirValues(t *testing.T) {
	t.Chdir(t.TempDir())
	const rows = `SELECT n, ts::timestamp - timestamp '2024-01-01' AS el, iv::interval AS iv, {'n': n} AS s
		FROM (VALUES (9, '2024-01-01 09:00:00', '9 days'), (10, '2024-01-01 10:00:00', '10 days'), (0, NULL, NULL)) t(n, ts, iv)`
	for _, format := range []string{"parquet", "avro", "arrow", "csv", "jsonl"} {
		file := "copy." + format
		wantSQL(t, "", rows, "--out", file)
		for _, query := range []string{
			"SELECT n FROM '%s' ORDER BY # DESC NULLS LAST LIMIT 1",
			"SELECT n FROM '%s' WHERE # = (SELECT max(#) FROM '%[1]s')",
			"SELECT n FROM '%s' QUALIFY rank() OVER (ORDER BY #) = 2",
			"SELECT (array_agg(n ORDER BY #))[2] AS n FROM '%s'",
			"SELECT max_by(n, #) AS n FROM '%s'",
			"SELECT a.n FROM '%s' a, '%[1]s' b WHERE a.# > b.#",
		} {
			for _, column := range []string{"el", "iv"} {
				wantSQL(t, "n\n10\n", strings.ReplaceAll(fmt.Sprintf(query, file), "#", column))
			}
		}
		if format != "csv" {
			wantSQL(t, "n\n10\n", "SELECT max(s.n) AS n FROM '"+file+"'")
		}
	}
}

func TestTypesInTablesAndMessages(t *testing.T) {
	t.Chdir(t.TempDir())
	wantSQL(t, "", "SELECT interval 36 hour AS iv, [interval 2 day] AS l, {'a_long_name': time '09:30', 'another_long_name': 1.5} AS s", "--out", "t.parquet")
	wantSQL(t, `36:00:00  ["2 days"]`, "FROM t")
	wantSQL(t, "P0M0DT129600S", "FROM t", "--format=csv")
	wantSQL(t, "another_long_name DECIMAL(2,1))", "DESCRIBE t")
	wantSQL(t, `file "missing.parquet" not found`, "FROM 'missing.parquet'")
	wantSQL(t, "encode x: the format stores", "SELECT -iv AS x FROM t", "--out", "x.parquet")
	stdout, _, _ := runink(t, "", "show", "t.parquet")
	for _, want := range []string{"INTERVAL[]", "STRUCT(a_long_name TIME,", "from the file's schema", "36:00:00"} {
		if !strings.Contains(stdout, want) {
			t.Errorf("show lacks %q:\n%s", want, stdout)
		}
	}
}

func TestExampleCellsHaveTheTypesOfTheirColumns(t *testing.T) {
	t.Chdir(t.TempDir())
	const id = "c4ca4238-a0b9-2382-0dcc-509a6f75849b"
	for _, tt := range []struct{ typ, cell, same, other, invalid string }{
		{"decimal(9,2)", "1.5", "1.50", "150", "1.505"},
		{"decimal(38,10)", "12345678901234567890.5", "12345678901234567890.50", "1", ""}, // Other text makes the column a string.
		{"double", "NaN", "nan", "1", "x"},
		{"uuid", strings.ToUpper(id), id, "d" + id[1:], "x"},
		{"interval", "36 hours", "P1DT12H", "1 day", "x"},
		{"time", "09:30:00", "9h30m", "09:31", "x"},
		{"timestamp", "2024-02-29 00:00:00", "2024-02-29T00:00:00Z", "2024-02-28", "x"},
		{"bigint[]", "[1, null]", "[1, NULL]", "[1]", "[1.5]"},
		{"struct(n int, d date)", `{"n":3,"d":"2024-01-01"}`, "{d: 2024-01-01, n: 3}", `{"n":3}`, `{"m":3}`},
		{"struct(p decimal(9,2))[]", `[{"p":1.5}]`, `[{"p":1.50}]`, "[]", "3"},
		{"json", `{"a":1,"b":[2]}`, `{"b": [2.0], "a": 1}`, `{"a":"1","b":[2]}`, "{"},
	} {
		value := fmt.Sprintf("'%s'::%s", tt.cell, tt.typ)
		wantSQL(t, "", "SELECT "+value+" AS v, interval 1 day AS omitted", "--out", "t.parquet")
		for cell, problem := range map[string]string{tt.same: "", tt.other: ", expected ", tt.invalid: "error["} {
			if cell == "" {
				continue
			}
			saveByRename(t, "p.dsl", fmt.Sprintf(`Scenario: Cells

@source("file://t.parquet", on_error=fail)

@step("sql", name=q, on_error=fail)
"""
SELECT v, v::text = %s::text AS ok, omitted * 2 AS twice FROM t
"""

@sink("file://out.arrow", on_error=fail)

Examples: q
| v | -> v | ok |
| %s | %s | true |
`, value, tt.cell, cell))
			stdout, stderr, status := runink(t, "", "test", "p.dsl")
			if (status == 0) != (problem == "") || !strings.Contains(stdout+stderr, problem) {
				t.Errorf("%s, expecting %s: got %q and %q, want %q", value, cell, stdout, stderr, problem)
			}
		}
	}
}
