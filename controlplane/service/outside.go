package service

import (
	"net"
	"net/netip"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// InsideCluster tells the addresses of all nodes and slices, and of this machine, as agents do for slices that connect
// to the outside.
func InsideCluster(v barn.View) (func(netip.Addr) bool, error) {
	const op = "tell what is outside the cluster"
	c, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	nodes, err := identity.Nodes(v)
	if err != nil {
		return nil, err
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	var addrs []netip.Addr
	for _, n := range nodes {
		for _, text := range n.Addresses {
			if a, err := netip.ParseAddr(text); err == nil { // some are names, which have no place here
				addrs = append(addrs, a.Unmap().WithZone(""))
			}
		}
	}
	for _, a := range own {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			addrs = append(addrs, p.Addr())
		}
	}
	return func(a netip.Addr) bool { return c.Prefix.Contains(a) || slices.Contains(addrs, a) }, nil
}
