package netpol

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// Link is a slice's connection to its node.
type Link struct {
	HostIf  string
	Address netip.Addr // the slice's /128
	Gateway netip.Addr // next hop for all traffic; need not be configured on the node
	// Job lists the addresses of all slices of a job, including this one, in the order used by JobAddress. It is
	// empty for a pipeline.
	Job []netip.Addr
}

// Namespace is a slice's network namespace. It is neither named nor mounted, and exists only while it contains a
// process or File is open. A keeper that dies therefore leaks no namespaces.
type Namespace struct {
	file   *os.File
	hostIf string
}

// NewNamespace creates a network namespace, brings up its loopback interface, and connects it to the node with a
// veth pair, including addresses, neighbour entries and routes. The link is usable immediately, because it needs
// neither duplicate address detection nor neighbour discovery.
func NewNamespace(link Link) (*Namespace, error) {
	f, err := newNetns()
	if err != nil {
		return nil, fmt.Errorf("create network namespace: %w", err)
	}
	n := &Namespace{file: f}
	h, err := netlink.NewHandleAt(netns.NsHandle(f.Fd()), unix.NETLINK_ROUTE)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("enter network namespace: %w", err), f.Close())
	}
	defer h.Close()
	err = bringUp(h, "lo")
	if err == nil {
		err = n.connect(h, &link)
	}
	if err == nil && len(link.Job) > 0 {
		err = addJobDevice(h, &link)
	}
	if err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// File returns the namespace's file descriptor, for setns(2). Close closes it.
func (n *Namespace) File() *os.File { return n.file }

// Close removes the link and releases the namespace. It returns nil only if the link has been removed from the node.
// It may be called again after an error.
func (n *Namespace) Close() error {
	if n.hostIf != "" {
		if err := DeleteLink(n.hostIf); err != nil {
			return err
		}
		n.hostIf = ""
	}
	if n.file != nil {
		err := n.file.Close()
		n.file = nil
		return err
	}
	return nil
}

// DeleteLink removes a slice's link, given its name on the node. A missing link is not an error.
func DeleteLink(hostIf string) error {
	l, err := netlink.LinkByName(hostIf)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("find link %s: %w", hostIf, err)
	}
	if err := netlink.LinkDel(l); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("delete link %s: %w", hostIf, err)
	}
	return nil
}

// newNetns creates the namespace on a disposable thread. If a reused thread failed to switch back, it would run
// other goroutines in the wrong namespace.
func newNetns() (*os.File, error) {
	type result struct {
		f   *os.File
		err error
	}
	c := make(chan result, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		h, err := netns.New()
		if err != nil {
			c <- result{err: err}
			return
		}
		c <- result{f: os.NewFile(uintptr(h), "netns")}
	}()
	r := <-c
	return r.f, r.err
}

func (n *Namespace) connect(sliceHandle *netlink.Handle, l *Link) error {
	hostMAC, sliceMAC := linkMACs(l.Address)
	device := SliceDevice
	if len(l.Job) > 0 {
		device = jobOverlayDevice
	}
	veth := &netlink.Veth{
		Name: l.HostIf, MTU: MTU, HardwareAddr: hostMAC,
		PeerName:         device,
		PeerHardwareAddr: sliceMAC,
		PeerMTU:          MTU,
		PeerNamespace:    netlink.NsFd(n.file.Fd()),
	}
	if err := netlink.LinkAdd(veth); err != nil {
		return fmt.Errorf("create link %s: %w", l.HostIf, err)
	}
	n.hostIf = l.HostIf
	hostHandle, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer hostHandle.Close()

	outer, err := hostHandle.LinkByName(l.HostIf)
	if err != nil {
		return fmt.Errorf("find link %s: %w", l.HostIf, err)
	}
	inner, err := sliceHandle.LinkByName(device)
	if err != nil {
		return fmt.Errorf("find link %s in the slice: %w", device, err)
	}
	slice, gateway := host128(l.Address), host128(l.Gateway)
	for _, s := range []struct {
		what string
		do   func() error
	}{
		// Disable link-local addresses. They are unused, and would need duplicate address detection.
		{"disable address generation", func() error { return hostHandle.LinkSetIP6AddrGenMode(outer, addrGenModeNone) }},
		{"disable address generation in the slice", func() error { return sliceHandle.LinkSetIP6AddrGenMode(inner, addrGenModeNone) }},
		{"bring up", func() error { return hostHandle.LinkSetUp(outer) }},
		{"bring up in the slice", func() error { return sliceHandle.LinkSetUp(inner) }},
		{"add address", func() error {
			return sliceHandle.AddrAdd(inner, &netlink.Addr{IPNet: slice, Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE})
		}},
		{"add neighbour entry", func() error { return hostHandle.NeighSet(neighbour(outer, slice.IP, sliceMAC)) }},
		{"add neighbour entry for the gateway", func() error { return sliceHandle.NeighSet(neighbour(inner, gateway.IP, hostMAC)) }},
		{"add route to the slice", func() error {
			return hostHandle.RouteReplace(&netlink.Route{LinkIndex: outer.Attrs().Index, Dst: slice})
		}},
		{"add route to the gateway", func() error {
			return sliceHandle.RouteReplace(&netlink.Route{LinkIndex: inner.Attrs().Index, Dst: gateway})
		}},
		{"add default route", func() error {
			return sliceHandle.RouteReplace(&netlink.Route{LinkIndex: inner.Attrs().Index, Gw: gateway.IP})
		}},
	} {
		if err := s.do(); err != nil {
			return fmt.Errorf("link %s: %s: %w", l.HostIf, s.what, err)
		}
	}
	return nil
}

// addrGenModeNone is IN6_ADDR_GEN_MODE_NONE (linux/if_link.h).
const addrGenModeNone = 1

func neighbour(l netlink.Link, ip net.IP, mac net.HardwareAddr) *netlink.Neigh {
	return &netlink.Neigh{
		LinkIndex: l.Attrs().Index, Family: unix.AF_INET6, State: netlink.NUD_PERMANENT,
		IP: ip, HardwareAddr: mac,
	}
}

func host128(a netip.Addr) *net.IPNet {
	return &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(128, 128)}
}

// linkMACs derives locally administered MAC addresses for both ends of a link from the slice's address. The link is
// point-to-point, so the addresses need not be globally unique.
func linkMACs(a netip.Addr) (host, slice net.HardwareAddr) {
	b := a.As16()
	sum := sha256.Sum256(b[:])
	host = append(net.HardwareAddr{0x02}, sum[0:5]...)
	slice = append(net.HardwareAddr{0x06}, sum[0:5]...)
	return host, slice
}

func bringUp(h *netlink.Handle, name string) error {
	l, err := h.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}
	if err := h.LinkSetUp(l); err != nil {
		return fmt.Errorf("bring up link %s: %w", name, err)
	}
	return nil
}
