package netd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

// bondMonitorMillis is how often a bond checks the carriers of its members, in milliseconds.
const bondMonitorMillis = 100

// matchesInterface reports whether selector, an interface name, MAC address or PCI address from the configuration,
// refers to the given interface.
func matchesInterface(selector, name string, mac net.HardwareAddr) bool {
	if address, ok := strings.CutPrefix(selector, nodecfg.PCIPrefix); ok {
		return strings.EqualFold(address, pciAddress(sysNet, name))
	}
	return selector == name || strings.EqualFold(selector, mac.String())
}

const sysNet = "/sys/class/net"

// pciAddress returns the PCI address of an interface, or "" if the interface is not a PCI function. For a USB
// adapter, it returns "" and not the address of the USB controller.
func pciAddress(sys, name string) string {
	device, err := filepath.EvalSymlinks(filepath.Join(sys, name, "device"))
	if err != nil {
		return ""
	}
	if strings.HasPrefix(filepath.Base(device), "virtio") {
		device = filepath.Dir(device)
	}
	if bus, err := os.Readlink(filepath.Join(device, "subsystem")); err != nil || filepath.Base(bus) != "pci" {
		return ""
	}
	return filepath.Base(device)
}

// permanentMAC returns the permanent MAC address of a network card, which is the one that the configuration refers
// to. The current address of a bond member is that of the bond.
func permanentMAC(l netlink.Link) net.HardwareAddr {
	if mac := l.Attrs().PermHWAddr; len(mac) == 6 {
		return mac
	}
	return l.Attrs().HardwareAddr
}

// isBondOrVLAN reports whether l is one of the bonds or VLANs in the configuration.
func (d *daemon) isBondOrVLAN(l netlink.Link) bool {
	name := l.Attrs().Name
	return slices.ContainsFunc(d.Config.Bonds, func(b nodecfg.Bond) bool { return b.Name == name && l.Type() == "bond" }) ||
		slices.ContainsFunc(d.Config.VLANs, func(v nodecfg.VLAN) bool { return v.Name == name && l.Type() == "vlan" })
}

// bondOf returns the bond that a network card is a member of, if any. A bond has the MAC address of one of its
// members, but is never a member itself.
func (d *daemon) bondOf(l netlink.Link) (nodecfg.Bond, bool) {
	if d.isBondOrVLAN(l) {
		return nodecfg.Bond{}, false
	}
	for _, b := range d.Config.Bonds {
		if memberPosition(b, l) >= 0 {
			return b, true
		}
	}
	return nodecfg.Bond{}, false
}

// memberPosition returns the index of l in b.Members, or -1.
func memberPosition(b nodecfg.Bond, l netlink.Link) int {
	return slices.IndexFunc(b.Members, func(m string) bool { return matchesInterface(m, l.Attrs().Name, permanentMAC(l)) })
}

// isInfiniBand reports whether l is an interface for IP over InfiniBand.
func isInfiniBand(l netlink.Link) bool { return l.Attrs().EncapType == "infiniband" }

// selectingMAC returns the MAC address by which the configuration can refer to l. A bond or VLAN has none, because it
// borrows the address of a network card.
func (d *daemon) selectingMAC(l netlink.Link) net.HardwareAddr {
	if d.isBondOrVLAN(l) {
		return nil
	}
	return permanentMAC(l)
}

// configuredMTU returns the MTU that runink.mtu gives to l, or 0.
func (d *daemon) configuredMTU(l netlink.Link) int {
	for _, m := range d.Config.MTUs {
		if matchesInterface(m.Interface, l.Attrs().Name, d.selectingMAC(l)) {
			return m.Bytes
		}
	}
	return 0
}

// applyMTU sets the configured MTU, and returns l with its new attributes. It only reports a failure, so that the
// interface still gets its addresses and the node stays reachable.
func (d *daemon) applyMTU(l netlink.Link) netlink.Link {
	mtu := d.configuredMTU(l)
	if mtu == 0 {
		return l
	}
	var changed netlink.Link
	var err error
	if bond, member := d.bondOf(l); member {
		err = fmt.Errorf("the interface is a member of %s", bond.Name)
	} else if err = netlink.LinkSetMTU(l, mtu); err == nil {
		changed, err = netlink.LinkByIndex(l.Attrs().Index)
	}
	if err != nil {
		d.Log.Error("cannot set the MTU", "interface", l.Attrs().Name, "err", err)
		d.publisher.setFailure(l.Attrs().Name, errs.E(errs.Invalid, fmt.Sprint("set MTU ", mtu), "%w", err).WithField("runink.mtu").
			WithHint("check the card's limit; a VLAN's MTU cannot exceed its parent's, and a bond sets the MTU of its members"))
		return l
	}
	return changed
}

// joinInTurn calls join once the bond has a member, or each card that is listed before l has had nicTimeout to appear.
// A bond takes the MAC address of the first card that joins, and DHCP reservations need the same one at every boot.
func (d *daemon) joinInTurn(ctx context.Context, l netlink.Link, b nodecfg.Bond, join func(netlink.Link, nodecfg.Bond) error) error {
	if joined, _, changed := d.bondHasMember[b.Name].get(); !joined {
		select {
		case <-changed:
		case <-time.After(time.Duration(memberPosition(b, l)) * d.scaled(nicTimeout)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := join(l, b); err != nil {
		return err
	}
	d.bondHasMember[b.Name].set(true)
	return nil
}

// joinBond creates the bond if it does not exist, adds l as a member, and brings both up.
func joinBond(l netlink.Link, b nodecfg.Bond) error {
	const op = "join bond"
	bond, err := ensureLink(b.Name, "bond", func() netlink.Link {
		newBond := netlink.NewLinkBond(netlink.LinkAttrs{Name: b.Name})
		newBond.Mode, newBond.Miimon = netlink.StringToBondMode(b.Mode), bondMonitorMillis
		if b.Hash != "" {
			newBond.XmitHashPolicy = netlink.StringToBondXmitHashPolicy(b.Hash)
		}
		if b.LACP != "" {
			newBond.LacpRate = netlink.StringToBondLacpRate(b.LACP)
		}
		return newBond
	})
	if err != nil {
		return errs.Wrap(op, err)
	}
	if existing, ok := bond.(*netlink.Bond); !ok || existing.Mode != netlink.StringToBondMode(b.Mode) {
		return errs.E(errs.Conflict, op, "%s already exists with a different mode", b.Name).WithField("runink.bond").WithHint("reboot the machine")
	}
	current, err := netlink.LinkByIndex(l.Attrs().Index)
	if err != nil {
		return errs.E(errs.NotFound, op, "%w", err)
	}
	if current.Attrs().MasterIndex != bond.Attrs().Index {
		// The kernel only accepts a member that is down.
		if err := netlink.LinkSetDown(current); err != nil {
			return errs.E(errs.Internal, op, "take %s down: %w", l.Attrs().Name, err)
		}
		if err := netlink.LinkSetMaster(current, bond); err != nil {
			return errs.E(errs.Internal, op, "add %s to %s: %w", l.Attrs().Name, b.Name, err).WithField("runink.bond")
		}
	}
	if err := linkUp(l.Attrs().Name); err != nil {
		return err
	}
	return linkUp(b.Name)
}

// addVLAN creates a VLAN on its parent if it does not exist. The VLAN is brought up later, by manageInterface.
func addVLAN(parent netlink.Link, v nodecfg.VLAN) error {
	const op = "create VLAN"
	l, err := ensureLink(v.Name, "vlan", func() netlink.Link {
		return &netlink.Vlan{Name: v.Name, ParentIndex: parent.Attrs().Index, VlanId: int(v.ID)}
	})
	if err != nil {
		return errs.Wrap(op, err)
	}
	if existing, ok := l.(*netlink.Vlan); !ok || existing.VlanId != int(v.ID) || l.Attrs().ParentIndex != parent.Attrs().Index {
		return errs.E(errs.Conflict, op, "%s already exists with a different VLAN ID or parent", v.Name).WithField("runink.vlan").WithHint("reboot the machine")
	}
	return nil
}

// ensureLink returns the interface with the given name and type, and creates it if it does not exist.
func ensureLink(name, kind string, newLink func() netlink.Link) (netlink.Link, error) {
	err := netlink.LinkAdd(newLink())
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil, errs.E(errs.Unavailable, "create "+name, "the kernel does not support %s interfaces: %w", kind, err).WithHint("boot the image's own kernel")
	}
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, errs.E(errs.Internal, "create "+name, "%w", err)
	}
	l, err := netlink.LinkByName(name)
	if err != nil {
		return nil, errs.E(errs.NotFound, "create "+name, "%w", err)
	}
	if l.Type() != kind {
		return nil, errs.E(errs.Conflict, "create "+name, "the name is already used by an interface of type %s", l.Type()).WithHint("choose another name")
	}
	return l, nil
}

// waitForCarrier waits until a newly created interface has a carrier, and returns its attributes at that time. They
// must be read again because a bond takes its MAC address from its first member.
func waitForCarrier(ctx context.Context, n *nic) (netlink.Link, error) {
	for {
		up, _, changed := n.carrier.get()
		if up {
			l, err := netlink.LinkByIndex(n.link.Attrs().Index)
			if err != nil {
				return nil, errs.E(errs.NotFound, "look up "+n.link.Attrs().Name, "%w", err)
			}
			return l, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
