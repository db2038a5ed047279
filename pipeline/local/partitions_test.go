package local_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// dailyPipeline returns a pipeline whose query overwrites a day of table t, by the column sold.
func dailyPipeline(query string) []byte {
	return []byte(`@partitioned(by=day, since="2026-03-01", zone="America/New_York")` + "\nScenario: Test\n\n" +
		"@step(\"sql\", on_error=fail)\n\"\"\"\n" + query + "\n\"\"\"\n\n" + `@sink("table://t", mode=overwrite, time=sold, on_error=fail)`)
}

func compileDays(t *testing.T, dir, query string) *plan.Plan {
	t.Helper()
	r, err := compile.Source(t.Context(), dir, "p.dsl", dailyPipeline(query))
	if err == nil && r.Diags.HasErrors() {
		err = errors.New(r.Diags.Render())
	}
	if err != nil {
		t.Fatal(err)
	}
	return r.Plans[0]
}

func loadDay(t *testing.T, dir, day, query string) error {
	t.Helper()
	return runDay(t, compileDays(t, dir, query), dir, day)
}

func runDay(t *testing.T, p *plan.Plan, dir, day string) error {
	params, err := engine.Resolve(p, map[string]string{plan.ParamPartition: day})
	if err == nil {
		_, err = local.Run(t.Context(), p, dir, params, stock.Program(), local.Options{})
	}
	return err
}

func TestOverwriteReplacesOneDay(t *testing.T) {
	for typ, bounds := range map[string][2]string{
		"TIMESTAMPTZ": {"start", "end"}, "TIMESTAMP": {"local_start", "local_end"}, "DATE": {"local_start", "local_end"},
	} {
		dir := t.TempDir()
		times := "(1, '2026-03-07 23:59:59'), (2, '2026-03-08 00:00:00'), (3, '2026-03-08 23:59:59'), (4, '2026-03-09 00:00:00')"
		if typ == "TIMESTAMPTZ" {
			times = "(1, '2026-03-07 23:59:59-05'), (2, '2026-03-08 00:00:00-05'), (3, '2026-03-08 23:59:59-04'), (4, '2026-03-09 00:00:00-04')"
		}
		mustRun(t, dir, "SELECT id, sold::"+typ+" AS sold FROM (VALUES "+times+") v (id, sold)", `"table://raw"`)
		query := fmt.Sprintf("SELECT * FROM raw WHERE sold >= ${%s} AND sold < ${%s}", bounds[0], bounds[1])
		for _, step := range [][3]string{
			{"2026-03-09", "", "id 4"},
			{"2026-03-08", "", "id 2 3 4"},
			{"2026-03-07", "", "id 1 2 3 4"},
			{"2026-03-08", " AND id = 3", "id 1 3 4"},
			{"2026-03-08", " AND id = 0", "id 1 4"},
		} {
			if err := loadDay(t, dir, step[0], query+step[1]); err != nil {
				t.Fatalf("%s: %v", typ, err)
			}
			expectRows(t, dir, "SELECT id FROM t", step[2])
		}
		if err := loadDay(t, dir, "2026-03-08", "SELECT * FROM raw"); !strings.Contains(fmt.Sprint(err), "sold does not lie in partition 2026-03-08") {
			t.Errorf("%s: rows of other days: error = %v", typ, err)
		}
		if err := runQuery(t, dir, "SELECT * FROM raw", local.Options{}, appendT); !strings.Contains(fmt.Sprint(err), "the table is partitioned by day") {
			t.Errorf("%s: an append: error = %v", typ, err)
		}
		expectRows(t, dir, "SELECT id FROM t", "id 1 4")
	}
}

func TestSourceGetsARangeOnlyIfNothingElseIsRead(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, dir, "SELECT 1 AS id, TIMESTAMPTZ '2026-03-08 12:00:00Z' AS sold", `"table://raw"`)
	const within = "sold >= ${start} AND sold < ${end}"
	for query, want := range map[string]string{
		"SELECT * FROM raw WHERE " + within:                                                            "&{sold start end false}",
		"SELECT * FROM raw WHERE ${end} > sold AND id > 0 AND ${start} <= sold":                        "&{sold start end false}",
		"SELECT * FROM raw WHERE sold BETWEEN ${start} AND ${end}":                                     "&{sold start end true}",
		"SELECT ${start} AS sold, count(*) AS n FROM raw WHERE " + within:                              "&{sold start end false}",
		"SELECT * FROM raw WHERE sold >= ${start}":                                                     "<nil>",
		"SELECT * FROM raw WHERE " + within + " OR id = 1":                                             "<nil>",
		"SELECT * FROM raw WHERE NOT (" + within + ")":                                                 "<nil>",
		"SELECT sold, (SELECT count(*) FROM raw) AS n FROM raw WHERE " + within:                        "&{sold start end false} <nil>",
		"SELECT * FROM (SELECT sold + INTERVAL '1 day' AS sold FROM raw) WHERE " + within:              "<nil>",
		"SELECT * FROM (SELECT sold, row_number() OVER (ORDER BY sold) AS n FROM raw) WHERE " + within: "<nil>",
	} {
		var ranges []string
		for _, b := range compileDays(t, dir, query).Blocks {
			if b.Kind == plan.KindSource {
				ranges = append(ranges, fmt.Sprint(b.Range))
			}
		}
		if got := strings.Join(ranges, " "); got != want {
			t.Errorf("%s: the sources have the ranges %s, want %s", query, got, want)
		}
	}
}

// Records that need no conversion are otherwise copied without being decoded.
func TestRangeAppliesToCopiedRecords(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "in.csv"), []byte("id,sold\n1,2026-03-08T12:00:00Z\n2,2026-03-09T12:00:00Z\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const dsl = `@partitioned(by=day, since="2026-03-01")
Scenario: Copy

@source("file://in.csv", on_error=fail)

@sink("file://out.csv", name=out, on_error=fail)`
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(dsl))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	p := r.Plans[0]
	p.Find("out").Range = &plan.TimeRange{Column: "sold", From: plan.ParamStart, To: plan.ParamEnd} // as a database sink has
	if err := runDay(t, p, dir, "2026-03-08"); !strings.Contains(fmt.Sprint(err), "does not lie in partition") {
		t.Errorf("error = %v, want a rejected row", err)
	}
}

func TestBoundsMustMatchTheClockOfTheirColumn(t *testing.T) {
	for _, typ := range []string{"DATE", "TIMESTAMP", "TIMESTAMPTZ"} {
		dir := t.TempDir()
		mustRun(t, dir, "SELECT "+typ+" '2026-03-08' AS sold", `"table://raw"`)
		for _, prefix := range []string{"", "local_"} {
			for _, query := range []string{"SELECT * FROM raw WHERE sold >= ${%[1]sstart} AND sold < ${%[1]send}", "SELECT sold, ${%[1]send} > sold AS is_earlier FROM raw"} {
				r, err := compile.Source(t.Context(), dir, "p.dsl", dailyPipeline(fmt.Sprintf(query, prefix)))
				if err != nil {
					t.Fatal(err)
				}
				isWrong := (typ == "TIMESTAMPTZ") == (prefix == "local_")
				if text := r.Diags.Render(); isWrong != strings.Contains(text, "shifts the partition") {
					t.Errorf("%s, with the prefix %q: %s\n%s", typ, prefix, query, text)
				}
				if !isWrong && strings.Contains(query, "WHERE") && r.Plans[0].Blocks[0].Range == nil {
					t.Errorf("%s: the source has no range", typ)
				}
			}
		}
		if err := loadDay(t, dir, "2026-03-08", "SELECT ${local_start} AS sold FROM raw"); err != nil {
			t.Error(err)
		}
		expectRows(t, dir, "SELECT sold::TEXT AS s FROM t", "s 2026-03-08 00:00:00")
	}
}

func TestPartitionedTableGainsColumns(t *testing.T) {
	dir := t.TempDir()
	const old = "SELECT ${start} AS sold, 1 AS id"
	const added = ", 2.5::DECIMAL(4, 1) AS tip, DATE '2026-01-02' AS paid, [{'a': 'x'}] AS items, INTERVAL '1 month' AS term"
	for day, query := range []string{old, "SELECT 'new' AS note, * FROM (" + old + added + ")", old, old + ", 'again' AS note"} {
		if err := loadDay(t, dir, fmt.Sprint("2026-03-0", day+1), query); err != nil {
			t.Fatal(err)
		}
	}
	expectRows(t, dir, "SELECT * EXCLUDE (sold) REPLACE (items[1].a AS items, term = INTERVAL '1 month' AS term) FROM t",
		"id,note,tip,paid,items,term 1,,,,, 1,new,2.5,2026-01-02,x,true 1,,,,, 1,again,,,,")
	expectRows(t, dir, "SELECT count(*) AS n FROM t WHERE tip IS NULL", "n 3")
	expectRows(t, dir, "SELECT count(*) AS n FROM t WHERE tip > 1", "n 1")
	for query, want := range map[string]string{
		"SELECT ${start} AS sold": `the rows have no column "id"`, old + ", 'x' AS tip": `column "tip" has type`, old + `, 'x' AS "No_te"`: `is named like column "note"`,
	} {
		if err := loadDay(t, dir, "2026-03-01", query); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: error = %v, want %s", query, err, want)
		}
	}
}
