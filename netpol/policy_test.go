package netpol

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"pgregory.net/rapid"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

func open(t *testing.T, cfg Config) *Policy {
	t.Helper()
	p, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Unload(); err != nil {
			t.Error(err)
		}
	})
	return p
}

func add(t *testing.T, p *Policy, g *testSlice, edges ...Edge) {
	t.Helper()
	if err := p.Add(Slice{HostIf: HostIf(g.addr), Address: g.addr, Edges: edges}); err != nil {
		t.Fatal(err)
	}
}

// Every forbidden destination is blocked when the table is loaded. As a control, it is reachable without the table.
func TestDefaultDeny(t *testing.T) {
	needRoot(t)
	node := nodeNamespace(t)
	outside := uplink(t)
	if err := EnableForwarding(); err != nil {
		t.Fatal(err)
	}
	a, b, c := newTestSlice(t, "fd00:1:1:1::a"), newTestSlice(t, "fd00:1:1:1::b"), newTestSlice(t, "fd00:1:1:1::c")
	serve(t, b.ns.File(), "::", edgePort, "b")
	serve(t, c.ns.File(), "::", edgePort, "c")
	serve(t, c.ns.File(), "::", 9000, "c9000")
	serve(t, node, "::", nodecfg.PortAPI, "api")
	serve(t, outside, "::", 80, "web")
	// Give the outside network a return route, so that it would be reachable without a policy.
	inNamespace(t, outside, func() {
		_, dst, _ := parseCIDR("fd00:1:1:1::/64")
		if err := netlink.RouteAdd(&netlink.Route{Dst: dst, Gw: addr("2001:db8::1").AsSlice()}); err != nil {
			t.Error(err)
		}
	})
	nodeAddr, webAddr := addr("2001:db8::1"), addr("2001:db8::2")

	// Control: everything is reachable without the table.
	expectReachable(t, a.ns.File(), "tcp", b.addr, edgePort, "b")
	expectReachable(t, a.ns.File(), "tcp", c.addr, 9000, "c9000")
	expectReachable(t, a.ns.File(), "udp", c.addr, 9000, "c9000")
	expectReachable(t, a.ns.File(), "tcp", nodeAddr, nodecfg.PortAPI, "api")
	expectReachable(t, a.ns.File(), "udp", nodeAddr, nodecfg.PortAPI, "api")
	expectReachable(t, a.ns.File(), "tcp", webAddr, 80, "web")
	expectReachable(t, outside, "tcp", b.addr, edgePort, "b")
	expectReachable(t, node, "tcp", b.addr, edgePort, "b")

	p := open(t, Config{})
	ab := Edge{Producer: a.addr, Consumer: b.addr}
	add(t, p, a, ab)
	add(t, p, b, ab)
	add(t, p, c)
	// The edge is allowed.
	expectReachable(t, a.ns.File(), "tcp", b.addr, edgePort, "b")
	// Everything else is blocked.
	expectBlocked(t, b.ns.File(), "tcp", a.addr, edgePort) // opposite to the edge's direction
	expectBlocked(t, a.ns.File(), "udp", b.addr, edgePort)
	expectBlocked(t, a.ns.File(), "tcp", c.addr, edgePort)
	expectBlocked(t, a.ns.File(), "tcp", c.addr, 9000)
	expectBlocked(t, a.ns.File(), "udp", c.addr, 9000)
	expectBlocked(t, a.ns.File(), "tcp", nodeAddr, nodecfg.PortAPI)
	expectBlocked(t, a.ns.File(), "udp", nodeAddr, nodecfg.PortAPI)
	expectBlocked(t, a.ns.File(), "tcp", webAddr, 80)
	expectBlocked(t, outside, "tcp", b.addr, edgePort)
	expectBlocked(t, node, "tcp", b.addr, edgePort)
	// Access to the node itself is unchanged, and is left to the host's own rules.
	expectReachable(t, outside, "tcp", nodeAddr, nodecfg.PortAPI, "api")
}

func TestExclusiveClosesTheNode(t *testing.T) {
	needRoot(t)
	node := nodeNamespace(t)
	outside := uplink(t)
	nodeAddr := addr("2001:db8::1")
	ports := map[int]bool{
		nodecfg.PortAPI: true, nodecfg.PortRaft: true, nodecfg.PortMetrics: true, 2222: true, 1191: true, 50000: true,
		nodecfg.PortEdge: false, 22: false, 8080: false,
	}
	for port := range ports {
		serve(t, node, "::", port, "node")
	}
	serve(t, outside, "::", 443, "web")
	for port := range ports {
		expectReachable(t, outside, "tcp", nodeAddr, port, "node") // control
	}
	policy := open(t, Config{Exclusive: true, TCP: []uint16{2222}})
	for _, port := range []uint16{1191, 50000} {
		if err := policy.OpenDaemonPorts([]uint16{port}); err != nil {
			t.Fatal(err)
		}
	}
	for port, ok := range ports {
		if ok {
			expectReachable(t, outside, "tcp", nodeAddr, port, "node")
		} else {
			expectBlocked(t, outside, "tcp", nodeAddr, port)
		}
	}
	expectBlocked(t, outside, "udp", nodeAddr, nodecfg.PortAPI)
	expectReachable(t, node, "tcp", addr("2001:db8::2"), 443, "web") // replies are allowed in
	expectReachable(t, node, "udp", addr("2001:db8::2"), 443, "web")
	expectReachable(t, node, "tcp", addr("::1"), 22, "node")
}

// The netboot ports are open only on the specified interface. TFTP data is sent from a port that has no rule, and
// its acknowledgements still arrive.
func TestNetbootIsOpenOnOneInterface(t *testing.T) {
	needRoot(t)
	node := nodeNamespace(t)
	firstNet, secondNet := uplink(t), secondUplink(t)
	ports := map[string][]int{"udp": {67, 69, 4011}, "tcp": {nodecfg.PortNetboot}}
	for _, list := range ports {
		for _, port := range list {
			serve(t, node, "::", port, "node")
		}
	}
	addrs := map[*os.File]netip.Addr{firstNet: addr("2001:db8::1"), secondNet: addr("2001:db8:1::1")}
	expectOpen := func(from *os.File) {
		t.Helper()
		for network, list := range ports {
			for _, port := range list {
				expectReachable(t, from, network, addrs[from], port, "node")
			}
		}
	}
	expectClosed := func(from *os.File) {
		t.Helper()
		for network, list := range ports {
			for _, port := range list {
				expectBlocked(t, from, network, addrs[from], port)
			}
		}
	}
	expectOpen(firstNet) // controls
	expectOpen(secondNet)

	p := open(t, Config{Exclusive: true, Netboot: true})
	expectClosed(firstNet)
	if err := p.Netboot("up0"); err != nil {
		t.Fatal(err)
	}
	expectOpen(firstNet)
	expectClosed(secondNet)
	expectBlocked(t, firstNet, "tcp", addrs[firstNet], 69)
	expectBlocked(t, firstNet, "udp", addrs[firstNet], nodecfg.PortNetboot)
	checkTFTPTransfer(t, node, firstNet, addrs[firstNet])

	// A restarted agent does not know which interface is open, but still opens only the requested interface.
	q, err := Open(Config{Exclusive: true, Netboot: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := q.Netboot("up1"); err != nil {
		t.Fatal(err)
	}
	expectOpen(secondNet)
	expectBlocked(t, firstNet, "udp", addrs[firstNet], 69)
	if err := q.Netboot(""); err != nil {
		t.Fatal(err)
	}
	expectBlocked(t, secondNet, "udp", addrs[secondNet], 69)
}

// checkTFTPTransfer sends a data block from an arbitrary port on the node and an acknowledgement back to that port,
// as TFTP does.
func checkTFTPTransfer(t *testing.T, node, machine *os.File, nodeAddr netip.Addr) {
	t.Helper()
	var transfer, client net.PacketConn
	listen := func(ns *os.File, conn *net.PacketConn) {
		t.Helper()
		inNamespace(t, ns, func() {
			var err error
			if *conn, err = net.ListenPacket("udp6", "[::]:0"); err != nil {
				t.Error(err)
			}
		})
	}
	listen(node, &transfer)
	listen(machine, &client)
	if t.Failed() {
		return
	}
	defer transfer.Close()
	defer client.Close()
	port := client.LocalAddr().(*net.UDPAddr).Port
	if _, err := transfer.WriteTo([]byte("block"), &net.UDPAddr{IP: addr("2001:db8::2").AsSlice(), Port: port}); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 16)
	deadline := time.Now().Add(successTimeout)
	for _, c := range []net.PacketConn{transfer, client} {
		if err := c.SetReadDeadline(deadline); err != nil {
			t.Fatal(err)
		}
	}
	_, from, err := client.ReadFrom(buf)
	if err != nil {
		t.Fatalf("the data block did not arrive: %v", err)
	}
	if _, err := client.WriteTo([]byte("ack"), from); err != nil {
		t.Fatal(err)
	}
	if n, _, err := transfer.ReadFrom(buf); err != nil || string(buf[:n]) != "ack" {
		t.Errorf("the acknowledgement for a block from %s did not arrive: %v", nodeAddr, err)
	}
}

func TestNetbootNotConfigured(t *testing.T) {
	needRoot(t)
	p := open(t, Config{Exclusive: true})
	if err := p.Netboot("up0"); !errors.Is(err, errs.Invalid) {
		t.Errorf("Netboot() without Config.Netboot = %v, want Invalid", err)
	}
}

// A packet with another slice's source address is dropped, even if the address's owner would be allowed to send it.
func TestAntiSpoofing(t *testing.T) {
	needRoot(t)
	if err := EnableForwarding(); err != nil {
		t.Fatal(err)
	}
	a, b, evil := newTestSlice(t, "fd00:1:1:1::a"), newTestSlice(t, "fd00:1:1:1::b"), newTestSlice(t, "fd00:1:1:1::e")
	serve(t, b.ns.File(), "::", edgePort, "b")
	p := open(t, Config{})
	ab := Edge{Producer: a.addr, Consumer: b.addr}
	add(t, p, a, ab)
	add(t, p, b, ab)
	add(t, p, evil)
	// A slice cannot add an address, because it has no CAP_NET_ADMIN. Assume that it could.
	inNamespace(t, evil.ns.File(), func() {
		l, err := netlink.LinkByName(SliceDevice)
		if err == nil {
			err = netlink.AddrAdd(l, &netlink.Addr{IPNet: host128(a.addr), Flags: 0x02})
		}
		if err != nil {
			t.Error(err)
		}
	})
	before := received(t, b)
	if c, _, err := dial(t, evil.ns.File(), a.addr, "tcp", b.addr, edgePort, blockedTimeout); err == nil {
		c.Close()
		t.Error("a connection from a spoofed address succeeded")
	}
	if got := received(t, b); got != before {
		t.Errorf("%d spoofed packets arrived", got-before)
	}
	expectReachable(t, a.ns.File(), "tcp", b.addr, edgePort, "b")
	if received(t, b) == before { // control: the counter works
		t.Error("no packets counted")
	}
}

// received returns the number of packets received on the slice's link.
func received(t *testing.T, g *testSlice) (n uint64) {
	t.Helper()
	inNamespace(t, g.ns.File(), func() {
		l, err := netlink.LinkByName(SliceDevice)
		if err != nil {
			t.Error(err)
			return
		}
		n = l.Attrs().Statistics.RxPackets
	})
	return n
}

// A connection survives changes to other slices and an agent restart, and is cut when its edge is removed.
func TestConnectionsAndChanges(t *testing.T) {
	needRoot(t)
	if err := EnableForwarding(); err != nil {
		t.Fatal(err)
	}
	a, b := newTestSlice(t, "fd00:1:1:1::a"), newTestSlice(t, "fd00:1:1:1::b")
	serve(t, b.ns.File(), "::", edgePort, "b")
	p := open(t, Config{})
	ab := Edge{Producer: a.addr, Consumer: b.addr}
	add(t, p, a, ab)
	add(t, p, b, ab)
	c, _, err := dial(t, a.ns.File(), netip.Addr{}, "tcp", b.addr, edgePort, successTimeout)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	echo := func(timeout time.Duration) error {
		_ = c.SetDeadline(time.Now().Add(timeout))
		if _, err := c.Write([]byte("ping")); err != nil {
			return err
		}
		_, err := c.Read(make([]byte, 10))
		return err
	}
	other := addr("fd00:1:1:1::f")
	if err := p.Add(Slice{HostIf: HostIf(other), Address: other}); err != nil {
		t.Fatal(err)
	}
	if err := p.Remove(other); err != nil {
		t.Fatal(err)
	}
	if err := echo(successTimeout); err != nil {
		t.Errorf("echo after another slice was added and removed: %v", err)
	}
	// A new agent adopts the table and claims its slices.
	p2, err := Open(Config{})
	if err != nil {
		t.Fatal(err)
	}
	if err := echo(successTimeout); err != nil {
		t.Errorf("echo after the table was adopted: %v", err)
	}
	sa := Slice{HostIf: HostIf(a.addr), Address: a.addr, Edges: []Edge{ab}}
	sb := Slice{HostIf: HostIf(b.addr), Address: b.addr, Edges: []Edge{ab}}
	if err := p2.Sync([]Slice{sa, sb}); err != nil {
		t.Fatal(err)
	}
	if err := echo(successTimeout); err != nil {
		t.Errorf("echo after Sync: %v", err)
	}
	if err := p2.Check(); err != nil {
		t.Error(err)
	}
	// Both slices list the edge. It is closed only when neither slice lists it.
	if err := p2.Sync([]Slice{{HostIf: sa.HostIf, Address: sa.Address}, sb}); err != nil {
		t.Fatal(err)
	}
	if err := echo(successTimeout); err != nil {
		t.Errorf("echo with the edge listed by only one slice: %v", err)
	}
	if err := p2.Remove(b.addr); err != nil {
		t.Fatal(err)
	}
	if err := echo(blockedTimeout); err == nil {
		t.Error("the connection outlived its edge")
	}
	if err := p2.Unload(); err != nil {
		t.Fatal(err)
	}
	if err := p2.Check(); errs.KindOf(err) != errs.Unavailable || err == nil {
		t.Errorf("Check() without a table = %v, want Unavailable", err)
	}
}

func TestBadSlices(t *testing.T) {
	needRoot(t)
	p := open(t, Config{})
	a, b := addr("fd00::a"), addr("fd00::b")
	for name, s := range map[string]Slice{
		"IPv4":                    {HostIf: "rk-1", Address: addr("10.0.0.1")},
		"no address":              {HostIf: "rk-1"},
		"foreign link":            {HostIf: "eth0", Address: a},
		"long link":               {HostIf: "rk-3456789abcdef0", Address: a},
		"edge of other slices":    {HostIf: "rk-1", Address: a, Edges: []Edge{{Producer: b, Consumer: addr("fd00::c")}}},
		"edge to itself":          {HostIf: "rk-1", Address: a, Edges: []Edge{{Producer: a, Consumer: a}}},
		"edge without a consumer": {HostIf: "rk-1", Address: a, Edges: []Edge{{Producer: a}}},
	} {
		if err := p.Add(s); errs.KindOf(err) != errs.Invalid || err == nil {
			t.Errorf("%s: Add() = %v, want Invalid", name, err)
		}
	}
	if err := p.Add(Slice{HostIf: "rk-1", Address: a}); err != nil {
		t.Fatal(err)
	}
	if err := p.Add(Slice{HostIf: "rk-1", Address: b}); errs.KindOf(err) != errs.Conflict || err == nil {
		t.Errorf("Add() of a second address on the same link = %v, want Conflict", err)
	}
}

// After any sequence of changes, the kernel holds exactly the elements of the current slices. Elements left by a
// previous process are found and removed.
func TestKernelFollowsModel(t *testing.T) {
	needRoot(t)
	p := open(t, Config{})
	pool := func(i int) netip.Addr { return addr(fmt.Sprintf("fd00:1:1:1::%x", i+1)) }
	rapid.Check(t, func(r *rapid.T) {
		model := map[netip.Addr]Slice{}
		if err := p.Sync(nil); err != nil {
			r.Fatal(err)
		}
		gen := func(i int) Slice {
			s := Slice{HostIf: HostIf(pool(i)), Address: pool(i)}
			for _, j := range rapid.SliceOfNDistinct(rapid.IntRange(0, 9), 0, 4, rapid.ID[int]).Draw(r, "peers") {
				if j == i {
					continue
				}
				e := Edge{Producer: s.Address, Consumer: pool(j)}
				if rapid.Bool().Draw(r, "in") {
					e.Producer, e.Consumer = e.Consumer, e.Producer
				}
				s.Edges = append(s.Edges, e)
			}
			return s
		}
		r.Repeat(map[string]func(*rapid.T){
			"add": func(*rapid.T) {
				s := gen(rapid.IntRange(0, 9).Draw(r, "slice"))
				if err := p.Add(s); err != nil {
					r.Fatal(err)
				}
				model[s.Address] = s
			},
			"remove": func(*rapid.T) {
				a := pool(rapid.IntRange(0, 9).Draw(r, "slice"))
				if err := p.Remove(a); err != nil {
					r.Fatal(err)
				}
				delete(model, a)
			},
			"restart": func(*rapid.T) {
				q, err := Open(Config{})
				if err != nil {
					r.Fatal(err)
				}
				var all []Slice
				for _, s := range model {
					all = append(all, s)
				}
				if err := q.Sync(all); err != nil {
					r.Fatal(err)
				}
				p = q
			},
			"": func(*rapid.T) {
				edges := map[string]bool{}
				for _, s := range model {
					for _, e := range s.Edges {
						x, y := e.Producer.As16(), e.Consumer.As16()
						edges[string(x[:])+string(y[:])] = true
					}
				}
				loaded, err := p.read()
				if err != nil {
					r.Fatal(err)
				}
				if len(loaded.sources) != len(model) || len(loaded.edges) != len(edges) {
					r.Fatalf("kernel has %d sources, %d edges; model %d, %d", len(loaded.sources), len(loaded.edges), len(model), len(edges))
				}
				for k := range edges {
					if _, ok := loaded.edges[k]; !ok {
						r.Fatalf("edge %x is missing", k)
					}
				}
			},
		})
	})
}

func TestManySlices(t *testing.T) {
	needRoot(t)
	p := open(t, Config{})
	var all []Slice
	for i := range 1000 {
		a := addr(fmt.Sprintf("fd00:1:1:1::1:%x", i))
		s := Slice{HostIf: HostIf(a), Address: a}
		if i > 0 {
			s.Edges = []Edge{{Producer: all[i-1].Address, Consumer: a}}
		}
		all = append(all, s)
	}
	for _, n := range []int{1000, 400, 1000, 0} {
		if err := p.Sync(all[:n]); err != nil {
			t.Fatal(err)
		}
		e, err := p.read()
		if err != nil || len(e.sources) != n || len(e.edges) != max(n-1, 0) {
			t.Fatalf("%d slices: got %d sources and %d edges, %v; want one source per slice and one edge fewer", n, len(e.sources), len(e.edges), err)
		}
	}
}

// flushRuleset flushes nftables, as the firewall service of an ordinary host does.
func flushRuleset(t *testing.T) {
	t.Helper()
	c, err := nftables.New()
	if err != nil {
		t.Fatal(err)
	}
	c.FlushRuleset()
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
}

// The policy can load more edges than fit in one kernel message, and restores them after a flush.
func TestManyEdges(t *testing.T) {
	needRoot(t)
	nodeNamespace(t)
	p := open(t, Config{})
	const n = 100
	var all []Slice
	for i := range n {
		a := addr(fmt.Sprintf("fd00:1:1:1::1:%x", i))
		s := Slice{HostIf: HostIf(a), Address: a}
		for k := range n {
			s.Edges = append(s.Edges, Edge{Producer: a, Consumer: addr(fmt.Sprintf("fd00:1:1:1::2:%x", k))})
		}
		all = append(all, s)
	}
	if err := p.Sync(all); err != nil {
		t.Fatal(err)
	}
	flushRuleset(t)
	if restored, err := p.Restore(); !restored || err != nil {
		t.Fatalf("Restore() after a flush = %v, %v; want true, nil", restored, err)
	}
	if e, err := p.read(); err != nil || len(e.sources) != n || len(e.edges) != n*n {
		t.Errorf("got %d sources and %d edges, %v; want 100 and 10000", len(e.sources), len(e.edges), err)
	}
}

// A table with a different configuration is replaced, not adopted.
func TestOtherRulesAreReplaced(t *testing.T) {
	needRoot(t)
	p := open(t, Config{})
	a := addr("fd00::a")
	if err := p.Add(Slice{HostIf: HostIf(a), Address: a}); err != nil {
		t.Fatal(err)
	}
	q := open(t, Config{Exclusive: true})
	e, err := q.read()
	if err != nil || len(e.sources) != 0 {
		t.Errorf("got %d sources, %v; want 0", len(e.sources), err)
	}
	c, err := nftables.New()
	if err != nil {
		t.Fatal(err)
	}
	tables, err := c.ListTablesOfFamily(nftables.TableFamilyINet)
	if err != nil || len(tables) != 1 {
		t.Errorf("got %d tables, %v; want 1", len(tables), err)
	}
	if err := p.Check(); err == nil {
		t.Error("the old policy did not detect the replacement")
	}
}

// Restore brings back the table after a host's firewall service has flushed it. Check only reports the flush.
func TestRestoreAfterFlush(t *testing.T) {
	needRoot(t)
	nodeNamespace(t)
	p := open(t, Config{})
	a, b := addr("fd00:1:1:1::a"), addr("fd00:1:1:1::b")
	edges := []Edge{{Producer: a, Consumer: b}}
	for _, s := range []Slice{{HostIf: HostIf(a), Address: a, Edges: edges}, {HostIf: HostIf(b), Address: b, Edges: edges}} {
		if err := p.Add(s); err != nil {
			t.Fatal(err)
		}
	}
	before, err := p.read()
	if err != nil || len(before.sources) != 2 || len(before.edges) != 1 {
		t.Fatalf("elements = %+v, %v; want 2 sources and 1 edge", before, err)
	}
	if restored, err := p.Restore(); restored || err != nil {
		t.Errorf("Restore() without a flush = %v, %v; want false, nil", restored, err)
	}
	flushRuleset(t)
	if err := p.Check(); err == nil {
		t.Error("Check did not detect the flush")
	}
	if restored, err := p.Restore(); !restored || err != nil {
		t.Errorf("Restore() after a flush = %v, %v; want true, nil", restored, err)
	}
	if after, err := p.read(); err != nil || fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("restored elements are %v, %v; want %v", after, err, before)
	}
	if err := p.Remove(b); err != nil {
		t.Errorf("Remove after Restore: %v", err)
	}
}
