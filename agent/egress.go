package agent

import (
	"net"
	"net/netip"
	"os"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
)

// egress makes what the slice's connectors or steps ask for connections on, and answers it until the slice has ended.
//
// Connections end with this agent. A slice that loses one fails, and its region is run again.
func (t *attempt) egress(as *apiv1.SliceAssignment) (*os.File, error) {
	node, slice, err := egress.Pair()
	if err != nil {
		return nil, err
	}
	d := &egress.Dialer{Herd: as.Herd, Hosts: as.Egress.Hosts, Inside: t.a.inside(), Through: t.a.cfg.Relay}
	for _, r := range as.Egress.Allowed {
		d.Rules = append(d.Rules, egress.Rule(r))
	}
	d.Own = t.llmDialer(as.Key, *d)
	t.a.wg.Go(func() {
		egress.Serve(t.a.life, node, d, func(err error) { t.log.Warn("connection refused", "err", err) })
	})
	return slice, nil
}

// inside tells the addresses of this node, of the other ones and of all slices, as they are now.
func (a *Agent) inside() func(netip.Addr) bool {
	nets := []netip.Prefix{a.cfg.Prefix}
	var addrs []netip.Addr
	add := func(texts []string) {
		for _, s := range texts {
			if h, _, err := net.SplitHostPort(s); err == nil {
				s = h
			}
			if ip, err := netip.ParseAddr(s); err == nil {
				addrs = append(addrs, ip.Unmap().WithZone(""))
			}
		}
	}
	add(a.cfg.Addresses())
	if own, err := net.InterfaceAddrs(); err == nil {
		for _, n := range own {
			if p, err := netip.ParsePrefix(n.String()); err == nil {
				addrs = append(addrs, p.Addr())
			}
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, p := range a.peers {
		add(p.Addresses)
		if n, err := netip.ParsePrefix(p.Prefix); err == nil {
			nets = append(nets, n)
		}
	}
	return func(ip netip.Addr) bool {
		return slices.Contains(addrs, ip) || slices.ContainsFunc(nets, func(n netip.Prefix) bool { return n.Contains(ip) })
	}
}
