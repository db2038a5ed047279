package login

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/authorities"
)

// clientSecretPath is the path of the cluster's own secret that holds the OpenID client secret.
const clientSecretPath = "login/client-secret"

// newProvider returns a client for provider p. secret is empty for a public client.
func newProvider(p identity.Provider, secret string) (*Provider, error) {
	roots, err := authorities.Pool(p.CA)
	if err != nil {
		return nil, err
	}
	t := &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		ForceAttemptHTTP2: true, MaxIdleConns: 4, IdleConnTimeout: time.Minute, TLSHandshakeTimeout: 10 * time.Second,
	}
	return New(Settings{
		Issuer: p.Issuer, ClientID: p.ClientID, ClientSecret: secret, Scopes: p.Scopes, NameClaim: p.NameClaim, GroupsClaim: p.GroupsClaim,
	}, &http.Client{Transport: t}), nil
}

// GetProvider implements LoginService.
func (l *server) GetProvider(ctx context.Context, _ *v1.GetProviderRequest) (*v1.LoginProvider, error) {
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	p, err := identity.ReadProvider(v)
	return providerToAPI(p), err
}

// SetProvider implements LoginService.
func (l *server) SetProvider(ctx context.Context, req *v1.SetProviderRequest) (*v1.LoginProvider, error) {
	m := req.GetProvider()
	p := identity.Provider{Issuer: m.GetIssuer(), ClientID: m.GetClientId(), Scopes: m.GetScopes(), NameClaim: m.GetNameClaim(), GroupsClaim: m.GetGroupsClaim(), CA: m.GetCa()}
	if p.Issuer != "" {
		client, err := newProvider(p, req.GetClientSecret())
		if err != nil {
			return nil, err
		}
		// Run discovery now, so that a wrong issuer is reported to the operator and not to the first user who logs
		// in.
		if _, err := client.URL(ctx, "http://127.0.0.1/", "", "", ""); err != nil {
			// Do not return Unavailable, because clients would keep retrying.
			return nil, errs.E(errs.Invalid, "set provider", "%w", err).WithField("provider.issuer").WithHint("check that the control nodes can reach the provider; nothing was changed")
		}
	}
	if err := l.storeClientSecret(ctx, req); err != nil {
		return nil, err
	}
	return m, l.h.Propose(ctx, identity.CmdProviderPut, p, req.GetRequestId(), nil)
}

// storeClientSecret stores the request's client secret. If the request has none, it deletes the previous one.
func (l *server) storeClientSecret(ctx context.Context, req *v1.SetProviderRequest) error {
	h, principal, id := l.h, service.CallerOf(ctx).String(), req.GetRequestId()+"/secret"
	if req.GetClientSecret() != "" {
		_, err := h.Secrets.Put(ctx, principal, id, secrets.Cluster, clientSecretPath, []byte(req.GetClientSecret()))
		return err
	}
	if err := h.Secrets.Delete(ctx, principal, id, secrets.Cluster, clientSecretPath); !errors.Is(err, errs.NotFound) {
		return err
	}
	return nil
}

// ListBindings implements LoginService.
func (l *server) ListBindings(ctx context.Context, _ *v1.ListBindingsRequest) (*v1.ListBindingsResponse, error) {
	v, err := l.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := identity.Bindings(v)
	out := &v1.ListBindingsResponse{}
	for _, b := range all {
		out.Bindings = append(out.Bindings, &v1.Binding{Group: b.Group, Herd: b.Herd, Role: b.Role})
	}
	return out, err
}

// Bind implements LoginService.
func (l *server) Bind(ctx context.Context, req *v1.BindRequest) (*v1.BindResponse, error) {
	b := identity.Binding{Group: req.GetGroup(), Herd: req.GetHerd(), Role: req.GetRole()}
	return &v1.BindResponse{}, l.h.Propose(ctx, identity.CmdBindingPut, b, req.GetRequestId(), nil)
}
