package login

import (
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
)

// Export returns the request that sets the current provider, including its client secret. It is empty if there is no
// provider.
func Export(h *service.Host, v barn.View) (*v1.SetProviderRequest, error) {
	p, err := identity.ReadProvider(v)
	if err != nil || p.Issuer == "" {
		return &v1.SetProviderRequest{}, err
	}
	secret, _, err := h.Secrets.ClusterSecret(v, clientSecretPath)
	return &v1.SetProviderRequest{Provider: providerToAPI(p), ClientSecret: string(secret)}, err
}

func providerToAPI(p identity.Provider) *v1.LoginProvider {
	return &v1.LoginProvider{Issuer: p.Issuer, ClientId: p.ClientID, Scopes: p.Scopes, NameClaim: p.NameClaim, GroupsClaim: p.GroupsClaim, Ca: p.CA}
}
