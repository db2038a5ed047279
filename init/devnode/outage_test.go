package devnode

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// A job outlives the server and the agent. It is requeued if the whole node stops.
func TestDevJobThroughRestarts(t *testing.T) {
	kept, work := filepath.Join(t.TempDir(), "kept"), t.TempDir()
	up := func() *devProcess {
		d := prepare(t, "--keep", kept)
		d.cmd.Dir = work
		d.run(nil)
		d.waitFor(upMessage)
		return d
	}
	d := up()
	shell := func(line, want string) {
		t.Helper()
		cmd := exec.CommandContext(d.ctx, "sh", "-ec", `await() { until eval "$1"; do sleep 0.1; done; }; `+line)
		cmd.Dir = work
		cmd.Env = []string{"PATH=" + kept + "/jobs/bin:" + os.Getenv("PATH"), "RUNINK_JOB_SOCKET=" + kept + "/jobs/socket"}
		if out, err := cmd.Output(); err != nil || strings.Join(strings.Fields(string(out)), " ") != want {
			t.Fatalf("%s: %v\n%s\nwant %q", line, err, out, want)
		}
	}
	const submit = `rm -f starts go; sbatch --parsable --wrap 'echo ${SLURM_RESTART_COUNT:-0} >>starts; until test -e go; do sleep 0.1; done' >id; await 'test -s starts'`
	const finish = `touch go; await 'sacct -nXj $(cat id) | grep -q COMPLETED'; cat starts; sacct -nXD -o state -j $(cat id)`

	shell(submit, "")
	w := snapshot(t, d)
	for name, signal := range map[string]syscall.Signal{"server": syscall.SIGTERM, "agent": syscall.SIGKILL} {
		if err := syscall.Kill(w.find(t, name), signal); err != nil {
			t.Fatal(err)
		}
	}
	shell(finish, "0 COMPLETED")

	stop := func() {
		d.interrupt()
		if err := d.wait(); err != nil {
			t.Fatalf("runink dev exited with %v", err)
		}
	}
	shell(submit, "")
	stop()
	d = up()
	shell(finish, "0 1 NODE_FAIL COMPLETED")
	stop()
}
