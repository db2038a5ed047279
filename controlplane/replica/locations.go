package replica

import (
	"context"
	"crypto/tls"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/trust/pki"
)

// locations holds the addresses that control nodes have announced. A new address cannot be recorded in Barn until the
// replicas reach each other, for which they need that address. It is safe for concurrent use.
type locations struct {
	mu     sync.Mutex
	byNode map[string]announcement
}

// announcement overrides a node's record until the addresses in that record change.
type announcement struct {
	location *v1.ControlLocation
	recorded []string
}

// Learn notes where a control node says it is.
func (p *Peers) Learn(ctx context.Context, l *v1.ControlLocation) error {
	v, err := p.barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	n, ok, err := identity.ReadNode(v, l.GetNode())
	if err != nil || !ok || len(l.Addresses) == 0 {
		return err
	}
	p.locations.mu.Lock()
	defer p.locations.mu.Unlock()
	mapsx.Set(&p.locations.byNode, n.Name, announcement{l, RaftAddresses(n)})
	return nil
}

func (ls *locations) apply(n identity.Node) identity.Node {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	a, ok := ls.byNode[n.Name]
	if !ok || !slices.Equal(a.recorded, RaftAddresses(n)) {
		delete(ls.byNode, n.Name)
		return n
	}
	n.Addresses, n.APIPort, n.RaftPort = a.location.Addresses, uint16(a.location.ApiPort), uint16(a.location.RaftPort)
	return n
}

// RaftAddress implements barn.Transport.Address. p is nil while Barn is opening.
func (p *Peers) RaftAddress(id string) (string, error) {
	const op = "resolve replica"
	if p == nil {
		return "", errs.E(errs.Unavailable, op, "Barn is not open yet")
	}
	if n, ok := p.ByRaftID(id); ok && len(n.Addresses) > 0 {
		return RaftAddresses(n)[0], nil
	}
	for _, m := range p.barn.Members() { // The node was removed, or this replica is behind.
		if m.ID == id {
			return m.Addr, nil
		}
	}
	return "", errs.E(errs.NotFound, op, "no node has Raft ID %q", id)
}

// VerifyReplica implements barn.Transport.VerifyReplica.
func (p *Peers) VerifyReplica(id string, c tls.ConnectionState) error {
	peer, err := pki.Recheck(c.PeerCertificates, time.Time{})
	if err != nil {
		return err
	}
	n, known := p.ByRaftID(id)
	if !strings.HasPrefix(id, peer.Name+"-") || known && n.Key != pki.CertFingerprint(c.PeerCertificates[0]) {
		return errs.E(errs.Unauthenticated, "verify replica", "another machine, %s, responded at the address of %s", peer, id)
	}
	return nil
}
