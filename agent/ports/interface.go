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

// Programs tell their peers to connect to the address of their network interface, or to the address that their
// node's name resolves to. An address that is the same in every job would be useless to those peers. Where possible,
// both are therefore set to the job's unique address from the Jobs range.

// assignAddress assigns the job's address from the Jobs range to the job's interface. nodes lists the job's
// addresses on all of its nodes. assignAddress is idempotent.
func assignAddress(jobAddr netip.Addr, nodes []netip.Addr) error {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	link, err := h.LinkByName(netpol.SliceDevice)
	if _, absent := errors.AsType[netlink.LinkNotFoundError](err); absent {
		if link, err = addPlaceholderInterface(h); err != nil { // The node's name must still reach the job, so fall back to a local route.
			err = errors.Join(err, h.RouteReplace(localRoute(jobAddr)))
		}
	}
	if err == nil {
		err = h.AddrReplace(link, &netlink.Addr{IPNet: &net.IPNet{IP: jobAddr.AsSlice(), Mask: net.CIDRMask(Jobs.Bits(), 32)}})
	}
	if err == nil && len(nodes) > 1 {
		err = renumber(h, link, jobAddr, nodes)
	}
	if err != nil {
		return fmt.Errorf("configure the job's interface with address %s: %w", jobAddr, err)
	}
	return nil
}

// localRoute returns a route that makes an address local to a network namespace without assigning it to an
// interface.
func localRoute(jobAddr netip.Addr) *netlink.Route {
	local := route(netip.PrefixFrom(jobAddr, 32), netip.Addr{})
	local.Type, local.Table, local.Scope = unix.RTN_LOCAL, unix.RT_TABLE_LOCAL, netlink.SCOPE_HOST
	return local
}

// addPlaceholderInterface creates an interface for a single-node job. The interface is not connected to anything,
// because the gate intercepts all connections. It is a veth pair, because every node supports veth. Both ends are
// up, because programs ignore an interface without a carrier.
func addPlaceholderInterface(h *netlink.Handle) (link netlink.Link, err error) {
	const end, withoutIPv6 = "end0", 1 // IN6_ADDR_GEN_MODE_NONE
	err = h.LinkAdd(&netlink.Veth{Name: netpol.SliceDevice, PeerName: end})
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

// renumber replaces the addresses that netpol used to connect the job's nodes. The old addresses must be removed,
// because Open MPI would treat two addresses as two networks.
func renumber(h *netlink.Handle, link netlink.Link, jobAddr netip.Addr, nodes []netip.Addr) error {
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
		if renamed[a.IP.String()] == jobAddr {
			err = errors.Join(err, h.AddrDel(link, &a))
		}
	}
	return errors.Join(err, listErr)
}
