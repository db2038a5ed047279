package paths

import (
	"fmt"
	"os"
	"strings"
	"testing"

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
		e.expect(want, "", fileSource("in.parquet"), steps)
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
		e.expect(`{"m":"P0M10DT0S"}`, "", fileSource("in.parquet"), steps,
			`@sink("file://copy.parquet")`, `@step("aggregate", name=m, key=[], m="max(w)")`)
	}
}

func TestStringKeepsTheTypeOfATime(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	for value, want := range map[string]string{
		"DATE '2024-02-29'":                  "2024-02-29",
		"TIMESTAMP '2024-02-29 09:30:00.5'":  "2024-02-29 09:30:00.5",
		"TIME '09:30:00'":                    "09:30:00",
		"TIMESTAMPTZ '2024-02-29 09:30:00Z'": "2024-02-29T09:30:00Z",
	} {
		_, err := e.db.Query(fmt.Sprintf("COPY (SELECT 1 AS id, %s AS v) TO 'in.parquet'", value))
		e.must(err)
		for _, step := range []string{
			`@step("derive", w="string(v)")`,
			`@step("derive", w="string(id > 0 ? v : v) + ''")`,
			`@step("aggregate", key=[], w="string(max(v))")`,
			`@step("aggregate", key=[], w="max(string(v))")`,
		} {
			e.expect(fmt.Sprintf(`{"w":%q}`, want), "", fileSource("in.parquet"), step, `@step("select", fields=[w])`)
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
		err := e.runBlocks(fileSource("in.parquet"), step, fileSink("out.csv"))
		if symptomOf(err) != refused {
			t.Errorf("%s: got %v", step, err)
		}
	}
}

func TestStreamsKeepPersonalDataOutOfSortKeys(t *testing.T) {
	e := newIntervals(t)
	e.must(e.writeFile("v.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: v, properties: [{name: v, "+
		"logicalType: array, items: {logicalType: string}, tags: [pii]}]}]}"))
	source := sourceBlock("t", `"file://in/*.jsonl", follow=true`) + ` @contract("v.yaml")`
	err := e.runBlocks(source, `@step("distinct", key=[v], within=1h)`, fileSink("out.jsonl"))
	if symptomOf(err) != refused || !strings.Contains(err.Error(), "runink forget") {
		t.Errorf("got %v", err)
	}
}

func TestRulesCompareValues(t *testing.T) {
	e := newIntervals(t)
	for holds, want := range map[string]symptom{"v <= '10 days'": "", "s.w >= '1 day 12 hours'": "", "v != '240 hours'": failed} {
		err := e.runBlocks(fileSource("in.parquet")+fmt.Sprintf(` @quality("expression", holds=%q)`, holds), fileSink("out.csv"))
		if symptomOf(err) != want {
			t.Errorf("%s: got %v, want %q", holds, err, want)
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
