package jobinit

import (
	"io"
	"os"
	"syscall"
	"testing"

	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/tools/testenv"
)

// From its first instruction, a child has SLURM_TASK_PID and all of its limits, including the unsafeForSelf limits.
func TestChildStartsWithItsLimits(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	var children Children
	for range 50 {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		child, err := children.start(processSpec{
			path: "/bin/sh", args: []string{"sh", "-c", "ulimit -t; ulimit -v; [ $SLURM_TASK_PID = $$ ]"}, files: []*os.File{w, w, w},
			env: []string{taskPID + "1", plain.LimitPrefix + "CPU=1000", plain.LimitPrefix + "AS=1073741824"},
		})
		if closeErr := w.Close(); err != nil || closeErr != nil {
			t.Fatal(err, closeErr)
		}
		out, err := io.ReadAll(r)
		if closeErr := r.Close(); err != nil || closeErr != nil || string(out) != "1000\n1048576\n" {
			t.Fatalf("child output = %q (errors %v, %v), want the limits 1000 and 1048576", out, err, closeErr)
		}
		var status syscall.WaitStatus
		if _, err := syscall.Wait4(child.pid, &status, 0, nil); err != nil || status.ExitStatus() != 0 {
			t.Fatalf("child exit status = %#x, %v; want 0", status, err)
		}
	}
}
