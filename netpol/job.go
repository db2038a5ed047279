package netpol

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Many programs speak only IPv4, and the overlay has only IPv6. So the slices of a job get an IPv4 network of their own,
// as VXLAN (RFC 7348) between their overlay addresses. All of it is inside their namespaces: every job uses the same
// addresses, and the policy of the node sees only IPv6.
const (
	jobCarrier    = "overlay0" // the link to the node; SliceDevice is the IPv4 device then
	jobBits       = 16
	vxlanPort     = 4789
	vxlanOverhead = 40 + 8 + 8 + 14 // IPv6, UDP, VXLAN and Ethernet headers
)

// JobAddress returns the IPv4 address of a job's slice by its position. The range is reserved for tests of networks
// (RFC 2544), so it hides no server of a site.
func JobAddress(position int) netip.Addr {
	return netip.AddrFrom4([4]byte{198, 18, byte((position + 1) >> 8), byte(position + 1)})
}

// joinJob makes the IPv4 device. All neighbours are static, so nothing is broadcast.
func joinJob(in *netlink.Handle, l *Link) error {
	self := slices.Index(l.Job, l.Address)
	if self < 0 {
		return fmt.Errorf("%s is not among the addresses of its job", l.Address)
	}
	_, mac := macs(l.Address)
	device := &netlink.Vxlan{
		LinkAttrs: netlink.LinkAttrs{Name: SliceDevice, MTU: MTU - vxlanOverhead, HardwareAddr: mac},
		VxlanId:   1, Port: vxlanPort, SrcAddr: l.Address.AsSlice(),
	}
	if err := in.LinkAdd(device); err != nil {
		return fmt.Errorf("make the job's IPv4 device, which needs the kernel module vxlan: %w", err)
	}
	own := &net.IPNet{IP: JobAddress(self).AsSlice(), Mask: net.CIDRMask(jobBits, 32)}
	err := in.LinkSetIP6AddrGenMode(device, genNone)
	if err == nil {
		err = in.AddrAdd(device, &netlink.Addr{IPNet: own})
	}
	if err == nil {
		err = in.LinkSetUp(device)
	}
	for i, peer := range l.Job {
		if err != nil || i == self {
			continue
		}
		_, mac := macs(peer)
		entry := netlink.Neigh{LinkIndex: device.Index, State: netlink.NUD_PERMANENT, HardwareAddr: mac}
		arp, forward := entry, entry
		arp.Family, arp.IP = unix.AF_INET, JobAddress(i).AsSlice()
		forward.Family, forward.Flags, forward.IP = unix.AF_BRIDGE, netlink.NTF_SELF, peer.AsSlice()
		if err = in.NeighSet(&arp); err == nil {
			err = in.NeighSet(&forward)
		}
	}
	if err != nil {
		return fmt.Errorf("set up the job's IPv4 device: %w", err)
	}
	return nil
}
