package ports

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/netpol"
)

// Programs tell others the address of their interface or of their node's name. So a job that can, has its address of Jobs there
// instead of one that every job has.

// showAddress gives a job's interface its address of Jobs. nodes has those of all its nodes. It may be repeated.
func showAddress(own netip.Addr, nodes []netip.Addr) error {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	link, err := h.LinkByName(netpol.SliceDevice)
	if _, absent := errors.AsType[netlink.LinkNotFoundError](err); absent {
		if link, err = addLoneInterface(h); err != nil { // The node's name must lead to the job anyway.
			err = errors.Join(err, h.RouteReplace(localRoute(own)))
		}
	}
	if err == nil {
		err = h.AddrReplace(link, &netlink.Addr{IPNet: &net.IPNet{IP: own.AsSlice(), Mask: net.CIDRMask(Jobs.Bits(), 32)}})
	}
	if err == nil && len(nodes) > 1 {
		err = renumber(h, link, own, nodes)
	}
	if err != nil {
		return fmt.Errorf("give the job's interface the address %s: %w", own, err)
	}
	return nil
}

// localRoute gives a network namespace an address that no interface lists.
func localRoute(own netip.Addr) *netlink.Route {
	local := route(netip.PrefixFrom(own, 32), netip.Addr{})
	local.Type, local.Table, local.Scope = unix.RTN_LOCAL, unix.RT_TABLE_LOCAL, netlink.SCOPE_HOST
	return local
}

// addLoneInterface makes an interface for a job on one node. It leads nowhere, because the gate takes all connections. It is a
// veth pair, which every node can make, and both ends are up, because programs pass over an interface without a carrier.
func addLoneInterface(h *netlink.Handle) (link netlink.Link, err error) {
	const end, withoutIPv6 = "end0", 1 // IN6_ADDR_GEN_MODE_NONE
	err = h.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: netpol.SliceDevice}, PeerName: end})
	for _, name := range []string{end, netpol.SliceDevice} {
		if err == nil {
			link, err = h.LinkByName(name)
		}
		if err == nil {
			err = errors.Join(h.LinkSetIP6AddrGenMode(link, withoutIPv6), h.LinkSetUp(link))
		}
	}
	return link, err
}

// renumber replaces the addresses with which netpol has joined the job's nodes. Open MPI would take two addresses for two networks.
func renumber(h *netlink.Handle, link netlink.Link, own netip.Addr, nodes []netip.Addr) error {
	neighbours, err := h.NeighList(link.Attrs().Index, unix.AF_INET)
	if err != nil {
		return err
	}
	renamed := map[string]netip.Addr{}
	for i, a := range nodes {
		renamed[netpol.JobAddress(i).String()] = a
	}
	for _, n := range neighbours {
		if a, ok := renamed[n.IP.String()]; ok {
			err = errors.Join(err, h.NeighSet(&netlink.Neigh{LinkIndex: n.LinkIndex, Family: unix.AF_INET, State: netlink.NUD_PERMANENT, IP: a.AsSlice(), HardwareAddr: n.HardwareAddr}))
		}
	}
	addresses, listErr := h.AddrList(link, unix.AF_INET)
	for _, a := range addresses {
		if renamed[a.IP.String()] == own {
			err = errors.Join(err, h.AddrDel(link, &a))
		}
	}
	return errors.Join(err, listErr)
}
