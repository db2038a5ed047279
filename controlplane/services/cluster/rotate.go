package cluster

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/seal"
)

// RotateSecrets implements ClusterService. Every control node has the new key on its disk before anything is
// sealed with it. finishRotations does the rest.
func (s *server) RotateSecrets(ctx context.Context, req *v1.RotateSecretsRequest) (*v1.RotateSecretsResponse, error) {
	const op = "rotate secrets"
	h := s.h
	v, err := h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	cl, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	if r := cl.Rotation; r.Request == req.GetRequestId() && r.By == service.CallerOf(ctx).String() { // whose answer was lost
		kek, err := s.h.Keys.Key(cl.KEK)
		if err != nil {
			return nil, err
		}
		return &v1.RotateSecretsResponse{RecoveryKey: kek.Recovery(), SealingKey: cl.KEK, FormerSealingKey: r.Old, Began: timestamppb.New(r.Began)}, nil
	}
	if has := v.StateVersion(); has < 2 {
		return nil, errs.E(errs.Conflict, op, "it needs state version 2, and the cluster has %d", has).
			WithHint("some control nodes run an older release or are away, and `runink cluster status` names them: upgrade, start or remove them first")
	}
	if err := cl.MayRotate(); err != nil {
		return nil, err
	}
	kek, err := seal.NewKEK()
	if err != nil {
		return nil, err
	}
	p := identity.KEKRotate{Old: cl.KEK, New: kek.ID(), Request: req.GetRequestId()}
	if err := s.distribute(ctx, v, kek, &p); err != nil {
		return nil, err
	}
	// Without a request id: Barn would remember the refusal of a try that is worth repeating.
	if err := h.Propose(ctx, identity.CmdKEKRotate, p, "", nil); err != nil {
		return nil, err
	}
	return &v1.RotateSecretsResponse{RecoveryKey: kek.Recovery(), SealingKey: p.New, FormerSealingKey: p.Old}, nil
}

// distribute gives every control node the new key, and notes in p who has it.
func (s *server) distribute(ctx context.Context, v barn.View, kek seal.KEK, p *identity.KEKRotate) error {
	nodes, err := identity.Nodes(v)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if !n.Member() {
			continue
		}
		held, err := s.hold(ctx, n.Name, kek)
		if err != nil {
			// Not Unavailable: clients would go on trying.
			return errs.E(errs.Conflict, "rotate secrets", "control node %s did not take the new key: %w", n.Name, err).
				WithHint("start it and try again, or take it out for good: runink node remove %s; nothing was changed", n.Name)
		}
		p.Holders = append(p.Holders, n.Key)
		for _, id := range held {
			if id != p.Old && id != p.New && !slices.Contains(p.Unused, id) {
				p.Unused = append(p.Unused, id)
			}
		}
	}
	return nil
}

// hold has one control node, which may be this one, keep a key.
func (s *server) hold(ctx context.Context, node string, kek seal.KEK) (held []string, err error) {
	if node == s.h.Node {
		return s.keep(kek)
	}
	ctx, cancel := context.WithTimeout(ctx, s.h.Scaled(5*time.Second))
	defer cancel()
	cc, err := s.h.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	resp, err := v1.NewClusterServiceClient(cc).HoldKeys(ctx, &v1.HoldKeysRequest{Keys: [][]byte{kek.Bytes()}})
	return resp.GetHeld(), err
}

// HoldKeys implements ClusterService.
func (s *server) HoldKeys(_ context.Context, req *v1.HoldKeysRequest) (*v1.HoldKeysResponse, error) {
	var keks []seal.KEK
	for _, b := range req.GetKeys() {
		kek, err := seal.KEKFromBytes(b)
		if err != nil {
			return nil, err
		}
		keks = append(keks, kek)
	}
	held, err := s.keep(keks...)
	return &v1.HoldKeysResponse{Held: held}, err
}

// keep keeps keys on this node's disk, and returns the ids of all that are there.
func (s *server) keep(keks ...seal.KEK) (held []string, err error) {
	if err := s.h.Keys.Add(keks...); err != nil {
		return nil, err
	}
	for _, k := range s.h.Keys.Keys() {
		held = append(held, k.ID())
	}
	return held, nil
}

// sealedWith says what of the state a key-encryption key seals, "" if nothing.
func sealedWith(r identity.Reader, kek string) string {
	if what := identity.AuthoritiesSealed(r, kek); what != "" {
		return what
	}
	return secrets.Sealed(r, kek)
}
