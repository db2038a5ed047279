package paths

import (
	"fmt"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// addOrders returns the source of a PostgreSQL table with an interval i and an enum s.
func (e *env) addOrders() string {
	db := e.postgres()
	e.must(db.exec(e, `CREATE TYPE status AS ENUM ('new', 'paid', 'cancelled');
		CREATE TABLE orders (id int, i interval, s status, r real, j jsonb, raw bytea, tags text[]);
		INSERT INTO orders VALUES (1, '2 days', 'cancelled', 0.2, '{"a": 1}', 'a', '{a,NULL}'), (2, '10 days', 'new', 0.2, '[]', 'b', '{}')`))
	return sourceBlock("t", fmt.Sprintf("%q, table=orders", db.uri))
}

func TestCopiesOfAnEnumThatGainsLabels(t *testing.T) {
	testenv.Needs(t, "DuckDB and PostgreSQL")
	e := newEnv(t)
	orders := e.addOrders()
	table, _ := icebergCopy.arguments(e)
	e.must(e.runBlocks(orders, fileSink("days/a.parquet"), "@sink("+table+", name=lake)"))
	e.must(e.postgres().exec(e, "ALTER TYPE status ADD VALUE 'open' BEFORE 'new'"))
	e.must(e.postgres().exec(e, "UPDATE orders SET s = 'open'"))
	e.must(e.runBlocks(orders, fileSink("days/b.parquet"), "@sink("+table+", name=lake)"))
	query := sqlBlock("q", "SELECT min(s) AS a, max(s) AS b, max(j->>'a') AS c, typeof(any_value(j)) AS d FROM t")
	for _, source := range []string{`"file://days/*.parquet"`, table} {
		e.expect(`{"a":"open","b":"cancelled","c":"1","d":"JSON"}`, "", sourceBlock("t", source), query)
	}
}

func TestShortIntervalsMayBeCodes(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	e := newEnv(t)
	e.must(e.writeFile("in.csv", "v\nP2D\nP10D\n"))
	e.expect(`{"v":"P2D"} {"v":"P10D"}`, "", fileSource("in.csv"))
	e.expect(`{"n":1}`, "", fileSource("in.csv"), sqlBlock("q", "SELECT count(*) AS n FROM t WHERE v > '3 days'"))
}
