package mysql

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/connectortest"
)

// One task reads a source, and its estimated size divides the following step.
func testDivided(t *testing.T, s *testDB) {
	const rows = 1 << 14
	connectortest.InstallConnector(t, "mysql")
	writeOptionFile(t, "[client]\nuser="+s.server.User+"\npassword="+s.server.Password+"\n")
	s.exec(t, "CREATE TABLE t (n int PRIMARY KEY, x varchar(20))", "INSERT INTO t VALUES (0, 'some text')")
	for n := 1; n < rows; n *= 2 {
		s.exec(t, fmt.Sprintf("INSERT INTO t SELECT n + %d, x FROM t", n))
	}
	s.exec(t, "ANALYZE TABLE t")
	var want strings.Builder
	want.WriteString("n,x,m\n")
	for n := range rows {
		fmt.Fprintf(&want, "%d,some text,%d\n", n, 2*n)
	}
	const dsl = "@source(\"mysql://%s/shop\", %s, name=\"in\", on_error=fail)\n\n@step(\"derive\", name=\"twice\", m=\"2 * n\", on_error=fail)\n\n" +
		"@sink(\"file://out.csv\", name=\"out\", on_error=fail)\n"
	for _, source := range []string{"table=t", "table=shop.t", `query="SELECT * FROM t"`} {
		dir, c := t.TempDir(), &taskstest.Cluster{Workers: 2, Tasks: 3}
		_, err := connectortest.RunAsTasks(t, dir, fmt.Sprintf(dsl, s.server.Address, source), c, nil)
		got, readErr := os.ReadFile(filepath.Join(dir, "out.csv"))
		if err != nil || readErr != nil || string(got) != want.String() {
			t.Fatalf("%s: got %d bytes, %v, %v; want %d", source, len(got), err, readErr, want.Len())
		}
		// Without an estimate, the tasks would be tiny.
		if read, pieces := connectortest.TasksOf(c, "read in"), connectortest.TasksOf(c, "divide"); read != 1 || pieces > 100 || connectortest.TasksOf(c, "continue at twice") < 2 {
			t.Errorf("%s: want one task that reads, and a few that continue: %+v", source, c.Report.Stages)
		}
	}
}
