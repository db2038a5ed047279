package agent

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/netpol"
)

// NodeNetwork implements Network for a real node, using the nftables policy and the WireGuard device.
type NodeNetwork struct {
	policy    *netpol.Policy
	wg        *netpol.WireGuard // nil if the kernel has no WireGuard; no edge can then leave this node
	publicKey netpol.Key
	nodeName  string
	exclusive bool
	netboot   netip.Addr // address of this node's netboot service; the zero value if it has none

	mu         sync.Mutex // serializes access to wg, and guards the fields below
	flushedAt  time.Time  // when the policy was last found missing; zero if never
	peers      []netpol.Peer
	peersSetAt time.Time
}

// NetworkConfig configures OpenNetwork.
type NetworkConfig struct {
	Node      string // this node's name, used to exclude it from the peers
	Key       []byte // WireGuard private key, 32 bytes
	Prefix    netip.Prefix
	Cluster   netip.Prefix
	Exclusive bool // the policy is the node's entire firewall, as on the appliance
	// Netboot is the address of this node's netboot service, or the zero value if it has none. It is used only if
	// Exclusive is set.
	Netboot netip.Addr
	// Unenforced lets the node run even if the kernel has no WireGuard. The node then rejects slices that have an
	// edge to another node, so no data leaves it unencrypted.
	Unenforced bool
}

// OpenNetwork loads the policy, brings up the WireGuard device and enables forwarding for the node's slices. It
// adopts any state that a previous agent left behind. It returns Unavailable if the kernel has no WireGuard and
// Unenforced is not set.
func OpenNetwork(cfg NetworkConfig) (*NodeNetwork, error) {
	if len(cfg.Key) != len(netpol.Key{}) {
		return nil, errs.E(errs.Invalid, "open network", "invalid WireGuard key length %d", len(cfg.Key))
	}
	key := netpol.Key(cfg.Key)
	wg, err := netpol.OpenWireGuard(netpol.WireGuardConfig{
		PrivateKey: key, Port: nodecfg.PortWireGuard, Node: cfg.Prefix, Cluster: cfg.Cluster,
	})
	switch {
	case errors.Is(err, netpol.ErrNoWireGuard) && cfg.Unenforced:
		wg = nil
	case errors.Is(err, netpol.ErrNoWireGuard):
		return nil, errs.E(errs.Unavailable, "open network", "%w", err).
			WithHint("load the wireguard module, or start the agent with --unenforced; connected slices can then run here only if all of them do")
	case err != nil:
		return nil, err
	}
	policy, err := netpol.Open(netpol.Config{Exclusive: cfg.Exclusive, Netboot: cfg.Netboot.IsValid()})
	if err == nil {
		err = netpol.EnableForwarding()
	}
	if err != nil {
		if wg != nil {
			err = errors.Join(err, wg.Close())
		}
		return nil, err
	}
	return &NodeNetwork{policy: policy, wg: wg, publicKey: key.Public(), nodeName: cfg.Node, exclusive: cfg.Exclusive, netboot: cfg.Netboot}, nil
}

// Adopt syncs the policy with the slices that a previous agent left behind, and removes the entries of all other
// slices.
func (n *NodeNetwork) Adopt(adopted []netpol.Slice) error { return n.policy.Sync(adopted) }

// AddSlice allows a slice's traffic in the policy. Call it before launching the slice.
func (n *NodeNetwork) AddSlice(s netpol.Slice) error {
	if n.wg == nil {
		return errs.E(errs.Unavailable, "open policy", "the slice has an edge to another node, but the kernel of node %s has no WireGuard", n.nodeName).
			WithHint("place the slice on the same node as the slices it connects to, or load the wireguard module and restart the agent")
	}
	return n.policy.Add(s)
}

// NotEnforced lists the network guarantees that this node does not enforce.
func (n *NodeNetwork) NotEnforced() []string {
	var out []string
	if n.wg == nil {
		out = append(out, nodecfg.NoWireGuardPrefix+"the kernel has no WireGuard, so connected slices can run here only if all of them do")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.flushedAt.IsZero() {
		out = append(out, "default deny between slices: something on this host flushed nftables at "+n.flushedAt.UTC().Format(time.RFC3339)+"; the policy has been reloaded")
	}
	return out
}

// RemoveSlice removes a slice from the policy. An unknown address is not an error.
func (n *NodeNetwork) RemoveSlice(addr netip.Addr) error { return n.policy.Remove(addr) }

// OpenPorts implements job.Config.OpenPorts.
func (n *NodeNetwork) OpenPorts(open bool) error { return n.policy.OpenPorts(open) }

// OpenDaemonPorts implements job.Config.OpenDaemonPorts.
func (n *NodeNetwork) OpenDaemonPorts(ports []uint16) error { return n.policy.OpenDaemonPorts(ports) }

// PublicKey returns the WireGuard device's public key.
func (n *NodeNetwork) PublicKey() []byte { return n.publicKey[:] }

// Check verifies that the policy is still loaded as this agent left it. On an ordinary host the firewall is shared
// and reloads are routine, so Check restores a missing policy and NotEnforced reports the incident. On an appliance
// nothing else may change the firewall, so a missing policy is an error.
//
// Check also opens the netboot ports on whichever interface currently has the netboot address. That address may
// appear after the agent starts, or move to another interface.
func (n *NodeNetwork) Check() error {
	if n.exclusive {
		err := n.policy.Check()
		if err == nil && n.netboot.IsValid() {
			device := "" // stays empty if no interface currently has the address
			if nic, lookupErr := netboot.InterfaceOf(n.netboot); lookupErr == nil {
				device = nic.Name
			}
			err = n.policy.Netboot(device)
		}
		return err
	}
	restored, err := n.policy.Restore()
	if restored {
		n.mu.Lock()
		n.flushedAt = time.Now()
		n.mu.Unlock()
	}
	return err
}

// SetPeers replaces the WireGuard device's peers. A peer without a usable address has to initiate the connection.
func (n *NodeNetwork) SetPeers(peers []*apiv1.Peer) error {
	if n.wg == nil {
		return nil // AddSlice rejects any slice that would need a peer
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []netpol.Peer
	for _, p := range peers {
		if p.Node == n.nodeName {
			continue
		}
		prefix, err := netip.ParsePrefix(p.Prefix)
		if err != nil || len(p.WireguardKey) != len(netpol.Key{}) {
			return errs.E(errs.Internal, "set peers", "node %s has an invalid prefix (%q) or key length (%d)", p.Node, p.Prefix, len(p.WireguardKey))
		}
		peer := netpol.Peer{PublicKey: netpol.Key(p.WireguardKey), Allowed: prefix}
		for _, a := range p.Addresses {
			if h, _, err := net.SplitHostPort(a); err == nil {
				a = h
			}
			if addr, err := netip.ParseAddr(a); err == nil {
				peer.Endpoint = netip.AddrPortFrom(addr, nodecfg.PortWireGuard)
				break
			}
		}
		out = append(out, peer)
	}
	// The list arrives with every change to the node's assignments. Reapply an unchanged list at most once a second,
	// to undo external changes.
	if slices.Equal(out, n.peers) && time.Since(n.peersSetAt) < time.Second {
		return nil
	}
	n.peersSetAt = time.Time{}
	if err := n.wg.SetPeers(out); err != nil {
		return err
	}
	n.peers, n.peersSetAt = out, time.Now()
	return nil
}

// firstAddress returns the address that peers use, or "" if there is none.
func firstAddress(addresses []string) string {
	if len(addresses) == 0 {
		return ""
	}
	return addresses[0]
}
