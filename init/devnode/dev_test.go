package devnode

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/tools/testenv"
)

// These tests run `runink dev` on the host with the real bin/runink, so they require `make build`, which `make test`
// runs first.

// hostEnv turns this test binary into a wrapper. The wrapper changes its own view of the host, and then executes the
// program given in its arguments.
const hostEnv = "RUNINK_TEST_HOST"

// Values of hostEnv.
const (
	withoutCgroup2    = "cgroup v2 is not mounted"                     // requires a new mount namespace
	withoutNamespaces = "unprivileged users may not create namespaces" // requires a new user namespace
)

func TestMain(m *testing.M) {
	var err error
	switch os.Getenv(hostEnv) {
	case "":
		os.Exit(m.Run())
	case withoutCgroup2:
		unmountCgroup2()
	case withoutNamespaces:
		err = os.WriteFile("/proc/sys/user/max_user_namespaces", []byte("0"), 0)
		err = errors.Join(err, syscall.Setgid(nobody), syscall.Setuid(nobody))
	}
	if err == nil {
		err = syscall.Exec(os.Args[1], os.Args[1:], os.Environ())
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// nobody is the uid of an unprivileged user.
const nobody = 65534

func unmountCgroup2() {
	for {
		dir, err := cgroupMount()
		if err == nil && dir == "" {
			return
		}
		if err == nil {
			err = unix.Unmount(dir, unix.MNT_DETACH)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "unmount cgroup v2:", err)
			os.Exit(1)
		}
	}
}

var repository = filepath.Join("..", "..")

// example returns the path of the pipeline that these tests run.
func example(t *testing.T) string {
	return absolute(t, repository, "examples", "flights", "flights.dsl")
}

func absolute(t *testing.T, parts ...string) string {
	t.Helper()
	p, err := filepath.Abs(filepath.Join(parts...))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// readyMessage is printed once the node is ready.
const readyMessage = `Not enforced on this machine`

// upMessage is the last text printed before the process starts waiting.
const upMessage = `Press Ctrl-C to stop`

// The example runs, the limits that this host cannot enforce are reported, and nothing is left behind.
//
//test:covers cmd/runink/dev.go cmd/runink/dev_cluster.go cmd/runink/dev_pipeline.go
func TestDevOnce(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	d := start(t, nil, "--once", example(t))
	d.waitFor(readyMessage)
	w := snapshot(t, d)
	w.mustBeUp(t)
	if err := d.wait(); err != nil {
		t.Fatalf("runink dev exited with %v", err)
	}
	text := d.output()
	for _, want := range []string{
		`\n  - fencing past the keeper: `,
		`\n  - separate nodes `,
		`not enforced: slice delays: no dedicated node`,
		`not enforced: node n1: fencing past the keeper`,
		`\njoin-airport +0 +1 +n1 +success`,
		`\nrun \w+ \(flights\) in herd analytics: succeeded`,
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("the output does not match %s", want)
		}
	}
	for _, c := range []string{"cpu", "memory", "pids"} {
		missing := !hasController(t, c)
		if reported := strings.Contains(text, "no cgroup v2 "+c+" controller"); reported != missing {
			t.Errorf("controller %s: missing on this host: %v; reported as missing: %v", c, missing, reported)
		}
	}
	w.mustBeGone(t)
}

// The exit status reflects the result of the run.
func TestDevOnceFails(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"counts.csv": "n\n0\n", "fails.dsl": `Feature: A run that fails
  Scenario: Divide by zero
    @source("file://counts.csv", name="counts", on_error=skip)
    Given counts
    @step("filter", where="1 % n > 0", on_error=fail)
    When they divide
    @sink("file://out/counts.csv", name="result")
    Then they are stored
`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	d := start(t, nil, "--once", filepath.Join(dir, "fails.dsl"))
	if err := d.wait(); d.cmd.ProcessState.ExitCode() != 1 {
		t.Errorf("runink dev exited with %v, want exit status 1", err)
	}
	d.waitFor(`\nrunink: run \w+: failed: `)
	// The run is too short for a snapshot of the node's resources.
	if left, err := filepath.Glob(filepath.Join(d.tmp, "runink-dev-*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %q (%v)", left, err)
	}
}

// A terminal sends Ctrl-C to every process in the foreground group while slices are running.
func TestDevInterrupted(t *testing.T) {
	d := start(t, nil, absolute(t, repository, "tools", "e2e", "testdata", "exits", "endless.dsl"))
	d.waitFor(readyMessage)
	w := snapshot(t, d)
	d.waitFor(`: running on n1`)
	d.eventually("a slice", func() bool { w.refresh(t); return w.slices() > 0 })
	d.interrupt()
	err := d.wait()
	if d.cmd.ProcessState.ExitCode() != 130 {
		t.Errorf("runink dev exited with %v, want exit status 130 for an interrupted command", err)
	}
	w.mustBeGone(t)
}

// When the cluster is up and idle, Ctrl-C is the normal way to stop it. While the cluster is up, the instructions
// that `runink dev` prints must work.
func TestDevStaysUntilInterrupted(t *testing.T) {
	d := start(t, []string{"RUNINK_CONTEXT=prod"}, example(t))
	d.waitFor(upMessage)
	w := snapshot(t, d)
	w.mustBeUp(t)
	if printed := d.waitFor(`export RUNINK_CONFIG=(\S+)`)[1]; printed != d.cli().Config {
		t.Errorf("printed configuration path = %s, want the operator's config.json", printed)
	}
	d.waitFor(`its API is at https://` + regexp.QuoteMeta(w.address) + `\n`)
	d.waitFor(`unset RUNINK_CONTEXT\n`)
	if nodes := d.runCLI("node", "list"); !strings.Contains(nodes, "ready,not-enforced") {
		t.Errorf("runink node list does not show ready,not-enforced:\n%s", nodes)
	}

	id := regexp.MustCompile(`[0-9a-z]{16}`).FindString(d.runCLI("ps", "--all"))
	outputs := t.TempDir()
	d.runCLI("mount", "put", "outputs", "--at", outputs)
	job := exec.CommandContext(d.ctx, "sh", "-c", d.waitFor(`export RUNINK_JOB_SOCKET=.*`)[0]+"; sbatch -QW --wrap 'srun hostname; squeue -ho %t'; cat slurm-1.out")
	job.Dir = outputs
	if out, err := job.CombinedOutput(); err != nil || string(out) != "n1\nR\n" {
		t.Errorf("sbatch job: %v; want the host name and state R, got:\n%s", err, out)
	}
	job = exec.CommandContext(d.ctx, "sh", "-c", d.waitFor(`export RUNINK_JOB_SOCKET=.*`)[0]+`; "$0" run --wait -- hostname`, d.cli().Bin)
	job.Dir = outputs
	if out, err := job.CombinedOutput(); err != nil || !strings.Contains(string(out), "n1\n") {
		t.Errorf("runink run with a command: %v\n%s", err, out)
	}
	for _, name := range []string{"late", "rest", "rejected"} {
		d.runCLI("artifact", "get", id+"/"+name, "-o", filepath.Join(outputs, name+".jsonl"))
	}
	verify := exec.CommandContext(d.ctx, "go", "run", "./verify", outputs)
	verify.Dir = filepath.Join(repository, "examples", "flights")
	if b, err := verify.CombinedOutput(); err != nil {
		t.Errorf("verify: %v\n%s", err, b)
	}
	if lineage := d.runCLI("lineage", id); !regexp.MustCompile(`analytics/file://out/late.jsonl +18 rows`).MatchString(lineage) {
		t.Errorf("runink lineage does not show 18 rows for late.jsonl:\n%s", lineage)
	}
	// The content of rejected rows is shown only when it is explicitly requested.
	const name = "Thigpen" // name of an airport without an IATA code
	if closed, open := d.runCLI("artifact", "get", id+"/rejected"), d.runCLI("artifact", "get", id+"/rejected", "--open"); strings.Contains(closed, name) || !strings.Contains(open, name) {
		t.Errorf("rejected row visible without --open = %v, with --open = %v; want false, true", strings.Contains(closed, name), strings.Contains(open, name))
	}

	d.interrupt()
	if err := d.wait(); err != nil {
		t.Errorf("runink dev exited with %v", err)
	}
	w.mustBeGone(t)
}

func TestDevNamesTheRepairOfItsState(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "kept")
	if err := start(t, nil, "--keep", dir, "--once").wait(); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(dir, "state", "barn", "log"), filepath.Join(t.TempDir(), "lost")); err != nil {
		t.Fatal(err)
	}
	d := start(t, nil, "--keep", dir)
	d.waitFor("runink cluster recover n1")
	d.runCLI("cluster", "recover", "n1", "--yes")
	d.waitFor(upMessage)
	d.interrupt()
	if err := d.wait(); err != nil {
		t.Errorf("runink dev exited with %v", err)
	}
}

// A restart with the same directory resumes the same cluster, and only one process at a time can use the directory.
// Under sudo, the operator's files belong to the invoking user.
func TestDevKeep(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "kept")
	first := start(t, []string{"SUDO_UID=65534", "SUDO_GID=65534"}, "--keep", dir)
	first.waitFor(upMessage)
	for _, file := range []string{first.cli().Config, filepath.Join(dir, "operator", "dev", "operator.key")} {
		st, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}
		if owner := st.Sys().(*syscall.Stat_t).Uid; owner != 65534 {
			t.Errorf("owner of %s = %d, want 65534", file, owner)
		}
	}
	w := snapshot(t, first)
	w.mustBeUp(t)
	first.runCLI("herd", "put", "kept", "--cpu", "3")
	first.runCLI("mount", "put", "home", "--at", "/srv", "--read-only", "--herds", "kept")
	first.runCLI("mount", "delete", "work")
	first.runCLI("partition", "put", "dev", "--nodes-with", "node", "--max-time", "1h")
	settings := func(d *devProcess) string {
		return d.runCLI("mount", "list") + d.runCLI("partition", "list") + d.runCLI("user", "list")
	}
	changed := settings(first)
	second := start(t, nil, "--keep", dir)
	second.waitFor(`a cluster is already running in ` + dir)
	if second.wait() == nil {
		t.Error("a second process using the same directory succeeded")
	}
	first.interrupt()
	if err := first.wait(); err != nil {
		t.Errorf("runink dev exited with %v", err)
	}
	w.mustBeGone(t)

	third := start(t, nil, "--keep", dir)
	third.waitFor(upMessage)
	if herds := third.runCLI("herd", "list"); !regexp.MustCompile(`kept +0 of 3 `).MatchString(herds) {
		t.Errorf("runink herd list does not show the herd from before the restart:\n%s", herds)
	}
	if restored := settings(third); restored != changed {
		t.Errorf("the job settings changed from\n%s\nto\n%s", changed, restored)
	}
	third.interrupt()
	if err := third.wait(); err != nil {
		t.Errorf("runink dev exited with %v", err)
	}
}

// If the foreground process is killed, the node notices and stops on its own.
func TestDevKilled(t *testing.T) {
	d := start(t, nil)
	d.waitFor(upMessage)
	w := snapshot(t, d)
	w.mustBeUp(t)
	if err := d.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	d.eventually("the node to stop on its own", func() bool { return len(w.remaining(t)) == 0 })
}

// When a component dies that slices depend on, the others are stopped and the error names the component.
func TestDevComponentDies(t *testing.T) {
	for _, c := range []struct{ victim, want string }{
		{"keeper", `the keeper exited \(signal: killed\); last lines`},
		{Command, `the processes exited: signal: killed`},
	} {
		t.Run(c.victim, func(t *testing.T) {
			d := start(t, nil)
			d.waitFor(upMessage)
			w := snapshot(t, d)
			if err := syscall.Kill(w.find(t, c.victim), syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			if d.wait() == nil {
				t.Error("runink dev succeeded, want a failure")
			}
			d.waitFor(c.want)
			w.mustBeGone(t)
		})
	}
}

// If the host has no cgroup v2 mount, the node mounts it privately and leaves nothing behind.
func TestDevWithoutCgroup2(t *testing.T) {
	d := prepare(t)
	program := d.cmd.Args
	d.cmd = exec.Command("/proc/self/exe", program...)
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	d.run([]string{hostEnv + "=" + withoutCgroup2})
	d.waitFor(upMessage)
	w := snapshot(t, d)
	w.mustBeUp(t)
	for _, c := range []string{"cpu", "memory", "pids"} {
		missing := !hasController(t, c)
		reported := regexp.MustCompile(`no cgroup v2 ` + c + ` controller at /run/cgroup/`).MatchString(d.output())
		if reported != missing {
			t.Errorf("controller %s: missing on this host: %v; reported as missing: %v", c, missing, reported)
		}
	}
	d.interrupt()
	if err := d.wait(); err != nil {
		t.Errorf("runink dev exited with %v", err)
	}
	w.mustBeGone(t)
}

// unprivilegedDir returns a directory with Runink's binaries, which an unprivileged user can run. Its subdirectory
// "home" is owned by that user.
func unprivilegedDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "plain") // t.TempDir is not accessible to other users
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	for _, name := range []string{"runink", "runink-engine", "runink-engine-net"} {
		b, err := os.ReadFile(absolute(t, repository, "bin", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), b, 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	home := filepath.Join(dir, "home")
	if err := errors.Join(os.Mkdir(home, 0o755), os.Chown(home, nobody, nobody)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// An unprivileged user gets as much isolation as the kernel allows, and is told what is missing.
func TestDevUnprivilegedUser(t *testing.T) {
	d := prepare(t)
	dir := unprivilegedDir(t)
	d.tmp = filepath.Join(dir, "home")
	file := filepath.Join(d.tmp, "sales.csv")
	if err := os.WriteFile(file, []byte("shop,price\nA,1.5\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(d.ctx, filepath.Join(dir, "runink"), "init", file).CombinedOutput(); err != nil {
		t.Fatalf("runink init: %v\n%s", err, out)
	}
	d.cmd = exec.Command(filepath.Join(dir, "runink"), "dev", "--once", filepath.Join(d.tmp, "sales.dsl"))
	d.cmd.Dir = d.tmp
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	d.run([]string{"HOME=" + d.tmp})
	err := d.wait()
	for _, sysctl := range []struct{ file, denyValue string }{
		{"/proc/sys/kernel/unprivileged_userns_clone", "0"}, {"/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1"},
	} {
		if b, readErr := os.ReadFile(sysctl.file); readErr == nil && strings.TrimSpace(string(b)) == sysctl.denyValue {
			d.waitFor(`hint: use sudo`) // nothing more can be tested on this host
			return
		}
	}
	if err != nil {
		t.Fatalf("runink dev exited with %v", err)
	}
	d.waitFor(`\n  - a separate user for each slice: `)
	d.waitFor(`\n  - limits of CPU, memory and processes: `)
	d.waitFor(`\nrun \w+ \(sales\) in herd dev: succeeded`)
}

// If unprivileged users may not create namespaces, the error includes a hint.
func TestDevWithoutNamespaces(t *testing.T) {
	d := prepare(t)
	dir := unprivilegedDir(t)
	d.tmp = filepath.Join(dir, "home")
	d.cmd = exec.Command("/proc/self/exe", append([]string{filepath.Join(dir, "runink")}, d.cmd.Args[1:]...)...)
	ids := []syscall.SysProcIDMap{{Size: nobody + 1}}
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	d.run([]string{hostEnv + "=" + withoutNamespaces})
	if d.wait() == nil {
		t.Error("runink dev succeeded, want a failure")
	}
	d.waitFor(`hint: use sudo, or allow unprivileged user namespaces: `)
}

// Invalid arguments are rejected before anything is started.
func TestDevRejectsInvalidArguments(t *testing.T) {
	unrelatedDir := t.TempDir()
	if err := os.WriteFile(filepath.Join(unrelatedDir, "thesis.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		args []string
		want string
	}{
		{"two pipelines", []string{"a.dsl", "b.dsl"}, `expected at most one pipeline, got 2`},
		{"no pipeline", []string{"nowhere.dsl"}, `file nowhere.dsl not found`},
		{"outputs without a pipeline", []string{"--outputs", unrelatedDir}, `this flag requires a pipeline`},
		{"no engine", []string{"--engine", "/nowhere/engine"}, `hint: install all Runink binaries`},
		{"a directory with unrelated files", []string{"--keep", unrelatedDir}, `contains unrelated files, such as thesis.txt`},
		{"a directory hidden by the node's mounts", []string{"--keep", "/run/dev"}, `hint: choose a directory outside /run`},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := start(t, nil, c.args...)
			if d.wait() == nil {
				t.Error("runink dev succeeded, want a failure")
			}
			d.waitFor(regexp.QuoteMeta(c.want))
			if leftovers, err := os.ReadDir(d.tmp); err != nil || len(leftovers) > 0 {
				t.Errorf("files left behind: %v (%v)", leftovers, err)
			}
		})
	}
	if _, err := os.Stat("/run/dev"); err == nil {
		t.Error("the rejected directory was created")
	}
}
