package netd

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

// Metrics of default routes. A static route is preferred to a route from a DHCP lease. The interface index is added
// to the metric of a DHCP route to make it unique, because a new route would otherwise replace another interface's
// route with the same metric.
const (
	metricStatic = 50 // for the last choice among the static gateways
	metricSubnet = 60 // for a lease within runink.subnet
	metricDHCP   = 100
)

// forNode returns a copy of the lease, adjusted for this node. A link-local lease, such as one from a BMC over USB,
// gives no access to other networks, so its routers and servers are ignored.
func (l *lease) forNode(subnet netip.Prefix) *lease {
	adjusted := *l
	adjusted.preferred = subnet.Contains(l.addr.Addr())
	if l.addr.Addr().IsLinkLocalUnicast() {
		adjusted.routers, adjusted.routes, adjusted.dns, adjusted.ntp = nil, nil, nil, nil
	}
	return &adjusted
}

// applyLease sets the interface's IPv4 addresses and routes to those of l, or removes them all if l is nil. netd
// owns the interface, so addresses from any other source are removed too. link describes the interface before it had
// a lease; its MTU is used if the lease does not specify one.
//
// The steps that can fail come before the old address is removed. After a failure, the interface therefore has its
// old configuration plus part of the new lease. To undo the partial change, call applyLease with the previous lease.
func applyLease(link netlink.Link, l *lease) error {
	if l != nil {
		if err := addLease(link, l); err != nil {
			return err
		}
	}
	removed, err := removeAddresses(link, l)
	if err != nil || l == nil {
		return errors.Join(err, setMTU(link, l))
	}
	if removed == 0 {
		return nil
	}
	// Add the new lease again, because it may just have been removed. When the primary address of a subnet is
	// removed, the kernel also removes the secondary addresses and their routes.
	return addLease(link, l)
}

// removeAddresses removes all IPv4 addresses except that of l from the interface, and returns how many it removed.
func removeAddresses(link netlink.Link, l *lease) (int, error) {
	const op = "apply lease"
	removed := 0
	addrs, err := netlink.AddrList(link, netlink.FAMILY_V4)
	if err != nil {
		return removed, errs.E(errs.Internal, op, "%w", err)
	}
	for _, a := range addrs {
		if l != nil && prefixOf(a.IPNet) == l.addr {
			continue
		}
		// The kernel also removes the address's routes. EADDRNOTAVAIL means that the address was removed together
		// with another one.
		if err := netlink.AddrDel(link, &a); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return removed, errs.E(errs.Internal, op, "remove %s: %w", a.IPNet, err)
		}
		removed++
	}
	return removed, nil
}

// addLease adds the address, MTU and routes of l to the interface.
func addLease(link netlink.Link, l *lease) error {
	const op = "apply lease"
	a := &netlink.Addr{IPNet: ipNet(l.addr)}
	if l.ttl != forever {
		secondsLeft := max(int((l.ttl-time.Since(l.start))/time.Second), 1)
		a.ValidLft, a.PreferedLft = secondsLeft, secondsLeft
	}
	if err := netlink.AddrReplace(link, a); err != nil {
		return errs.E(errs.Internal, op, "add %s: %w", l.addr, err)
	}
	if err := setMTU(link, l); err != nil {
		return err
	}
	metric := metricDHCP
	if l.preferred {
		metric = metricSubnet
	}
	routes := l.routes
	if len(routes) == 0 && len(l.routers) > 0 {
		routes = []route{{dst: netip.PrefixFrom(netip.IPv4Unspecified(), 0), via: l.routers[0]}}
	}
	for _, r := range routes {
		if err := addRoute(link, l.addr, r, metric+link.Attrs().Index, unix.RTPROT_DHCP); err != nil {
			return err
		}
	}
	return nil
}

// setMTU sets the interface's MTU to the lease's MTU, or to the original MTU if the lease has none. netd reads the
// original MTU at startup, so after a restart of netd that value may come from an earlier lease.
func setMTU(link netlink.Link, l *lease) error {
	const op = "apply lease"
	want := link.Attrs().MTU
	if l != nil && l.mtu != 0 {
		want = l.mtu
	}
	current, err := netlink.LinkByIndex(link.Attrs().Index)
	if err != nil {
		return errs.E(errs.NotFound, op, "look up %s: %w", link.Attrs().Name, err)
	}
	if current.Attrs().MTU == want {
		return nil
	}
	if err := netlink.LinkSetMTU(link, want); err != nil {
		return errs.E(errs.Internal, op, "set MTU %d: %w", want, err)
	}
	return nil
}

func addRoute(link netlink.Link, localAddr netip.Prefix, r route, metric int, proto netlink.RouteProtocol) error {
	rt := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: ipNet(r.dst), Priority: metric, Protocol: proto}
	switch {
	case r.via.IsUnspecified() || !r.via.IsValid():
		rt.Scope = netlink.SCOPE_LINK
	default:
		rt.Gw = r.via.AsSlice()
		if !localAddr.Contains(r.via) {
			rt.Flags = int(netlink.FLAG_ONLINK) // for example, the gateway of a /32 address
		}
	}
	if r.dst.Addr().Is4() {
		rt.Src = localAddr.Addr().AsSlice()
	}
	if err := netlink.RouteReplace(rt); err != nil {
		return errs.E(errs.Internal, "add route", "%s via %s: %w", r.dst, r.via, err)
	}
	return nil
}

// staticGateways returns the entries of runink.ip that have a gateway in one address family, best first.
func (d *daemon) staticGateways(ipv6 bool) []nodecfg.IP {
	var preferred, others []nodecfg.IP
	for _, ip := range d.Config.IP {
		switch {
		case !ip.Gateway.IsValid() || ip.Gateway.Is6() != ipv6:
		case d.Config.Subnet.Contains(ip.Address.Addr()):
			preferred = append(preferred, ip)
		default:
			others = append(others, ip)
		}
	}
	return append(preferred, others...)
}

func (d *daemon) applyStatic(link netlink.Link, ip nodecfg.IP) error {
	a := &netlink.Addr{IPNet: ipNet(ip.Address)}
	if ip.Address.Addr().Is6() {
		a.Flags = unix.IFA_F_NODAD // skip duplicate address detection; the operator is responsible for uniqueness
	}
	if err := netlink.AddrReplace(link, a); err != nil {
		return errs.E(errs.Internal, "set static address", "%s: %w", ip.Address, err).WithField("runink.ip")
	}
	if err := d.rails.add(link, ip.Address); err != nil {
		return err
	}
	if !ip.Gateway.IsValid() {
		return nil
	}
	family, defaultDst := "ipv4", netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	if ip.Gateway.Is6() {
		family, defaultDst = "ipv6", netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	all := d.staticGateways(ip.Gateway.Is6())
	position := slices.IndexFunc(all, func(o nodecfg.IP) bool { return o.Interface == ip.Interface && o.Address == ip.Address })
	fallbacks := len(all) - 1 - position
	if fallbacks > 0 { // By default, the kernel keeps using a route whose interface has no carrier.
		file := filepath.Join("/proc/sys/net", family, "conf", link.Attrs().Name, "ignore_routes_with_linkdown")
		if err := os.WriteFile(file, []byte("1"), 0); err != nil {
			return errs.E(errs.Internal, "enable gateway failover", "%w", err)
		}
	}
	return addRoute(link, ip.Address, route{dst: defaultDst, via: ip.Gateway}, max(metricStatic-fallbacks, 1), unix.RTPROT_STATIC)
}

// keepStatic applies the static addresses again whenever the carrier returns, until ctx is done. The kernel deletes the
// routes and IPv6 addresses of an interface that is taken down.
func (d *daemon) keepStatic(ctx context.Context, n *nic, static []nodecfg.IP) {
	for ctx.Err() == nil {
		up, _, changed := n.carrier.get()
		if up {
			for _, ip := range static {
				if err := d.applyStatic(n.link, ip); err != nil {
					d.Log.Warn("cannot restore static address", "interface", n.link.Attrs().Name, "address", ip.Address, "err", err)
				}
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func staticState(name string, static []nodecfg.IP) sourceState {
	var state sourceState
	for _, ip := range static {
		state.addrs = append(state.addrs, nodecfg.NetAddress{Interface: name, Address: ip.Address, Source: "static"})
		if ip.Gateway.IsValid() {
			state.gateways = append(state.gateways, ip.Gateway)
		}
		state.dns = append(state.dns, ip.DNS...)
	}
	return state
}

// readSLAAC publishes the interface's usable global IPv6 addresses that the kernel derived from router
// advertisements.
func (d *daemon) readSLAAC(n *nic) {
	name := n.link.Attrs().Name
	list, err := netlink.AddrList(n.link, netlink.FAMILY_V6)
	if err != nil {
		d.Log.Warn("cannot list IPv6 addresses", "interface", name, "err", err)
		return
	}
	var state sourceState
	for _, a := range list {
		p := prefixOf(a.IPNet)
		static := slices.ContainsFunc(d.Config.IP, func(ip nodecfg.IP) bool { return ip.Address == p })
		unusable := a.Flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_DADFAILED|unix.IFA_F_DEPRECATED) != 0
		// A permanent address was configured manually. SLAAC addresses have a lifetime.
		if static || unusable || a.Flags&unix.IFA_F_PERMANENT != 0 || a.Scope != int(netlink.SCOPE_UNIVERSE) {
			continue
		}
		state.addrs = append(state.addrs, nodecfg.NetAddress{Interface: name, Address: p, Source: "slaac"})
	}
	if err := d.publisher.set(name+" slaac", state); err != nil {
		d.Log.Error("cannot write the network state", "err", err)
	}
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func prefixOf(n *net.IPNet) netip.Prefix {
	a, _ := netip.AddrFromSlice(n.IP)
	ones, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), ones)
}
