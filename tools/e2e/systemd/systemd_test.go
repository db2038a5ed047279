//go:build cluster

package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/image"
	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// root is the repository root.
var root = filepath.Join("..", "..", "..")

// debian is the name of the machine that runs systemd.
const debian = "n2"

// legacyHost is the name of a Debian machine that boots with cgroup v1.
const legacyHost = "n3"

// site consists of a cluster with one appliance node, and one or more Debian machines.
type site struct {
	*vm.Cluster
	sh     *shell // the shell of the first Debian machine
	shells map[string]*shell
	dir    string
}

// newSite boots all machines concurrently. installScript populates the hosts' /usr/local, and runs with that tree as
// its working directory. If hosts includes n1, there is no appliance node and no cluster is bootstrapped.
func newSite(ctx context.Context, t *testing.T, memory int64, installScript string, hosts ...string) *site {
	t.Helper()
	bin, err := filepath.Abs(filepath.Join(root, "bin", "runink"))
	if err != nil {
		t.Fatal(err)
	}
	appliance := filepath.Join(root, "build", "image")
	for _, f := range []string{bin, bin + "-engine", filepath.Join(appliance, image.VmlinuzFile)} {
		if _, err := os.Stat(f); err != nil {
			t.Fatalf("%v: run `make image` first", err)
		}
	}
	dir, err := os.MkdirTemp("", "runink-systemd-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("console logs are in ", dir)
			return
		}
		os.RemoveAll(dir)
	})
	progress := topology.Progress()
	c := testcluster.Start(t, vm.New, vm.Config{Dir: dir, Bin: bin, Image: appliance, Nodes: 1, Spare: 5, Memory: memory, Progress: progress})
	s := &site{Cluster: c, shells: map[string]*shell{}, dir: dir}
	for _, name := range hosts {
		s.shells[name] = newShell()
	}
	s.sh = s.shells[hosts[0]]
	g, gctx := errgroup.WithContext(ctx)
	if !slices.Contains(hosts, head) {
		g.Go(func() error { return c.Up(gctx) })
	}
	g.Go(func() error {
		guest, err := Build(gctx, root, filepath.Join(root, "build", "cache"), slog.Default())
		if err != nil {
			return err
		}
		progress("debian: root file system is built")
		err = s.makePayload(gctx, bin, installScript)
		for _, name := range hosts {
			if err == nil {
				err = s.powerOn(gctx, guest, name)
			}
		}
		return err
	})
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	return s
}

// makePayload creates the disk that holds the binaries under test.
func (s *site) makePayload(ctx context.Context, bin, installScript string) error {
	payload := filepath.Join(s.dir, "payload")
	if err := os.MkdirAll(filepath.Join(payload, "bin"), 0o755); err != nil {
		return err
	}
	for _, p := range []string{"runink", "runink-engine", "runink-engine-net"} {
		if err := copyFile(filepath.Join(filepath.Dir(bin), p), filepath.Join(payload, "bin", p)); err != nil {
			return err
		}
	}
	if err := os.Mkdir(filepath.Join(payload, "lib"), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(payload, "lib", "guest"), []byte(script), 0o644); err != nil {
		return err
	}
	if err := run(ctx, "sh", "-ec", `cd "$1"; BIN=$2; `+installScript, "sh", payload, filepath.Dir(bin)); err != nil {
		return err
	}
	return MakeExt4(ctx, payload+".ext4", "payload", payload, 1<<30)
}

// powerOn boots a Debian machine with three disks: copies of the root and payload disks, and an empty disk for the
// node's state, which one test freezes.
func (s *site) powerOn(ctx context.Context, g *Guest, host string) error {
	disk := func(name string) string { return filepath.Join(s.dir, host+"-"+name+".ext4") }
	for from, name := range map[string]string{g.Root: "root", filepath.Join(s.dir, "payload.ext4"): "payload"} {
		if err := run(ctx, "cp", "--sparse=always", from, disk(name)); err != nil {
			return err
		}
	}
	empty := filepath.Join(s.dir, "empty")
	if err := os.MkdirAll(empty, 0o755); err != nil {
		return err
	}
	if err := MakeExt4(ctx, disk("state"), "state", empty, 512<<20); err != nil {
		return err
	}
	m := s.Machine(host)
	err := m.Configure(func(cfg *qemu.MachineConfig) {
		cfg.Kernel, cfg.Initrd, cfg.Cmdline = g.Kernel, g.Initrd, Cmdline
		if host == legacyHost {
			cfg.Cmdline += " systemd.unified_cgroup_hierarchy=0 systemd.legacy_systemd_cgroup_controller=1"
		}
		// QEMU 7.2 keeps its translated code across a reset, and scans a page's translations on every store to that
		// page. Once the guest has run many programs, the next boot can therefore stall for minutes. So a reboot ends
		// the QEMU process, and the test starts a new one.
		cfg.PowerOffOnReboot = true
		cfg.Disks = nil
		for _, name := range []string{"root", "payload", "state"} {
			cfg.Disks = append(cfg.Disks, qemu.Disk{Path: disk(name), Serial: name})
		}
		cfg.Channels = map[string]func(net.Conn){Port: s.shells[host].serve}
	})
	if err == nil {
		_, err = m.PowerOn(ctx)
	}
	return err
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// This test covers the lifecycle of an ordinary host as a node, on one machine. The host is rejected while it uses
// cgroup v1. It then joins with one command and runs slices within their limits. Next, its agent, watchdog and keeper
// are stopped in turn. An unkillable slice forces a reboot, after which the node becomes ready automatically. Finally,
// the host leaves the cluster.
//
//test:covers init/host cmd/runink/nodecmd slice agent docs/operate/host.md
func TestJoinUnderSystemd(t *testing.T) {
	runSteps(t, []step{
		{"a host with cgroup v1 is rejected", testCgroupV1Rejected},
		{"the host joins with one command", testJoin},
		{"a memory hog is killed at its limit", testMemoryLimit},
		{"a user runs batch jobs within their limits", testBatchJobs},
		{"jobs survive an NFS server outage", testNFSOutage},
		{"a slice survives when its agent is killed", testAgentKilled},
		{"fencing is not enforced without the watchdog", testWatchdogStopped},
		{"an unkillable slice reboots the machine", testUnkillableSlice},
		{"leaving removes everything", testLeave},
	})
}

// A host is upgraded, and a second upgrade is rolled back. The host must then still run slices and leave cleanly.
//
//test:covers init/host cmd/runink/nodecmd cmd/runink/node_upgrade.go internal/node/release cmd/runink/admin/upgrade
func TestUpgradeUnderSystemd(t *testing.T) {
	runSteps(t, []step{
		{"the host joins with one command", testJoin},
		{"the host is upgraded with one command", testUpgrade},
		{"an upgrade that never becomes ready is rolled back", testRollback},
		{"a slice survives when its agent is killed", testAgentKilled},
		{"leaving removes everything", testLeave},
	})
}

// step is a subtest that depends on the steps before it.
type step struct {
	name string
	run  func(context.Context, *testing.T, *site)
}

// runSteps boots an appliance node and a Debian machine, and runs the steps until one fails.
func runSteps(t *testing.T, steps []step) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	s := newSite(ctx, t, 0, "", debian)
	s.sh.awaitBoot(ctx, t)
	s.operate(ctx, t, "herd put hosts")
	for _, step := range steps {
		if !t.Run(step.name, func(t *testing.T) { step.run(ctx, t, s) }) {
			return
		}
	}
}

// joinCommand returns the `runink join` command line for a host, with a new token.
func (s *site) joinCommand(ctx context.Context, t *testing.T, host string) string {
	t.Helper()
	line, err := s.CLI.Run(ctx, "token", "create", "-q", "--node", host, "--role", "worker")
	if err != nil {
		t.Fatal(err)
	}
	flags := ""
	token := ""
	for _, w := range strings.Fields(line) {
		k, v, _ := strings.Cut(strings.TrimPrefix(w, "runink."), "=")
		if k == "token" {
			token = v
		} else {
			flags += " --" + k + "=" + v
		}
	}
	return "RUNINK_TOKEN=" + token + " runink join" + flags
}

// listLeftovers is a script that lists everything that a node has created on a host.
const listLeftovers = `find /etc/systemd -name '*runink*'; ls -A /var/lib/runink | grep -v '^lost+found$'; ls -d /run/runink /run/runink-jobs 2>/dev/null; nft list tables; ls /sys/class/net | grep -E '^(wg-runink|rk-)'; true`

func testCgroupV1Rejected(ctx context.Context, t *testing.T, s *site) {
	// Use a mount namespace in which /sys/fs/cgroup looks as it does on a cgroup v1 host.
	const v1 = `mount -t tmpfs none /sys/fs/cgroup && mkdir /sys/fs/cgroup/systemd && mount -t cgroup -o none,name=systemd none /sys/fs/cgroup/systemd && `
	status, out := s.sh.try(ctx, t, "unshare --mount bash -c '"+v1+s.joinCommand(ctx, t, debian)+"'")
	if status != 5 || !strings.Contains(out, "this host has cgroup v1") || !strings.Contains(out, "hint: boot with systemd.unified_cgroup_hierarchy=1") {
		t.Errorf("join with cgroup v1: exit status %d; want 5, with the cause and a hint\n%s", status, out)
	}
	if leftovers := s.sh.run(ctx, t, listLeftovers); leftovers != "" {
		t.Errorf("the rejected join left these on the host:\n%s", leftovers)
	}
}

// awaitNode polls the cluster's record of the host until ok returns true, and returns the record.
func (s *site) awaitNode(ctx context.Context, t *testing.T, what string, ok func(node) bool) node {
	t.Helper()
	var n node
	wait.For(ctx, t, what, func() error {
		n = node{}
		if err := s.CLI.JSON(ctx, &n, "node", "get", debian); err != nil || ok(n) {
			return err
		}
		return fmt.Errorf("the node is %+v", n)
	})
	return n
}

type node struct {
	State       string   `json:"state"`
	NotEnforced []string `json:"not_enforced"`
	Program     *struct {
		Fixed string `json:"fixed"`
	} `json:"program"`
}

func (n node) isUnenforced(what string) bool {
	return slices.ContainsFunc(n.NotEnforced, func(s string) bool { return strings.HasPrefix(s, what) })
}

const fencing = "fencing past the keeper"

func testJoin(ctx context.Context, t *testing.T, s *site) {
	// The second join must remember --advertise. Otherwise it would generate different units.
	out := s.sh.run(ctx, t, s.joinCommand(ctx, t, debian)+" --advertise="+s.Addr(debian).String())
	for _, want := range []string{
		"node n2 is a member of cluster demo", "wrote /etc/systemd/system/runink-keeper.service", "not enforced: dedicated machine", "node n2 is ready",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the output of join does not contain %q:\n%s", want, out)
		}
	}
	n := s.awaitNode(ctx, t, "ready", func(n node) bool { return n.State == "ready" })
	if n.isUnenforced(fencing) || !n.isUnenforced("dedicated machine") || !n.isUnenforced("reset of a hung machine") || !n.isUnenforced("time of day") || len(n.NotEnforced) != 3 {
		t.Errorf("not_enforced = %q, want only dedicated machine, reset of a hung machine and time of day", n.NotEnforced)
	}
	if secondJoin := s.sh.run(ctx, t, "runink join"); !strings.Contains(secondJoin, "the units are already installed") || !strings.Contains(secondJoin, "node n2 is ready") {
		t.Errorf("the second join must report installed units and a ready node, got:\n%s", secondJoin)
	}
	if mode := s.sh.run(ctx, t, "stat -c '%a %U %n' /var/lib/runink /var/lib/runink/config.json /var/lib/runink/node/key.pem; grep -c token /var/lib/runink/config.json; true"); mode !=
		"700 root /var/lib/runink\n600 root /var/lib/runink/config.json\n600 root /var/lib/runink/node/key.pem\n0" {
		t.Errorf("want files that only root can read and no token in config.json, got:\n%s", mode)
	}
}

// start submits a run that is pinned to the host, and returns its ID.
func (s *site) start(ctx context.Context, t *testing.T, mode string) string {
	t.Helper()
	bundle := filepath.Join(s.dir, "hold.bundle")
	if _, err := os.Stat(bundle); err != nil {
		if _, err := s.CLI.Run(ctx, "build", filepath.Join("testdata", "hold", "hold.dsl"), "--out", bundle); err != nil {
			t.Fatal(err)
		}
	}
	out, err := s.CLI.Run(ctx, "run", bundle, "--herd", "hosts", "--param", "how="+mode, "--input", "orders="+filepath.Join("testdata", "hold", "orders.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// pipelineRun holds the fields of a run that the tests use.
type pipelineRun struct {
	State   string `json:"state"`
	Reason  string `json:"reason"`
	Regions []struct {
		Epoch  string `json:"epoch"`
		Slices []struct {
			Node   string `json:"node"`
			Status struct {
				Exit struct {
					Reason string `json:"reason"`
				} `json:"exit"`
			} `json:"status"`
		} `json:"slices"`
	} `json:"regions"`
}

// awaitEnd waits for a run to reach a terminal state.
func (s *site) awaitEnd(ctx context.Context, t *testing.T, id string) pipelineRun {
	t.Helper()
	var r pipelineRun
	wait.For(ctx, t, "the end of run "+id, func() error {
		r = pipelineRun{}
		if err := s.CLI.JSON(ctx, &r, "ps", id); err != nil {
			return err
		}
		if r.State != "succeeded" && r.State != "failed" && r.State != "cancelled" {
			return fmt.Errorf("the run is %s", r.State)
		}
		return nil
	})
	return r
}

// checkSucceeded checks that a run succeeded in the given epoch and wrote its three rows.
func (s *site) checkSucceeded(ctx context.Context, t *testing.T, id, epoch string) {
	t.Helper()
	r := s.awaitEnd(ctx, t, id)
	if r.State != "succeeded" || r.Regions[0].Epoch != epoch || r.Regions[0].Slices[0].Node != debian {
		t.Fatalf("run %s, want success in attempt %s on %s: %+v", id, epoch, debian, r)
	}
	out := filepath.Join(t.TempDir(), "done.jsonl")
	if _, err := s.CLI.Run(ctx, "artifact", "get", id+"/done", "-o", out); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(out); err != nil || !bytes.Equal(got, []byte("{\"n\":1}\n{\"n\":2}\n{\"n\":3}\n")) {
		t.Errorf("output = %q, %v; want the three input rows", got, err)
	}
}

// herdsCgroup is the cgroup that contains the keeper's slices.
const herdsCgroup = "/sys/fs/cgroup/runink.slice/runink-keeper.service/herds"

// awaitHolding waits until the step, in the given epoch, is blocked waiting for its signal.
func (s *site) awaitHolding(ctx context.Context, t *testing.T, id string, epoch int) {
	t.Helper()
	file := fmt.Sprintf("/var/lib/runink/agent/logs/%s*@%d/*", id, epoch)
	s.sh.run(ctx, t, "until grep -qs holding "+file+"; do sleep 0.1; done")
}

// slicePIDs is a shell expression for the PIDs of the only running slice.
const slicePIDs = "$(cat " + herdsCgroup + "/hosts/*/cgroup.procs)"

func testMemoryLimit(ctx context.Context, t *testing.T, s *site) {
	r := s.awaitEnd(ctx, t, s.start(ctx, t, "oom")) // after all retries
	if r.State != "failed" || r.Regions[0].Slices[0].Status.Exit.Reason != "oom" || r.Regions[0].Slices[0].Node != debian {
		t.Errorf("run = %+v, want it to fail on %s with exit reason oom", r, debian)
	}
	// The total for all slices is capped, so that some memory remains for the host.
	if got := s.sh.run(ctx, t, "cat "+herdsCgroup+"/memory.max"); got == "max" {
		t.Error("the total memory of all slices is not limited")
	}
}

// countKeeperLogs counts the lines in the keeper's journal that have the given message and refer to the run.
func (s *site) countKeeperLogs(ctx context.Context, t *testing.T, id, message string) string {
	t.Helper()
	return s.sh.run(ctx, t, "journalctl --unit runink-keeper --output cat | grep 'msg=\""+message+"\"' | grep -c slice="+id+"/; true")
}

func testAgentKilled(ctx context.Context, t *testing.T, s *site) {
	id := s.start(ctx, t, "hold")
	s.awaitHolding(ctx, t, id, 1)
	s.sh.run(ctx, t, "systemctl restart runink-agent")
	// The slice exits while no agent is running.
	s.sh.run(ctx, t, "systemctl kill --signal=KILL runink-agent && kill -USR1 "+slicePIDs)
	s.checkSucceeded(ctx, t, id, "1")
	if starts, ends := s.countKeeperLogs(ctx, t, id, "slice started"), s.countKeeperLogs(ctx, t, id, "slice ended"); starts != "1" || ends != "1" {
		t.Errorf("the keeper logged %s starts and %s ends, want one of each", starts, ends)
	}
}

func testWatchdogStopped(ctx context.Context, t *testing.T, s *site) {
	s.sh.run(ctx, t, "systemctl stop runink-watchdog")
	n := s.awaitNode(ctx, t, "fencing not enforced", func(n node) bool { return n.isUnenforced(fencing) })
	if n.State != "ready" {
		t.Errorf("node state = %s, want ready", n.State)
	}
	if _, out := s.sh.try(ctx, t, "runink doctor --for node"); !regexp.MustCompile(fencing + ` +lacking +fencing past the keeper: runink-watchdog.service is not running`).MatchString(out) {
		t.Errorf("doctor does not report the stopped watchdog:\n%s", out)
	}
	s.sh.run(ctx, t, "systemctl start runink-watchdog")
	s.awaitNode(ctx, t, "fencing enforced", func(n node) bool { return !n.isUnenforced(fencing) })
	if _, out := s.sh.try(ctx, t, "runink doctor --for node"); !regexp.MustCompile(fencing + ` +ok +runink-watchdog.service is running`).MatchString(out) {
		t.Errorf("doctor does not report the running watchdog:\n%s", out)
	}
}

func testUnkillableSlice(ctx context.Context, t *testing.T, s *site) {
	console := s.Machine(debian).Console
	id := s.start(ctx, t, "hold")
	s.awaitHolding(ctx, t, id, 1)
	// When the keeper dies, its slices are killed and a new attempt starts.
	s.sh.run(ctx, t, "systemctl kill --kill-whom=main --signal=KILL runink-keeper")
	s.awaitHolding(ctx, t, id, 2)

	// Make the slice unkillable by letting it write to a frozen file system. Then kill the keeper.
	mark := console.Mark()
	s.sh.run(ctx, t, "p="+slicePIDs+"; fsfreeze --freeze /var/lib/runink && kill -USR1 $p && until grep -qs '^State:.D' /proc/$p/task/*/status; do sleep 0.1; done")
	s.sh.run(ctx, t, "systemctl kill --kill-whom=main --signal=KILL runink-keeper")
	for _, line := range []string{`runink-watchdog: REBOOT NOW: slices outlived the keeper by `, `reboot: Restarting system`} {
		if _, _, err := console.Wait(ctx, mark, regexp.MustCompile(line)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Machine(debian).Wait(ctx); err != nil { // see PowerOffOnReboot in powerOn
		t.Fatal(err)
	}
	if err := s.PowerOn(ctx, debian); err != nil {
		t.Fatal(err)
	}
	s.sh.awaitBoot(ctx, t)
	// The node becomes ready without intervention, and the run continues on it.
	s.awaitNode(ctx, t, "ready again", func(n node) bool { return n.State == "ready" && !n.isUnenforced(fencing) })
	s.awaitHolding(ctx, t, id, 3)
	if status, out := s.sh.try(ctx, t, "runink leave"); status != 6 || !strings.Contains(out, "slices are running on this host") {
		t.Errorf("leave must fail while a slice is running: status %d\n%s", status, out)
	}
	s.sh.run(ctx, t, "kill -USR1 "+slicePIDs)
	s.checkSucceeded(ctx, t, id, "3")
}

func testLeave(ctx context.Context, t *testing.T, s *site) {
	s.sh.run(ctx, t, "until grep -q 'populated 0' "+herdsCgroup+"/cgroup.events; do sleep 0.1; done")
	out := s.sh.run(ctx, t, "runink leave --purge")
	if !strings.Contains(out, "stopped and removed runink-watchdog.service") {
		t.Errorf("leave does not report that it removed the watchdog unit:\n%s", out)
	}
	if leftovers := s.sh.run(ctx, t, listLeftovers); leftovers != "" {
		t.Errorf("leave --purge left these on the host:\n%s", leftovers)
	}
	if status, out := s.sh.try(ctx, t, "runink leave"); status != 3 {
		t.Errorf("second leave: exit status %d, want 3\n%s", status, out)
	}
}
