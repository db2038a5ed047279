package devnode

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/tools/operator"
)

// These tests run `runink dev` on the host, with the real bin/runink: `make build` (which
// `make test` does first) must have been run.

// hostEnv makes this test binary a program that changes what the host has, for itself alone, and
// then becomes the program that its arguments name.
const hostEnv = "RUNINK_TEST_HOST"

// Values of hostEnv.
const (
	withoutCgroup2    = "cgroup v2 is not mounted"           // in a mount namespace of its own
	withoutNamespaces = "plain users may make no namespaces" // in a user namespace of its own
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

// nobody is a plain user.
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

// example is the pipeline these tests run.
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

// dev is one running program.
type dev struct {
	t   *testing.T
	cmd *exec.Cmd
	tmp string // its $TMPDIR, where its folder is
	ctx context.Context

	mu    sync.Mutex
	out   bytes.Buffer
	more  chan struct{} // closed and replaced with every line
	ended chan struct{}
	err   error // once ended
}

// start runs the program in a process group of its own, as a shell does, so that Ctrl-C
// can be sent to all of it.
func start(t *testing.T, env []string, args ...string) *dev {
	t.Helper()
	d := prepare(t, args...)
	d.run(env)
	return d
}

// prepare is start without starting.
func prepare(t *testing.T, args ...string) *dev {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("it looks into the namespaces of other processes, which takes root")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	d := &dev{t: t, ctx: ctx, tmp: t.TempDir(), more: make(chan struct{}), ended: make(chan struct{})}
	d.cmd = exec.Command(absolute(t, repository, "bin", "runink"), append([]string{"dev"}, args...)...)
	return d
}

// folder is where the program has its data.
func (d *dev) folder() string {
	d.t.Helper()
	if i := slices.Index(d.cmd.Args, "--keep"); i > 0 {
		return d.cmd.Args[i+1]
	}
	found, err := filepath.Glob(filepath.Join(d.tmp, "runink-dev-*"))
	if err != nil || len(found) != 1 {
		d.t.Fatalf("its folder is one of %q (%v)", found, err)
	}
	return found[0]
}

// cli types commands as the cluster's operator.
func (d *dev) cli() *operator.CLI {
	d.t.Helper()
	return &operator.CLI{Bin: absolute(d.t, repository, "bin", "runink"), Config: filepath.Join(d.folder(), "operator", "config.json")}
}

func (d *dev) typed(args ...string) string {
	d.t.Helper()
	out, err := d.cli().Run(d.ctx, args...)
	if err != nil {
		d.t.Fatal(err)
	}
	return out
}

// address is where the API is reached on this host.
func (d *dev) address() string {
	d.t.Helper()
	var list struct {
		Contexts []struct{ Addresses []string }
	}
	if err := d.cli().JSON(d.ctx, &list, "context", "list"); err != nil {
		d.t.Fatal(err)
	}
	return list.Contexts[0].Addresses[0]
}

func (d *dev) run(env []string) {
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
			close(d.more)
			d.more = make(chan struct{})
			d.mu.Unlock()
		}
		r.Close()
		d.err = d.cmd.Wait()
		close(d.ended)
	}()
	d.t.Cleanup(func() {
		_ = d.cmd.Process.Kill() // it has ended, unless the test failed
		<-d.ended
		if d.t.Failed() {
			d.t.Logf("it printed:\n%s", d.output())
		}
	})
}

func (d *dev) output() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.out.String()
}

// see waits until the output has a match.
func (d *dev) see(re string) []string {
	d.t.Helper()
	rx := regexp.MustCompile(re)
	for {
		d.mu.Lock()
		m, more := rx.FindStringSubmatch(d.out.String()), d.more
		d.mu.Unlock()
		if m != nil {
			return m
		}
		select {
		case <-more:
		case <-d.ended:
			if m := rx.FindStringSubmatch(d.output()); m != nil {
				return m
			}
			d.t.Fatalf("it ended (%v) without printing %s", d.err, re)
		case <-d.ctx.Done():
			d.t.Fatalf("waiting for %s: %v", re, d.ctx.Err())
		}
	}
}

// wait returns how the program ended.
func (d *dev) wait() error {
	d.t.Helper()
	select {
	case <-d.ended:
		return d.err
	case <-d.ctx.Done():
		d.t.Fatalf("waiting for its end: %v", d.ctx.Err())
		return nil
	}
}

func (d *dev) interrupt() {
	d.t.Helper()
	if err := syscall.Kill(-d.cmd.Process.Pid, syscall.SIGINT); err != nil {
		d.t.Fatal(err)
	}
}

// eventually polls what no event announces.
func (d *dev) eventually(what string, ok func() bool) {
	d.t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-d.ctx.Done():
			d.t.Fatalf("%s: %v", what, d.ctx.Err())
		}
	}
}

// isReady is printed once the node is.
const isReady = `Not enforced on this machine`

// isUp is the last that is printed before the program waits.
const isUp = `Ctrl-C ends it`

// The example runs, what this host cannot enforce is said, and nothing is left.
//
//test:covers cmd/runink/dev.go cmd/runink/dev_cluster.go cmd/runink/dev_pipeline.go
func TestDevOnce(t *testing.T) {
	d := start(t, nil, "--once", example(t))
	d.see(isReady)
	w := look(t, d)
	w.mustBeUp(t)
	if err := d.wait(); err != nil {
		t.Fatalf("it ended with %v", err)
	}
	text := d.output()
	for _, want := range []string{
		`\n  - fencing past the keeper: `,
		`\n  - nodes of their own `,
		`not enforced: slice delays: no node of its own`,
		`not enforced: node n1: fencing past the keeper`,
		`\njoin-airport +0 +1 +n1 +success`,
		`\nrun \w+ \(flights\) in herd analytics: succeeded`,
	} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("it did not print %s", want)
		}
	}
	for _, c := range []string{"cpu", "memory", "pids"} {
		lacks := !hasController(t, c)
		if says := strings.Contains(text, "no cgroup v2 controller "+c); says != lacks {
			t.Errorf("this host lacks controller %s: %v; it says so: %v", c, lacks, says)
		}
	}
	w.mustBeGone(t)
}

// The result of the run is the program's.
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
	d.see(isReady)
	w := look(t, d)
	if err := d.wait(); d.cmd.ProcessState.ExitCode() != 1 {
		t.Errorf("it ended with %v", err)
	}
	d.see(`\nrunink: run \w+: failed: `)
	w.mustBeGone(t)
}

// A terminal sends Ctrl-C to every process of the foreground group while slices run.
func TestDevInterrupted(t *testing.T) {
	d := start(t, nil, absolute(t, repository, "tools", "e2e", "testdata", "exits", "endless.dsl"))
	d.see(isReady)
	w := look(t, d)
	d.see(`: running on n1`)
	d.eventually("a slice", func() bool { w.again(t); return w.slices() > 0 })
	d.interrupt()
	err := d.wait()
	if d.cmd.ProcessState.ExitCode() != 130 {
		t.Errorf("it ended with %v; 130 is what an interrupted command answers", err)
	}
	w.mustBeGone(t)
}

// Up and idle, Ctrl-C is the ordinary end; what is printed works until then.
func TestDevStaysUntilInterrupted(t *testing.T) {
	d := start(t, []string{"RUNINK_CONTEXT=prod"}, example(t))
	d.see(isUp)
	w := look(t, d)
	w.mustBeUp(t)
	if said := d.see(`export RUNINK_CONFIG=(\S+)`)[1]; said != d.cli().Config {
		t.Errorf("it says that the configuration is %s", said)
	}
	d.see(`its API is at https://` + regexp.QuoteMeta(w.address) + `\n`)
	d.see(`unset RUNINK_CONTEXT\n`)
	if nodes := d.typed("node", "list"); !strings.Contains(nodes, "ready,not-enforced") {
		t.Errorf("runink node list:\n%s", nodes)
	}

	id := regexp.MustCompile(`[0-9a-z]{16}`).FindString(d.typed("ps", "--all"))
	outputs := t.TempDir()
	d.typed("mount", "put", "outputs", "--at", outputs)
	job := exec.CommandContext(d.ctx, "sh", "-c", d.see(`export RUNINK_JOB_SOCKET=.*`)[0]+"; sbatch -QW --wrap 'srun hostname; squeue -ho %t'; cat slurm-1.out")
	job.Dir = outputs
	if out, err := job.CombinedOutput(); err != nil || string(out) != "n1\nR\n" {
		t.Errorf("a first job: %v\n%s", err, out)
	}
	job = exec.CommandContext(d.ctx, "sh", "-c", d.see(`export RUNINK_JOB_SOCKET=.*`)[0]+`; "$0" run --wait -- hostname`, d.cli().Bin)
	job.Dir = outputs
	if out, err := job.CombinedOutput(); err != nil || !strings.Contains(string(out), "n1\n") {
		t.Errorf("runink run of a program: %v\n%s", err, out)
	}
	for _, name := range []string{"late", "rest", "rejected"} {
		d.typed("artifact", "get", id+"/"+name, "-o", filepath.Join(outputs, name+".jsonl"))
	}
	verify := exec.CommandContext(d.ctx, "go", "run", "./verify", outputs)
	verify.Dir = filepath.Join(repository, "examples", "flights")
	if b, err := verify.CombinedOutput(); err != nil {
		t.Errorf("verify: %v\n%s", err, b)
	}
	if lineage := d.typed("lineage", id); !regexp.MustCompile(`analytics/file://out/late.jsonl +18 rows`).MatchString(lineage) {
		t.Errorf("runink lineage:\n%s", lineage)
	}
	// Of rejected rows only a command that says so shows what was in them.
	const name = "Thigpen" // of an airport without an IATA code
	if closed, open := d.typed("artifact", "get", id+"/rejected"), d.typed("artifact", "get", id+"/rejected", "--open"); strings.Contains(closed, name) || !strings.Contains(open, name) {
		t.Errorf("the name in a rejected row is seen: %v; once opened: %v", strings.Contains(closed, name), strings.Contains(open, name))
	}

	d.interrupt()
	if err := d.wait(); err != nil {
		t.Errorf("it ended with %v", err)
	}
	w.mustBeGone(t)
}

// The next start with the same folder goes on with the same cluster; one at a time has it. With
// sudo the operator is who typed that.
func TestDevKeep(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "kept")
	first := start(t, []string{"SUDO_UID=65534", "SUDO_GID=65534"}, "--keep", dir)
	first.see(isUp)
	for _, file := range []string{first.cli().Config, filepath.Join(dir, "operator", "dev", "operator.key")} {
		st, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}
		if owner := st.Sys().(*syscall.Stat_t).Uid; owner != 65534 {
			t.Errorf("%s belongs to user %d", file, owner)
		}
	}
	w := look(t, first)
	w.mustBeUp(t)
	first.typed("herd", "put", "kept", "--cpu", "3")
	first.typed("mount", "put", "home", "--at", "/srv", "--read-only", "--herds", "kept")
	first.typed("mount", "delete", "work")
	first.typed("partition", "put", "dev", "--nodes-with", "node", "--max-time", "1h")
	settings := func(d *dev) string {
		return d.typed("mount", "list") + d.typed("partition", "list") + d.typed("user", "list")
	}
	changed := settings(first)
	second := start(t, nil, "--keep", dir)
	second.see(`a cluster is up in ` + dir)
	if second.wait() == nil {
		t.Error("a second one ended well")
	}
	first.interrupt()
	if err := first.wait(); err != nil {
		t.Errorf("it ended with %v", err)
	}
	w.mustBeGone(t)

	third := start(t, nil, "--keep", dir)
	third.see(isUp)
	if herds := third.typed("herd", "list"); !regexp.MustCompile(`kept +0 of 3 `).MatchString(herds) {
		t.Errorf("runink herd list:\n%s", herds)
	}
	if kept := settings(third); kept != changed {
		t.Errorf("the settings of jobs were\n%s\nand are\n%s", changed, kept)
	}
	third.interrupt()
	if err := third.wait(); err != nil {
		t.Errorf("it ended with %v", err)
	}
}

// Nobody is left to end the node in order; it notices.
func TestDevKilled(t *testing.T) {
	d := start(t, nil)
	d.see(isUp)
	w := look(t, d)
	w.mustBeUp(t)
	if err := d.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	d.eventually("the node ends by itself", func() bool { return len(w.left(t)) == 0 })
}

// A component that dies ends the rest, and is named.
func TestDevComponentDies(t *testing.T) {
	for _, c := range []struct{ victim, says string }{
		{"agent", `the agent ended \(signal: killed\); its last lines`},
		{"keeper", `the keeper ended \(signal: killed\); its last lines`},
		{Command, `they ended: signal: killed`},
	} {
		t.Run(c.victim, func(t *testing.T) {
			d := start(t, nil)
			d.see(isUp)
			w := look(t, d)
			if err := syscall.Kill(w.find(t, c.victim), syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			if d.wait() == nil {
				t.Error("it ended well")
			}
			d.see(c.says)
			w.mustBeGone(t)
		})
	}
}

// The node mounts for itself what the host has not, and leaves nothing of it.
func TestDevWithoutCgroup2(t *testing.T) {
	d := prepare(t)
	program := d.cmd.Args
	d.cmd = exec.Command("/proc/self/exe", program...)
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	d.run([]string{hostEnv + "=" + withoutCgroup2})
	d.see(isUp)
	w := look(t, d)
	w.mustBeUp(t)
	for _, c := range []string{"cpu", "memory", "pids"} {
		lacks := !hasController(t, c)
		says := regexp.MustCompile(`no cgroup v2 controller ` + c + ` at /run/cgroup/`).MatchString(d.output())
		if says != lacks {
			t.Errorf("this host lacks controller %s: %v; it says so: %v", c, lacks, says)
		}
	}
	d.interrupt()
	if err := d.wait(); err != nil {
		t.Errorf("it ended with %v", err)
	}
	w.mustBeGone(t)
}

// plainFolder has the programs where a plain user may start them, and a folder home of that user.
func plainFolder(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "plain") // others may not enter t.TempDir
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

// A plain user gets as much of it as the kernel gives, and is told what is missing.
func TestDevPlainUser(t *testing.T) {
	d := prepare(t)
	dir := plainFolder(t)
	d.tmp = filepath.Join(dir, "home")
	file := filepath.Join(d.tmp, "sales.csv")
	if err := os.WriteFile(file, []byte("shop,price\nA,1.5\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(d.ctx, filepath.Join(dir, "runink"), "init", file).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	d.cmd = exec.Command(filepath.Join(dir, "runink"), "dev", "--once", filepath.Join(d.tmp, "sales.dsl"))
	d.cmd.Dir = d.tmp
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	d.run([]string{"HOME=" + d.tmp})
	err := d.wait()
	for _, sysctl := range []struct{ file, refuses string }{
		{"/proc/sys/kernel/unprivileged_userns_clone", "0"}, {"/proc/sys/kernel/apparmor_restrict_unprivileged_userns", "1"},
	} {
		if b, readErr := os.ReadFile(sysctl.file); readErr == nil && strings.TrimSpace(string(b)) == sysctl.refuses {
			d.see(`hint: use sudo`) // all that can be asked of it here
			return
		}
	}
	if err != nil {
		t.Fatalf("it ended with %v", err)
	}
	d.see(`\n  - a user of its own for each slice: `)
	d.see(`\n  - limits of CPU, memory and processes: `)
	d.see(`\nrun \w+ \(sales\) in herd dev: succeeded`)
}

// Where plain users may make no namespaces, they are told what to do.
func TestDevWithoutNamespaces(t *testing.T) {
	d := prepare(t)
	dir := plainFolder(t)
	d.tmp = filepath.Join(dir, "home")
	d.cmd = exec.Command("/proc/self/exe", append([]string{filepath.Join(dir, "runink")}, d.cmd.Args[1:]...)...)
	ids := []syscall.SysProcIDMap{{Size: nobody + 1}}
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	d.run([]string{hostEnv + "=" + withoutNamespaces})
	if d.wait() == nil {
		t.Error("it ended well")
	}
	d.see(`hint: use sudo, or let plain users make user namespaces: `)
}

// What cannot work is refused before anything is started.
func TestDevRefuses(t *testing.T) {
	other := t.TempDir()
	if err := os.WriteFile(filepath.Join(other, "thesis.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		args []string
		want string
	}{
		{"two pipelines", []string{"a.dsl", "b.dsl"}, `it takes one pipeline, and 2 were given`},
		{"no pipeline", []string{"nowhere.dsl"}, `no file nowhere.dsl`},
		{"outputs of nothing", []string{"--outputs", other}, `it is for a pipeline`},
		{"no engine", []string{"--engine", "/nowhere/engine"}, `hint: install Runink whole`},
		{"a folder of somebody else's", []string{"--keep", other}, `has other files, such as thesis.txt`},
		{"a folder that the node covers", []string{"--keep", "/run/dev"}, `hint: name a folder elsewhere`},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := start(t, nil, c.args...)
			if d.wait() == nil {
				t.Error("it ended well")
			}
			d.see(regexp.QuoteMeta(c.want))
			if left, err := os.ReadDir(d.tmp); err != nil || len(left) > 0 {
				t.Errorf("it left %v (%v)", left, err)
			}
		})
	}
	if _, err := os.Stat("/run/dev"); err == nil {
		t.Error("it made the folder that it refused")
	}
}
