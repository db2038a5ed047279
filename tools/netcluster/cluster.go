package netcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/tools/operator"
)

// Cluster is a founded cluster and its operator.
type Cluster struct {
	Nodes []*Node
	CLI   *operator.CLI
	// RecoveryKey was printed when the cluster was founded.
	RecoveryKey string
	dir         string
}

// Config says what to make.
type Config struct {
	Dir     string // an empty folder
	Program Program
	Nodes   int    // control+worker
	Workers int    // beyond them
	Disk    string // size of a node's state disk in memory, as mount takes it, or InDir; default 2g
}

// InDir puts the state of the nodes below Config.Dir, where a sync takes as long as on that disk.
const InDir = "dir"

// New makes the machines, founds a cluster on the first, and has the others join.
func New(ctx context.Context, cfg Config) (*Cluster, error) {
	c := &Cluster{dir: cfg.Dir, CLI: &operator.CLI{Bin: string(cfg.Program), Config: filepath.Join(cfg.Dir, "operator.json")}}
	for range cfg.Nodes + cfg.Workers {
		if _, err := c.Machine(ctx, cfg); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.found(ctx, cfg.Nodes); err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, c.Logs()), c.Close())
	}
	return c, nil
}

// Machine adds a machine that is off and knows of no cluster.
func (c *Cluster) Machine(ctx context.Context, cfg Config) (*Node, error) {
	i := len(c.Nodes) + 1
	n := &Node{
		Name: fmt.Sprintf("n%d", i), Address: netip.AddrFrom4([4]byte{10, 77, 0, byte(i)}), Program: cfg.Program,
		c: c, parts: map[string]*part{},
	}
	n.dir = filepath.Join(c.dir, n.Name)
	c.Nodes = append(c.Nodes, n)
	disk := cfg.Disk
	if disk == "" || disk == InDir {
		disk = "2g"
	}
	if err := n.plug(ctx, disk, i); err != nil || cfg.Disk != InDir {
		return n, err
	}
	const bind = `mkdir -m 700 "$1" && mount --bind "$1" "$2"`
	if out, err := n.in(ctx, "sh", "-c", bind, "disk", n.dir+".disk", nodecfg.StateDir).CombinedOutput(); err != nil {
		return n, fmt.Errorf("disk of %s: %w\n%s", n.Name, err, out)
	}
	return n, nil
}

// api is where a node's API answers.
func (n *Node) api() string { return netip.AddrPortFrom(n.Address, nodecfg.PortAPI).String() }

func (c *Cluster) found(ctx context.Context, control int) error {
	var reach []string
	for _, n := range c.Nodes[:control] {
		reach = append(reach, n.Name+"="+n.api())
	}
	if _, err := c.CLI.Run(ctx, "cluster", "init", "test", "--reach", strings.Join(reach, ",")); err != nil {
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
		n.Config = nodecfg.Config{Cluster: "test", Node: n.Name, Role: nodecfg.RoleControlWorker, CA: pins.CA, Operator: pins.Operator, TimeScale: 1}
		if i >= control {
			n.Config.Role, n.Config.Operator = nodecfg.RoleWorker, ""
		}
	}
	out, err := c.Found(ctx, first)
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

// Found boots a machine with an empty disk and founds the cluster on it. It returns what `runink cluster
// bootstrap` printed, which gets the words.
func (c *Cluster) Found(ctx context.Context, n *Node, words ...string) (string, error) {
	n.Config.Join, n.Config.Token = nil, ""
	if err := n.Boot(ctx); err != nil {
		return "", err
	}
	fingerprint := ""
	if err := c.Until(ctx, "the first node waits for its operator", func() error {
		st, err := nodecfg.ReadStatus(n.root(nodecfg.StatusDir), Server)
		if err != nil {
			return err
		}
		if fingerprint = st.Detail[nodecfg.DetailFingerprint]; fingerprint == "" || st.State != nodecfg.StateWaiting {
			return fmt.Errorf("it is %s: %s", st.State, st.Message)
		}
		return nil
	}); err != nil {
		return "", err
	}
	type answer struct {
		out string
		err error
	}
	founded := make(chan answer, 1)
	go func() {
		out, err := c.CLI.Run(ctx, append([]string{"cluster", "bootstrap", "--node", n.Name, "--address", n.api(), "--fingerprint", fingerprint}, words...)...)
		founded <- answer{out, err}
	}()
	for {
		select {
		case a := <-founded:
			return a.out, a.err
		case <-time.After(100 * time.Millisecond):
		}
		// PID 1 starts it again, too. Release 76f79f6 can lose its leadership while it founds, and ends then.
		if !n.Running(Server) {
			if err := n.Start(Server); err != nil {
				return "", errors.Join(err, (<-founded).err)
			}
		}
	}
}

// Join makes a token for a machine and boots it with that.
func (c *Cluster) Join(ctx context.Context, n *Node) error {
	var tok struct {
		Token string `json:"token"`
	}
	if err := c.CLI.JSON(ctx, &tok, "token", "create", "--node", n.Name, "--role", string(n.Config.Role)); err != nil {
		return err
	}
	n.Config.Token, n.Config.Join = tok.Token, []string{c.Nodes[0].api()}
	return n.Boot(ctx)
}

// Ready waits until every node of the cluster is ready, and every control node has a vote.
func (c *Cluster) Ready(ctx context.Context) error {
	return c.Until(ctx, "all nodes are ready", func() error {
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
			return fmt.Errorf("%d of %d have a vote, %d of %d nodes are ready", st.Voters, voters, st.Ready, len(c.Nodes))
		}
		return nil
	})
}

// Until calls fn until it returns nil. If ctx ends first, the error has the last one and the ends of the
// logs.
func (c *Cluster) Until(ctx context.Context, what string, fn func() error) error {
	for {
		err := fn()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w; last: %w\n%s", what, ctx.Err(), err, c.Logs())
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// Logs are the ends of the logs of all components.
func (c *Cluster) Logs() string {
	var sb strings.Builder
	for _, n := range c.Nodes {
		for _, name := range []string{Keeper, Server, Agent} {
			fmt.Fprintf(&sb, "--- %s %s (running: %v)\n%s\n", n.Name, name, n.Running(name), n.tail(name))
		}
	}
	return sb.String()
}

// Leader is the node that leads, as any that answers says.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	var st struct {
		Leader string `json:"leader"`
	}
	if err := c.CLI.JSON(ctx, &st, "cluster", "status"); err != nil {
		return nil, err
	}
	for _, n := range c.Nodes {
		if n.Name == st.Leader {
			return n, nil
		}
	}
	return nil, fmt.Errorf("nobody leads: %q", st.Leader)
}

// Close ends all machines. The folder stays.
func (c *Cluster) Close() error {
	var all error
	for _, n := range c.Nodes {
		all = errors.Join(all, n.unplug())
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
