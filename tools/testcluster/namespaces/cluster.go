package namespaces

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/wait"
)

// Cluster is a bootstrapped cluster and its operator's CLI.
type Cluster struct {
	Nodes []*Node
	CLI   *operator.CLI
	// RecoveryKey is the key that was printed when the cluster was bootstrapped.
	RecoveryKey string
	dir         string
}

var _ testcluster.Cluster = (*Cluster)(nil)

// Config describes the cluster to create.
type Config struct {
	Dir     string // an empty directory
	Program Program
	Nodes   int    // number of control+worker nodes
	Workers int    // number of additional worker-only nodes
	Disk    string // size of each node's tmpfs state disk, in mount's syntax, or InDir; default 2g
	// Jobs sets Node.Jobs on every node, which also gives the nodes the tunnel that traffic between them needs.
	Jobs bool
	// CPUGroups allows Node.LimitCPU. It requires CanLimitCPU.
	CPUGroups bool
	// TimeScale multiplies the timeouts of the nodes. The default is 1.
	TimeScale retry.Scale
}

// InDir stores node state under Config.Dir, so that fsync has the latency of a real disk.
const InDir = "dir"

// startTimeout limits New. It is generous, because the machine may be running other clusters.
const startTimeout = 10 * time.Minute

// New creates the machines, bootstraps a cluster on the first machine and joins the remaining machines to it.
func New(ctx context.Context, cfg Config) (*Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c := &Cluster{dir: cfg.Dir, CLI: &operator.CLI{Bin: string(cfg.Program), Config: filepath.Join(cfg.Dir, "operator.json")}}
	for range cfg.Nodes + cfg.Workers {
		if _, err := c.Machine(ctx, cfg); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.bootstrapAndJoin(ctx, cfg.Nodes, cmp.Or(cfg.TimeScale, 1)); err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, c.Logs()), c.Close())
	}
	return c, nil
}

// Machine adds a machine that is powered off and not configured for any cluster.
func (c *Cluster) Machine(ctx context.Context, cfg Config) (*Node, error) {
	i := len(c.Nodes) + 1
	n := &Node{
		Name: fmt.Sprintf("n%d", i), Address: netip.AddrFrom4([4]byte{10, 77, 0, byte(i)}), Program: cfg.Program, Jobs: cfg.Jobs,
		c: c, components: map[string]*component{},
	}
	n.dir = filepath.Join(c.dir, n.Name)
	c.Nodes = append(c.Nodes, n)
	disk := cfg.Disk
	if disk == "" || disk == InDir {
		disk = "2g"
	}
	err := n.create(ctx, disk, i)
	if err == nil && cfg.CPUGroups {
		err = n.createCPUGroup()
	}
	if err != nil || cfg.Disk != InDir {
		return n, err
	}
	const bind = `mkdir -m 700 "$1" && mount --bind "$1" "$2"`
	if out, err := n.command(ctx, "sh", "-c", bind, "disk", n.dir+".disk", nodecfg.StateDir).CombinedOutput(); err != nil {
		return n, fmt.Errorf("set up the disk of %s: %w\n%s", n.Name, err, out)
	}
	return n, nil
}

// api returns the node's API address.
func (n *Node) api() string { return netip.AddrPortFrom(n.Address, nodecfg.PortAPI).String() }

func (c *Cluster) bootstrapAndJoin(ctx context.Context, numControl int, timeScale retry.Scale) error {
	var reach []string
	for _, n := range c.Nodes[:numControl] {
		reach = append(reach, n.Name+"="+n.api())
	}
	if _, err := c.Run(ctx, "cluster", "init", "test", "--timescale", fmt.Sprint(timeScale), "--reach", strings.Join(reach, ",")); err != nil {
		return err
	}
	var conf struct {
		Contexts map[string]struct {
			CA       string `json:"ca"`
			Operator string `json:"operator"`
		} `json:"contexts"`
	}
	if err := readJSON(c.CLI.Config, &conf); err != nil {
		return err
	}
	pins := conf.Contexts["test"]
	first := c.Nodes[0]
	for i, n := range c.Nodes {
		n.Config = nodecfg.Config{Cluster: "test", Node: n.Name, Role: nodecfg.RoleControlWorker, CA: pins.CA, Operator: pins.Operator, TimeScale: timeScale}
		if i >= numControl {
			n.Config.Role, n.Config.Operator = nodecfg.RoleWorker, ""
		}
	}
	out, err := c.Bootstrap(ctx, first)
	if err != nil {
		return err
	}
	if _, key, ok := strings.Cut(out, "recovery key "); ok {
		c.RecoveryKey = strings.Fields(key)[0]
	}
	for _, n := range c.Nodes[1:] {
		if err := c.Join(ctx, n); err != nil {
			return err
		}
	}
	return c.Ready(ctx)
}

// Bootstrap boots a machine that has an empty disk and bootstraps the cluster on it. It passes extraArgs to `runink
// cluster bootstrap` and returns that command's output.
func (c *Cluster) Bootstrap(ctx context.Context, n *Node, extraArgs ...string) (string, error) {
	n.Config.Join, n.Config.Token = nil, ""
	if err := n.Boot(ctx); err != nil {
		return "", err
	}
	fingerprint, err := AwaitFingerprint(ctx, n.root(nodecfg.StatusDir))
	if err != nil {
		return "", err
	}
	type result struct {
		out string
		err error
	}
	done := make(chan result, 1)
	go func() {
		out, err := c.CLI.Run(ctx, append([]string{"cluster", "bootstrap", "--node", n.Name, "--address", n.api(), "--fingerprint", fingerprint}, extraArgs...)...)
		done <- result{out, err}
	}()
	for {
		select {
		case a := <-done:
			return a.out, a.err
		case <-time.After(100 * time.Millisecond):
		}
		// Restart the server, as PID 1 would.
		if !n.Running(Server) {
			if err := n.Start(Server); err != nil {
				return "", errors.Join(err, (<-done).err)
			}
		}
	}
}

// AwaitFingerprint waits until the server that writes its status to statusDir is waiting to be bootstrapped, and
// returns its key fingerprint.
func AwaitFingerprint(ctx context.Context, statusDir string) (fingerprint string, err error) {
	err = wait.Until(ctx, "the server's fingerprint", func() error {
		st, err := nodecfg.ReadStatus(statusDir, Server)
		if err != nil {
			return err
		}
		if fingerprint = st.Detail[nodecfg.DetailFingerprint]; fingerprint == "" || st.State != nodecfg.StateWaiting {
			return fmt.Errorf("state is %s: %s", st.State, st.Message)
		}
		return nil
	})
	return fingerprint, err
}

// Join creates a join token for a machine and boots the machine with it.
func (c *Cluster) Join(ctx context.Context, n *Node) error { return c.JoinThrough(ctx, n, c.Nodes[0]) }

// JoinThrough is like Join, but the machine contacts the given control node instead of the first.
func (c *Cluster) JoinThrough(ctx context.Context, n, control *Node) error {
	var tok struct {
		Token string `json:"token"`
	}
	if err := c.CLI.JSON(ctx, &tok, "token", "create", "--node", n.Name, "--role", string(n.Config.Role)); err != nil {
		return err
	}
	n.Config.Token, n.Config.Join = tok.Token, []string{control.api()}
	return n.Boot(ctx)
}

// Ready waits until every node is ready and every control node is a voter.
func (c *Cluster) Ready(ctx context.Context) error {
	return wait.Until(ctx, "all nodes to be ready", func() error {
		var st struct {
			Voters int `json:"voters"`
			Ready  int `json:"nodes_ready"`
		}
		if err := c.CLI.JSON(ctx, &st, "cluster", "status"); err != nil {
			return err
		}
		voters := 0
		for _, n := range c.Nodes {
			if n.Config.Role.Control() {
				voters++
			}
		}
		if st.Voters != voters || st.Ready != len(c.Nodes) {
			return fmt.Errorf("%d of %d control nodes are voters, %d of %d nodes are ready", st.Voters, voters, st.Ready, len(c.Nodes))
		}
		return nil
	})
}

// Names returns the names of all machines.
func (c *Cluster) Names() []string {
	var names []string
	for _, n := range c.Nodes {
		names = append(names, n.Name)
	}
	return names
}

// Run runs a runink command as the operator, and returns its standard output.
func (c *Cluster) Run(ctx context.Context, args ...string) (string, error) {
	return c.CLI.Run(ctx, args...)
}

// PowerCut kills all processes of the named node.
func (c *Cluster) PowerCut(name string) error {
	n, err := c.node(name)
	if err != nil {
		return err
	}
	return n.PowerOff()
}

// PowerOn boots the named node.
func (c *Cluster) PowerOn(ctx context.Context, name string) error {
	n, err := c.node(name)
	if err != nil {
		return err
	}
	return n.Boot(ctx)
}

func (c *Cluster) node(name string) (*Node, error) {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("the cluster has no node %q", name)
}

// Logs returns the tail of every component's log.
func (c *Cluster) Logs() string {
	var sb strings.Builder
	for _, n := range c.Nodes {
		for _, name := range []string{Keeper, Server, Agent} {
			fmt.Fprintf(&sb, "--- %s %s (running: %v)\n%s\n", n.Name, name, n.Running(name), n.tail(name))
		}
	}
	return sb.String()
}

// Leader returns the current leader, as reported by whichever node responds.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	var st struct {
		Leader string `json:"leader"`
	}
	if err := c.CLI.JSON(ctx, &st, "cluster", "status"); err != nil {
		return nil, err
	}
	n, err := c.node(st.Leader)
	if err != nil {
		return nil, fmt.Errorf("find the leader: %w", err)
	}
	return n, nil
}

// Close destroys all machines. It leaves the directory in place.
func (c *Cluster) Close() error {
	var all error
	for _, n := range c.Nodes {
		all = errors.Join(all, n.destroy())
	}
	return all
}

func readJSON(file string, v any) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, v)
}
