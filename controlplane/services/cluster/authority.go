package cluster

import (
	"context"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
)

// offerContext returns the encryption context for the sealed private key in a CA offer.
func offerContext(cluster string) []string { return []string{"authority", cluster, "offer"} }

// GetAuthority implements ClusterService.
func (s *server) GetAuthority(ctx context.Context, _ *v1.GetAuthorityRequest) (*v1.Authority, error) {
	_, cl, err := s.readCluster(ctx)
	if err != nil {
		return nil, err
	}
	return s.authorityMessage(cl)
}

// readCluster returns the cluster record from a linearizable read. It fails with Unavailable if the cluster has not
// been bootstrapped yet.
func (s *server) readCluster(ctx context.Context) (barn.View, identity.Cluster, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return v, identity.Cluster{}, err
	}
	cl, ok, err := identity.ReadCluster(v)
	if err == nil && !ok {
		err = errs.E(errs.Unavailable, "read cluster record", "the cluster is still bootstrapping").WithHint("try again in a moment")
	}
	return v, cl, err
}

func (s *server) authorityMessage(cl identity.Cluster) (*v1.Authority, error) {
	chain, err := pki.ParseChain(cl.Chain)
	if err != nil {
		return nil, err
	}
	out := &v1.Authority{
		Key: pki.CertFingerprint(chain[0]), Since: timestamppb.New(chain[0].NotBefore.Add(pki.Backdate)), Former: cl.TrustedFormerCA(),
	}
	for _, r := range pki.Roots(chain) {
		out.Roots = append(out.Roots, pki.CertFingerprint(r))
	}
	if names := s.awaitingCert.Load(); names != nil && out.Former != "" {
		out.WaitingFor = *names
	}
	return out, nil
}

// OfferAuthority implements ClusterService.
func (s *server) OfferAuthority(ctx context.Context, _ *v1.OfferAuthorityRequest) (*v1.OfferAuthorityResponse, error) {
	v, cl, err := s.readCluster(ctx)
	if err != nil {
		return nil, err
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	out := &v1.OfferAuthorityResponse{Generation: cl.Generation}
	if out.Csr, err = pki.Request(key); err != nil {
		return nil, err
	}
	pem, err := pki.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	kek, err := s.h.Keys.Sealing(v)
	if err != nil {
		return nil, err
	}
	box, err := kek.Seal(pem, offerContext(cl.ID)...)
	if err != nil {
		return nil, err
	}
	if out.SealedKey, err = json.Marshal(box); err != nil {
		return nil, errs.E(errs.Internal, "offer authority", "%w", err)
	}
	return out, nil
}

// RotateAuthority implements ClusterService. The check that the offer is still current is left to the command
// handler, so that a retried request gets its original response.
func (s *server) RotateAuthority(ctx context.Context, req *v1.RotateAuthorityRequest) (*v1.Authority, error) {
	const op = "rotate authority"
	v, cl, err := s.readCluster(ctx)
	if err != nil {
		return nil, err
	}
	kek, err := s.h.Keys.Sealing(v)
	if err != nil {
		return nil, err
	}
	nodeCA, err := s.verifyOffer(cl, req)
	if err != nil {
		return nil, err
	}
	sliceCA, err := pki.NewSliceAuthority(cl.Name, time.Now())
	if err != nil {
		return nil, err
	}
	sealed, err := replica.SealAuthorities(kek, cl.ID, nodeCA, sliceCA)
	if err != nil {
		return nil, err
	}
	currentChain, err := pki.ParseChain(cl.Chain)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	p := identity.AuthorityReplace{
		Generation: req.GetGeneration(), FormerKey: pki.CertFingerprint(currentChain[0]), Key: pki.CertFingerprint(nodeCA.Cert()), KEK: kek.ID(),
		Chain: sealed.Chain, CAKey: sealed.Key, SliceCA: sealed.SliceCA, SliceKey: sealed.SliceKey,
	}
	if err := s.h.Propose(ctx, identity.CmdAuthorityReplace, p, req.GetRequestId(), &cl); err != nil {
		return nil, err
	}
	s.awaitingCert.Store(nil)
	return s.authorityMessage(cl)
}

// verifyOffer returns the CA that the operator signed, after checking that it matches an offer made by this cluster.
func (s *server) verifyOffer(cl identity.Cluster, req *v1.RotateAuthorityRequest) (*pki.Authority, error) {
	const op = "rotate authority"
	chain, err := pki.ParseChain(req.GetChain())
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("chain")
	}
	if now := time.Now(); !chain[0].IsCA || now.Before(chain[0].NotBefore) || now.After(chain[0].NotAfter) {
		return nil, errs.E(errs.Invalid, op, "the certificate is not a currently valid CA (its validity period is %s to %s)", chain[0].NotBefore, chain[0].NotAfter).
			WithField("chain").WithHint("check that the clocks of this machine and the leader agree")
	}
	var box seal.Box
	if err := json.Unmarshal(req.GetSealedKey(), &box); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("sealed_key").WithHint("request a new offer")
	}
	pem, err := s.h.Keys.Open(box, offerContext(cl.ID)...)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("sealed_key").WithHint("request a new offer")
	}
	key, err := pki.DecodeKey(pem)
	if err != nil {
		return nil, err
	}
	currentChain, err := pki.ParseChain(cl.Chain)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if err := pki.CheckIntermediate(chain, pki.Roots(currentChain), &key.PublicKey); err != nil {
		return nil, err
	}
	return &pki.Authority{Key: key, Chain: chain}, nil
}

// finishCARotations completes each rotation of the cluster's CA. It revokes the old CA once all running nodes have
// certificates from the new CA. It deletes the old CA's keys after the last run that uses them has finished.
func (s *server) finishCARotations(ctx context.Context) error {
	defer s.awaitingCert.Store(nil)
	for ctx.Err() == nil {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		c, ok, err := identity.ReadCluster(v)
		if err != nil {
			return err
		}
		if ok && len(c.FormerCAs) > 0 {
			if err := s.retireOldCA(ctx, v, c); err != nil {
				return err
			}
		}
		retry.Sleep(ctx, s.h.TimeScale.Apply(time.Second))
	}
	return nil
}

func (s *server) retireOldCA(ctx context.Context, v barn.View, c identity.Cluster) error {
	if former := c.TrustedFormerCA(); former != "" {
		names, err := s.nodesOnOldCA(ctx, v, c)
		if err != nil {
			return err
		}
		s.awaitingCert.Store(&names)
		if len(names) > 0 {
			return nil
		}
		s.h.Log.Info("revoking the old node CA", "authority", former)
		return s.h.ProposeAs(ctx, "node:"+s.h.Node, identity.CmdAuthorityRevoke, identity.FormerAuthority{Key: former}, "", nil)
	}
	for _, f := range c.FormerCAs {
		if !model.LiveBefore(v, f.Until) {
			return s.h.ProposeAs(ctx, "node:"+s.h.Node, identity.CmdAuthorityForget, identity.FormerAuthority{Key: f.Key}, "", nil)
		}
	}
	return nil
}

// nodesOnOldCA returns the names of the nodes that are up and whose certificates were not issued by the current CA.
// A node that is down renews its certificate when it returns.
func (s *server) nodesOnOldCA(ctx context.Context, v barn.View, c identity.Cluster) ([]string, error) {
	chain, err := pki.ParseChain(c.Chain)
	if err != nil {
		return nil, err
	}
	currentCA := pki.CertFingerprint(chain[0])
	nodes, err := identity.Nodes(v)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, n := range nodes {
		if n.Authority != currentCA && !n.Retired && s.h.IsUp(ctx, s.runs, n) {
			// Retired nodes are skipped, because a retired non-voter never receives the record of a new CA.
			names = append(names, n.Name)
		}
	}
	return names, nil
}
