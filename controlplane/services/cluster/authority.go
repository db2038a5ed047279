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
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/seal"
)

// offerContext is that of the sealed key of an offer.
func offerContext(cluster string) []string { return []string{"authority", cluster, "offer"} }

// GetAuthority implements ClusterService.
func (s *server) GetAuthority(ctx context.Context, _ *v1.GetAuthorityRequest) (*v1.Authority, error) {
	_, cl, err := s.founded(ctx)
	if err != nil {
		return nil, err
	}
	return s.authority(cl)
}

// founded returns the cluster's record as the leader has it.
func (s *server) founded(ctx context.Context) (barn.View, identity.Cluster, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return v, identity.Cluster{}, err
	}
	cl, ok, err := identity.ReadCluster(v)
	if err == nil && !ok {
		err = errs.E(errs.Unavailable, "read the cluster's record", "the cluster is being founded").WithHint("try again in a moment")
	}
	return v, cl, err
}

func (s *server) authority(cl identity.Cluster) (*v1.Authority, error) {
	chain, err := pki.ParseChain(cl.Chain)
	if err != nil {
		return nil, err
	}
	out := &v1.Authority{
		Key: pki.CertFingerprint(chain[0]), Since: timestamppb.New(chain[0].NotBefore.Add(pki.Backdate)), Former: cl.Overlap(),
	}
	for _, r := range pki.Roots(chain) {
		out.Roots = append(out.Roots, pki.CertFingerprint(r))
	}
	if names := s.uncertified.Load(); names != nil && out.Former != "" {
		out.WaitingFor = *names
	}
	return out, nil
}

// OfferAuthority implements ClusterService.
func (s *server) OfferAuthority(ctx context.Context, _ *v1.OfferAuthorityRequest) (*v1.OfferAuthorityResponse, error) {
	v, cl, err := s.founded(ctx)
	if err != nil {
		return nil, err
	}
	if has := v.StateVersion(); has < 2 {
		return nil, errs.E(errs.Conflict, "rotate authority", "the cluster has state version %d, and this needs version 2", has).
			WithHint("`runink cluster status` names the control nodes that run an older release: upgrade them first")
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

// RotateAuthority implements ClusterService. Whether the offer still fits is judged by the command, so that a
// repeated request gets its answer.
func (s *server) RotateAuthority(ctx context.Context, req *v1.RotateAuthorityRequest) (*v1.Authority, error) {
	const op = "rotate authority"
	v, cl, err := s.founded(ctx)
	if err != nil {
		return nil, err
	}
	kek, err := s.h.Keys.Sealing(v)
	if err != nil {
		return nil, err
	}
	nodes, err := s.offered(cl, req)
	if err != nil {
		return nil, err
	}
	slices, err := pki.NewSliceAuthority(cl.Name, time.Now())
	if err != nil {
		return nil, err
	}
	sealed, err := replica.SealAuthorities(kek, cl.ID, nodes, slices)
	if err != nil {
		return nil, err
	}
	present, err := pki.ParseChain(cl.Chain)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	p := identity.AuthorityReplace{
		Generation: req.GetGeneration(), Former: pki.CertFingerprint(present[0]), Key: pki.CertFingerprint(nodes.Cert()), KEK: kek.ID(),
		Chain: sealed.Chain, CAKey: sealed.Key, SliceCA: sealed.SliceCA, SliceKey: sealed.SliceKey,
	}
	if err := s.h.Propose(ctx, identity.CmdAuthorityReplace, p, req.GetRequestId(), &cl); err != nil {
		return nil, err
	}
	s.uncertified.Store(nil)
	return s.authority(cl)
}

// offered is the authority that the operator signed for an offer of this cluster.
func (s *server) offered(cl identity.Cluster, req *v1.RotateAuthorityRequest) (*pki.Authority, error) {
	const op = "rotate authority"
	chain, err := pki.ParseChain(req.GetChain())
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("chain")
	}
	if now := time.Now(); !chain[0].IsCA || now.Before(chain[0].NotBefore) || now.After(chain[0].NotAfter) {
		return nil, errs.E(errs.Invalid, op, "it is no authority that is valid now, but from %s to %s", chain[0].NotBefore, chain[0].NotAfter).
			WithField("chain").WithHint("compare the clocks of this machine and of the leader")
	}
	var box seal.Box
	if err := json.Unmarshal(req.GetSealedKey(), &box); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("sealed_key").WithHint("ask for an offer again")
	}
	pem, err := s.h.Keys.Open(box, offerContext(cl.ID)...)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("sealed_key").WithHint("ask for an offer again")
	}
	key, err := pki.DecodeKey(pem)
	if err != nil {
		return nil, err
	}
	present, err := pki.ParseChain(cl.Chain)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if err := pki.CheckIntermediate(chain, pki.Roots(present), &key.PublicKey); err != nil {
		return nil, err
	}
	return &pki.Authority{Key: key, Chain: chain}, nil
}

// keepAuthority ends the rotation of the cluster's authority: it revokes the former one when the nodes that are up
// have certificates from the present one, and deletes its keys when the last run is over that uses them.
func (s *server) keepAuthority(ctx context.Context) error {
	defer s.uncertified.Store(nil)
	for ctx.Err() == nil {
		v, err := s.h.Barn.View(ctx, barn.Stale)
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
		service.Wait(ctx, s.h.Scaled(time.Second))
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
		s.h.Log.Info("revoking the former authority of nodes", "authority", former)
		return s.h.ProposeAs(ctx, "node:"+s.h.Node, identity.CmdAuthorityRevoke, identity.FormerAuthority{Key: former}, "", nil)
	}
	for _, f := range c.Former {
		if !model.LiveBefore(v, f.Until) {
			return s.h.ProposeAs(ctx, "node:"+s.h.Node, identity.CmdAuthorityForget, identity.FormerAuthority{Key: f.Key}, "", nil)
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
		if n.Authority != present && !n.Retired && s.h.IsUp(ctx, s.runs, n) { // one without a vote gets no record of a new authority
			names = append(names, n.Name)
		}
	}
	return names, nil
}
