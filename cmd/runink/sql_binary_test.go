package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// installWithSQLBinary installs the test binary as bin/runink in a new working directory, with a connector beside it.
// It builds runink-sql into the directory elsewhere, which is on $PATH.
func installWithSQLBinary(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", dir+"/elsewhere/", "../runink-sql").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	t.Chdir(dir)
	t.Setenv("PATH", dir+"/elsewhere")
	t.Setenv(asBinary, "1")
	self, err := os.ReadFile("/proc/self/exe")
	err = errors.Join(err, os.Mkdir("bin", 0o700), os.MkdirAll("lib/runink", 0o700), os.WriteFile("bin/runink", self, 0o700), os.Symlink("runink", "bin/"+keyedConnectorBinary))
	if err != nil {
		t.Fatal(err)
	}
}

// signalInstalledSQL sends a signal to a `runink sql` that is reading from its input. It returns the name of the binary
// that the process was running, and how the process ended.
func signalInstalledSQL(t *testing.T, sig syscall.Signal) (binary, outcome string) {
	t.Helper()
	var stdout transcript
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "bin/runink", "sql")
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	in, err := cmd.StdinPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(in, "SELECT 700 + 77 AS n;\n"); err != nil {
		t.Fatal(err)
	}
	stdout.expect(t, "777")
	binary, err = os.Readlink(fmt.Sprintf("/proc/%d/exe", cmd.Process.Pid))
	if err = errors.Join(err, cmd.Process.Signal(sig)); err != nil {
		t.Fatal(err)
	}
	err = cmd.Wait()
	return filepath.Base(binary), fmt.Sprintf("%v, stderr %q", err, stderr.String())
}

func TestSQLIsTheSameInBothBinaries(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	installWithSQLBinary(t)
	t.Setenv("RUNINK_SECRET_YARD_KEY", "planted")
	query := func(args ...string) string {
		var stdout, stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), "bin/runink", append([]string{"sql"}, args...)...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader("n,s\n700,a\n77,b\n"), &stdout, &stderr
		err := cmd.Run()
		return fmt.Sprintf("%v, stdout %q, stderr %q", err, stdout.String(), stderr.String())
	}
	first, previous := map[string]string{}, "elsewhere"
	for _, place := range []struct{ dir, binary string }{{"elsewhere", "runink"}, {"lib/runink", "runink-sql"}, {"bin", "runink-sql"}} {
		if err := os.Rename(previous+"/runink-sql", place.dir+"/runink-sql"); err != nil {
			t.Fatal(err)
		}
		previous = place.dir
		compare := func(name, got, part string) {
			if first[name] == "" {
				first[name] = got
			}
			if got != first[name] || !strings.Contains(got, part) {
				t.Errorf("%s with %s/runink-sql:\ngot  %s\nwant %s\nwith %q", name, place.dir, got, first[name], part)
			}
		}
		for part, args := range map[string][]string{
			"777":            {"SELECT sum(n) FROM read('-')"},
			"PAR1":           {"SELECT 1 AS n", "--format", "parquet"},
			`fence\n5`:       {"SELECT fence FROM read('yard://a', secret => 'yard/key')"},
			"E220":           {"SELECT nothing_here"},
			"TRY_CAST":       {"SELECT s::int FROM read('-') WHERE n = 77"},
			"unknown flag":   {"--nothing"},
			"exit status 2":  {"SELECT 1", ""},
			"--address":      {"-h"},
			"require --herd": {"SELECT 1", "--context=prod"},
			"@herd":          {"SELECT 1 AS n", "--dsl", "--herd", "analytics"},
		} {
			compare(strings.Join(args, " "), query(args...), part)
		}
		for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
			binary, outcome := signalInstalledSQL(t, sig)
			if binary != place.binary {
				t.Errorf("with %s/runink-sql, the query ran in %s, want %s", place.dir, binary, place.binary)
			}
			compare(sig.String(), outcome, "exit status 130")
		}
	}
	if err := errors.Join(os.Remove("bin/runink-sql"), os.WriteFile("bin/runink-sql", nil, 0o700)); err != nil {
		t.Fatal(err)
	}
	if got := query("SELECT 700 + 77"); !strings.Contains(got, "777") || !strings.Contains(got, "warning: cannot start") {
		t.Errorf("with a damaged runink-sql: got %s, want the result and a warning", got)
	}
}
