package paths

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/tools/testenv"
)

// newOrders returns the source of a PostgreSQL table with an interval i and an enum s.
func newOrders(t *testing.T) (e *env, source string) {
	testenv.Needs(t, "DuckDB and PostgreSQL")
	e = newEnv(t)
	db := e.postgres()
	e.must(db.exec(e, `CREATE TYPE status AS ENUM ('new', 'paid', 'cancelled');
		CREATE TABLE orders (id int, i interval, s status, r real, j jsonb, raw bytea, tags text[]);
		INSERT INTO orders VALUES (1, '2 days', 'cancelled', 0.2, '{"a": 1}', 'a', '{a,NULL}'), (2, '10 days', 'new', 0.2, '[]', 'b', '{}')`))
	return e, sourceBlock("t", fmt.Sprintf("%q, table=orders", db.uri))
}

func TestOldestLanguageOnItsCopies(t *testing.T) {
	e, orders := newOrders(t)
	oldest := lang.Versions()[0]
	for _, place := range copyPlaces() {
		if place.store.untyped {
			continue
		}
		e.reset()
		sink, source := place.arguments(e)
		e.must(e.runAs(oldest, orders, sqlBlock("q", "SELECT id, i AS v, s FROM t"), "@sink("+sink+")"))
		for query, want := range map[string]string{
			"SELECT arg_max(id, v) AS a, max(s) AS b FROM t":                                                                             `{"a":2,"b":"cancelled"}`,
			"SELECT v::text AS a, v || s AS b, upper(s) AS c, v FROM t WHERE s LIKE 'c%'":                                                `{"a":"P2D","b":"P2Dcancelled","c":"CANCELLED","v":"P2D"}`,
			"SELECT v, s FROM t WHERE s <> 'lost' ORDER BY v DESC LIMIT 1":                                                               `{"v":"P10D","s":"new"}`,
			"SELECT coalesce(lag(s) OVER (ORDER BY id), 'none') AS a, CASE WHEN id = 2 THEN s ELSE 'other' END AS b FROM t WHERE id = 1": `{"a":"none","b":"other"}`,
			"SELECT count(*) AS n FROM (SELECT s FROM t UNION SELECT 'lost') a JOIN (VALUES ('lost'), ('new')) b(s) USING (s)":           `{"n":2}`,
		} {
			e.expect(oldest, want, "", sourceBlock("t", source), sqlBlock("q", query))
		}
	}
}

func TestDirectoryOfBothLanguages(t *testing.T) {
	e, orders := newOrders(t)
	for _, extension := range []string{"parquet", "avro", "arrow", "csv", "jsonl"} {
		for _, names := range [][]string{{"a.", "b."}, {"b.", "a."}} {
			e.reset()
			for i, v := range lang.Versions() {
				e.must(e.runAs(v, orders, `@step("select", fields=[i])`, fileSink("days/"+names[i]+extension)))
			}
			query := sqlBlock("q", "SELECT count(DISTINCT i) AS n, max(i) AS i FROM t")
			e.expect(lang.NewestVersion(), `{"n":2,"i":"P0M10DT0S"}`, "", fileSource("days/*."+extension), query)
		}
	}
}

func TestCopiesOfAnEnumThatGainsLabels(t *testing.T) {
	e, orders := newOrders(t)
	newest := lang.NewestVersion()
	table, _ := icebergCopy.arguments(e)
	e.must(e.runAs(newest, orders, fileSink("days/a.parquet"), "@sink("+table+", name=lake)"))
	e.must(e.postgres().exec(e, "ALTER TYPE status ADD VALUE 'open' BEFORE 'new'"))
	e.must(e.postgres().exec(e, "UPDATE orders SET s = 'open'"))
	e.must(e.runAs(newest, orders, fileSink("days/b.parquet"), "@sink("+table+", name=lake)"))
	query := sqlBlock("q", "SELECT min(s) AS a, max(s) AS b, max(j->>'a') AS c, typeof(any_value(j)) AS d FROM t")
	for _, source := range []string{`"file://days/*.parquet"`, table} {
		e.expect(newest, `{"a":"open","b":"cancelled","c":"1","d":"JSON"}`, "", sourceBlock("t", source), query)
	}
}

func TestUpgradeNamesAllColumns(t *testing.T) {
	e, orders := newOrders(t)
	table, _ := icebergCopy.arguments(e)
	sink := "@sink(" + table + ")"
	e.must(e.runAs(lang.Versions()[0], orders, sink))
	err := e.runAs(lang.NewestVersion(), orders, sink)
	if err == nil || !strings.HasSuffix(err.Error(), "another form: raw is BLOB, tags is VARCHAR[]") {
		t.Errorf("got %v", err)
	}
	e.must(e.runAs(lang.NewestVersion(), orders, `@step("derive", raw="string(raw)", tags="string(tags)")`, sink))
	query := sqlBlock("q", "SELECT count(*) AS n, count(DISTINCT (i, r, raw, tags::text)) AS d, max(i) AS i, max(r) AS r FROM t")
	e.expect(lang.NewestVersion(), `{"n":4,"d":2,"i":"P0M10DT0S","r":0.2}`, "", sourceBlock("t", table), query)
}

func TestShortIntervalsMayBeCodes(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	e.must(e.writeFile("in.csv", "v\nP2D\nP10D\n"))
	for _, v := range lang.Versions() {
		e.expect(v, `{"v":"P2D"} {"v":"P10D"}`, "", fileSource("in.csv"))
		e.expect(v, `{"n":1}`, "", fileSource("in.csv"), sqlBlock("q", "SELECT count(*) AS n FROM t WHERE v > '3 days'"))
	}
	e.must(e.runAs(lang.Versions()[0], fileSource("in.csv"), sqlBlock("q", "SELECT v FROM t ORDER BY v"), fileSink("out.parquet")))
	if got, err := e.db.table("SELECT 1 AS id, v FROM 'out.parquet'"); err != nil || got.Type.SQL != "VARCHAR" || got.Rows[0].V.Text != "P2D" {
		t.Errorf("got %v, %v", got, err)
	}
}
