//go:build vm

package netpol

import (
	"errors"
	"net/netip"
	"os"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
)

func TestVMDefaultDeny(t *testing.T)                 { TestDefaultDeny(t) }
func TestVMExclusiveClosesTheNode(t *testing.T)      { TestExclusiveClosesTheNode(t) }
func TestVMNetbootIsOpenOnOneInterface(t *testing.T) { TestNetbootIsOpenOnOneInterface(t) }
func TestVMAntiSpoofing(t *testing.T)                { TestAntiSpoofing(t) }
func TestVMConnectionsAndChanges(t *testing.T)       { TestConnectionsAndChanges(t) }
func TestVMNamespaceLifecycle(t *testing.T)          { TestNamespaceLifecycle(t) }
func TestVMManySlices(t *testing.T)                  { TestManySlices(t) }

var cluster = netip.MustParsePrefix("fd00:1:1::/48")

// testNode is a node in its own namespace, with one slice.
type testNode struct {
	ns     *os.File
	key    Key
	prefix netip.Prefix
	slice  *Namespace
	addr   netip.Addr
	wg     *WireGuard
	policy *Policy
}

func newTestNode(t *testing.T, ns *os.File, prefix string) *testNode {
	t.Helper()
	s := &testNode{ns: ns, prefix: netip.MustParsePrefix(prefix)}
	s.addr = s.prefix.Addr().Next()
	var err error
	if s.key, err = NewKey(); err != nil {
		t.Fatal(err)
	}
	inNamespace(t, ns, func() {
		s.wg, err = OpenWireGuard(WireGuardConfig{PrivateKey: s.key, Port: 7462, Node: s.prefix, Cluster: cluster})
		if err != nil {
			t.Error(err)
			return
		}
		if err = EnableForwarding(); err != nil {
			t.Error(err)
			return
		}
		s.slice, err = NewNamespace(Link{HostIf: HostIf(s.addr), Address: s.addr, Gateway: s.prefix.Addr()})
		if err != nil {
			t.Error(err)
			return
		}
		if s.policy, err = Open(Config{}); err != nil {
			t.Error(err)
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	t.Cleanup(func() {
		inNamespace(t, ns, func() {
			_ = s.slice.Close()
			_ = s.policy.Unload()
			if err := s.wg.Delete(); err != nil {
				t.Error(err)
			}
		})
	})
	return s
}

func (s *testNode) do(t *testing.T, f func() error) {
	t.Helper()
	inNamespace(t, s.ns, func() {
		if err := f(); err != nil {
			t.Error(err)
		}
	})
}

// Two nodes with one slice each are connected by an edge through WireGuard.
func TestVMOverlay(t *testing.T) {
	needRoot(t)
	second := uplink(t) // 2001:db8::1 and ::2
	a := newTestNode(t, nodeNamespace(t), "fd00:1:1:1::/64")
	b := newTestNode(t, second, "fd00:1:1:2::/64")
	serve(t, b.slice.File(), "::", edgePort, "b")
	serve(t, b.slice.File(), "::", 9000, "b9000")
	edge := Edge{Producer: a.addr, Consumer: b.addr}
	for _, s := range []*testNode{a, b} {
		s.do(t, func() error {
			return s.policy.Add(Slice{HostIf: HostIf(s.addr), Address: s.addr, Edges: []Edge{edge}})
		})
	}
	expectBlocked(t, a.slice.File(), "tcp", b.addr, edgePort) // no peers yet
	peerB := Peer{PublicKey: b.key.Public(), Endpoint: netip.MustParseAddrPort("[2001:db8::2]:7462"), Allowed: b.prefix}
	peerA := Peer{PublicKey: a.key.Public(), Endpoint: netip.MustParseAddrPort("[2001:db8::1]:7462"), Allowed: a.prefix}
	a.do(t, func() error { return a.wg.SetPeers([]Peer{peerB}) })
	b.do(t, func() error { return b.wg.SetPeers([]Peer{peerA}) })
	expectReachable(t, a.slice.File(), "tcp", b.addr, edgePort, "b")
	expectBlocked(t, a.slice.File(), "tcp", b.addr, 9000)
	expectBlocked(t, b.slice.File(), "tcp", a.addr, edgePort)

	// Setting the same peers again must not interrupt the session.
	before := lastHandshake(t, a)
	a.do(t, func() error { return a.wg.SetPeers([]Peer{peerB}) })
	if after := lastHandshake(t, a); after != before || before == 0 {
		t.Errorf("the last handshake changed from %d to %d", before, after)
	}
	expectReachable(t, a.slice.File(), "tcp", b.addr, edgePort, "b")

	// Allowed IPs prevent spoofing: if a is assigned a different prefix, b drops its packets.
	moved := peerA
	moved.Allowed = netip.MustParsePrefix("fd00:1:1:3::/64")
	b.do(t, func() error { return b.wg.SetPeers([]Peer{moved}) })
	expectBlocked(t, a.slice.File(), "tcp", b.addr, edgePort)
	b.do(t, func() error { return b.wg.SetPeers([]Peer{peerA}) })
	expectReachable(t, a.slice.File(), "tcp", b.addr, edgePort, "b")

	// The policy also applies to traffic from the tunnel.
	b.do(t, func() error { return b.policy.Sync([]Slice{{HostIf: HostIf(b.addr), Address: b.addr}}) })
	expectBlocked(t, a.slice.File(), "tcp", b.addr, edgePort)

	// A new process adopts the device. A removed peer's prefix is unreachable, and is not routed elsewhere.
	inNamespace(t, a.ns, func() {
		w, err := OpenWireGuard(a.wg.cfg)
		if err != nil {
			t.Error(err)
			return
		}
		if err := w.SetPeers(nil); err != nil {
			t.Error(err)
		}
		routes, err := netlink.RouteGet(b.addr.AsSlice())
		if err == nil {
			t.Errorf("route to a removed peer: %v", routes)
		}
		if err := w.Close(); err != nil {
			t.Error(err)
		}
	})
}

func lastHandshake(t *testing.T, s *testNode) (unixNano int64) {
	t.Helper()
	s.do(t, func() error {
		c, err := wgctrl.New()
		if err != nil {
			return err
		}
		defer c.Close()
		d, err := c.Device(WireGuardDevice)
		if err == nil && len(d.Peers) == 1 {
			unixNano = d.Peers[0].LastHandshakeTime.UnixNano()
		}
		return err
	})
	return unixNano
}

// Delete removes the device and its routes.
func (w *WireGuard) Delete() error {
	err := netlink.LinkDel(w.link)
	for _, p := range []netip.Prefix{w.cfg.Cluster, w.cfg.Node} {
		r := &netlink.Route{Dst: ipnet(p), Type: unix.RTN_UNREACHABLE, LinkIndex: loIndex}
		if e := netlink.RouteDel(r); e != nil && !errors.Is(e, unix.ESRCH) {
			err = errors.Join(err, e)
		}
	}
	return errors.Join(err, w.ctl.Close())
}
