//go:build cluster

package devnode

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testcluster/residue"
)

const forgotten = "zq7marker@example.org"

//test:covers controlplane/services/forgetting controlplane/barn controlplane/artifacts agent agent/cache pipeline/rewriter
//test:covers cmd/runink/admin/backup internal/backupstore
func TestForgottenValuesLeaveEveryFile(t *testing.T) {
	m := &team{devProcess: start(t, nil), dir: t.TempDir()}
	m.waitFor(upMessage)
	sql := func(args ...string) (run string) {
		t.Helper()
		before := m.runCLI("ps", "--all", "-o", "json")
		m.runCLI(append([]string{"sql", "--herd", "dev"}, args...)...)
		for _, id := range regexp.MustCompile(`"id": *"(\w{16})"`).FindAllStringSubmatch(m.runCLI("ps", "--all", "-o", "json"), -1) {
			if !strings.Contains(before, id[1]) {
				run = id[1]
			}
		}
		return run
	}
	filesWithMarker := func(dir string) []string {
		t.Helper()
		paths, err := residue.Find(dir, forgotten)
		if err != nil {
			t.Fatal(err)
		}
		return paths
	}
	expectGone := func(when string) {
		t.Helper()
		if paths := filesWithMarker(m.dataDir()); len(paths) > 0 {
			t.Errorf("%s, these files have the marker:\n%s", when, strings.Join(paths, "\n"))
		}
		m.expect(`^run \w+ id 2 3 exit status 0`, "sql", "--herd", "dev", "--format", "csv", "SELECT id FROM people")
		m.expect(`^run \w+ id 2 3 exit status 0`, "sql", "--herd", "dev", "--format", "csv", "SELECT id FROM labels")
	}

	people := m.write("people.csv", "id,email\n1,"+forgotten+"\n2,bob@example.org\n3,jo."+forgotten[:9]+"@example.com\n")
	sql("--out", "table://people", "SELECT * FROM '"+people+"'")
	m.runCLI("catalog", "set", "dev/table://people", "--column", "email", "--tag", "pii")
	sql("--out", "table://labels", "SELECT id, 'Ann <' || upper(email) || '>' AS label FROM people")
	withLiteral := sql("SELECT id FROM people WHERE email = '" + forgotten + "'")
	withParam := sql("--param", "e="+forgotten, "SELECT id FROM people WHERE email = ${e}")
	m.expect("status [^0]", "sql", "--herd", "dev", "--param", "e="+forgotten, "SELECT (${e} || id)::INT AS n FROM '"+m.write("ids.csv", "id\n1\n")+"'")
	m.runCLI("delete", sql("--out", "table://dropped", "--param", "e="+forgotten, "SELECT email, id + 7 AS n FROM people WHERE email = ${e}"))
	m.runCLI("table", "drop", "dropped")
	m.write("orders.odcs.yaml", ordersContract)
	m.write("raw.csv", "mail,id\n"+forgotten+",1\nbob@example.org,2")
	m.runCLI("schedule", "add", m.pipeline("yearly.dsl", `@schedule("0 0 29 2 *")`, `@source("file://raw.csv") @contract("orders.odcs.yaml")`, toOutput))
	if paths := strings.Join(filesWithMarker(m.dataDir()), " "); !strings.Contains(paths, "/cache/blobs/") || !strings.Contains(paths, "/barn/log/") {
		t.Fatalf("before the erasure, only these files have the marker: %s", paths)
	}
	stateOnly, withArtifacts := filepath.Join(t.TempDir(), "state.barn"), filepath.Join(t.TempDir(), "full.barn")
	m.runCLI("cluster", "snapshot", stateOnly)
	m.runCLI("cluster", "snapshot", withArtifacts, "--with-artifacts")
	if paths := filesWithMarker(filepath.Dir(withArtifacts)); len(paths) > 0 {
		t.Errorf("these files of the backup are not encrypted: %q", paths)
	}

	m.expect(" complete .*exit status 0", "forget", forgotten, "--herd", "dev")
	expectGone("after the erasure")
	m.expect(`email = '\[erased\]'`, "artifact", "get", withLiteral, "--bundle")
	m.expect(`"e": "\[erased\]"`, "ps", withParam, "-o", "json")

	for _, backup := range []string{stateOnly, withArtifacts} {
		m.expect("later than the backup.* complete .*exit status 0", "cluster", "restore", backup, "--yes")
		expectGone("after restoring " + filepath.Base(backup))
	}
	m.eventually("the record of the download", func() bool {
		return strings.Contains(m.runCLI("audit", "--action", "read.artifact", "--object", withLiteral, "--since", "1h"), "run="+withLiteral)
	})
	m.expect(`"action": ?"forgetting.record".*"action": ?"identity.restored".*exit status 0`, "audit", "export")
	m.interrupt()
}
