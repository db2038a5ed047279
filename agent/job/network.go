package job

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent/ports"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/slice/sandbox"
)

// configureNetwork sets up a job's network and egress rules, and adds host entries for the job's nodes and the
// submit hosts.
func (t *Job) configureNetwork(assignment *apiv1.SliceAssignment, l *apiv1.JobLaunch, ls *keeper.LaunchSpec) error {
	if l.Network == job.NodeNetwork {
		return t.useNodeNetwork(l, ls.Host)
	} else if l.Network == job.OpenNetwork {
		ls.Host.Files = append(ls.Host.Files, sandbox.File{Path: resolvConf, Before: "nameserver 127.0.0.1\n"})
	} else {
		l.Egress = assignment.GetEgress().GetAllowed()
	}
	var hosts strings.Builder
	hosts.WriteString("127.0.0.1 localhost\n::1 localhost\n")
	nodes := job.Nodes(l.Job)
	n, multiNode, err := t.Link(assignment)
	if err != nil {
		return err
	} else if multiNode && len(l.Addresses) != len(nodes) {
		return fmt.Errorf("the job has %d nodes but %d addresses", len(nodes), len(l.Addresses))
	}
	for i := 0; multiNode && i < len(nodes); i++ {
		addr, err := netip.ParseAddr(l.Addresses[i])
		if err != nil {
			return err
		}
		n.Job = append(n.Job, addr)
	}
	for i := 0; l.Routable && i < len(l.Addresses); i++ {
		addr, err := netip.ParseAddr(l.Addresses[i])
		if err != nil {
			return err
		}
		l.RoutableAddresses = append(l.RoutableAddresses, ports.AddressOf(addr).String())
	}
	for i, node := range nodes {
		fmt.Fprintln(&hosts, job.NodeAddress(l.RoutableAddresses, len(nodes), i), hostNames(node, l))
	}
	// Each name must have exactly one address. The job's nodes take precedence, followed by the hosts in egress
	// rules.
	for _, f := range job.Forwards(l.Egress) {
		if !slices.Contains(nodes, f.Host) {
			nodes = append(nodes, f.Host)
			fmt.Fprintln(&hosts, f.Local.Addr(), f.Host)
		}
	}
	for _, host := range t.runner.ports.Nodes() {
		if addresses := host.IPv4(); host.SubmitHost && len(addresses) > 0 && !slices.Contains(nodes, host.Name) {
			fmt.Fprintln(&hosts, addresses[0], hostNames(host.Name, l))
		}
	}
	ls.Host.Hosts = hosts.String()
	if !multiNode {
		return nil
	}
	ls.Net = n
	return t.AllowTraffic(assignment, n)
}

const resolvConf = "/etc/resolv.conf"

// hostNames returns the names for a node's entry in /etc/hosts, separated by a space. The first is the node's name.
// The second is SLURM_SUBMIT_HOST, if that is a fully qualified form of the node's name.
func hostNames(node string, l *apiv1.JobLaunch) string {
	for _, e := range l.Script.GetEnv() {
		if long, ok := strings.CutPrefix(string(e), "SLURM_SUBMIT_HOST="); ok && strings.HasPrefix(long, node+".") && !strings.ContainsAny(long, " \t\n#") {
			return node + " " + long
		}
	}
	return node
}

// useNodeNetwork makes a job use its nodes' network. It adds host entries, so that the nodes' names resolve even if
// the site's DNS does not know them.
func (t *Job) useNodeNetwork(l *apiv1.JobLaunch, h *sandbox.Host) error {
	hosts, err := resolveNodes(l, t.runner.ports.Nodes())
	if err != nil {
		return err
	}
	nodes := job.Nodes(l.Job)
	inSubnet := func(name string) bool { return l.Subnet != "" && slices.Contains(nodes, name) }
	nodeHosts, hostsErr := os.ReadFile("/etc/hosts")
	servers, err := os.ReadFile(resolvConf)
	for _, err := range []error{hostsErr, err} {
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	for line := range strings.Lines(string(nodeHosts)) {
		// Skip loopback entries, because Debian maps the host's name to a loopback address. A name that already has
		// an address must not get a second address.
		if fields := strings.Fields(line); len(fields) > 1 && !strings.HasPrefix(line, "127.") && !strings.Contains(hosts, fields[0]+" ") && !slices.ContainsFunc(fields, inSubnet) {
			hosts += line
		}
	}
	h.NodeNetwork, h.Hosts, h.Files = true, hosts, append(h.Files, sandbox.File{Path: resolvConf, Before: string(servers) + "\n"})
	return nil
}

// resolveNodes sets l.Addresses to the addresses of the job's nodes, and returns the host entries for these nodes and
// the submit hosts.
func resolveNodes(l *apiv1.JobLaunch, known []ports.Node) (hosts string, err error) {
	var subnet netip.Prefix
	if l.Subnet != "" {
		if subnet, err = netip.ParsePrefix(l.Subnet); err != nil {
			return "", err
		}
	}
	nodes, hosts := job.Nodes(l.Job), "127.0.0.1 localhost\n::1 localhost\n"
	l.Addresses = make([]string, len(nodes))
	for _, n := range known {
		addresses, index := append(n.IPv4(), n.Addresses...), slices.Index(nodes, n.Name)
		if index >= 0 && subnet.IsValid() {
			first := slices.IndexFunc(addresses, subnet.Contains)
			if first < 0 { // Falling back to another network would only make the job slow.
				return "", fmt.Errorf("node %s has no address in the partition's subnet %s", n.Name, subnet)
			}
			addresses = addresses[first:]
		}
		if len(addresses) > 0 && (index >= 0 || n.SubmitHost) {
			hosts += fmt.Sprintln(addresses[0], hostNames(n.Name, l))
			if index >= 0 {
				l.Addresses[index] = addresses[0].String()
			}
		}
	}
	if index := slices.Index(l.Addresses, ""); index >= 0 {
		return "", fmt.Errorf("the address of node %s is unknown", nodes[index])
	}
	return hosts, nil
}

// Serve lets users enter the running job, and makes the job's outbound connections.
func (t *Job) Serve(ctx context.Context, pidfd *os.File) (onMessage func(*slicechan.Up), stop func()) {
	t.process.Store(pidfd)
	defer t.preparedOnce.Do(func() { close(t.prepared) })
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { t.keepFlushingSteps(ctx) })
	r, closePorts := cmp.Or(t.launchRecord(), &workload.JobRecord{}), func() {}
	if pidfd != nil && r.UID != 0 && r.Network != job.NodeNetwork {
		if stop, err := t.servePorts(ctx, pidfd, r); err == nil {
			closePorts = stop
		} else if !errors.Is(err, unix.ESRCH) {
			t.Log().Warn("cannot connect the job to the submit hosts", "err", err)
			wg.Go(func() {
				t.notifyOwner(ctx, "node "+t.node.Name()+" cannot connect this job to the submit hosts: "+err.Error())
			})
		}
	}
	if pidfd != nil && len(t.egressRules) > 0 && r.Network == "" {
		wg.Go(func() {
			if err := t.serveJobEgress(ctx, pidfd); err != nil && ctx.Err() == nil {
				t.Log().Warn("cannot serve the job's outbound connections", "err", err)
			}
		})
	}
	return func(*slicechan.Up) {}, func() {
		t.process.Store(nil)
		cancel()
		t.node.Go(closePorts) // The kernel is slow to close the sockets, so do not wait.
		wg.Wait()
	}
}

func (t *Job) servePorts(ctx context.Context, pidfd *os.File, r *workload.JobRecord) (stop func(), err error) {
	address, err := netip.ParseAddr(t.address)
	if err != nil {
		return nil, err
	}
	run, _, _ := t.Key()
	j := &ports.Job{
		UID: r.UID, Herd: t.herd, Run: run, Address: ports.AddressOf(address), Nodes: r.Nodes, Routable: r.Routable, Adopted: t.Adopted(),
		Enter: func(f func() error) error { return workload.InSliceNetns(pidfd, f) },
	}
	if r.Network == job.OpenNetwork {
		j.DialExternal = t.jobDialer("0.0.0.0/0:*").Dial
	}
	return t.runner.ports.Serve(ctx, j)
}

func (t *Job) jobDialer(rules ...egress.Rule) *egress.Dialer {
	d := &egress.Dialer{Herd: t.herd, AnyHost: true, Relay: t.runner.deps.Relay, Rules: rules, LookupInternal: t.node.IsUnlistedPeer}
	d.IsInternal = func(a netip.Addr) bool { return t.node.ClusterAddressMatcher()(a) } // evaluated on each call, because nodes may join while the job runs
	for _, rule := range t.egressRules {
		d.Rules = append(d.Rules, egress.Rule(rule))
	}
	return d
}

// newRouter returns the router that proxies connections between users and their jobs on this node.
func (rn *Runner) newRouter() *ports.Router {
	return ports.New(ports.Config{
		Node: rn.node.Name(), TLS: rn.cfg.Peers, Timeout: rn.node.Scaled(3 * time.Second), Log: rn.deps.Log,
		FindPeer: rn.node.FindUnlistedPeer, Connected: rn.node.Connected,
		Authorize: func(ctx context.Context, node string, uid uint32) error {
			_, err := apiv1.NewJobServiceClient(rn.node.API()).Vouch(ctx, &apiv1.VouchRequest{Node: node, Uid: uid})
			return err
		},
	})
}

// serveJobEgress serves requests for outbound connections on a socket inside the job's network namespace. A pipeline
// slice inherits such a socket at launch instead. That would not work for a job, because an inherited socket breaks
// when the agent restarts, and a job must keep working after a restart.
func (t *Job) serveJobEgress(ctx context.Context, pidfd *os.File) error {
	var l *net.UnixListener
	if err := workload.InSliceNetns(pidfd, func() (err error) {
		l, err = net.ListenUnix("unixpacket", &net.UnixAddr{Name: job.EgressSocket})
		return err
	}); err != nil {
		return err
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	d := t.jobDialer()
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return err
		}
		// Serve one client at a time, so that the connection limit applies to the whole job.
		egress.Serve(ctx, c, d, 1, func(err error) { t.Log().Warn("connection refused", "err", err) })
	}
}
