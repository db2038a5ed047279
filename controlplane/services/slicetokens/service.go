// Package slicetokens makes the cluster an OpenID issuer for its own slices. External services verify the tokens
// using the discovery document at the cluster's external address, so a pipeline needs no stored secret to access
// them.
//
// A token is issued only to the node on which the slice's current attempt is placed, and only for an audience that
// the plan declares. The private keys are sealed in Barn and never leave the control nodes.
package slicetokens

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Service defines SliceTokenService.
func Service() service.Definition {
	// Every replica serves the discovery document and the key set, so tokens can be verified even when there is no
	// leader.
	public := service.Rule{Allow: service.AllRoles(), Route: service.ToAny}
	return service.Definition{
		Desc: &v1.SliceTokenService_ServiceDesc,
		REST: v1.RegisterSliceTokenServiceHandler,
		Rules: map[string]service.Rule{
			v1.SliceTokenService_Issue_FullMethodName:     {Allow: service.NodeRoles()},
			v1.SliceTokenService_Discover_FullMethodName:  public,
			v1.SliceTokenService_GetKeySet_FullMethodName: public,
			v1.SliceTokenService_Rotate_FullMethodName:    {Allow: service.AtLeast(service.Operator)},
		},
		New:      func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Commands: func(reg *barn.Registry) { reg.Handle(cmdIssue, 1, barn.JSONHandler(recordIssue)) },
		// A restore must not bring back a key that was revoked after the backup.
		Restoring: func(backup *barn.Tx, current barn.View) { secrets.KeepClusterSecrets(backup, current, keysPath) },
	}
}

type server struct {
	v1.UnimplementedSliceTokenServiceServer
	h *service.Host

	updateMu sync.Mutex // serializes changes to the keys

	mu       sync.Mutex
	revision uint64 // revision of the secret that the cached keys were read from
	cached   keySet
}

// issuer returns a view of the state and the issuer URL, which is the cluster's external address.
func (s *server) issuer(ctx context.Context, c v1.Consistency) (barn.View, string, error) {
	v, err := s.h.View(ctx, c)
	if err != nil {
		return v, "", err
	}
	address, err := identity.ExternalURL(v)
	if err == nil && address == "" {
		err = errs.E(errs.NotFound, "", "the cluster cannot issue tokens because it has no external address").
			WithHint("ask an operator to set one with `runink cluster address`")
	}
	return v, address, err
}

// Discover implements SliceTokenService.
func (s *server) Discover(ctx context.Context, _ *v1.DiscoverRequest) (*v1.DiscoveryDocument, error) {
	_, issuer, err := s.issuer(ctx, v1.Consistency_CONSISTENCY_STALE)
	if err != nil {
		return nil, err
	}
	return &v1.DiscoveryDocument{
		Issuer: issuer, JwksUri: issuer + "/.well-known/jwks.json",
		ResponseTypesSupported: []string{"id_token"}, SubjectTypesSupported: []string{"public"},
		IdTokenSigningAlgValuesSupported: []string{string(algorithm)},
		ClaimsSupported:                  []string{"iss", "sub", "aud", "exp", "nbf", "iat", "jti", "herd", "pipeline", "step", "run", "bundle", "submitted_by"},
	}, nil
}

// GetKeySet implements SliceTokenService.
func (s *server) GetKeySet(ctx context.Context, _ *v1.GetKeySetRequest) (*v1.WebKeySet, error) {
	v, _, err := s.issuer(ctx, v1.Consistency_CONSISTENCY_STALE)
	if err != nil {
		return nil, err
	}
	keys, err := s.keys(v)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 { // Return an error instead of an empty key set, which a verifier would cache.
		return nil, errs.E(errs.Unavailable, "", "the cluster is creating its first signing key").WithHint("try again")
	}
	return keys.public()
}

// Rotate implements SliceTokenService.
func (s *server) Rotate(ctx context.Context, req *v1.RotateSigningKeyRequest) (*v1.SigningKeys, error) {
	keys, err := s.updateKeys(ctx, service.CallerOf(ctx).String(), req.GetRequestId(), func(old keySet) (keySet, error) {
		if req.GetRevoke() {
			old = nil
		}
		return old.rotated(time.Now())
	})
	out := &v1.SigningKeys{}
	for _, k := range keys {
		out.Keys = append(out.Keys, &v1.SigningKey{Id: k.JWK.KeyID, SignsFrom: timestamppb.New(k.From)})
	}
	return out, err
}
