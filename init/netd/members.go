package netd

import (
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicesx"
)

// bondCards holds the members of one bond that netd has seen.
type bondCards struct {
	links      []netlink.Link
	configured bool // the bond has chosen its addresses and VLANs
}

// includes reports whether selector refers to a member of b. A member that b lists in the same form need not exist, so
// that the bond keeps its address when that card fails.
func (c bondCards) includes(b nodecfg.Bond, selector string) bool {
	return slices.ContainsFunc(b.Members, func(m string) bool { return strings.EqualFold(m, selector) }) ||
		slices.ContainsFunc(c.links, func(l netlink.Link) bool { return matchesInterface(selector, l.Attrs().Name, permanentMAC(l)) })
}

// noteMember records l if it is a bond member. It fails if the bond is already configured without an address or VLAN
// that refers to l.
func (d *daemon) noteMember(l netlink.Link) error {
	b, ok := d.bondOf(l)
	if !ok {
		return nil
	}
	d.membersMu.Lock()
	defer d.membersMu.Unlock()
	before := d.members[b.Name]
	after := bondCards{append(before.links, l), before.configured}
	d.members[b.Name] = after
	static, vlans := d.selectSettings(func(s string) bool { return after.includes(b, s) && !before.includes(b, s) })
	if before.configured && len(static)+len(vlans) > 0 {
		return errs.E(errs.Invalid, "configure "+b.Name, "an address or VLAN refers to a member that appeared too late").
			WithHint("use the name %s in runink.ip and runink.vlan", b.Name)
	}
	return nil
}

// settingsFor returns the static addresses and VLANs of l. A bond also gets those that refer to its members.
func (d *daemon) settingsFor(l netlink.Link) ([]nodecfg.IP, []nodecfg.VLAN) {
	name := l.Attrs().Name
	i := slices.IndexFunc(d.Config.Bonds, func(b nodecfg.Bond) bool { return b.Name == name })
	if i < 0 || !d.isBondOrVLAN(l) {
		return d.selectSettings(func(s string) bool { return matchesInterface(s, name, d.selectingMAC(l)) })
	}
	d.membersMu.Lock()
	defer d.membersMu.Unlock()
	cards := bondCards{d.members[name].links, true}
	d.members[name] = cards
	return d.selectSettings(func(s string) bool { return s == name || cards.includes(d.Config.Bonds[i], s) })
}

func (d *daemon) selectSettings(matches func(selector string) bool) ([]nodecfg.IP, []nodecfg.VLAN) {
	return slicesx.Filter(d.Config.IP, func(ip nodecfg.IP) bool { return matches(ip.Interface) }),
		slicesx.Filter(d.Config.VLANs, func(v nodecfg.VLAN) bool { return matches(v.Parent) })
}
