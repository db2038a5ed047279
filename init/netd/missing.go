package netd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
)

// nicTimeout is how long a configured network card may take to appear, before time scaling. USB adapters appear
// late.
const nicTimeout = 5 * time.Second

// missingNICs returns a message for each configured network card that does not exist. Each message includes the
// configuration key that refers to the card. Bonds and VLANs are not listed, because they can be missing only if an
// underlying card is missing, and that card is listed.
func (d *daemon) missingNICs() []string {
	exists := func(selector string) bool {
		for _, n := range d.nics {
			if matchesInterface(selector, n.link.Attrs().Name, permanentMAC(n.link)) {
				return true
			}
		}
		return slices.ContainsFunc(d.Config.Bonds, func(b nodecfg.Bond) bool { return b.Name == selector }) ||
			slices.ContainsFunc(d.Config.VLANs, func(v nodecfg.VLAN) bool { return v.Name == selector })
	}
	var list []string
	check := func(key, selector string) {
		if text := fmt.Sprintf("runink.%s refers to network card %s, which does not exist", key, selector); !exists(selector) && !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	for _, ip := range d.Config.IP {
		check("ip", ip.Interface)
	}
	for _, m := range d.Config.MTUs {
		check("mtu", m.Interface)
	}
	for _, b := range d.Config.Bonds {
		for _, m := range b.Members {
			check("bond", m)
		}
	}
	for _, v := range d.Config.VLANs {
		check("vlan", v.Parent)
	}
	return list
}

// reportMissingNICs publishes the result of missingNICs, and clears the report when the cards appear. netd still
// configures all other interfaces. The node may then be reachable through one of them, and can report the problem.
func (d *daemon) reportMissingNICs() {
	list := d.missingNICs()
	if slices.Equal(list, d.lastMissing) {
		return
	}
	d.lastMissing = list
	for _, text := range list {
		d.Log.Warn(text)
	}
	var cards []string
	for _, nic := range mapsx.Sorted(d.nics) {
		if a := nic.link.Attrs(); !d.isBondOrVLAN(nic.link) {
			card := fmt.Sprintf("%s (%s)", a.Name, permanentMAC(nic.link))
			if address := pciAddress(sysNet, a.Name); address != "" {
				card += " at " + nodecfg.PCIPrefix + address
			}
			cards = append(cards, card)
		}
	}
	hint := "no network card found: `make metal` builds an image with drivers for all hardware"
	if len(cards) > 0 {
		hint = "specify one of the existing cards and reboot: " + strings.Join(cards, ", ")
	}
	if err := d.publisher.setMissing(strings.Join(list, "; "), hint); err != nil {
		d.Log.Error("cannot write the network state", "err", err)
	}
}
