package netd

import (
	"fmt"
	"log/slog"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/runink/runink/internal/node/nodecfg"
)

func TestEachRailSendsItsOwnPackets(t *testing.T) {
	for subnet, rails := range map[string]int{"10.31.0.0/24": 2, "10.32.0.0/16": 8, "fd31::/64": 2} {
		t.Run(subnet, func(t *testing.T) {
			network := netip.MustParsePrefix(subnet)
			peer := network.Addr().Next()
			var cfg nodecfg.Config
			var cards []string
			indexes := map[netip.Addr]int{}
			for a := peer.Next(); len(cards) < rails; a = a.Next() {
				card := fmt.Sprint("rail", len(cards))
				cards, indexes[a] = append(cards, card), newCard(t, card).Attrs().Index
				cfg.IP = append(cfg.IP, nodecfg.IP{Interface: card, Address: netip.PrefixFrom(a, network.Bits())})
			}
			for range 2 { // The second netd finds the rules of the first.
				r := startNetd(t, cfg, cards...)
				r.waitState("all rails have addresses", func(s nodecfg.NetState) bool { return len(s.Addresses) == rails })
				for source, want := range indexes {
					checkRoute(t, source, peer, want)
				}
				r.stop()
			}
		})
	}
}

func checkRoute(t *testing.T, source, peer netip.Addr, want int) {
	t.Helper()
	routes, err := netlink.RouteGetWithOptions(peer.AsSlice(), &netlink.RouteGetOptions{SrcAddr: source.AsSlice()})
	if err != nil || routes[0].LinkIndex != want {
		t.Errorf("route from %s to %s = %v, %v; want interface %d", source, peer, routes, err, want)
	}
}

func TestRailsWithLeases(t *testing.T) {
	a, b, static := newCard(t, "rail0"), newCard(t, "rail1"), newCard(t, "rail2")
	dir, log := t.TempDir(), &lockedBuffer{}
	o := Options{NetFile: dir + "/net.json", ResolvFile: dir + "/resolv.conf", StatusDir: dir, Log: slog.New(slog.NewTextHandler(log, nil))}
	d := &daemon{Options: o, publisher: newPublisher(o)}
	bind := func(link netlink.Link, address string) {
		t.Helper()
		l := testLease(forever)
		l.addr, l.routers = netip.MustParsePrefix(address+"/24"), nil
		check(t, d.bind(link, l))
	}
	sends := func(link netlink.Link, source string) {
		t.Helper()
		checkRoute(t, netip.MustParseAddr(source), netip.MustParseAddr("10.33.0.1"), link.Attrs().Index)
	}
	bind(a, "10.33.0.2")
	bind(b, "10.33.0.3")
	check(t, d.applyStatic(static, nodecfg.IP{Address: netip.MustParsePrefix("10.33.0.4/24")}))
	sends(a, "10.33.0.2")
	sends(b, "10.33.0.3")
	sends(static, "10.33.0.4")

	// After a restart of netd, an address moves to another interface.
	d = &daemon{Options: o, publisher: newPublisher(o)}
	bind(a, "10.33.0.5")
	bind(b, "10.33.0.2")
	sends(a, "10.33.0.5")
	sends(b, "10.33.0.2")

	// An interface that is down does not affect the others.
	check(t, netlink.LinkSetDown(a))
	bind(b, "10.33.0.6")
	sends(b, "10.33.0.6")

	// Both interfaces move to another subnet, and lose their routes to the old one.
	check(t, netlink.LinkSetUp(a))
	bind(a, "10.34.0.2")
	bind(b, "10.34.0.3")
	sends(static, "10.34.0.3")
	check(t, d.bind(b, nil))
	if log.String() != "" {
		t.Errorf("netd logged %s", log)
	}
}
