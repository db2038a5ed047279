// Package login serves LoginService, which gives people sessions by their accounts at the cluster's one OpenID provider.
//
// A Provider turns what the provider says about a person into a Person, and knows nothing of the cluster's state.
// It keeps nothing but the provider's configuration and
// public keys, and is safe for concurrent use. Errors are of package errs; they name the issuer and never hold a
// token, a code or the client's secret.
package login

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/runink/runink/internal/errs"
)

// Provider is the client of one OpenID provider. Make one with New.
type Provider struct {
	settings Settings
	client   *http.Client
	now      func() time.Time

	mu    sync.Mutex
	found *configuration // nil until it was discovered, and again after a failure
}

// configuration is what a provider publishes about itself.
type configuration struct {
	*oidc.Provider
	endpoint oauth2.Endpoint
	scopes   []string // those to ask for
	method   string   // how the client says who it is, by the standard's name
}

// New returns a client of the provider that s names. It sends nothing: the first use fetches the provider's configuration.
// c may be nil. New takes over its transport, and its timeout if that is shorter than 10 s. Nodes have no files with
// certificate authorities, so on a node the transport must know the provider's authority.
func New(s Settings, c *http.Client) *Provider {
	return &Provider{settings: s, client: bounded(s.Issuer, c), now: time.Now}
}

// URL returns the address at which a person logs in with a browser. The provider sends the browser on to redirect, with
// state and a code for Exchange. challenge is the S256 challenge of the verifier that Exchange gets (RFC 7636).
func (p *Provider) URL(ctx context.Context, redirect, state, nonce, challenge string) (string, error) {
	c, err := p.discover(ctx)
	if err != nil {
		return "", err
	}
	config := oauth2.Config{ClientID: p.settings.ClientID, Endpoint: c.endpoint, RedirectURL: redirect, Scopes: c.scopes}
	options := []oauth2.AuthCodeOption{
		oidc.Nonce(nonce), oauth2.SetAuthURLParam("code_challenge", challenge), oauth2.SetAuthURLParam("code_challenge_method", "S256"),
	}
	if p.settings.Issuer == google { // It has no scope offline_access, and gives a refresh token only when it asks for consent.
		options = append(options, oauth2.AccessTypeOffline, oauth2.ApprovalForce)
	}
	return config.AuthCodeURL(state, options...), nil
}

const google = "https://accounts.google.com"

// discover returns the provider's configuration, and fetches it if it is not known. Several callers may fetch it at the same
// time: if one request hangs, the others do not wait for it.
func (p *Provider) discover(ctx context.Context) (*configuration, error) {
	p.mu.Lock()
	c := p.found
	p.mu.Unlock()
	if c != nil {
		return c, nil
	}
	if err := p.settings.check(); err != nil {
		return nil, err
	}
	found, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.settings.Issuer)
	if err != nil {
		return nil, p.undiscovered(err)
	}
	if c, err = p.configure(found); err != nil {
		return nil, err
	}
	p.mu.Lock()
	p.found = c
	p.mu.Unlock()
	return c, nil
}

// configure takes what is needed from the published configuration.
func (p *Provider) configure(found *oidc.Provider) (*configuration, error) {
	var more struct {
		Keys        string   `json:"jwks_uri"`
		Scopes      []string `json:"scopes_supported"`
		AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
	}
	if err := found.Claims(&more); err != nil {
		return nil, p.nonsense("read its configuration", err)
	}
	c := &configuration{Provider: found, endpoint: found.Endpoint(), scopes: p.settings.scopes(more.Scopes)}
	for name, address := range map[string]string{
		"authorization_endpoint": c.endpoint.AuthURL, "token_endpoint": c.endpoint.TokenURL, "jwks_uri": more.Keys,
		"userinfo_endpoint": found.UserInfoEndpoint(), "device_authorization_endpoint": c.endpoint.DeviceAuthURL,
	} {
		optional := name == "userinfo_endpoint" || name == "device_authorization_endpoint"
		if address == "" && optional {
			continue
		}
		if err := sameSafety(p.settings.Issuer, address); err != nil {
			return nil, p.nonsense("read its configuration", fmt.Errorf("%s: %w", name, err))
		}
	}
	// If no style is set, oauth2 tries both, and takes any refusal as a sign that the style was wrong.
	switch {
	case p.settings.ClientSecret == "":
		c.method, c.endpoint.AuthStyle = "none", oauth2.AuthStyleInParams
	case len(more.AuthMethods) == 0 || slices.Contains(more.AuthMethods, "client_secret_basic"):
		c.method, c.endpoint.AuthStyle = "client_secret_basic", oauth2.AuthStyleInHeader
	default:
		c.method, c.endpoint.AuthStyle = "client_secret_post", oauth2.AuthStyleInParams
	}
	return c, nil
}

// failed forgets the provider's configuration if an outdated one could be the reason for err.
func (p *Provider) failed(err error) error {
	if errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Invalid) {
		p.mu.Lock()
		p.found = nil
		p.mu.Unlock()
	}
	return err
}
