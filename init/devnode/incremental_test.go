//go:build cluster

package devnode

import "testing"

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
	m.finish("keeps the rows that the sources no longer have", load("id > 0", "upsert, key=id"), "--reread")
	m.expect("replaces the rows of earlier runs.*status [^0]", "check", load("id > 0", "replace"))
	m.interrupt()
}
