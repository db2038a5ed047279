package paths

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/tools/testenv"
)

func newIntervals(t *testing.T) *env {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	_, err := e.db.Query(`COPY (SELECT id, x::INTERVAL AS v, {'w': x::INTERVAL} AS s, x FROM
		(VALUES (1, '10 days'), (2, '36 hours'), (3, '1 day 12 hours'), (4, '2 days')) t(id, x)) TO 'in.parquet'`)
	e.must(err)
	return e
}

func TestBuiltinStepsCompareValues(t *testing.T) {
	e := newIntervals(t)
	const ids = "\n\n" + `@step("aggregate", name=ids, key=[], id="list(id)")`
	for steps, want := range map[string]string{
		`@step("distinct", key=[v])` + ids:                                                                                        `{"id":[1,2,4]}`,
		`@step("top", n=1, key=[v], by=["-id"])` + ids:                                                                            `{"id":[3,4,1]}`,
		`@step("filter", where="s.w in ['36 hours']")` + ids:                                                                      `{"id":[2,3]}`,
		`@step("sort", by=[s], when="v > duration('40h')")` + ids + "\n\n@discard(short, from=t, when=otherwise)":                 `{"id":[4,1]}`,
		`@step("aggregate", key=[v], n="count()")`:                                                                                `{"v":"P0M10DT0S","n":1} {"v":"P0M0DT129600S","n":2} {"v":"P0M2DT0S","n":1}`,
		`@step("aggregate", key=[], n="count_distinct(v)", a="sum(v)", b="max(v) > '9 days'")`:                                    `{"n":3,"a":"P0M13DT172800S","b":true}`,
		`@step("distinct", name=d, key=[v])` + "\n\n" + `@step("join", from=t, with=d, on=v, where="id > d_id", kind=semi)` + ids: `{"id":[3]}`,
	} {
		for _, v := range lang.Versions() {
			e.expect(v, want, "", fileSource("in.parquet"), steps)
		}
	}
}

func TestBuiltinStepsKeepTypes(t *testing.T) {
	e := newIntervals(t)
	for _, steps := range []string{
		`@step("derive", w="s.w")`,
		`@step("derive", w="id < 4 ? v : '3 days'")`,
		`@step("derive", w="v == 'P0M2DT0S' ? nil : v")`,
		`@step("aggregate", key=[id], w="max(s.w)")`,
		`@step("aggregate", key=[id], w="max(v) ?? '0 days'")`,
		`@step("window", by=["-id"], w="lead(v, 1, '3 days')")`,
		`@step("window", by=["-id"], w="lead(s.w)")`,
		`@step("aggregate", key=[], w="list(v)")` + "\n\n" + `@step("explode", field=w)`,
	} {
		e.expect(lang.NewestVersion(), `{"m":"P0M10DT0S"}`, "", fileSource("in.parquet"), steps,
			`@sink("file://copy.parquet")`, `@step("aggregate", name=m, key=[], m="max(w)")`)
	}
}

func TestStringKeepsTheTypeOfATime(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	for value, want := range map[string]struct{ released, typed string }{
		"DATE '2024-02-29'":                  {"2024-02-29T00:00:00Z", "2024-02-29"},
		"TIMESTAMP '2024-02-29 09:30:00.5'":  {"2024-02-29T09:30:00.5Z", "2024-02-29 09:30:00.5"},
		"TIME '09:30:00'":                    {"9h30m0s", "09:30:00"},
		"TIMESTAMPTZ '2024-02-29 09:30:00Z'": {"2024-02-29T09:30:00Z", "2024-02-29T09:30:00Z"},
	} {
		_, err := e.db.Query(fmt.Sprintf("COPY (SELECT 1 AS id, %s AS v) TO 'in.parquet'", value))
		e.must(err)
		for _, step := range []string{
			`@step("derive", w="string(v)")`,
			`@step("derive", w="string(id > 0 ? v : v) + ''")`,
			`@step("aggregate", key=[], w="string(max(v))")`,
			`@step("aggregate", key=[], w="max(string(v))")`,
		} {
			for _, v := range lang.Versions() {
				text := want.released
				if v.KeepsDeclaredTypes {
					text = want.typed
				}
				e.expect(v, fmt.Sprintf(`{"w":%q}`, text), "", fileSource("in.parquet"), step, `@step("select", fields=[w])`)
			}
		}
	}
}

func TestAListOfIntervalsWarnsIfItIsText(t *testing.T) {
	e := newIntervals(t)
	for _, v := range lang.Versions() {
		e.must(e.runAs(v, fileSource("in.parquet"), `@step("aggregate", key=[], w="list(v)")`, fileSink("out.csv")))
		if strings.Contains(e.warnings, "as text") == v.KeepsDeclaredTypes {
			t.Errorf("language %s: got the warnings %q", v.Name, e.warnings)
		}
	}
}

func TestBuiltinStepsRefuseToCompareText(t *testing.T) {
	e := newIntervals(t)
	for _, step := range []string{
		`@step("filter", where="v == x")`,
		`@step("derive", w="v ?? x")`,
		`@step("derive", w="id > 1 ? 'soon' : s.w")`,
		`@step("aggregate", key=[], w="max(coalesce(x, v))")`,
		`@step("window", by=[id], w="lag(v, 1, x)")`,
		`@step("filter", where="v > 'soon'")`,
		`@step("join", with=t, on=v, kind=full)`,
		`@step("aggregate", key=[], m="mode(v)")`,
		`@step("aggregate", key=[v], n="count()", subtotals=rollup)`,
	} {
		for _, v := range lang.Versions() {
			err := e.runAs(v, fileSource("in.parquet"), step, fileSink("out.csv"))
			if (symptomOf(err) == refused) != v.KeepsDeclaredTypes || err == nil && !strings.Contains(e.warnings, "compares text") {
				t.Errorf("language %s, %s: got %v and the warnings %s", v.Name, step, err, e.warnings)
			}
		}
	}
}

func TestStreamsKeepPersonalDataOutOfSortKeys(t *testing.T) {
	e := newIntervals(t)
	e.must(e.writeFile("v.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: v, properties: [{name: v, "+
		"logicalType: array, items: {logicalType: string}, tags: [pii]}]}]}"))
	source := sourceBlock("t", `"file://in/*.jsonl", follow=true`) + ` @contract("v.yaml")`
	err := e.runAs(lang.NewestVersion(), source, `@step("distinct", key=[v], within=1h)`, fileSink("out.jsonl"))
	if symptomOf(err) != refused || !strings.Contains(err.Error(), "runink forget") {
		t.Errorf("got %v", err)
	}
}

func TestRulesCompareValues(t *testing.T) {
	e := newIntervals(t)
	for holds, want := range map[string]symptom{"v <= '10 days'": "", "s.w >= '1 day 12 hours'": "", "v != '240 hours'": failed} {
		for _, v := range lang.Versions() {
			err := e.runAs(v, fileSource("in.parquet")+fmt.Sprintf(` @quality("expression", holds=%q)`, holds), fileSink("out.csv"))
			if symptomOf(err) != want {
				t.Errorf("language %s, %s: got %v, want %q", v.Name, holds, err, want)
			}
		}
	}
}

func TestComparisonsWithinPlanVersion4(t *testing.T) {
	e := newIntervals(t)
	ctx := compile.WithPlanLimit(t.Context(), func(context.Context) (int, error) { return compile.MinPlanLimit, nil })
	for _, step := range []string{`@step("sort", by=[v])`, `@step("filter", where="v > '2 days'")`, `@step("aggregate", key=[v], m="max(v)")`} {
		for language, want := range map[string]string{"0.4": "compares text", "0.5": "needs plan version 5"} {
			dsl := strings.Replace(pipeline(fileSource("in.parquet"), step, fileSink("out.csv")), lang.NewestVersion().Name, language, 1)
			r, err := compile.Source(ctx, e.dir, pipelineFile, []byte(dsl))
			e.must(err)
			if !strings.Contains(r.Diags.Render(), want) || (r.Plans != nil) != (language == "0.4") {
				t.Errorf("language %s, %s: got %s, want %q", language, step, r.Diags.Render(), want)
			}
		}
	}
}

// streamIntervals runs a stream on the first two rows, and resumes it for the others. 36 hours then meets 1 day 12 hours.
func (e *env) streamIntervals(blocks ...string) {
	e.t.Helper()
	dsl := "@checkpoint(every=10ms)\n" + pipeline(append([]string{sourceBlock("t", `"file://part*.parquet", follow=true`)}, blocks...)...)
	for _, rows := range []int{2, 4} {
		_, err := e.db.Query(fmt.Sprintf("COPY (FROM 'in.parquet' WHERE id IN (%d - 1, %[1]d)) TO 'part%[1]d.parquet'", rows))
		e.must(err)
		e.must(e.runUntil(dsl, rows))
	}
}

func TestSortKeysSurviveCheckpoints(t *testing.T) {
	for step, want := range map[string]string{
		`@step("distinct", key=[v], within=1h)`:              "id 1 2 4",
		`@step("aggregate", key=[], id="count_distinct(v)")`: "id,op 2,insert 2,delete 3,insert",
		`@step("top", n=1, by=["-v"])`:                       "id,op 1,insert",
	} {
		e := newIntervals(t)
		e.streamIntervals(step, `@step("filter", where="id > 0")`, `@step("select", fields=[id])`, fileSink("out.csv"))
		out, err := os.ReadFile(e.path("out.csv"))
		if got := strings.Join(strings.Fields(string(out)), " "); got != want {
			t.Errorf("%s: got %s (%v), want %s", step, got, err, want)
		}
	}
}

func TestUpsertAfterAnIntervalKey(t *testing.T) {
	testenv.Needs(t, "DuckDB and PostgreSQL")
	for _, options := range []string{")", ", ttl=1d)", ") @parallel(2)"} {
		e := newIntervals(t)
		db := e.postgres()
		e.must(db.exec(e, "CREATE TABLE result (v interval PRIMARY KEY, n bigint)"))
		e.streamIntervals(`@step("aggregate", key=[v], n="sum(id)"`+options, fmt.Sprintf("@sink(%q, table=result, mode=upsert, key=v)", db.uri))
		var got string
		e.must(db.conn.QueryRow(t.Context(), "SELECT string_agg(n::text, ' ' ORDER BY v) FROM result").Scan(&got))
		if got != "5 4 1" {
			t.Errorf("%s: got the sums %s, want 5 4 1", options, got)
		}
	}
}
