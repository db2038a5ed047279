package devnode

import (
	"os"
	"os/exec"
	"testing"

	"github.com/runink/runink/tools/servers"
)

//test:covers clients/python cmd/runink/sqlcmd cmd/runink/artifact.go cmd/runink/run_local.go
func TestPythonClient(t *testing.T) { testClient(t, servers.Python(t), "python") }

//test:covers clients/dbt cmd/runink/sqlcmd cmd/runink/table.go
func TestDBTAdapter(t *testing.T) { testClient(t, servers.DBT(t), "dbt") }

// testClient runs the tests of a directory in clients, locally and in a herd.
func testClient(t *testing.T, python, directory string) {
	d := start(t, nil)
	d.waitFor(`The cluster is up`)
	d.runCLI("herd", "put", "lab")
	for _, herd := range []string{"", "lab"} {
		cmd := exec.CommandContext(d.ctx, python, "-B", "-m", "unittest")
		cmd.Dir = absolute(t, repository, "clients", directory)
		cmd.Env = append(os.Environ(), "RUNINK_COMMAND="+d.cli().Bin, "RUNINK_CONFIG="+d.cli().Config, "RUNINK_TEST_HERD="+herd)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("with herd %q: %v\n%s", herd, err, out)
		}
	}
	d.interrupt()
	if err := d.wait(); err != nil {
		t.Error(err)
	}
}
