// Package netd configures a node's network: IPv4 addresses from DHCP (with renewal) or from runink.ip=, IPv6
// addresses through the kernel's SLAAC, routes and name servers. It also synchronizes the machine's clock
// (clock.go).
//
// It owns the IPv4 addresses and default routes of the machine's network cards, and the files nodecfg.NetFile and
// nodecfg.ResolvFile, which it replaces atomically on every change. It guarantees that an address is used only while
// its lease is valid. This holds even if netd has died, because the kernel is given the lease's lifetime. It also
// guarantees that the clock is never set back before a time that this node has recorded as passed (clock.go).
//
// To find out whether a lease gives access to the cluster, netd opens connections to the control nodes and reads the
// status of the local agent and server (trial.go, reach.go). It never sends data to any of them.
//
// netd is a separate process with only four capabilities, because it parses untrusted packets. It only manages
// hardware interfaces and the configured bonds and VLANs. All other interfaces belong to netpol.
package netd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
)

// Options configures Run. An empty path selects the default location on a node.
type Options struct {
	Config     nodecfg.Config
	NetFile    string
	ResolvFile string
	StatusDir  string
	NodeDir    string // directory with the node's record of the control nodes
	ClockFiles nodeclock.Files
	Owns       func(nic netlink.Link) bool // selects the interfaces to manage; nil selects hardware interfaces
	Clock      nodeclock.Clock             // nil selects the machine's clock
	Log        *slog.Logger
}

func (o *Options) setDefaults() {
	for _, d := range []struct {
		p *string
		v string
	}{
		{&o.NetFile, nodecfg.NetFile},
		{&o.ResolvFile, nodecfg.ResolvFile},
		{&o.StatusDir, nodecfg.StatusDir},
		{&o.NodeDir, nodecfg.NodeDir},
	} {
		if *d.p == "" {
			*d.p = d.v
		}
	}
	if o.Owns == nil {
		o.Owns = isHardware
	}
	if o.ClockFiles == (nodeclock.Files{}) {
		o.ClockFiles = nodeclock.NodeFiles()
	}
	if o.Clock == nil {
		o.Clock = nodeclock.Machine{}
	}
	if o.Log == nil {
		o.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
}

// daemon holds the state of one call to Run.
type daemon struct {
	Options
	publisher *publisher
	rails     rails
	wg        sync.WaitGroup
	nics      map[int]*nic // by interface index; owned by the loop in Run
	reachable *watchedFlag // see reach.go; nil if there is no control node to reach
	// lastMissing is what reportMissingNICs last reported. It is owned by the loop in Run.
	lastMissing []string
	// bondHasMember has a flag for each configured bond, by name.
	bondHasMember map[string]*watchedFlag

	membersMu sync.Mutex
	members   map[string]bondCards // by the name of the bond
}

// nic is an interface that netd manages.
type nic struct {
	link    netlink.Link
	carrier *watchedFlag
	stop    context.CancelFunc
}

// Run configures the network until ctx is done. It leaves the configuration in place on return, so that the
// connections of other processes outlive netd. An error means that netd has lost track of the kernel's state and
// must be restarted.
func Run(ctx context.Context, o Options) error {
	o.setDefaults()
	d := &daemon{Options: o, nics: map[int]*nic{}, bondHasMember: map[string]*watchedFlag{}, members: map[string]bondCards{}}
	for _, b := range o.Config.Bonds {
		d.bondHasMember[b.Name] = newFlag(false)
	}
	d.publisher = newPublisher(o)
	ctx, cancel := context.WithCancel(ctx)
	defer d.wg.Wait()
	defer cancel()

	if err := linkUp("lo"); err != nil {
		return err
	}
	// If two cards are on the same network, Linux by default answers ARP requests for either address on both.
	// Packets that then arrive on the wrong card match neither the firewall's rules nor sockets bound to the
	// interface, such as those of the netboot service. A card's own requests must not announce the other card's
	// address either (see ip-sysctl).
	for name, value := range map[string]string{"arp_ignore": "1", "arp_announce": "2"} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/all/"+name, []byte(value), 0); err != nil {
			return errs.E(errs.Internal, "set "+name, "%w", err)
		}
	}
	// Subscribe before listing the interfaces, so that no change is missed in between.
	watchErrs := make(chan error, 2)
	links, addrs := make(chan netlink.LinkUpdate, 64), make(chan netlink.AddrUpdate, 64)
	onError := func(err error) {
		select {
		case watchErrs <- err:
		default:
		}
	}
	if err := netlink.LinkSubscribeWithOptions(links, ctx.Done(), netlink.LinkSubscribeOptions{ListExisting: true, ErrorCallback: onError}); err != nil {
		return errs.E(errs.Internal, "watch interfaces", "%w", err)
	}
	if err := netlink.AddrSubscribeWithOptions(addrs, ctx.Done(), netlink.AddrSubscribeOptions{ErrorCallback: onError}); err != nil {
		return errs.E(errs.Internal, "watch addresses", "%w", err)
	}
	d.wg.Go(func() { d.syncClockLoop(ctx) })
	if len(o.Config.Join) > 0 {
		d.reachable = newFlag(false)
		d.wg.Go(func() { d.watchReachability(ctx) })
	}
	if err := d.publisher.publish(); err != nil {
		return err
	}
	nicTimer, nicsOverdue := time.NewTimer(d.scaled(nicTimeout)), false
	defer nicTimer.Stop()
	for {
		select {
		case <-nicTimer.C:
			nicsOverdue = true
			d.reportMissingNICs()
		case u, ok := <-links:
			if !ok {
				return d.watchEnded(ctx, watchErrs)
			}
			d.linkChanged(ctx, u)
			if nicsOverdue {
				d.reportMissingNICs()
			}
		case u, ok := <-addrs:
			if !ok {
				return d.watchEnded(ctx, watchErrs)
			}
			if n := d.nics[u.LinkIndex]; n != nil && u.LinkAddress.IP.To4() == nil {
				d.readSLAAC(n)
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// scaled multiplies a duration by this machine's time scale.
func (d *daemon) scaled(t time.Duration) time.Duration {
	return max(d.Config.TimeScale, 1).Apply(t)
}

func (d *daemon) watchEnded(ctx context.Context, watchErrs <-chan error) error {
	if ctx.Err() != nil {
		return nil
	}
	select {
	case err := <-watchErrs:
		return errs.E(errs.Unavailable, "watch the network", "%w", err)
	default:
		return errs.E(errs.Unavailable, "watch the network", "netlink closed the subscription")
	}
}

func (d *daemon) linkChanged(ctx context.Context, u netlink.LinkUpdate) {
	index, up := u.Attrs().Index, u.IfInfomsg.Flags&unix.IFF_LOWER_UP != 0
	n := d.nics[index]
	switch {
	case u.Header.Type == unix.RTM_DELLINK && n != nil:
		d.Log.Info("interface removed", "interface", n.link.Attrs().Name)
		n.stop()
		delete(d.nics, index)
	case u.Header.Type == unix.RTM_DELLINK:
	case n != nil:
		if n.carrier.set(up) {
			d.Log.Info("carrier", "interface", n.link.Attrs().Name, "up", up)
		}
		d.readSLAAC(n)
	case d.Owns(u.Link) || d.isBondOrVLAN(u.Link):
		if err := d.noteMember(u.Link); err != nil {
			d.Log.Error("cannot apply the settings of a bond member", "interface", u.Attrs().Name, "err", err)
			d.publisher.setFailure(u.Attrs().Name, err)
		}
		nctx, stop := context.WithCancel(ctx)
		n = &nic{link: u.Link, carrier: newFlag(up), stop: stop}
		d.nics[index] = n
		d.wg.Go(func() {
			defer stop()
			d.manageInterface(nctx, n)
		})
	}
}

// manageInterface configures one interface until ctx is done. A bond member gets no address, and the parent of a
// VLAN gets only the addresses in runink.ip. So does an InfiniBand interface, whose form of DHCP (RFC 4390) is not
// supported.
func (d *daemon) manageInterface(ctx context.Context, n *nic) {
	name := n.link.Attrs().Name
	log := d.Log.With("interface", name, "mac", n.link.Attrs().HardwareAddr.String())
	n = &nic{link: d.applyMTU(n.link), carrier: n.carrier, stop: n.stop}
	if bond, ok := d.bondOf(n.link); ok {
		if err := d.joinInTurn(ctx, n.link, bond, joinBond); ctx.Err() != nil {
			return
		} else if err != nil {
			log.Error("cannot add interface to its bond", "bond", bond.Name, "err", err)
			d.publisher.setFailure(name, err)
			return
		}
		log.Info("member", "bond", bond.Name, "mode", bond.Mode)
		<-ctx.Done()
		return
	}
	if d.isBondOrVLAN(n.link) {
		err := linkUp(name)
		link := n.link
		if err == nil {
			link, err = waitForCarrier(ctx, n)
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			log.Error("cannot bring up interface", "err", err)
			d.publisher.setFailure(name, err)
			return
		}
		n = &nic{link: link, carrier: n.carrier, stop: n.stop}
		log = d.Log.With("interface", name, "mac", link.Attrs().HardwareAddr.String())
	}
	static, vlans := d.settingsFor(n.link)
	if isInfiniBand(n.link) && len(static)+len(vlans) == 0 {
		log.Info("InfiniBand interface is unused, because runink.ip gives it no address")
		return
	}
	if err := prepareIPv6(name, static); err != nil {
		log.Warn("cannot enable IPv6 on this interface", "err", err)
	}
	if err := linkUp(name); err != nil {
		log.Error("cannot bring up interface", "err", err)
		d.publisher.setFailure(name, err)
		return
	}
	var has4 bool
	for _, ip := range static {
		if err := d.applyStatic(n.link, ip); err != nil {
			log.Error("cannot set static address", "address", ip.Address, "err", err)
			d.publisher.setFailure(name, err)
			return
		}
		has4 = has4 || ip.Address.Addr().Is4()
		log.Info("static address", "address", ip.Address, "gateway", ip.Gateway)
	}
	d.wg.Go(func() { d.keepStatic(ctx, n, static) })
	for _, v := range vlans {
		if err := addVLAN(n.link, v); err != nil {
			log.Error("cannot create VLAN", "vlan", v.Name, "err", err)
			d.publisher.setFailure(v.Name, err)
			continue
		}
		log.Info("VLAN", "vlan", v.Name, "id", v.ID)
	}
	if err := d.publisher.set(name+" static", staticState(name, static)); err != nil {
		log.Error("cannot write the network state", "err", err)
	}
	if has4 || len(vlans) > 0 || isInfiniBand(n.link) {
		<-ctx.Done()
	} else {
		c := &client{
			transport: &socketTransport{nic: name, mac: n.link.Attrs().HardwareAddr, host: d.Config.Node, scale: d.Config.TimeScale},
			log:       log, carrier: n.carrier,
			bind:      func(l *lease) error { return d.bind(n.link, l) },
			reachable: d.reachable, firstDelay: d.scaled(firstSearchDelay),
		}
		c.run(ctx)
	}
	err := errors.Join(d.publisher.set(name+" static", sourceState{}), d.publisher.set(name+" dhcp4", sourceState{}), d.publisher.set(name+" slaac", sourceState{}))
	if err != nil && ctx.Err() == nil {
		log.Error("cannot write the network state", "err", err)
	}
}

// bind applies a lease to the interface and publishes it. A nil lease removes the current one.
func (d *daemon) bind(link netlink.Link, l *lease) error {
	name := link.Attrs().Name
	if l != nil {
		l = l.forNode(d.Config.Subnet)
		if d.configuredMTU(link) != 0 {
			l.mtu = 0 // runink.mtu overrides the lease
		}
	}
	if err := applyLease(link, l); err != nil {
		return err
	}
	if err := d.rails.setLease(link, l); err != nil { // The lease is usable without source routes.
		d.Log.Warn("cannot update the source routes", "interface", name, "err", err)
	}
	var state sourceState
	if l != nil {
		state = sourceState{
			addrs:    []nodecfg.NetAddress{{Interface: name, Address: l.addr, Source: "dhcp4"}},
			gateways: l.routers, dns: l.dns, ntp: l.ntp,
		}
	}
	return d.publisher.set(name+" dhcp4", state)
}

// isHardware reports whether l is a network card, including a virtual machine's. Cards have a backing device in
// sysfs, whereas veth, dummy, bridge and WireGuard interfaces do not.
func isHardware(l netlink.Link) bool {
	a := l.Attrs()
	if !isInfiniBand(l) && (a.EncapType != "ether" || len(a.HardwareAddr) != 6) {
		return false
	}
	_, err := os.Stat(filepath.Join(sysNet, a.Name, "device"))
	return err == nil
}

func linkUp(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return errs.E(errs.NotFound, "bring up "+name, "%w", err)
	}
	return errs.Classify(errs.Internal, "bring up "+name, netlink.LinkSetUp(l))
}

// prepareIPv6 enables SLAAC on the interface, unless it has a static IPv6 address. With accept_ra=2, the kernel
// accepts router advertisements even though the node forwards packets for its slices.
func prepareIPv6(name string, static []nodecfg.IP) error {
	ra := "2"
	for _, ip := range static {
		if ip.Address.Addr().Is6() {
			ra = "0"
		}
	}
	dir := filepath.Join("/proc/sys/net/ipv6/conf", name)
	for _, s := range []struct{ file, value string }{{"disable_ipv6", "0"}, {"accept_ra", ra}, {"autoconf", "1"}} {
		if err := os.WriteFile(filepath.Join(dir, s.file), []byte(s.value), 0); err != nil {
			return fmt.Errorf("set %s: %w", s.file, err)
		}
	}
	return nil
}
