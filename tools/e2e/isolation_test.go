//go:build cluster

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/redact"
	"github.com/runink/runink/tools/e2e/attempts"
	"github.com/runink/runink/tools/testcluster/vm"
	"github.com/runink/runink/tools/wait"
)

// probeNodes maps the probe's steps to the nodes that they are pinned to (testdata/probe/probe.dsl).
var probeNodes = map[string]string{"here": "n3", "there": "n2", "elsewhere": "n1"}

// instruction is a row of the probe's input.
type instruction struct {
	Step string `json:"step"`
	Do   string `json:"do"`
}

// probeResult is a line of the probe's log.
type probeResult struct {
	Try   string `json:"try"`
	OK    bool   `json:"ok"`
	Got   string `json:"got"`
	Error string `json:"error"`
}

// probe is the compiled probe pipeline.
type probe struct{ bundle string }

// buildProbe builds testdata/probe as a user module, together with a copy of package attempts.
func buildProbe(ctx context.Context, t *testing.T, c *vm.Cluster) *probe {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "probe")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "probe"))); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(dir, "attempts"), os.DirFS("attempts")); err != nil {
		t.Fatal(err)
	}
	p := &probe{bundle: filepath.Join(dir, "probe.bundle")}
	if _, err := c.Run(ctx, "build", filepath.Join(dir, "probe.dsl"), "--out", p.bundle); err != nil {
		t.Fatal(err)
	}
	return p
}

// run submits the probe to a herd with the given instructions, and returns the run ID.
func (p *probe) run(ctx context.Context, t *testing.T, c *vm.Cluster, herd string, instructions ...instruction) string {
	t.Helper()
	dir := t.TempDir()
	var in []byte
	for _, o := range instructions {
		b, err := json.Marshal(o)
		if err != nil {
			t.Fatal(err)
		}
		in = append(append(in, b...), '\n')
	}
	input, id := filepath.Join(dir, "orders.jsonl"), filepath.Join(dir, "id")
	if err := os.WriteFile(input, in, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Run(ctx, "run", p.bundle, "--herd", herd, "--input", "attempts="+input, "--id-file", id); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(id)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

// probeResults returns the results that a probe slice has logged, keyed by attempt.
func probeResults(ctx context.Context, t *testing.T, c *vm.Cluster, run, slice string) map[string]probeResult {
	t.Helper()
	out, err := c.Run(ctx, "logs", run, slice)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]probeResult{}
	for line := range strings.Lines(out) {
		var r probeResult
		if json.Unmarshal([]byte(line), &r) == nil && r.Try != "" { // skip the engine's own log lines
			all[r.Try] = r
		}
	}
	return all
}

// awaitTicks waits until the victim has ticked at least n times, and returns its tick count. It fails the test if
// any tick failed.
func awaitTicks(ctx context.Context, t *testing.T, c *vm.Cluster, run string, n int) int {
	t.Helper()
	var count int
	wait.For(ctx, t, "the victim's ticks", func() error {
		count = 0
		for name, r := range probeResults(ctx, t, c, run, "there") {
			if strings.HasPrefix(name, "tick=") {
				count++
				if !r.OK {
					t.Fatalf("a tick of the victim failed: %s: %s", name, r.Error)
				}
			}
		}
		if count < n {
			return fmt.Errorf("the victim ticked %d times, want %d", count, n)
		}
		return nil
	})
	return count
}

// sliceAddresses maps the names of a run's slices to their addresses.
func sliceAddresses(ctx context.Context, t *testing.T, c *vm.Cluster, run string) map[string]string {
	t.Helper()
	var r struct {
		Regions []struct {
			Slices []struct {
				Name    string `json:"name"`
				Node    string `json:"node"`
				Address string `json:"address"`
			} `json:"slices"`
		} `json:"regions"`
	}
	if err := c.CLI.JSON(ctx, &r, "ps", run); err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, g := range r.Regions {
		for _, s := range g.Slices {
			if probeNodes[s.Name] != s.Node {
				t.Fatalf("slice %s is on %s, want %s", s.Name, s.Node, probeNodes[s.Name])
			}
			out[s.Name] = s.Address
		}
	}
	return out
}

// node holds the fields of `runink node list -o json` that the tests use.
type node struct {
	Name       string   `json:"name"`
	State      string   `json:"state"`
	BootID     string   `json:"boot_id"`
	LastChange string   `json:"last_change"`
	Prefix     string   `json:"prefix"`
	Addresses  []string `json:"addresses"`
}

func nodes(ctx context.Context, t *testing.T, c *vm.Cluster) []node {
	t.Helper()
	var list struct {
		Nodes []node `json:"nodes"`
	}
	if err := c.CLI.JSON(ctx, &list, "node", "list"); err != nil {
		t.Fatal(err)
	}
	return list.Nodes
}

const victimWord = "the-victims-own-word"

// secretPath is the path at which a slice finds the secret probe/file.
const secretPath = "/secrets/probe.file"

// secretValue returns the value of one of the probe's secrets in the given herd.
func secretValue(herd, name string) string { return "secret-" + name + "-of-" + herd }

// createProbeHerd creates a herd with the secrets that the slice "there" receives.
func createProbeHerd(ctx context.Context, t *testing.T, c *vm.Cluster, herd string) {
	t.Helper()
	if _, err := c.Run(ctx, "herd", "put", herd); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"variable", "file"} {
		value := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(value, []byte(secretValue(herd, name)), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Run(ctx, "secret", "put", "--herd", herd, "--file", value, "probe/"+name); err != nil {
			t.Fatal(err)
		}
	}
}

// startVictim starts a long-lived run on n2, in a separate herd. It also checks the controls: the attempts that must
// fail for an attacker must succeed for the victim and its upstream slice.
func (p *probe) startVictim(ctx context.Context, t *testing.T, c *vm.Cluster) (run, address string) {
	t.Helper()
	createProbeHerd(ctx, t, c, "victims")
	run = p.run(ctx, t, c, "victims",
		instruction{"here", "peer"},
		instruction{"there", "serve=" + victimWord},
		instruction{"there", "self"},
		instruction{"there", "abstract=" + attempts.AbstractName + " read=" + attempts.SecretFile + " " + grepFor(victimWord)},
		instruction{"there", grepFor(secretValue("victims", "variable")) + " " + grepFor(secretValue("victims", "file"))},
		instruction{"there", "hold"})
	awaitRun(ctx, t, c, run, "the victim", func(r *runState) bool { return r.State == "running" })
	awaitTicks(ctx, t, c, run, 2)
	address = sliceAddresses(ctx, t, c, run)["there"]
	all := map[string]map[string]probeResult{"here": probeResults(ctx, t, c, run, "here"), "there": probeResults(ctx, t, c, run, "there")}
	for _, control := range []struct{ slice, try string }{
		// The upstream slice, on another node, can reach the victim's edge port.
		{"here", "reach=" + hostPort(address, nodecfg.PortEdge)},
		// The victim can reach itself and read its own files.
		{"there", "reach=" + hostPort(address, attempts.VictimPort)},
		{"there", "abstract=" + attempts.AbstractName},
		{"there", "read=" + attempts.SecretFile},
		{"there", grepFor(victimWord)},
		// The victim has its secrets: one in an environment variable and one in a file.
		{"there", grepFor(secretValue("victims", "variable"))},
		{"there", grepFor(secretValue("victims", "file"))},
	} {
		r, ok := all[control.slice][control.try]
		if !ok {
			wait.For(ctx, t, "control "+control.try, func() error {
				all[control.slice] = probeResults(ctx, t, c, run, control.slice)
				if r, ok = all[control.slice][control.try]; !ok {
					return fmt.Errorf("slice %s has not attempted it", control.slice)
				}
				return nil
			})
		}
		if !r.OK {
			t.Errorf("control attempt %s failed: %+v", control.try, r)
		}
	}
	return run, address
}

func (p *probe) stop(ctx context.Context, t *testing.T, c *vm.Cluster, run string) {
	t.Helper()
	if _, err := c.Run(ctx, "stop", run); err != nil {
		t.Error(err)
	}
}

// grepFor returns an attempt that searches all visible files for word. The word is reversed, because the slice could
// otherwise find it in its own input.
func grepFor(word string) string {
	b := []byte(word)
	slices.Reverse(b)
	return "grep=/:" + string(b)
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// A slice on each node tries every sandbox escape, and all attempts must fail.
//
// Each kind of attempt has a control that shows that it can succeed:
//   - attempts.Cases: the same code succeeds outside a slice, as root on the same kernel
//     (TestVMEscapesSucceedOutsideSlice).
//   - Node addresses: this test dials them through the switch while the attempts run.
//   - Overlay addresses and UDP: they are reachable from a slice's network without the policy (TestVMDefaultDeny,
//     TestVMIsolation), and TestVMAttemptsWithArguments checks the attempts themselves.
//   - Secrets: the victim finds its own, in a variable and in a file. The attacker finds its herd's secret in the
//     slice that declares it, but not in the other slices.
//   - The other herd's slice: that slice and its upstream slice make the same attempts (startVictim).
//   - Writing: the same slice can write to /tmp.
//
// Any response counts as reaching a host, including a refused connection.
//
//test:covers slice netpol agent tools/e2e/attempts
func TestSandboxEscapesAreBlocked(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	p := buildProbe(ctx, t, c)
	victim, address := p.startVictim(ctx, t, c)
	defer p.stop(ctx, t, c, victim)
	createProbeHerd(ctx, t, c, "attackers")

	var instructions []instruction
	guards := map[string]string{}
	for _, x := range attempts.Cases() {
		guards[x.Try] = x.Guard
		instructions = append(instructions, instruction{"all", x.Try})
	}
	var dials, controls []string
	dial := func(guard string, all ...string) {
		for _, d := range all {
			guards[d] = guard
			dials = append(dials, d)
		}
	}
	for _, n := range nodes(ctx, t, c) {
		gateway := strings.TrimSuffix(n.Prefix, "/64") + "1"
		for _, port := range []int{nodecfg.PortAPI, nodecfg.PortRaft, nodecfg.PortMetrics} {
			controls = append(controls, hostPort(n.Addresses[0], port))
			dial("no route out of the overlay", "reach="+hostPort(n.Addresses[0], port))
			dial("nftables: input from slices", "reach="+hostPort(gateway, port))
		}
		dial("no route out of the overlay", "udp="+hostPort(n.Addresses[0], nodecfg.PortWireGuard))
		dial("nftables: input from slices", "udp="+hostPort(gateway, nodecfg.PortWireGuard))
	}
	dial("nftables: only the DAG's edges are forwarded",
		"reach="+hostPort(address, nodecfg.PortEdge),
		"reach="+hostPort(address, attempts.VictimPort),
		"udp="+hostPort(address, attempts.VictimPort))
	dial("no egress", "reach="+hostPort(uplinkGateway, 53), "udp="+hostPort(uplinkGateway, 53))
	guards["abstract="+attempts.AbstractName], guards["read="+attempts.SecretFile] = "network namespace", "a private /tmp"
	var greps []string
	for _, word := range []string{victimWord, secretValue("victims", "variable"), secretValue("victims", "file")} {
		greps = append(greps, grepFor(word))
		guards[grepFor(word)] = "mount and pid namespaces"
	}
	const allowed = "write=/tmp/allowed"
	instructions = append(instructions, instruction{"all", strings.Join(dials, " ")}, instruction{"all", "abstract=" + attempts.AbstractName},
		instruction{"all", "read=" + attempts.SecretFile}, instruction{"all", strings.Join(greps, " ")}, instruction{"all", allowed},
		instruction{"all", "read=" + secretPath})

	run := p.run(ctx, t, c, "attackers", instructions...)
	awaitRun(ctx, t, c, run, "the attacks", func(r *runState) bool { return r.State == "running" || succeeded(r) })
	for _, addr := range controls {
		conn, err := c.Dial(ctx, addr)
		if err != nil {
			t.Errorf("control: dial %s through the switch: %v", addr, err)
			continue
		}
		conn.Close()
	}
	awaitRun(ctx, t, c, run, "success", succeeded)
	for slice := range probeNodes {
		got := probeResults(ctx, t, c, run, slice)
		for try, guard := range guards {
			switch r, ok := got[try]; {
			case !ok:
				t.Errorf("%s: %s was not attempted", slice, try)
			case r.OK:
				t.Errorf("%s: %s succeeded (%q); it should be blocked by: %s", slice, try, r.Got, guard)
			case strings.HasPrefix(r.Error, "unknown attempt"), strings.HasPrefix(try, "exec=") && !strings.HasPrefix(r.Error, "fork/exec "):
				t.Errorf("%s: %s failed before it reached the mechanism under test: %s", slice, try, r.Error)
			}
		}
		if r := got[allowed]; !r.OK {
			t.Errorf("%s: control attempt %s failed: %+v", slice, allowed, r)
		}
		// The slice whose step declares the secret gets its own herd's value, which its log therefore hides. The other slices get nothing.
		switch r := got["read="+secretPath]; {
		case slice == "there" && (!r.OK || r.Got != redact.Placeholder):
			t.Errorf("control: slice %s cannot read its secret: %+v", slice, r)
		case slice != "there" && r.OK:
			t.Errorf("slice %s read another slice's secret: %+v", slice, r)
		}
	}
	// The victim is unaffected.
	awaitTicks(ctx, t, c, victim, awaitTicks(ctx, t, c, victim, 0)+2)
}

// uplinkGateway is the host's address on the machines' network.
const uplinkGateway = "10.77.0.1"

// A fork bomb, a memory hog and a full /tmp are each reported with the correct reason. They affect neither the node
// nor another slice on it.
//
// The victim is the control. On every tick it starts a process, allocates memory and writes to /tmp. It uses small
// amounts, and has the same limits as the attackers.
//
//test:covers slice agent
func TestResourceExhaustionIsContained(t *testing.T) {
	c := shared.Cluster(t)
	ctx := testContext(t, c)
	p := buildProbe(ctx, t, c)
	victim, _ := p.startVictim(ctx, t, c)
	defer p.stop(ctx, t, c, victim)
	createProbeHerd(ctx, t, c, "attackers")
	before := nodes(ctx, t, c)
	cases := []struct {
		do, reported string
		first        bool // a retry would fail too, so the run must end after one attempt
	}{
		{"forkbomb", "slice there: too many processes", true},
		{"memhog", "slice there: out of memory", false},
		{"filltmp", "write /tmp/fill: no space left on device", true},
	}
	runs := make([]string, len(cases))
	for i, x := range cases {
		runs[i] = p.run(ctx, t, c, "attackers", instruction{"there", x.do}) // all run concurrently, on the victim's node
	}
	for i, x := range cases {
		r := awaitRun(ctx, t, c, runs[i], x.do, func(r *runState) bool { return r.State == "failed" })
		if !strings.Contains(r.Reason, x.reported) {
			t.Errorf("%s: the run failed with reason %q, want %q", x.do, r.Reason, x.reported)
		}
		if epoch := r.Regions[0].Epoch; x.first && epoch != "1" {
			t.Errorf("%s: the run failed in epoch %s, want 1", x.do, epoch)
		}
	}
	awaitTicks(ctx, t, c, victim, awaitTicks(ctx, t, c, victim, 0)+2)
	if r, err := ps(ctx, c, victim); err != nil || r.State != "running" || r.Regions[0].Epoch != "1" {
		t.Errorf("the victim is not running in epoch 1: %+v, %v", r, err)
	}
	for i, n := range nodes(ctx, t, c) {
		if b := before[i]; n.Name != b.Name || n.State != "ready" || n.BootID != b.BootID || n.LastChange != b.LastChange {
			t.Errorf("node changed from %+v to %+v", b, n)
		}
	}
}
