// Package slicetokens makes the cluster an OpenID issuer for its own slices. Other systems verify the tokens through the
// discovery document at the cluster's outside address, so a pipeline needs no stored secret for them.
//
// Only the node on which an attempt is placed gets a token for it, and only for an audience that the plan names. The
// private keys are sealed in Barn and never leave the control nodes.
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
	// Every replica serves the documents, so tokens can be verified while there is no leader.
	public := service.Rule{Allow: service.Everybody(), Route: service.ToAny}
	return service.Definition{
		Desc: &v1.SliceTokenService_ServiceDesc,
		REST: v1.RegisterSliceTokenServiceHandler,
		Rules: map[string]service.Rule{
			v1.SliceTokenService_Issue_FullMethodName:     {Allow: service.Nodes()},
			v1.SliceTokenService_Discover_FullMethodName:  public,
			v1.SliceTokenService_GetKeySet_FullMethodName: public,
			v1.SliceTokenService_Rotate_FullMethodName:    {Allow: service.AtLeast(service.Operator)},
		},
		New:      func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Commands: func(reg *barn.Registry) { reg.Handle(cmdIssue, 1, service.Handler(recordIssue), barn.Since(2)) },
		// A restore must not bring back a key that was revoked after the backup.
		Restoring: func(backup *barn.Tx, now barn.View) { secrets.KeepOwn(backup, now, keysPath) },
	}
}

type server struct {
	v1.UnimplementedSliceTokenServiceServer
	h *service.Host

	changing sync.Mutex // serializes changes of the keys

	mu       sync.Mutex
	revision uint64 // of cached
	cached   keySet
}

// issuer reads the state and the cluster's outside address in it.
func (s *server) issuer(ctx context.Context, c v1.Consistency) (barn.View, string, error) {
	v, err := s.h.View(ctx, c)
	if err != nil {
		return v, "", err
	}
	address, err := identity.OutsideAddress(v)
	if err == nil && address == "" {
		err = errs.E(errs.NotFound, "", "the cluster issues no tokens, because it has no outside address").
			WithHint("an operator sets one with `runink cluster address`")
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
	if len(keys) == 0 { // a verifier would cache the empty set
		return nil, errs.E(errs.Unavailable, "", "the cluster is creating its first signing key").WithHint("try again")
	}
	return keys.public()
}

// Rotate implements SliceTokenService.
func (s *server) Rotate(ctx context.Context, req *v1.RotateSigningKeyRequest) (*v1.SigningKeys, error) {
	keys, err := s.change(ctx, service.CallerOf(ctx).String(), req.GetRequestId(), func(old keySet) (keySet, error) {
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
