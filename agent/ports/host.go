package ports

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/kmod"
	"github.com/runink/runink/netpol"
)

// reloadEvery is how soon a submit host has its gate again after it has failed, or something has flushed the firewall.
const reloadEvery = time.Minute

// ServeHost keeps the gate of this node while it is a submit host, until ctx ends. It calls report with what keeps it from
// that, and with nil when that is over.
func (r *Router) ServeHost(ctx context.Context, report func(error)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var g *netpol.Gate
	stop, failed := func() {}, make(chan struct{}, 1)
	defer func() { stop() }()
	for again := time.Tick(reloadEvery); ; {
		select {
		case <-ctx.Done():
			return
		case <-r.changed:
		case <-again:
			if self, _ := r.Named(r.cfg.Node); !self.Submits {
				continue
			}
		}
		if self, _ := r.Named(r.cfg.Node); !self.Submits {
			stop()
			wg.Wait()
			g, failed = nil, make(chan struct{}, 1)
			report(Remove())
			continue
		}
		select {
		case <-failed: // Its gate has closed, so a new one is opened.
			stop()
			g = nil
		default:
		}
		var err error
		if g == nil {
			if err = kmod.Load(kmod.Jobs); err == nil {
				g, err = netpol.OpenGate()
			}
			if err != nil {
				report(err)
				continue
			}
			serving, cancel := context.WithCancel(ctx)
			host := gate{g, r, func(f func() error) error { return f() }, r.fromHost}
			stop = cancel
			wg.Go(func() {
				if err := host.serve(serving); err != nil {
					report(err)
					failed <- struct{}{}
				}
			})
		}
		what := netpol.Gated{Held: []netip.Prefix{Jobs}}
		for _, n := range r.Nodes() {
			what.Watched = append(what.Watched, n.IPv4()...)
		}
		if err = g.Set(what, true); err == nil {
			err = netlink.RouteReplace(route(Jobs, netip.Addr{}))
		}
		report(err)
	}
}

// Remove takes away what a submit host has for its gate.
func Remove() error {
	if err := netlink.RouteDel(route(Jobs, netip.Addr{})); err != nil && !errors.Is(err, unix.ESRCH) {
		return err
	}
	return netpol.RemoveGate()
}

// route lets a connection to a network get as far as the gate.
func route(to netip.Prefix, from netip.Addr) *netlink.Route {
	const lo = 1 // in every network namespace
	return &netlink.Route{LinkIndex: lo, Dst: &net.IPNet{IP: to.Addr().AsSlice(), Mask: net.CIDRMask(to.Bits(), 32)}, Src: from.AsSlice()}
}

// fromHost is gate.reach for the users of a submit host. A listener of the host itself comes before those of its jobs.
func (r *Router) fromHost(ctx context.Context, o netpol.Opening) (net.Conn, bool, error) {
	passes := !Jobs.Contains(o.To.Addr())
	n, known := r.owner(o.To.Addr())
	if !known {
		return nil, passes, errNobody
	}
	if n.Name == r.cfg.Node && passes {
		if found, err := netpol.Listeners(o.To.Port()); err != nil || len(found) > 0 {
			return nil, true, errors.Join(err, errNobody)
		}
	}
	c, err := r.ask(ctx, n, question{UID: o.UID, To: o.To})
	return c, passes, err
}

// owner returns the node that has an address, or a job with it.
func (r *Router) owner(a netip.Addr) (Node, bool) {
	return r.find(func(n Node) bool { return n.jobs.Contains(a) || slices.Contains(n.Addresses, a) })
}
