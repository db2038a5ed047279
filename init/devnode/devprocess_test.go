package devnode

import (
	"bufio"
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testenv"
)

// devProcess is a running `runink dev` process.
type devProcess struct {
	t   *testing.T
	cmd *exec.Cmd
	tmp string // its $TMPDIR, which contains its data directory
	ctx context.Context

	mu            sync.Mutex
	out           bytes.Buffer
	outputChanged chan struct{} // closed and replaced after every line of output
	ended         chan struct{}
	err           error // valid once ended is closed
}

// start runs `runink dev` in a new process group, as a shell does, so that Ctrl-C can be sent to the whole group.
func start(t *testing.T, env []string, args ...string) *devProcess {
	t.Helper()
	d := prepare(t, args...)
	d.run(env)
	return d
}

// prepare is like start, but does not start the process.
func prepare(t *testing.T, args ...string) *devProcess {
	t.Helper()
	testenv.Needs(t, testenv.Root)
	if os.Geteuid() != 0 {
		t.Skip("inspecting the namespaces of other processes requires root")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	d := &devProcess{t: t, ctx: ctx, tmp: t.TempDir(), outputChanged: make(chan struct{}), ended: make(chan struct{})}
	d.cmd = exec.Command(absolute(t, repository, "bin", "runink"), append([]string{"dev"}, args...)...)
	return d
}

// dataDir returns the process's data directory.
func (d *devProcess) dataDir() string {
	d.t.Helper()
	if i := slices.Index(d.cmd.Args, "--keep"); i > 0 {
		return d.cmd.Args[i+1]
	}
	found, err := filepath.Glob(filepath.Join(d.tmp, "runink-dev-*"))
	if err != nil || len(found) != 1 {
		d.t.Fatalf("want exactly one data directory, found %q (%v)", found, err)
	}
	return found[0]
}

// cli returns a CLI that runs commands as the cluster's operator.
func (d *devProcess) cli() *operator.CLI {
	d.t.Helper()
	return &operator.CLI{Bin: absolute(d.t, repository, "bin", "runink"), Config: filepath.Join(d.dataDir(), "operator", "config.json")}
}

func (d *devProcess) runCLI(args ...string) string {
	d.t.Helper()
	out, err := d.cli().Run(d.ctx, args...)
	if err != nil {
		d.t.Fatal(err)
	}
	return out
}

// address returns the address of the API on this host.
func (d *devProcess) address() string {
	d.t.Helper()
	var list struct {
		Contexts []struct{ Addresses []string }
	}
	if err := d.cli().JSON(d.ctx, &list, "context", "list"); err != nil {
		d.t.Fatal(err)
	}
	return list.Contexts[0].Addresses[0]
}

func (d *devProcess) run(env []string) {
	d.t.Helper()
	d.cmd.Env = append(append(os.Environ(), "TMPDIR="+d.tmp), env...)
	if d.cmd.SysProcAttr == nil {
		d.cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	d.cmd.SysProcAttr.Setpgid = true
	r, w, err := os.Pipe()
	if err != nil {
		d.t.Fatal(err)
	}
	d.cmd.Stdout, d.cmd.Stderr = w, w
	if err := d.cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	w.Close()
	go func() {
		sc := bufio.NewScanner(r)
		sc.Buffer(nil, 1<<20)
		for sc.Scan() {
			d.mu.Lock()
			d.out.WriteString(sc.Text() + "\n")
			close(d.outputChanged)
			d.outputChanged = make(chan struct{})
			d.mu.Unlock()
		}
		r.Close()
		d.err = d.cmd.Wait()
		close(d.ended)
	}()
	d.t.Cleanup(func() {
		_ = d.cmd.Process.Kill() // the process has already exited, unless the test failed
		<-d.ended
		if d.t.Failed() {
			d.t.Logf("output of runink dev:\n%s", d.output())
		}
	})
}

func (d *devProcess) output() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.out.String()
}

// waitFor waits until the output matches re, and returns the submatches.
func (d *devProcess) waitFor(re string) []string {
	d.t.Helper()
	rx := regexp.MustCompile(re)
	for {
		d.mu.Lock()
		m, outputChanged := rx.FindStringSubmatch(d.out.String()), d.outputChanged
		d.mu.Unlock()
		if m != nil {
			return m
		}
		select {
		case <-outputChanged:
		case <-d.ended:
			if m := rx.FindStringSubmatch(d.output()); m != nil {
				return m
			}
			d.t.Fatalf("runink dev exited (%v) without printing %s", d.err, re)
		case <-d.ctx.Done():
			d.t.Fatalf("waiting for %s: %v", re, d.ctx.Err())
		}
	}
}

// wait waits for the process to exit and returns its error.
func (d *devProcess) wait() error {
	d.t.Helper()
	select {
	case <-d.ended:
		return d.err
	case <-d.ctx.Done():
		d.t.Fatalf("waiting for runink dev to exit: %v", d.ctx.Err())
		return nil
	}
}

func (d *devProcess) interrupt() {
	d.t.Helper()
	if err := syscall.Kill(-d.cmd.Process.Pid, syscall.SIGINT); err != nil {
		d.t.Fatal(err)
	}
}

// eventually polls a condition for which there is no event to wait on.
func (d *devProcess) eventually(what string, ok func() bool) {
	d.t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-d.ctx.Done():
			d.t.Fatalf("waiting for %s: %v", what, d.ctx.Err())
		}
	}
}
