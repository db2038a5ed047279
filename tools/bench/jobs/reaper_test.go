package jobs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// reapEnv is the environment variable that makes this test binary act as the reaper.
const reapEnv = "RUNINK_BENCH_TEST_REAPS"

func TestMain(m *testing.M) {
	if argv := os.Getenv(reapEnv); argv != "" {
		status, err := Reap(strings.Split(argv, " "))
		if err != nil {
			os.Stderr.WriteString(err.Error())
		}
		os.Exit(status)
	}
	os.Exit(m.Run())
}

// Reap returns the exit status of the command, not that of an orphan that exits in the meantime.
func TestReapReturnsExitStatus(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	script := filepath.Join(t.TempDir(), "leave")
	if err := os.WriteFile(script, []byte("#!/bin/sh\n( ( exit 3 ) & )\nexit 5\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), reapEnv+"="+script)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || cmd.ProcessState.ExitCode() != 5 {
		t.Errorf("%v\n%s", err, out)
	}
}
