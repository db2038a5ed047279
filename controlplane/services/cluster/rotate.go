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
	"github.com/runink/runink/internal/trust/seal"
)

// RotateSecrets implements ClusterService. It writes the new key to every control node's disk before the key is
// first used. finishKeyRotations then reseals the existing secrets in the background.
func (s *server) RotateSecrets(ctx context.Context, req *v1.RotateSecretsRequest) (*v1.RotateSecretsResponse, error) {
	h := s.h
	v, err := h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	cl, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	if r := cl.Rotation; r.Request == req.GetRequestId() && r.By == service.CallerOf(ctx).String() { // a retry after a lost response
		kek, err := s.h.Keys.Key(cl.KEK)
		if err != nil {
			return nil, err
		}
		return &v1.RotateSecretsResponse{RecoveryKey: kek.Recovery(), SealingKey: cl.KEK, FormerSealingKey: r.Old, Began: timestamppb.New(r.Began)}, nil
	}
	if err := cl.CheckCanRotate(); err != nil {
		return nil, err
	}
	kek, err := seal.NewKEK()
	if err != nil {
		return nil, err
	}
	p := identity.KEKRotate{Old: cl.KEK, New: kek.ID(), Request: req.GetRequestId()}
	if err := s.distributeKey(ctx, v, kek, &p); err != nil {
		return nil, err
	}
	// Propose without a request ID. With an ID, Barn would cache a rejection and return it to every retry, even if
	// the retry could succeed.
	if err := h.Propose(ctx, identity.CmdKEKRotate, p, "", nil); err != nil {
		return nil, err
	}
	return &v1.RotateSecretsResponse{RecoveryKey: kek.Recovery(), SealingKey: p.New, FormerSealingKey: p.Old}, nil
}

// distributeKey sends the new key to every control node, and records in p which nodes have it.
func (s *server) distributeKey(ctx context.Context, v barn.View, kek seal.KEK, p *identity.KEKRotate) error {
	nodes, err := identity.Nodes(v)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if !n.Member() {
			continue
		}
		keyIDs, err := s.storeKeyOn(ctx, n.Name, kek)
		if err != nil {
			// Do not return Unavailable, because clients would keep retrying.
			return errs.E(errs.Conflict, "rotate secrets", "control node %s did not accept the new key: %w", n.Name, err).
				WithHint("start the node and try again, or remove it permanently with `runink node remove %s`; nothing was changed", n.Name)
		}
		p.Holders = append(p.Holders, n.Key)
		for _, id := range keyIDs {
			if id != p.Old && id != p.New && !slices.Contains(p.Unused, id) {
				p.Unused = append(p.Unused, id)
			}
		}
	}
	return nil
}

// storeKeyOn stores a key on one control node, which may be this node. It returns the IDs of all keys that the node
// has.
func (s *server) storeKeyOn(ctx context.Context, node string, kek seal.KEK) (keyIDs []string, err error) {
	if node == s.h.Node {
		return s.storeKeys(kek)
	}
	ctx, cancel := context.WithTimeout(ctx, s.h.TimeScale.Apply(5*time.Second))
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
	keyIDs, err := s.storeKeys(keks...)
	return &v1.HoldKeysResponse{Held: keyIDs}, err
}

// storeKeys writes keys to this node's disk, and returns the IDs of all keys stored there.
func (s *server) storeKeys(keks ...seal.KEK) (keyIDs []string, err error) {
	if err := s.h.Keys.Add(keks...); err != nil {
		return nil, err
	}
	for _, k := range s.h.Keys.Keys() {
		keyIDs = append(keyIDs, k.ID())
	}
	return keyIDs, nil
}

// sealedWith returns a description of some part of the state that is still sealed with the key-encryption key kek,
// or "" if nothing is sealed with that key.
func sealedWith(r barn.Reader, kek string) string {
	if description := identity.AuthoritiesSealed(r, kek); description != "" {
		return description
	}
	return secrets.Sealed(r, kek)
}
