//go:build cluster

package command

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/tools/operator"
)

// root is the repository root.
var root = filepath.Join("..", "..", "..")

// demoCluster is one invocation of `make qemu-cluster`, with its own directory.
type demoCluster struct {
	t   *testing.T
	dir string // the cluster's directory
	tmp string // $TMPDIR
}

func newDemoCluster(t *testing.T) *demoCluster {
	t.Helper()
	d := &demoCluster{t: t, dir: filepath.Join(t.TempDir(), "cluster"), tmp: t.TempDir()}
	t.Cleanup(func() { d.command("down").Run() }) // has an effect only if the test failed
	return d
}

func (d *demoCluster) command(verb string, args ...string) *exec.Cmd {
	d.t.Helper()
	bin, err := filepath.Abs(filepath.Join(root, "bin", "qemu-cluster"))
	if err != nil {
		d.t.Fatal(err)
	}
	cmd := exec.Command(bin, append([]string{verb, "-dir", d.dir}, args...)...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "TMPDIR="+d.tmp)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a new process group, as in a shell
	return cmd
}

// processes returns the processes whose command line contains the cluster's directory, and the directories of their
// sockets.
func (d *demoCluster) processes() (procs, sockets []string) {
	d.t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		d.t.Fatal(err)
	}
	for _, p := range all {
		b, err := os.ReadFile(p)
		if err != nil || !bytes.Contains(b, []byte(d.dir)) {
			continue // the process has exited, or is unrelated
		}
		line := string(bytes.ReplaceAll(b, []byte{0}, []byte{' '}))
		procs = append(procs, strings.TrimSuffix(strings.TrimPrefix(p, "/proc/"), "/cmdline")+": "+line)
		sockets = append(sockets, regexp.MustCompile(`/tmp/rq-[0-9]+`).FindAllString(line, -1)...)
	}
	return procs, sockets
}

// checkCleanedUp checks that none of the cluster's processes, files or sockets remain.
func (d *demoCluster) checkCleanedUp(sockets []string) {
	d.t.Helper()
	if procs, _ := d.processes(); len(procs) > 0 {
		d.t.Errorf("these processes are still running:\n%s", strings.Join(procs, "\n"))
	}
	for _, f := range append(sockets, d.dir) {
		if _, err := os.Lstat(f); !errors.Is(err, fs.ErrNotExist) {
			d.t.Errorf("%s still exists (%v)", f, err)
		}
	}
	entries, err := os.ReadDir(d.tmp)
	if err != nil {
		d.t.Fatal(err)
	}
	for _, e := range entries {
		d.t.Errorf("%s remains in the temporary directory", e.Name())
	}
	openSockets, err := os.ReadFile("/proc/net/unix")
	if err != nil {
		d.t.Fatal(err)
	}
	for _, s := range append(sockets, d.dir) {
		if bytes.Contains(openSockets, []byte(s)) {
			d.t.Errorf("a socket in %s is still open", s)
		}
	}
}

// TestCtrlCLeavesNothingBehind interrupts `make qemu-cluster` at several points and checks that it cleans up.
//
//test:covers tools/qemucluster tools/testcluster/vm qemu
func TestCtrlCLeavesNothingBehind(t *testing.T) {
	const (
		flights   = "examples/flights/flights.dsl"
		streaming = "tools/e2e/testdata/exits/endless.dsl" // runs on one node until it is killed
	)
	for _, tc := range []struct{ name, example, line string }{ // the command is interrupted after it prints line
		{"immediately", flights, ""},
		{"while a machine boots", flights, "n1: powering on"},
		{"during bootstrap", flights, "n1: waiting for bootstrap"},
		{"while the pipeline is built", flights, "running " + flights},
		{"while a slice runs", streaming, ": running"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			d := newDemoCluster(t)
			cmd := d.command("up", "-nodes", "1", "-example", tc.example)
			out, err := cmd.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			defer context.AfterFunc(ctx, func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) })()
			var sockets []string
			interrupt := func() {
				// SIGINT would kill the command if it had not yet installed its handler. The command starts its
				// first child only after installing the handler, so wait for at least two processes. The third
				// process is a virtual machine.
				n := 3
				if tc.line == "" {
					n = 2
				}
				d.awaitProcesses(ctx, n)
				_, sockets = d.processes()
				if err := syscall.Kill(-cmd.Process.Pid, syscall.SIGINT); err != nil {
					t.Error(err)
				}
			}
			if tc.line == "" {
				interrupt()
			}
			seen := tc.line == ""
			sc := bufio.NewScanner(out)
			for sc.Scan() {
				t.Log(sc.Text())
				if !seen && strings.Contains(sc.Text(), tc.line) {
					seen = true
					interrupt()
				}
			}
			err = cmd.Wait()
			if !seen {
				t.Fatalf("the command never printed %q: %v\n%s", tc.line, err, &stderr)
			}
			if cmd.ProcessState.ExitCode() != 130 || !strings.Contains(stderr.String(), "interrupted") {
				t.Errorf("the command exited with %v and printed %q; want exit code 130 and \"interrupted\"", err, &stderr)
			}
			d.checkCleanedUp(sockets)
		})
	}
}

// awaitProcesses waits until the cluster has at least n processes.
func (d *demoCluster) awaitProcesses(ctx context.Context, n int) {
	d.t.Helper()
	for {
		if procs, _ := d.processes(); len(procs) >= n {
			return
		}
		select {
		case <-ctx.Done():
			d.t.Fatal(ctx.Err())
		case <-time.After(time.Millisecond): // polling interval
		}
	}
}

// TestUpAndDown starts a cluster as `make qemu-cluster` does, with one worker in addition to the control nodes, and
// checks the output. It then runs the down command twice.
//
//test:covers tools/qemucluster tools/testcluster/vm tools/operator tools/smallsystem qemu Makefile
func TestUpAndDown(t *testing.T) {
	d := newDemoCluster(t)
	b, err := d.command("up", "-nodes", "4").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, b)
	}
	offset := 0
	for _, want := range []string{
		"n1: cluster bootstrapped", "n4: ready", // in the order in which they must appear
		"running examples/flights/flights.dsl", ": running", ": succeeded",
		"Where each slice ran", "join-airport", "success",
		"The first rows of the result", `"origin":"JFK"`,
		"Rejected rows, by reason", "airports  contract  1336", "flights   contract  3",
		"Lineage", "late.jsonl  18 rows", "JoinAirport (step)  19997 rows", "airports.csv  2040 rows",
		"Next steps:", "bin/runink node list", "make qemu-jobs", "make qemu-down",
	} {
		i := bytes.Index(b[offset:], []byte(want))
		if i < 0 {
			t.Fatalf("%q is missing or out of order:\n%s", want, b)
		}
		offset += i + len(want)
	}
	cli := operator.CLI{Bin: filepath.Join(root, "bin", "runink"), Config: filepath.Join(d.dir, "operator", "config.json")}
	var list struct {
		Nodes []struct{ Name, Role, State string }
	}
	if err := cli.JSON(t.Context(), &list, "node", "list"); err != nil {
		t.Fatal(err)
	}
	if len(list.Nodes) != 4 || list.Nodes[3].Role != "worker" || list.Nodes[3].State != "ready" {
		t.Errorf("got nodes %+v, want a fourth node that is a ready worker", list.Nodes)
	}
	if b, err := d.command("jobs").CombinedOutput(); err != nil || !bytes.Contains(b, []byte("Python says 42")) {
		t.Errorf("jobs: got %v, want success and \"Python says 42\" in the output\n%s", err, b)
	}
	procs, sockets := d.processes()
	if len(procs) < 5 {
		t.Errorf("the running cluster has the processes %q, want at least 5", procs)
	}
	if b, err := d.command("up", "-nodes", "1").CombinedOutput(); err == nil || !strings.Contains(string(b), "make qemu-down") {
		t.Errorf("up with a running cluster: got %v, want an error that mentions make qemu-down\n%s", err, b)
	}
	for _, want := range []string{"the cluster is down", "no cluster is running"} {
		if b, err := d.command("down").CombinedOutput(); err != nil || !strings.Contains(string(b), want) {
			t.Errorf("down: got %v, want success and %q in the output\n%s", err, want, b)
		}
		d.checkCleanedUp(sockets)
	}
}
