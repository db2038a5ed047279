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

	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/netpol"
)

// Job is the part of a job on this node.
type Job struct {
	UID       uint32
	Herd, Run string
	Address   netip.Addr // of Jobs
	Nodes     []string   // of the whole job, in the order of its shares
	Routable  []string   // the addresses of those nodes, as JobLaunch.routable_addresses
	// Enter calls a function on a thread in the job's network namespace.
	Enter func(func() error) error
	// Outside connects to an address outside the cluster; nil: the job reaches none by itself.
	Outside func(ctx context.Context, address string) (net.Conn, error)
	// Adopted is set for a job that an earlier agent has served.
	Adopted bool
}

// Serve gives a job its address and its gate, and returns when it has them. They last until stop is called.
func (r *Router) Serve(ctx context.Context, j *Job) (stop func(), err error) {
	// Inside the job, the name of each of its nodes leads to the job itself. That of a submit host must lead to the host too.
	shared := map[netip.Addr]Node{}
	what := netpol.Gated{
		UID: j.UID, Held: []netip.Prefix{everywhere},
		Except: []netip.Prefix{netip.PrefixFrom(loopback, 8), netip.PrefixFrom(netpol.JobAddress(0), 16), netip.PrefixFrom(j.Address, 32)},
	}
	inside := make([]netip.Addr, len(j.Nodes))
	for i := range inside {
		if inside[i], err = netip.ParseAddr(job.NodeAddress(j.Routable, len(j.Nodes), i)); err != nil {
			return nil, err
		}
	}
	routes := []netip.Prefix{Jobs}
	if len(j.Routable) > 0 {
		// The job's nodes need their addresses also if the gate cannot be opened.
		if err := j.Enter(func() error { return showAddress(j.Address, inside) }); err != nil {
			return nil, err
		}
		routes, what.Direct = nil, inside
	}
	for _, n := range r.Nodes() {
		if !n.Submits {
			continue
		}
		for _, a := range n.IPv4() {
			routes = append(routes, netip.PrefixFrom(a, 32))
		}
		if at := slices.Index(j.Nodes, n.Name); at >= 0 {
			shared[inside[at]], what.Watched = n, append(what.Watched, inside[at])
		}
	}
	if j.Outside != nil {
		routes = []netip.Prefix{everywhere}
	}
	g := gate{r: r, enter: j.Enter, reach: func(ctx context.Context, o netpol.Opening) (net.Conn, bool, error) {
		return r.fromJob(ctx, j, shared, o.To)
	}}
	var names *net.UDPConn
	if err := j.Enter(func() (err error) {
		if g.Gate, err = netpol.OpenGate(); err != nil {
			return err
		}
		if err = g.Set(what, j.Adopted); err == nil {
			err = addRoutes(j.Address, len(j.Routable) > 0, routes)
		}
		if err == nil && j.Outside != nil {
			names, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(loopback, 53)))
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
	wg.Go(func() { g.note(ctx, g.serve(ctx)) })
	if names != nil {
		wg.Go(func() { g.note(ctx, serveNames(ctx, names, resolvConf)) })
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

var everywhere = netip.PrefixFrom(netip.IPv4Unspecified(), 0)

// addRoutes makes a job's address the source of its connections, so that its programs tell that address to others.
func addRoutes(own netip.Addr, shown bool, networks []netip.Prefix) error {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	if !shown { // Open MPI 4 would take a second address of an interface for a second network, and then use neither.
		err = h.RouteReplace(localRoute(own))
	}
	for _, to := range networks {
		err = cmp.Or(err, h.RouteReplace(route(to, own)))
	}
	if err != nil {
		return fmt.Errorf("give the job the address %s: %w", own, err)
	}
	return nil
}

// fromJob is gate.reach for a job.
func (r *Router) fromJob(ctx context.Context, j *Job, shared map[netip.Addr]Node, to netip.AddrPort) (c net.Conn, passes bool, err error) {
	n, passes := shared[to.Addr()]
	known := passes
	if !known {
		n, known = r.owner(to.Addr())
	}
	if err = errNobody; known {
		c, err = r.ask(ctx, n, question{UID: j.UID, To: to, Herd: j.Herd, Run: j.Run, Shared: passes})
	}
	if errors.Is(err, errNobody) && !passes && j.Outside != nil && !Jobs.Contains(to.Addr()) {
		c, err = j.Outside(ctx, to.String())
	}
	return c, passes, err
}
