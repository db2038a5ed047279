package simnode

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// Site describes the cluster that simulated nodes join. It can be passed to a child process as JSON.
type Site struct {
	Dir             string // holds the nodes' disks
	OperatorProgram string
	OperatorConfig  string
	Config          nodecfg.Config
}

// NewSite routes the addresses of simulated nodes from the cluster's machines to this process. It creates dir as a
// tmpfs, so that the nodes do not compete with Raft for the disk.
func NewSite(ctx context.Context, c *namespaces.Cluster, dir string) (Site, error) {
	const network = "10.78.0.0/16"
	first := c.Nodes[0].Config
	s := Site{dir, c.CLI.Bin, c.CLI.Config, nodecfg.Config{Cluster: first.Cluster, CA: first.CA, Role: nodecfg.RoleWorker, TimeScale: first.TimeScale}}
	commands := []*exec.Cmd{exec.CommandContext(ctx, "ip", "route", "replace", "local", network, "dev", "lo")}
	for _, n := range c.Nodes {
		if n.Config.Role.Control() {
			s.Config.Join = append(s.Config.Join, netip.AddrPortFrom(n.Address, nodecfg.PortAPI).String())
		}
		commands = append(commands, n.Shell(ctx, 0, 0, "/", "ip route replace "+network+" via "+namespaces.Operator))
	}
	for _, cmd := range commands {
		if out, err := cmd.CombinedOutput(); err != nil {
			return s, fmt.Errorf("%s: %w\n%s", cmd, err, out)
		}
	}
	return s, errors.Join(os.MkdirAll(dir, 0o755), syscall.Mount("disks", dir, "tmpfs", 0, ""))
}

// Close discards the nodes' disks.
func (s Site) Close() error { return syscall.Unmount(s.Dir, syscall.MNT_DETACH) }

// Fleet is a set of simulated nodes.
type Fleet []*Node

// Fleet returns count nodes that are powered off, numbered from first. It creates a token for each node that has not
// joined yet.
func (s Site) Fleet(ctx context.Context, first, count int) (Fleet, error) {
	cfg, err := (&operator.CLI{Config: s.OperatorConfig}).APIConfig()
	if err != nil {
		return nil, err
	}
	api, err := apiclient.New(cfg)
	if err != nil {
		return nil, err
	}
	var fleet Fleet
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(32)
	for i := first; i < first+count; i++ {
		name := fmt.Sprint("sim", i)
		n := &Node{Config: s.Config, dir: filepath.Join(s.Dir, name)}
		n.Config.Node, n.link.address = name, netip.AddrFrom4([4]byte{10, 78, byte(i / 250), byte(1 + i%250)})
		fleet = append(fleet, n)
		g.Go(func() error {
			if _, err := n.identity().Member(); !errors.Is(err, errs.NotFound) {
				return err
			}
			created, err := v1.NewNodeServiceClient(api).CreateToken(ctx, &v1.CreateTokenRequest{Node: name, Role: string(nodecfg.RoleWorker)})
			n.Config.Token = created.GetToken()
			return err
		})
	}
	return fleet, errors.Join(g.Wait(), api.Close())
}

// PowerOn boots all nodes at once.
func (f Fleet) PowerOn(ctx context.Context) {
	for _, n := range f {
		n.PowerOn(ctx)
	}
}

// PowerOff stops all nodes.
func (f Fleet) PowerOff() {
	for _, n := range f {
		n.PowerOff()
	}
}

// Summary adds up the Status of several nodes.
type Summary struct {
	Expiries, Sessions, Updates int
	Outdated, Jobs, JobsLost    int

	Waiting int    // nodes that have not renewed their lease
	Example string // the message of one of those
}

// Summary counts a node as waiting unless the leader has acknowledged a heartbeat that was sent after since, which
// is a keeper.Boottime.
func (f Fleet) Summary(since time.Duration) (sum Summary) {
	for _, n := range f {
		s := n.Status()
		sum.Expiries += s.Expiries
		sum.Sessions += s.Sessions
		sum.Updates += s.Updates
		if s.Outdated {
			sum.Outdated++
		}
		if s.Job != nil {
			sum.Jobs++
		}
		if s.JobLost {
			sum.JobsLost++
		}
		if s.Renewed <= since {
			sum.Waiting++
			sum.Example = n.Config.Node + ": " + s.Message
		}
	}
	return sum
}

// Err returns an error if a node is waiting.
func (s Summary) Err() error {
	if s.Waiting > 0 {
		return fmt.Errorf("%d nodes have no new lease, such as %s", s.Waiting, s.Example)
	}
	return nil
}

// CheckJobs returns an error unless want jobs are running and none was lost.
func (s Summary) CheckJobs(want int) error {
	if s.Jobs != want || s.JobsLost > 0 {
		return fmt.Errorf("%d of %d jobs are running, and %d were lost", s.Jobs, want, s.JobsLost)
	}
	return nil
}

// CheckAssignments returns an error while a node does not know whether the leader still wants its job.
func (s Summary) CheckAssignments() error {
	if s.Outdated > 0 {
		return fmt.Errorf("%d nodes have no desired state from their current session", s.Outdated)
	}
	return nil
}
