package netpol

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Many programs support only IPv4, but the overlay is IPv6-only. The slices of a job therefore get a private IPv4
// network, tunnelled with VXLAN (RFC 7348) between their overlay addresses. That network exists entirely inside the
// slices' namespaces, so every job can use the same addresses, and the node's policy sees only IPv6.
const (
	jobOverlayDevice = "overlay0" // name of the link to the node, because a job uses the name SliceDevice for its IPv4 device
	jobBits          = 16
	vxlanPort        = 4789
	vxlanOverhead    = 40 + 8 + 8 + 14 // IPv6, UDP, VXLAN and Ethernet headers
)

// JobAddress returns the IPv4 address of the job's slice at the given position. The range is reserved for network
// benchmarks (RFC 2544), so it cannot shadow a server at the site.
func JobAddress(position int) netip.Addr {
	return netip.AddrFrom4([4]byte{198, 18, byte((position + 1) >> 8), byte(position + 1)})
}

// addJobDevice creates the job's IPv4 device. All neighbour entries are static, so nothing is broadcast.
func addJobDevice(sliceHandle *netlink.Handle, l *Link) error {
	self := slices.Index(l.Job, l.Address)
	if self < 0 {
		return fmt.Errorf("%s is not among the addresses of its job", l.Address)
	}
	_, mac := linkMACs(l.Address)
	device := &netlink.Vxlan{
		Name: SliceDevice, MTU: MTU - vxlanOverhead, HardwareAddr: mac,
		VxlanId: 1, Port: vxlanPort, SrcAddr: l.Address.AsSlice(),
	}
	if err := sliceHandle.LinkAdd(device); err != nil {
		return fmt.Errorf("create the job's IPv4 device (requires the kernel module vxlan): %w", err)
	}
	ownAddr := &net.IPNet{IP: JobAddress(self).AsSlice(), Mask: net.CIDRMask(jobBits, 32)}
	err := sliceHandle.LinkSetIP6AddrGenMode(device, addrGenModeNone)
	if err == nil {
		err = sliceHandle.AddrAdd(device, &netlink.Addr{IPNet: ownAddr})
	}
	if err == nil {
		err = sliceHandle.LinkSetUp(device)
	}
	for i, peer := range l.Job {
		if err != nil || i == self {
			continue
		}
		_, mac := linkMACs(peer)
		entry := netlink.Neigh{LinkIndex: device.Index, State: netlink.NUD_PERMANENT, HardwareAddr: mac}
		arp, forward := entry, entry
		arp.Family, arp.IP = unix.AF_INET, JobAddress(i).AsSlice()
		forward.Family, forward.Flags, forward.IP = unix.AF_BRIDGE, netlink.NTF_SELF, peer.AsSlice()
		if err = sliceHandle.NeighSet(&arp); err == nil {
			err = sliceHandle.NeighSet(&forward)
		}
	}
	if err != nil {
		return fmt.Errorf("set up the job's IPv4 device: %w", err)
	}
	return nil
}
