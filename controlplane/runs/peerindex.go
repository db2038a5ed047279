package runs

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
)

// peerIndex holds the admitted nodes as peers. A change costs the same for any number of nodes. The zero value is
// empty until catchUp is called. It is not safe for concurrent use, and the peers that it returns are immutable.
type peerIndex struct {
	watcher *barn.Watcher

	byName      map[string]*apiv1.Peer
	byPrefix    map[netip.Prefix]*apiv1.Peer
	byAddress   map[netip.Addr]map[string]bool // node names; hosts often share the address of a local bridge
	submitHosts map[string]*apiv1.Peer
	networks    map[string]int // number of node addresses in each network
	sorted      []*apiv1.Peer  // nil if it must be rebuilt

	changes peerChanges
}

// peerChanges describes how a peerIndex has changed.
type peerChanges struct {
	prefixes map[netip.Prefix]bool // of the nodes that were added, changed or removed
	shared   bool                  // a submit host or the set of networks changed, which affects every list
}

// catchUp applies the changes that Barn has recorded since the last call.
func (x *peerIndex) catchUp(ctx context.Context, m *Manager) error {
	for x.watcher != nil {
		events, _, err := x.watcher.Poll()
		if errors.Is(err, barn.ErrCompacted) {
			break
		}
		if err != nil || len(events) == 0 {
			return err
		}
		if err := x.apply(ctx, m, events); err != nil {
			x.watcher = nil // the events are consumed, so the next call must reload
			return err
		}
	}
	return x.reload(ctx, m)
}

func (x *peerIndex) apply(ctx context.Context, m *Manager, events []barn.Event) error {
	v, err := m.localView(ctx)
	if err != nil {
		return err
	}
	for _, e := range events {
		name := e.Key[strings.LastIndexByte(e.Key, '/')+1:]
		member, admitted, err := m.cfg.Directory.Node(v, name)
		var p *apiv1.Peer
		if err == nil && admitted {
			p, err = m.peerOf(v, member)
		}
		if err != nil {
			return err
		}
		x.set(name, p)
	}
	return nil
}

func (x *peerIndex) reload(ctx context.Context, m *Manager) error {
	v, err := m.localView(ctx)
	if err != nil {
		return err
	}
	members, err := m.cfg.Directory.Nodes(v)
	if err != nil {
		return err
	}
	removed := maps.Clone(x.byName)
	for _, member := range members {
		p, err := m.peerOf(v, member)
		if err != nil {
			return err
		}
		x.set(member.Name, p)
		delete(removed, member.Name)
	}
	for name := range removed {
		x.set(name, nil)
	}
	x.watcher, err = m.cfg.Barn.Watch(ctx, "/node", v.Cursor()) // both the admission records and the states
	return err
}

// peerOf prefers the addresses and key that a node reported in its session, which are newer than those recorded at
// admission.
func (m *Manager) peerOf(v barn.View, member model.Member) (*apiv1.Peer, error) {
	ns, _, err := m.tables.Node(v, member.Name)
	p := &apiv1.Peer{Node: member.Name, WireguardKey: member.WireGuard, Addresses: member.Addresses, Prefix: member.Prefix.String(), SubmitHost: ns.IsSubmitHost()}
	if len(ns.Addresses) > 0 {
		p.Addresses = ns.Addresses
	}
	if len(ns.WireGuard) > 0 {
		p.WireguardKey = ns.WireGuard
	}
	return p, err
}

// set replaces a node's entry, or removes the entry if p is nil.
func (x *peerIndex) set(name string, p *apiv1.Peer) {
	old := x.byName[name]
	if proto.Equal(old, p) {
		return
	}
	if x.byName == nil {
		x.byName, x.submitHosts, x.networks = map[string]*apiv1.Peer{}, map[string]*apiv1.Peer{}, map[string]int{}
		x.byPrefix, x.byAddress = map[netip.Prefix]*apiv1.Peer{}, map[netip.Addr]map[string]bool{}
	}
	mapsx.Init(&x.changes.prefixes)
	x.sorted = nil
	x.changes.shared = x.changes.shared || old.GetSubmitHost() || p.GetSubmitHost()
	if old != nil {
		x.remove(old)
	}
	if p != nil {
		x.add(p)
	}
}

func (x *peerIndex) add(p *apiv1.Peer) {
	x.byName[p.Node] = p
	if p.SubmitHost {
		x.submitHosts[p.Node] = p
	}
	if prefix, err := netip.ParsePrefix(p.Prefix); err == nil {
		x.byPrefix[prefix], x.changes.prefixes[prefix] = p, true
		x.countNetwork(prefix.Addr(), 1)
	}
	for _, a := range nodecfg.ParseAddresses(p.Addresses) {
		mapsx.Inner(x.byAddress, a)[p.Node] = true
		x.countNetwork(a, 1)
	}
}

func (x *peerIndex) remove(p *apiv1.Peer) {
	delete(x.byName, p.Node)
	delete(x.submitHosts, p.Node)
	if prefix, err := netip.ParsePrefix(p.Prefix); err == nil {
		delete(x.byPrefix, prefix)
		x.changes.prefixes[prefix] = true
		x.countNetwork(prefix.Addr(), -1)
	}
	for _, a := range nodecfg.ParseAddresses(p.Addresses) {
		delete(x.byAddress[a], p.Node)
		if len(x.byAddress[a]) == 0 {
			delete(x.byAddress, a)
		}
		x.countNetwork(a, -1)
	}
}

// countNetwork counts an address in its /16 or /48. The networks are wide, so that a site has only a few.
func (x *peerIndex) countNetwork(a netip.Addr, delta int) {
	bits := 48
	if a.Is4() {
		bits = 16
	}
	network := netip.PrefixFrom(a, bits).Masked().String()
	x.changes.shared = x.changes.shared || x.networks[network] == 0
	x.networks[network] += delta
	if x.networks[network] == 0 {
		delete(x.networks, network)
	}
}

// all returns the peers sorted by name. The caller must not modify the result.
func (x *peerIndex) all() []*apiv1.Peer {
	if x.sorted == nil {
		x.sorted = sortedPeers(x.byName)
	}
	return x.sorted
}

func sortedPeers(byName map[string]*apiv1.Peer) []*apiv1.Peer {
	return slices.SortedFunc(maps.Values(byName), func(a, b *apiv1.Peer) int { return strings.Compare(a.Node, b.Node) })
}

// owner returns the node that has the address, or whose prefix contains it. It returns nil if there is no such node.
func (x *peerIndex) owner(a netip.Addr) *apiv1.Peer {
	if names := x.byAddress[a]; len(names) > 0 {
		return x.byName[slices.Min(slices.Collect(maps.Keys(names)))]
	}
	return x.byPrefix[nodePrefixOf(a)]
}

// nodePrefixOf returns the prefix of the node on which a slice with this address runs.
func nodePrefixOf(slice netip.Addr) netip.Prefix { return netip.PrefixFrom(slice, 64).Masked() }
