package ports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/netpol"
)

// Job describes the part of a job that runs on this node.
type Job struct {
	UID       uint32
	Herd, Run string
	Address   netip.Addr // in the Jobs range
	Nodes     []string   // all of the job's nodes, ordered by their index in the job
	Routable  []string   // addresses of those nodes, as in JobLaunch.routable_addresses
	// Enter calls a function on a thread in the job's network namespace.
	Enter func(func() error) error
	// DialExternal connects to an address outside the cluster. It is nil if the job has no direct outbound access.
	DialExternal func(ctx context.Context, address string) (net.Conn, error)
	// Adopted is true if a previous agent has already served the job.
	Adopted bool
}

// Serve sets up a job's address and gate, and returns once they are ready. They remain in place until stop is
// called.
func (r *Router) Serve(ctx context.Context, j *Job) (stop func(), err error) {
	// Inside the job, node names resolve to the job's addresses. If a node is also a submit host, connections to its
	// name must be able to reach that host's processes outside the job too.
	//
	// The gate intercepts connections to the Held networks, which stall while no gate is open. The Except networks
	// and the Direct addresses are exempt from Held. The gate also intercepts connections to user ports on the
	// Watched addresses, but those connections proceed normally while no gate is open.
	submitHostByJobAddr := map[netip.Addr]Node{}
	rules := netpol.GateConfig{
		UID: j.UID, Held: []netip.Prefix{allIPv4},
		Except: []netip.Prefix{netip.PrefixFrom(loopback, 8), netip.PrefixFrom(netpol.JobAddress(0), 16), netip.PrefixFrom(j.Address, 32)},
	}
	jobAddrs := make([]netip.Addr, len(j.Nodes))
	for i := range jobAddrs {
		if jobAddrs[i], err = netip.ParseAddr(job.NodeAddress(j.Routable, len(j.Nodes), i)); err != nil {
			return nil, err
		}
	}
	routes := []netip.Prefix{Jobs}
	if len(j.Routable) > 0 {
		// Assign the address first, because the job's nodes need it even if the gate cannot be opened.
		if err := j.Enter(func() error { return assignAddress(j.Address, jobAddrs) }); err != nil {
			return nil, err
		}
		routes, rules.Direct = nil, jobAddrs
	}
	for _, n := range r.Nodes() {
		if !n.SubmitHost {
			continue
		}
		for _, a := range n.IPv4() {
			routes = append(routes, netip.PrefixFrom(a, 32))
		}
		if index := slices.Index(j.Nodes, n.Name); index >= 0 {
			submitHostByJobAddr[jobAddrs[index]], rules.Watched = n, append(rules.Watched, jobAddrs[index])
		}
	}
	if j.DialExternal != nil {
		routes = []netip.Prefix{allIPv4}
	}
	g := gate{r: r, enter: j.Enter, dialTarget: func(ctx context.Context, o netpol.PendingConn) (net.Conn, bool, error) {
		return r.dialForJob(ctx, j, submitHostByJobAddr, o.To)
	}}
	var dnsConn *net.UDPConn
	if err := j.Enter(func() (err error) {
		if g.Gate, err = netpol.OpenGate(); err != nil {
			return err
		}
		if err = g.Set(rules, j.Adopted); err == nil {
			err = addRoutes(j.Address, len(j.Routable) > 0, routes)
		}
		if err == nil && j.DialExternal != nil {
			dnsConn, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(loopback, 53)))
		}
		if err != nil {
			return errors.Join(err, g.Close())
		}
		return nil
	}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { g.logError(ctx, g.serve(ctx)) })
	if dnsConn != nil {
		wg.Go(func() { g.logError(ctx, serveDNS(ctx, dnsConn, resolvConf)) })
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.jobs[j] = true
	return func() {
		r.mu.Lock()
		delete(r.jobs, j)
		r.mu.Unlock()
		cancel()
		wg.Wait()
	}, nil
}

var allIPv4 = netip.PrefixFrom(netip.IPv4Unspecified(), 0)

// addRoutes adds routes to networks with jobAddr as the source address, so that the job's programs advertise
// jobAddr.
func addRoutes(jobAddr netip.Addr, onInterface bool, networks []netip.Prefix) error {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	if !onInterface { // Use a local route, because Open MPI 4 would treat an interface's second address as a second network and then use neither.
		err = h.RouteReplace(localRoute(jobAddr))
	}
	for _, dest := range networks {
		err = cmp.Or(err, h.RouteReplace(route(dest, jobAddr)))
	}
	if err != nil {
		return fmt.Errorf("configure the job with address %s: %w", jobAddr, err)
	}
	return nil
}

// dialForJob connects to dest on behalf of a job. It implements gate.dialTarget. passThrough is true if dest is the
// job's own address on a submit host; the request carries this flag as dialRequest.Shared.
func (r *Router) dialForJob(ctx context.Context, j *Job, submitHostByJobAddr map[netip.Addr]Node, dest netip.AddrPort) (c net.Conn, passThrough bool, err error) {
	n, passThrough := submitHostByJobAddr[dest.Addr()]
	known := passThrough
	if !known {
		if n, known, err = r.lookUpOwner(ctx, dest.Addr()); err != nil {
			return nil, false, err
		}
	}
	err = errNoListener
	if known {
		c, err = r.dialNode(ctx, n, dialRequest{UID: j.UID, To: dest, Herd: j.Herd, Run: j.Run, Shared: passThrough})
	}
	if errors.Is(err, errNoListener) && !passThrough && j.DialExternal != nil && !Jobs.Contains(dest.Addr()) {
		c, err = j.DialExternal(ctx, dest.String())
	}
	return c, passThrough, err
}
