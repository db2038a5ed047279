package apiserver

import (
	"context"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
)

// alone is how long a replica knows of no leader before it asks whether its own certificate is the reason.
const alone = 3 * time.Second

// comeBack gets a certificate for a control node that was away while the authority was replaced: other replicas
// refuse its present one, so that the record of the new authority cannot reach it.
func (s *server) comeBack(ctx context.Context) {
	led := time.Now()
	for ctx.Err() == nil {
		service.Wait(ctx, s.scaled(time.Second))
		if _, ok := s.host.Peers.LeaderNode(); ok {
			led = time.Now()
		}
		if time.Since(led) < s.scaled(alone) {
			continue
		}
		if err := service.Guard(func() error { return s.askForCertificate(ctx) }); err != nil && ctx.Err() == nil {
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
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return err
	}
	csr, err := pki.Request(s.key)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Name == s.host.Node {
			continue
		}
		resp, err := s.certifiedBy(ctx, n.Name, csr)
		if err != nil {
			s.log.Debug("a control node gives this one no certificate", "node", n.Name, "err", err)
			continue
		}
		revoked := resp.GetRevoked().GetKeys()
		if !slices.Contains(revoked, s.host.Issuer.Authority()) {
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
		if err := pki.VerifyIssued(chain, roots, s.host.Node, &s.key.PublicKey, s.o.CertificateTime()); err != nil {
			return err
		}
		if slices.Contains(revoked, pki.AuthorityOf(chain)) {
			return errs.E(errs.Internal, "take certificate", "node %s issued one from an authority that it calls revoked", n.Name)
		}
		if err := s.o.NodeDir.SaveRevoked(revokedOf(resp.GetRevoked())); err != nil {
			return err
		}
		s.log.Info("this node's authority was revoked while it was away; it has a new certificate", "from", n.Name)
		err = s.host.Issuer.Take(chain)
		s.host.Peers.Close() // These connections have shown the revoked certificate, so the leader refuses what they forward.
		return err
	}
	return nil
}

func (s *server) certifiedBy(ctx context.Context, node string, csr []byte) (*v1.CertifyResponse, error) {
	cc, err := s.host.Peers.Conn(node)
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
