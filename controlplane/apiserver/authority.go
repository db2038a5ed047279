package apiserver

import (
	"context"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
)

// keepAuthority ends the rotation of the cluster's authority: it revokes the former one when the nodes that are up
// have certificates from the present one, and deletes its keys when the last run is over that uses them.
func (s *server) keepAuthority(ctx context.Context) error {
	defer s.uncertified.Store(nil)
	for ctx.Err() == nil {
		v, err := s.host.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		c, ok, err := identity.ReadCluster(v)
		if err != nil {
			return err
		}
		if ok && len(c.Former) > 0 && v.StateVersion() >= 2 {
			if err := s.endFormer(ctx, v, c); err != nil {
				return err
			}
		}
		wait(ctx, s.scaled(time.Second))
	}
	return nil
}

func (s *server) endFormer(ctx context.Context, v barn.View, c identity.Cluster) error {
	if former := c.Overlap(); former != "" {
		names, err := s.withoutCertificate(ctx, v, c)
		if err != nil {
			return err
		}
		s.uncertified.Store(&names)
		if len(names) > 0 {
			return nil
		}
		s.log.Info("revoking the former authority of nodes", "authority", former)
		return s.host.ProposeAs(ctx, "node:"+s.host.Node, identity.CmdAuthorityRevoke, identity.FormerAuthority{Key: former}, "", nil)
	}
	for _, f := range c.Former {
		if !model.LiveBefore(v, f.Until) {
			return s.host.ProposeAs(ctx, "node:"+s.host.Node, identity.CmdAuthorityForget, identity.FormerAuthority{Key: f.Key}, "", nil)
		}
	}
	return nil
}

// withoutCertificate names the nodes that are up and whose certificates do not come from the present authority. A
// node that is away renews its certificate when it comes back.
func (s *server) withoutCertificate(ctx context.Context, v barn.View, c identity.Cluster) ([]string, error) {
	chain, err := pki.ParseChain(c.Chain)
	if err != nil {
		return nil, err
	}
	present := pki.CertFingerprint(chain[0])
	nodes, err := identity.Nodes(v)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, n := range nodes {
		if n.Authority != present && !n.Retired && s.isUp(ctx, n) { // one without a vote gets no record of a new authority
			names = append(names, n.Name)
		}
	}
	return names, nil
}

func (s *server) isUp(ctx context.Context, n identity.Node) bool {
	if n.Name == s.host.Node {
		return true
	}
	if !n.Control() {
		return s.nodes != nil && s.nodes.Alive(n.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, s.scaled(5*time.Second))
	defer cancel()
	cc, err := s.host.peers.conn(n.Name)
	if err != nil {
		return false
	}
	_, err = v1.NewClusterServiceClient(cc).Status(ctx, &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	return err == nil
}

// alone is how long a replica knows of no leader before it asks whether its own certificate is the reason.
const alone = 3 * time.Second

// comeBack gets a certificate for a control node that was away while the authority was replaced: other replicas
// refuse its present one, so that the record of the new authority cannot reach it.
func (s *server) comeBack(ctx context.Context) {
	led := time.Now()
	for ctx.Err() == nil {
		wait(ctx, s.scaled(time.Second))
		if _, ok := s.host.peers.leaderNode(); ok {
			led = time.Now()
		}
		if time.Since(led) < s.scaled(alone) {
			continue
		}
		if err := guard(func() error { return s.askForCertificate(ctx) }); err != nil && ctx.Err() == nil {
			s.log.Warn("no control node gave this one a certificate", "err", err)
		}
		led = time.Now()
	}
}

// askForCertificate asks each of the other control nodes whether this node's authority was revoked, and takes a
// certificate from one that says so.
func (s *server) askForCertificate(ctx context.Context) error {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	nodes, err := identity.Nodes(v)
	if err != nil {
		return err
	}
	csr, err := pki.Request(s.host.issuer.key)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if !n.Control() || n.Name == s.host.Node {
			continue
		}
		resp, err := s.certifiedBy(ctx, n.Name, csr)
		if err != nil {
			s.log.Debug("a control node gives this one no certificate", "node", n.Name, "err", err)
			continue
		}
		revoked := resp.GetRevoked().GetKeys()
		if !slices.Contains(revoked, s.host.issuer.authority()) {
			continue
		}
		chain, err := pki.ParseChain(resp.GetChain())
		if err != nil {
			return err
		}
		roots, err := s.o.NodeDir.Roots()
		if err != nil {
			return err
		}
		if err := pki.VerifyIssued(chain, roots, s.host.Node, &s.host.issuer.key.PublicKey, s.o.CertificateTime()); err != nil {
			return err
		}
		if slices.Contains(revoked, pki.AuthorityOf(chain)) {
			return errs.E(errs.Internal, "take certificate", "node %s issued one from an authority that it calls revoked", n.Name)
		}
		if err := s.o.NodeDir.SaveRevoked(revokedOf(resp.GetRevoked())); err != nil {
			return err
		}
		s.log.Info("this node's authority was revoked while it was away; it has a new certificate", "from", n.Name)
		return s.host.issuer.take(chain)
	}
	return nil
}

func (s *server) certifiedBy(ctx context.Context, node string, csr []byte) (*v1.CertifyResponse, error) {
	cc, err := s.host.peers.conn(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.scaled(5*time.Second))
	defer cancel()
	return v1.NewJoinServiceClient(cc).Certify(ctx, &v1.CertifyRequest{Csr: csr})
}

func revokedOf(m *v1.RevokedAuthorities) pki.Revoked {
	return pki.Revoked{Generation: m.GetGeneration(), Keys: m.GetKeys()}
}

// revoked is what a node is told with each certificate.
func (s *server) revoked() (*v1.RevokedAuthorities, error) {
	r, err := s.o.NodeDir.Revoked()
	return &v1.RevokedAuthorities{Generation: r.Generation, Keys: r.Keys}, err
}
