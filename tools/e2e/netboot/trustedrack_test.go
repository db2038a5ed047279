//go:build cluster

package netboot

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/e2e/topology"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/smallsystem"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/tpmtest"
	"github.com/runink/runink/tools/wait"
)

// canary is a string that the test puts in a pipeline's input, a job's output and a node label, and then searches
// for on the disks.
const canary = "planted-7c41e09b"

const copyRows = `Feature: Copy
  Scenario: Copy
    @source("file://rows.csv", name="rows")
    Given rows
    @sink("file://copy.csv")
    Then they are written
    @dlq("file://rejected.jsonl")
`

// trustedRack is a cluster with the control node n1 and some workers.
type trustedRack struct {
	*vm.Cluster
	t     *testing.T
	ctx   context.Context
	dir   string
	marks map[string]qemu.Mark
	step  func(string)
}

const stateBytes = 1 << 30

// newMachines creates the machines n1 to n4, all powered off.
func newMachines(t *testing.T) *trustedRack {
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Minute)
	t.Cleanup(cancel)
	r := &trustedRack{t: t, ctx: ctx, dir: t.TempDir(), marks: map[string]qemu.Mark{}, step: topology.Progress()}
	top, err := filepath.Abs(root)
	r.must(err)
	r.Cluster = testcluster.Start(t, vm.New, vm.Config{Dir: r.dir, Bin: top + "/bin/runink", Image: top + "/build/image", Nodes: 1, Spare: 3})
	return r
}

// newTrustedRack gives n1 and n4 a TPM, and firmware variables that already hold the site's keys. All machines stay
// powered off.
func newTrustedRack(t *testing.T) *trustedRack {
	r := newMachines(t)
	vars := enrolledKeys(t, r.file("keys"))
	for _, guest := range []string{"n1", "n4"} {
		r.must(r.Machine(guest).Configure(func(m *qemu.MachineConfig) { m.CPUs, m.Disks[0].Bytes = 1, stateBytes }))
		tpmtest.New(t, r.file(guest+".tpm"))
		r.write(guest+".vars", vars)
	}
	return r
}

// sign signs the image with the given kernel arguments, and writes it to the directory name.
func (r *trustedRack) sign(name, args string) {
	unsigned, err := filepath.Abs(cloudImage)
	r.must(err)
	r.expect("", "image sign --keys keys --image %s --out %s mitigations=off runink.cluster=%s runink.timescale=%g %s",
		unsigned, name, vm.ClusterName, r.Accel.TimeScale, args)
}

// startPlainControlNode bootstraps the cluster on n1 without firmware, which saves a minute of hashing. It then serves
// a signed worker image that attests from a host on the network.
func (r *trustedRack) startPlainControlNode() {
	pins, err := r.Init(r.ctx, r.Accel.TimeScale)
	r.must(err)
	r.must(r.SetCommandLine("n1", fmt.Sprintf("runink.cluster=%s runink.timescale=%g %s", vm.ClusterName, r.Accel.TimeScale, controlOnlyArgs(pins))))
	r.boot("n1")
	r.must(r.Bootstrap(r.ctx, r.awaitLine("n1", vm.FingerprintLine)[1]))
	r.sign("worker", fmt.Sprintf("--ipxe /usr/lib/ipxe runink.ca=%s runink.role=worker runink.join=%s:7460 runink.attest=tpm", pins.CA, controlAddress))
	startHost(r.t, r.Cluster.Cluster, []string{"RUNINK_CONFIG=" + r.CLI.Config}, r.CLI.Bin, "netboot", "--listen", hostAddress, "--image", r.file("worker"))
}

// controlOnlyArgs returns the kernel arguments that make n1 a control node without slices, so that all work runs on
// the worker under test.
func controlOnlyArgs(pins vm.Pins) string {
	return fmt.Sprintf("runink.role=control runink.node=n1 runink.ca=%s runink.operator=%s", pins.CA, pins.Operator)
}

// prepareWorkload creates the herd, system, mount, partition and user that runWorkload needs.
func (r *trustedRack) prepareWorkload() {
	r.must(smallsystem.Make(r.ctx, r.file("system")))
	r.expect("", "system put debian --from system --keys keys")
	r.expect("", "herd put lab")
	nfs := servers.StartNFS(r.t)
	r.must(exec.CommandContext(r.ctx, "install", "-d", "-o", "2001", nfs.Dir+"/ada").Run())
	address, err := r.Expose(nfs.Address)
	r.must(err)
	_, port, _ := strings.Cut(address, ":")
	r.expect("", "mount put home --at /home --nfs 10.77.0.1:/data --nfs-options port=%s", port)
	r.expect("", "partition put batch --nodes-with node=n4 --system debian --default --cpu-share 0.5 --memory-per-cpu 128Mi")
	r.expect("", "user put ada --uid 2001 --gid 2000 --herds lab --logins operator:operator")
}

// nodeKey returns the fingerprint of a node's key.
func (r *trustedRack) nodeKey(node string) string {
	return r.expect(`key +(\S+)`, "node get %s", node)[1]
}

func (r *trustedRack) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *trustedRack) file(name string) string { return filepath.Join(r.dir, name) }

func (r *trustedRack) write(name string, data []byte) {
	r.must(os.WriteFile(r.file(name), data, 0o600))
}

func (r *trustedRack) read(name string) []byte {
	data, err := os.ReadFile(r.file(name))
	r.must(err)
	return data
}

// expect runs a runink command, checks that its output matches pattern, and returns the submatches.
func (r *trustedRack) expect(pattern, command string, args ...any) []string {
	r.t.Helper()
	command = fmt.Sprintf(command, args...)
	cmd := r.CLI.Cmd(r.ctx, strings.Fields(command)...)
	cmd.Dir = r.dir
	out, err := cmd.CombinedOutput()
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(out))
	if err != nil || match == nil {
		r.t.Fatalf("%s: %v, want %s in\n%s", command, err, pattern, out)
	}
	return match
}

func (r *trustedRack) configureSecureBoot(guest string, change func(*qemu.MachineConfig)) {
	r.must(r.Machine(guest).Configure(func(m *qemu.MachineConfig) {
		m.Kernel, m.Initrd, m.Cmdline = "", "", ""
		m.Firmware, m.Vars, m.TPM = qemu.SecureBoot, r.file(guest+".vars"), r.file(guest+".tpm")
		change(m)
	}))
}

func (r *trustedRack) boot(guest string) {
	mark, err := r.Machine(guest).PowerOn(r.ctx)
	r.must(err)
	r.marks[guest] = mark
}

func (r *trustedRack) shutDown(guest string) {
	(&bareMachine{c: r.Cluster, vm: guest}).shutDown(r.ctx, r.t)
}

func (r *trustedRack) awaitLine(guest, pattern string) []string {
	r.t.Helper()
	const failure = `UEFI Interactive Shell|No bootable option|FAILED phase.*|PANIC.*|EXT4-fs error.*|equal share of the disk.*|status join: failed.*`
	match, err := r.AwaitLineUnless(r.ctx, guest, r.marks[guest], pattern, failure)
	r.must(err)
	return match
}

func (r *trustedRack) awaitReady(guest string) { r.awaitLine(guest, vm.ReadyLine) }

// runWorkload runs a pipeline and a job.
func (r *trustedRack) runWorkload() {
	r.write("copy.dsl", []byte(copyRows))
	r.write("rows.csv", []byte("value\n"+canary+"\n"))
	r.expect("succeeded", "run --herd lab --wait copy.dsl")
	r.expect(canary, "run --herd lab --wait --chdir /home/ada -- echo %s", canary)
}

// checkDiskReadable shuts a machine down and searches its raw disk for known values. They must be found if and only
// if wantReadable is true.
func (r *trustedRack) checkDiskReadable(guest string, wantReadable bool) {
	r.t.Helper()
	r.shutDown(guest)
	disk := r.read(guest + ".img")
	for _, value := range []string{canary, "BEGIN PRIVATE KEY", "cert.pem"} {
		if found := bytes.Contains(disk, []byte(value)); found != wantReadable {
			r.t.Errorf("the disk of %s contains %q: got %t, want %t", guest, value, found, wantReadable)
		}
	}
}

func (r *trustedRack) unlock(guest, cause string) {
	r.t.Helper()
	pin := r.awaitLine(guest, fmt.Sprintf(`%s.*runink node unlock %s --address %s --fingerprint (\S+)`, cause, guest, r.Addr(guest)))[1]
	address, err := r.Forward("127.0.0.1:0", guest, 7460)
	r.must(err)
	r.expect("is unlocked", "node unlock %s --address %s --fingerprint %s", guest, address, pin)
	r.awaitLine(guest, `state disk unlocked and resealed`)
}

func (r *trustedRack) changeFirmwareKeys(guest string) {
	r.write(guest+".vars", withOtherOwner(r.read(guest+".vars")))
}

// await repeats a runink command until its output matches pattern.
func (r *trustedRack) await(pattern, command string) {
	r.t.Helper()
	wait.For(r.ctx, r.t, "the output of "+command, func() error {
		if out := r.expect(`(?s).*`, "%s", command)[0]; !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("got\n%s\nwant %s", out, pattern)
		}
		return nil
	})
}
