package sql_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

func sqlStep(name, query string) string {
	return fmt.Sprintf("@step(\"sql\", name=%q)\nWhen it runs\n\"\"\"\n%s\n\"\"\"\n\n", name, query)
}

func pipelineOf(source string, steps ...string) string {
	return "Scenario: Types\n\n@source(" + source + ", name=t)\n\n" + strings.Join(steps, "") +
		"@sink(\"file://out/result.csv\")\n\n@dlq(\"file://out/rejected.jsonl\")\n"
}

func TestComputedIntervalInLaterSteps(t *testing.T) {
	const months = "n\n2\n10\n"
	first := sqlStep("first", "SELECT to_months(n) AS i FROM t")
	r := compileWithData(t, pipelineOf(`"file://n.csv"`, first, sqlStep("second", "SELECT max(i)::text AS i FROM first")), "n.csv", months)
	if text := r.Diags.Render(); text != "" {
		t.Fatal(text)
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got := outputOf(t, r, "result.csv"); got != "i\n10 months\n" {
		t.Errorf("got %q", got)
	}
	r = compileWithData(t, pipelineOf(`"file://n.csv"`, first, "@step(\"sort\", by=[i])\n\n"), "n.csv", months)
	if text := r.Diags.Render(); text != "" {
		t.Fatal(text)
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got, want := outputOf(t, r, "result.csv"), "i\nP2M0DT0S\nP10M0DT0S\n"; got != want {
		t.Errorf("sort: got %q, want %q", got, want)
	}
}

func TestPercentilesOfTimes(t *testing.T) {
	const query = `SELECT median(d)::text AS a, quantile_cont(t, 1)::text AS b, quantile_cont(t, 0.25)::text AS c,
		(percentile_cont(0.25) WITHIN GROUP (ORDER BY i DESC))::text AS d, median(d) FILTER (false) IS NULL AS e
		FROM (SELECT DATE '2024-01-01' + n::int AS d, TIME '09:00' + to_hours(n) AS t, to_days(n) AS i FROM t)`
	dsl := "Feature: Percentiles\n\n" + pipelineOf(`"file://n.csv"`, sqlStep("q", query))
	r := compileWithData(t, dsl, "n.csv", "n\n3\n0\n")
	if text := r.Diags.Render(); text != "" {
		t.Fatal(text)
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got, want := outputOf(t, r, "result.csv"), "a,b,c,d,e\n2024-01-02 12:00:00,12:00:00,09:45:00,2 days 06:00:00,true\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPartsOfAnInfiniteConstantAreNull(t *testing.T) {
	const query = `SELECT last_day(TRY_CAST('-infinity' AS TIMESTAMP)) IS NULL AS a, year(('inf' || 'inity')::date) IS NULL AS b,
		month(DATE 'infinity') IS NULL AS c, year(TRY_CAST('2024-02-29' AS DATE)) AS d FROM t`
	r := compileWithData(t, "Feature: Infinity\n\n"+pipelineOf(`"file://n.csv"`, sqlStep("q", query)), "n.csv", "n\n3\n")
	if text := r.Diags.Render(); text != "" {
		t.Fatal(text)
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got, want := outputOf(t, r, "result.csv"), "a,b,c,d\ntrue,true,true,2024\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStreamsStoreNoEncodedPersonalData(t *testing.T) {
	for query, isRefused := range map[string]bool{
		"SELECT count(*) FROM t GROUP BY [s]":                                                 true,
		"SELECT count(DISTINCT [s]) FROM tumble(t, at, INTERVAL 1 DAY) GROUP BY window_start": true,
		"SELECT list({'s': s}) FROM t":                                                        true,
		"SELECT a.s FROM t a JOIN t b ON [a.s] = [b.s]":                                       true,
		"SELECT s FROM t WHERE [s] = ['x']":                                                   false,
		"SELECT list({'at': at}) FROM t":                                                      false,
	} {
		for _, mark := range []string{"email", ""} {
			_, err := sql.Translate(query, "q", streamCatalog{mark: mark})
			if (err != nil) != (isRefused && mark != "") || err != nil && !strings.Contains(err.Error(), "this value on an unbounded stream") {
				t.Errorf("%s with the mark %q: got %v", query, mark, err)
			}
		}
	}
}

// streamCatalog has a stream whose column s has a mark of personal data.
type streamCatalog struct {
	catalog
	mark string
}

func (c streamCatalog) Table(name string, _ int) (*logical.Table, error) {
	fields := []plan.Field{{Name: "s", Type: "string", PII: c.mark}, {Name: "at", Type: "time"}}
	return &logical.Table{Stream: name, Fields: fields, Statistics: logical.RowCount(0), Unbounded: true}, nil
}

func TestPostgresDialect(t *testing.T) {
	for query, want := range map[string]string{
		"SELECT ceil(extract(month FROM DATE '2024-05-01') / 3)":                                                      "2",
		"SELECT extract(second FROM TIMESTAMP '2024-01-01 00:00:01.5')":                                               "1.500000",
		"SELECT round(sum(x) / count(*), 1) FROM range(2) r(x)":                                                       "0.5",
		"SELECT sum(x) / count(*) FROM (SELECT DISTINCT y + 1 AS x FROM (VALUES (1), (2)) v(y) ORDER BY y + 1) s":     "2",
		"WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < 4) SELECT sum(i) / count(*) FROM r": "2",
		"SELECT round(avg(x), 2) FROM (VALUES (1.00), (1.01)) v(x)":                                                   "1.01",
		"SELECT round((1000 / 3.0) * (1000 / 7.0), 2)":                                                                "47619.05",
		"SELECT round(0.1::real::numeric, 12)":                                                                        "0.100000000000",
		`SELECT string_agg(k, '') FROM jsonb_object_keys('{"a": 1}'::jsonb || '{"b": 2}') k`:                          "ab",
		"SELECT num_nulls((ARRAY[1, 2])[-1], array_length(ARRAY[]::int[], 1), try(1.0 / 0))":                          "3",
		`SELECT '{"a": [5]}'::jsonb #>> '{a,0}'`:                                                                      "5",
		"SELECT format('%s%% {} %s%s %L %L', 5, NULL, true, 'a''b', NULL)":                                            "5% {} t 'a''b' NULL",
		`SELECT 'a'::text || ' ' || 1.5::float8 || ('{"k": "v"}'::jsonb ->> 'k')`:                                     "a 1.5v",
		"SELECT epoch_ms(DATE '2024-01-01')":                                                                          "1704067200000",
		"SELECT to_hex(-1) || ('a'::text::char(3) = 'a  ')":                                                           "fffffffftrue",
		"SELECT date_part(p, TIME '00:00:01.5') FROM (VALUES ('second')) v(p)":                                        "1.5",
		"SELECT '1'::bigint + 2147483647":                                                                             "2147483648",
		"SELECT (ARRAY[1, 2])[-1:2]::text || (ARRAY[1, 2])[1:-1]::text = '{1,2}{}'":                                   "true",
		`SELECT '{"$ref": "a"}'::jsonb ->> '$ref'`:                                                                    "a",
		"SELECT (DATE '2021-01-03' AT TIME ZONE 'Asia/Tokyo')::text":                                                  "2021-01-03 09:00:00",
		"SELECT date_trunc('century', TIMESTAMPTZ '1969-06-01 00:00:00+00', 'Asia/Tokyo')::text":                      "1900-12-31 15:00:00+00",
		"SELECT 1e23::float8::text || ' ' || 1e22::float8::text || ' ' || 63050394783186944::float8::text":            "9.999999999999999e+22 1e+22 6.3050394783186944e+16",
		"SELECT array_to_json(ARRAY[TIMESTAMP '2024-01-01'], true) ->> 0":                                             "2024-01-01T00:00:00",
		"SELECT 7 / '2'": "3",
		"SELECT 7 / 2":   "3",
		"SELECT coalesce(x, 0) FROM (VALUES (1), (NULL)) v(x) ORDER BY x DESC LIMIT 1": "0",
		`SELECT 'a_' LIKE 'a\_' AND 'ab' NOT LIKE 'a\_'`:                               "true",
		"SELECT 'abc' SIMILAR TO '_(b|d)%' AND 'abc' NOT SIMILAR TO 'a.c'":             "true",
		"SELECT sum(g) FROM (SELECT generate_series(1, 4) AS g)":                       "10",
	} {
		r := compileWithData(t, "@dialect(postgres)\n"+pipelineOf(`"file://n.csv"`, sqlStep("q", "SELECT ("+query+") AS x FROM t")), "n.csv", "n\n1\n")
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
			t.Fatal(err)
		}
		if got := outputOf(t, r, "result.csv"); got != "x\n"+want+"\n" {
			t.Errorf("%s: got %q, want %s", query, got, want)
		}
	}
}

func TestNamesWithASchema(t *testing.T) {
	for query, isValid := range map[string]bool{
		"SELECT db.t.s FROM db.t":    true,
		"SELECT s.t.s FROM s.t":      true,
		"SELECT t.t.s FROM t.t":      true,
		"SELECT other.t.s FROM db.t": false,
		"SELECT db.u.s FROM db.t u":  false,
	} {
		if _, err := sql.Translate(query, "q", streamCatalog{}); (err == nil) != isValid {
			t.Errorf("%s: got %v", query, err)
		}
	}
}

func TestTryCastDoesNotIgnoreALength(t *testing.T) {
	for _, typ := range []string{"int[3]", "int[2][]", "int ARRAY[3]"} {
		dsl := pipelineOf(`"file://n.csv"`, sqlStep("q", "SELECT TRY_CAST(n AS "+typ+") FROM t"))
		if text := compileWithData(t, dsl, "n.csv", "n\nx\n").Diags.Render(); !strings.Contains(text, "a list with a length") {
			t.Errorf("%s: got %q", typ, text)
		}
	}
}

func TestTextCanBeInfinite(t *testing.T) {
	query := "SELECT count(TRY_CAST(s AS date)) AS a, count(TRY_CAST(s AS timestamptz)) AS b, count(*) FILTER (year(TRY_CAST(s AS date)) IS NULL) AS c FROM t WHERE s <> 'x'"
	r := compileWithData(t, pipelineOf(`"file://s.csv"`, sqlStep("q", query)), "s.csv", "s\nx\ninfinity\n")
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got := outputOf(t, r, "result.csv"); got != "a,b,c\n1,1,1\n" {
		t.Errorf("got %q, want 1,1,1", got)
	}
}

func TestComputedRealIsComparedLikeAColumn(t *testing.T) {
	const query = "SELECT r = 0.1 AS a, (n / 10.0)::real = 0.1 AS b, 0.1::real = 0.1 AS c, r IN (SELECT 0.1) AS d FROM (SELECT n, (n / 10.0)::real AS r FROM t)"
	for dialect, want := range map[string]string{"duckdb": "true,true,true,true", "postgres": "false,false,false,false"} {
		settings := "@dialect(" + dialect + ")\n"
		r := compileWithData(t, settings+pipelineOf(`"file://n.csv"`, sqlStep("q", query)), "n.csv", "n\n1\n")
		if r.Diags.HasErrors() {
			t.Fatal(r.Diags.Render())
		}
		if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
			t.Fatal(err)
		}
		if got, want := outputOf(t, r, "result.csv"), "a,b,c,d\n"+want+"\n"; got != want {
			t.Errorf("%s: got %q, want %q", dialect, got, want)
		}
	}
}

func TestListOfFloatsGivesItsTypeToExactNumbers(t *testing.T) {
	const query = "SELECT r IN (0.1, 2::real) AS a, r IN (0.1, 2::real, 3e0) AS b, r IN (0.1, 2::double) AS c FROM (SELECT (n / 10)::real AS r FROM t)"
	r := compileWithData(t, ""+pipelineOf(`"file://n.csv"`, sqlStep("q", query)), "n.csv", "n\n1\n20\n")
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	if _, err := local.Run(t.Context(), r.Plans[0], r.Dir, nil, stock.Program(), local.Options{}); err != nil {
		t.Fatal(err)
	}
	if got, want := outputOf(t, r, "result.csv"), "a,b,c\ntrue,false,false\ntrue,true,true\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
