package apiserver

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
)

// outsideAddress returns the outside address as this replica knows it, or "" if none is set.
func (s *server) outsideAddress(ctx context.Context) (string, error) {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return "", err
	}
	return identity.OutsideAddress(v)
}

// GetAddress implements ClusterService.
func (c *clusterService) GetAddress(ctx context.Context, _ *v1.GetAddressRequest) (*v1.OutsideAddress, error) {
	return c.s.address.Get(ctx)
}

// SetAddress implements ClusterService.
func (c *clusterService) SetAddress(ctx context.Context, req *v1.SetAddressRequest) (*v1.OutsideAddress, error) {
	return c.s.address.Set(ctx, PrincipalFrom(ctx).String(), req)
}
