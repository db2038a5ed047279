//go:build cluster

package devnode

import (
	"strings"
	"testing"
)

//test:covers controlplane/runs/lifecycle internal/sqldb pipeline/compile/lint
func TestIncrementalLoadReportsMissingRows(t *testing.T) {
	m := newTeam(t, "CREATE TABLE t (id int PRIMARY KEY, u int); CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1, 1), (2, NULL), (3, NULL)")
	load := func(where, mode string) string {
		return m.pipeline("load.dsl", "", "@source(DB, name=in, table=t, resume=true, growing=u)", `@step("filter", where="`+where+`")`, "@sink(DB, name=out, table=c, mode="+mode+")")
	}
	m.expect("2 rows of table t would not be read.*status [^0]", "watch", m.expect(noWarning, "run", load("id > 1", "append")))
	m.exec("UPDATE t SET u = id")
	m.finish(noWarning, load("id > 1", "append"))
	m.finish(noWarning, load("id>1", "upsert, key=id"))
	m.finish("with other steps.*--reread", load("id > 0", "append"))
	m.expect("replaces the rows of earlier runs.*status [^0]", "check", load("id > 0", "replace"))
	m.interrupt()
}

//test:covers controlplane/runs connectors/postgres pipeline/connect
func TestRereadDeletesOnlyItsOwnRows(t *testing.T) {
	m := newTeam(t, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE c (LIKE t INCLUDING ALL); INSERT INTO t VALUES (1), (2), (3)")
	load := func(options string) string {
		return m.pipeline("load.dsl", "", "@source(DB, name=in, table=t, resume=true, growing=id)", "@sink(DB, name=out, table=c, mode=upsert, key=id"+options+")")
	}
	wantRows := func(ids string) {
		m.exec("DO $$ BEGIN ASSERT ARRAY(TABLE c ORDER BY id) = '{" + ids + "}', ARRAY(TABLE c ORDER BY id)::text; END $$")
	}
	m.finish(noWarning, load(""))
	m.exec("DELETE FROM t WHERE id = 2; INSERT INTO c VALUES (99)")
	m.finish(noWarning, load(", reread=merge"), "--reread")
	wantRows("1, 2, 3, 99")
	m.finish(noWarning, load(""), "--reread")
	wantRows("1, 3, 99")
	m.finish("including rows that others wrote", load(", reread=replace"), "--reread")
	wantRows("1, 3")
	m.interrupt()
}

//test:covers controlplane/runs/lifecycle internal/plan
func TestPositionServesOneSelection(t *testing.T) {
	m := newTeam(t, "CREATE TABLE t (id int PRIMARY KEY, shop text); CREATE TABLE c (LIKE t); INSERT INTO t VALUES (1, 'b'), (2, 'a')")
	load := m.pipeline("load.dsl", `@param("shop", type=string, default=a)`,
		`@source(DB, name=in, query="SELECT * FROM t WHERE shop = ${shop}", resume=true, growing=id)`, "@sink(DB, name=out, table=c)")
	m.finish(noWarning, load)
	m.expect("another value of the parameter shop.*status [^0]", "run", load, "--param", "shop=b")
	m.finish(noWarning, load)
	const source = "@source(DB, name=in, table=t, resume=true, growing=id)"
	totals := m.pipeline("totals.dsl", "", source, `@step("aggregate", key=shop, id="sum(id)")`, "@sink(DB, name=out, table=c, mode=upsert, key=shop)")
	m.expect("replaces the totals of earlier runs.*status [^0]", "check", totals)

	target := strings.TrimSuffix(m.database, "postgres") + "${db}"
	daily := m.pipeline("daily.dsl", `@param("db", type=string, default=postgres)`, source, `@secret("db", as="auth") @sink("`+target+`", name=out, table=c, mode=replace)`)
	m.finish(noWarning, daily)
	m.expect("would replace the rows of run.*status [^0]", "run", daily)
	m.finish(noWarning, daily, "--reread")
	m.interrupt()
}
