// Package vm brings up a cluster of appliance nodes in virtual machines the way an operator would: it powers
// the machines on, reads their consoles and runs runink commands.
//
// New creates the machines, and Up bootstraps the cluster on n1 and joins the other nodes with tokens. Between the two
// calls, a test can change the machines' firmware, disks and network. All operator files stay in one directory, and
// each step is reported as it happens.
//
// Tests, benchmarks and `make qemu-cluster` use this package. It takes no shortcuts that a real operator could not
// take.
package vm

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/qemu"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster"
)

// ClusterName is the name of every cluster that this package starts.
const ClusterName = "demo"

// Config describes the cluster to bring up.
type Config struct {
	Dir    string // holds disks, consoles and operator files; created if missing
	Bin    string // the runink binary
	Image  string // directory that contains vmlinuz and initramfs.cpio.zst
	Nodes  int    // 1 to 9; the first three are control+worker, the rest workers
	Spare  int    // extra machines that stay off, numbered after the nodes; at most 9 machines in total
	Memory int64  // bytes per machine; default 1 GiB
	// KernelArgs returns extra kernel arguments for a node. It may be nil.
	KernelArgs func(node string, timeScale float64) string
	// Progress is called with a one-line description of each step.
	Progress func(string)
	Log      *slog.Logger
}

// DiskBytes is the size of each machine's state disk.
const DiskBytes = 2 << 30

// Cluster is a running cluster.
type Cluster struct {
	*qemu.Cluster
	CLI   *operator.CLI
	cfg   Config
	names []string

	mu      sync.Mutex
	cmdline map[string]string
	forward map[string]netip.AddrPort
}

var _ testcluster.Cluster = (*Cluster)(nil)

// New creates the machines without powering them on.
func New(ctx context.Context, cfg Config) (*Cluster, error) {
	if cfg.Progress == nil {
		cfg.Progress = func(string) {}
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Nodes < 1 || cfg.Spare < 0 || cfg.Nodes+cfg.Spare > 9 {
		return nil, fmt.Errorf("invalid cluster size: %d nodes and %d spare machines; the total must be 1 to 9, with at least one node", cfg.Nodes, cfg.Spare)
	}
	if err := os.MkdirAll(cfg.Dir, 0o755); err != nil {
		return nil, err
	}
	c := &Cluster{cfg: cfg, cmdline: map[string]string{}, forward: map[string]netip.AddrPort{}}
	var machines []string
	for i := range cfg.Nodes + cfg.Spare {
		machines = append(machines, fmt.Sprintf("n%d", i+1))
	}
	c.names = machines[:cfg.Nodes]
	var err error
	c.Cluster, err = qemu.NewCluster(qemu.ClusterConfig{
		Names: machines, Dir: cfg.Dir, Accel: qemu.ProbeAccel(ctx),
		Kernel: filepath.Join(cfg.Image, "vmlinuz"), Initrd: filepath.Join(cfg.Image, "initramfs.cpio.zst"),
		Cmdline: c.commandLine, CPUs: 2, Memory: cfg.Memory, DiskBytes: DiskBytes, Log: cfg.Log,
	})
	if err != nil {
		return nil, err
	}
	c.CLI = &operator.CLI{Bin: cfg.Bin, Config: filepath.Join(cfg.Dir, "operator", "config.json")}
	for _, n := range c.names {
		ap, err := c.Forward("127.0.0.1:0", n, 7460)
		if err != nil {
			c.Close()
			return nil, err
		}
		c.forward[n] = ap
	}
	return c, nil
}

// Names returns the node names, excluding spare machines.
func (c *Cluster) Names() []string { return c.names }

// Run runs a runink command as the operator, and returns its standard output.
func (c *Cluster) Run(ctx context.Context, args ...string) (string, error) {
	return c.CLI.Run(ctx, args...)
}

// PowerCut cuts the power of the named machine.
func (c *Cluster) PowerCut(name string) error {
	m, err := c.machine(name)
	if err != nil {
		return err
	}
	m.PowerCut()
	return nil
}

// PowerOn powers the named machine on. To wait for console lines of this boot, use Machine(name).PowerOn, which
// returns a mark.
func (c *Cluster) PowerOn(ctx context.Context, name string) error {
	m, err := c.machine(name)
	if err != nil {
		return err
	}
	_, err = m.PowerOn(ctx)
	return err
}

func (c *Cluster) machine(name string) (*qemu.Machine, error) {
	m := c.Machine(name)
	if m == nil {
		return nil, fmt.Errorf("the cluster has no machine %q", name)
	}
	return m, nil
}

// Logs returns the state of the network and the last lines of every console.
func (c *Cluster) Logs() string { return c.Describe(80) }

// API returns the address at which this machine reaches a node's API.
func (c *Cluster) API(name string) string { return c.forward[name].String() }

// CommandLine returns the kernel command line that was last set for a machine.
func (c *Cluster) CommandLine(name string) string { return c.commandLine(name) }

func (c *Cluster) commandLine(name string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cmdline[name]
}

// SetCommandLine sets the kernel command line of a machine that is powered off.
func (c *Cluster) SetCommandLine(name, line string) error {
	c.mu.Lock()
	c.cmdline[name] = line
	c.mu.Unlock()
	return c.Machine(name).Configure(func(m *qemu.MachineConfig) { m.Cmdline = line })
}

func (c *Cluster) role(name string) string {
	if name <= "n3" {
		return "control+worker"
	}
	return "worker"
}

// Pins holds the fingerprints that a control node needs before it is bootstrapped.
type Pins struct {
	CA       string `json:"ca"`
	Operator string `json:"operator"`
}

// Init runs `runink cluster init`. Up calls it, so it is needed only by callers that boot n1 themselves.
func (c *Cluster) Init(ctx context.Context, timeScale float64) (Pins, error) {
	args := []string{"cluster", "init", ClusterName, "--timescale", fmt.Sprint(timeScale)}
	for _, n := range c.names {
		if strings.HasPrefix(c.role(n), "control") {
			args = append(args, "--reach", n+"="+c.API(n))
		}
	}
	var pins Pins
	err := c.CLI.JSON(ctx, &pins, args...)
	return pins, err
}

// Up bootstraps the cluster and waits until every node is ready.
func (c *Cluster) Up(ctx context.Context) error {
	pins, err := c.Init(ctx, c.Accel.TimeScale)
	if err != nil {
		return err
	}
	c.step("n1: powering on (%s)", c.Accel.NoKVMReason)
	line := strings.Join([]string{
		"runink.cluster=" + ClusterName, "runink.node=n1", "runink.role=" + c.role("n1"),
		"runink.ca=" + pins.CA, "runink.operator=" + pins.Operator, c.timescale(),
	}, " ")
	if err := c.SetCommandLine("n1", line+c.extraKernelArgs("n1")); err != nil {
		return err
	}
	mark, err := c.Machine("n1").PowerOn(ctx)
	if err != nil {
		return err
	}
	fp, err := c.AwaitFingerprint(ctx, "n1", mark)
	if err != nil {
		return err
	}
	c.step("n1: waiting for bootstrap; key %s", fp)
	if err := c.Bootstrap(ctx, fp); err != nil {
		return err
	}
	c.step("n1: cluster bootstrapped")
	// The other nodes only need a token, so they boot while n1 becomes ready.
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		err := c.AwaitReady(gctx, "n1", mark)
		if err == nil {
			c.step("n1: ready")
		}
		return err
	})
	for _, n := range c.names[1:] {
		g.Go(func() error { return c.Join(gctx, n) })
	}
	return g.Wait()
}

// Bootstrap runs `runink cluster bootstrap` for n1.
func (c *Cluster) Bootstrap(ctx context.Context, fingerprint string) error {
	args := []string{"cluster", "bootstrap", "--node", "n1", "--address", c.API("n1"), "--fingerprint", fingerprint}
	_, err := c.CLI.Run(ctx, args...)
	return err
}

// Join creates a join token for a node, powers the node on and waits until it is ready.
func (c *Cluster) Join(ctx context.Context, name string) error {
	var tok struct {
		CommandLine string `json:"command_line"`
	}
	if err := c.CLI.JSON(ctx, &tok, "token", "create", "--node", name, "--role", c.role(name)); err != nil {
		return err
	}
	if err := c.SetCommandLine(name, tok.CommandLine+c.extraKernelArgs(name)); err != nil {
		return err
	}
	c.step("%s: powering on", name)
	mark, err := c.Machine(name).PowerOn(ctx)
	if err != nil {
		return err
	}
	if err := c.AwaitReady(ctx, name, mark); err != nil {
		return err
	}
	c.step("%s: ready", name)
	return nil
}

// Rejoin readmits a node whose disk was wiped. It removes the node and any replica that it hosted, and then joins it
// with a token like a new node.
func (c *Cluster) Rejoin(ctx context.Context, name string) error {
	if _, err := c.CLI.Run(ctx, "node", "remove", name); err != nil {
		return err
	}
	return c.Join(ctx, name)
}

// SetOperatorClockOffset configures the operator's CLI for a cluster whose clocks are ahead by the given duration.
func (c *Cluster) SetOperatorClockOffset(ahead time.Duration) error {
	b, err := os.ReadFile(c.CLI.Config)
	if err != nil {
		return err
	}
	var cfg map[string]any
	if err := json.Unmarshal(b, &cfg); err != nil {
		return err
	}
	contexts, _ := cfg["contexts"].(map[string]any)
	demo, ok := contexts[ClusterName].(map[string]any)
	if !ok {
		return fmt.Errorf("%s has no context %s", c.CLI.Config, ClusterName)
	}
	demo["clock_offset"] = ahead.String()
	if b, err = json.MarshalIndent(cfg, "", "  "); err != nil {
		return err
	}
	return os.WriteFile(c.CLI.Config, b, 0o600)
}

// extraKernelArgs returns the configured extra kernel arguments for a node, with a leading space.
func (c *Cluster) extraKernelArgs(name string) string {
	if c.cfg.KernelArgs == nil {
		return ""
	}
	return " " + c.cfg.KernelArgs(name, c.Accel.TimeScale)
}

func (c *Cluster) timescale() string {
	return fmt.Sprintf("runink.timescale=%g", c.Accel.TimeScale)
}

func (c *Cluster) step(format string, args ...any) { c.cfg.Progress(fmt.Sprintf(format, args...)) }

// Summary is written to the cluster's directory for use by later commands.
type Summary struct {
	Operator string            `json:"operator"` // RUNINK_CONFIG
	Nodes    map[string]string `json:"nodes"`    // API addresses on this machine
	Started  time.Time         `json:"started"`
}

// WriteSummary writes <dir>/cluster.json.
func (c *Cluster) WriteSummary() error {
	s := Summary{Operator: c.CLI.Config, Nodes: map[string]string{}, Started: time.Now()}
	for _, n := range c.names {
		s.Nodes[n] = c.API(n)
	}
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.cfg.Dir, "cluster.json"), append(b, '\n'), 0o644)
}
