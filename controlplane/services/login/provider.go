// Package login implements LoginService, which issues sessions to users who authenticate with the cluster's OpenID
// provider. A cluster has at most one provider.
//
// Provider is the OpenID client. It converts the provider's claims to a user identity and has no access to the
// cluster's state. It caches only the provider's configuration and public keys, and is safe for concurrent use. Its
// errors come from package errs. They name the issuer and never contain a token, a code or the client secret.
package login

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/runink/runink/internal/errs"
)

// Provider is a client for one OpenID provider. Create it with New.
type Provider struct {
	settings Settings
	client   *http.Client
	now      func() time.Time

	mu     sync.Mutex
	cached *configuration // nil before discovery, and reset to nil after a failure
}

// configuration is derived from the provider's discovery document.
type configuration struct {
	*oidc.Provider
	endpoint oauth2.Endpoint
	scopes   []string // scopes to request
	method   string   // standard name of the client authentication method
}

// New returns a client for the provider in s. It sends no request; the provider's configuration is fetched on first
// use.
//
// c may be nil. New uses c's transport, and c's timeout if it is shorter than 10 s. Nodes have no CA bundle, so on a
// node the transport must be configured to trust the provider's CA.
func New(s Settings, c *http.Client) *Provider {
	return &Provider{settings: s, client: newHTTPClient(s.Issuer, c), now: time.Now}
}

// URL returns the URL at which a user logs in with a browser. The provider then redirects the browser to redirect,
// with state and a code for Exchange. challenge is the S256 challenge for the verifier that will be passed to
// Exchange (RFC 7636).
func (p *Provider) URL(ctx context.Context, redirect, state, nonce, challenge string) (string, error) {
	c, err := p.discover(ctx)
	if err != nil {
		return "", err
	}
	config := oauth2.Config{ClientID: p.settings.ClientID, Endpoint: c.endpoint, RedirectURL: redirect, Scopes: c.scopes}
	options := []oauth2.AuthCodeOption{
		oidc.Nonce(nonce), oauth2.SetAuthURLParam("code_challenge", challenge), oauth2.SetAuthURLParam("code_challenge_method", "S256"),
	}
	if p.settings.Issuer == googleIssuer { // Google has no offline_access scope, and issues a refresh token only after a consent prompt.
		options = append(options, oauth2.AccessTypeOffline, oauth2.ApprovalForce)
	}
	return config.AuthCodeURL(state, options...), nil
}

const googleIssuer = "https://accounts.google.com"

// discover returns the provider's configuration, fetching it if it is not cached. Concurrent callers each fetch it,
// so that one hung request does not block the others.
func (p *Provider) discover(ctx context.Context) (*configuration, error) {
	p.mu.Lock()
	c := p.cached
	p.mu.Unlock()
	if c != nil {
		return c, nil
	}
	if err := p.settings.check(); err != nil {
		return nil, err
	}
	discovered, err := oidc.NewProvider(oidc.ClientContext(ctx, p.client), p.settings.Issuer)
	if err != nil {
		return nil, p.discoveryError(err)
	}
	if c, err = p.configure(discovered); err != nil {
		return nil, err
	}
	p.mu.Lock()
	p.cached = c
	p.mu.Unlock()
	return c, nil
}

// configure validates the discovery document and extracts the settings that the client needs.
func (p *Provider) configure(discovered *oidc.Provider) (*configuration, error) {
	var extra struct {
		Keys        string   `json:"jwks_uri"`
		Scopes      []string `json:"scopes_supported"`
		AuthMethods []string `json:"token_endpoint_auth_methods_supported"`
	}
	if err := discovered.Claims(&extra); err != nil {
		return nil, p.unavailableError("read provider configuration", err)
	}
	c := &configuration{Provider: discovered, endpoint: discovered.Endpoint(), scopes: p.settings.scopes(extra.Scopes)}
	for name, address := range map[string]string{
		"authorization_endpoint": c.endpoint.AuthURL, "token_endpoint": c.endpoint.TokenURL, "jwks_uri": extra.Keys,
		"userinfo_endpoint": discovered.UserInfoEndpoint(), "device_authorization_endpoint": c.endpoint.DeviceAuthURL,
	} {
		optional := name == "userinfo_endpoint" || name == "device_authorization_endpoint"
		if address == "" && optional {
			continue
		}
		if err := checkEndpointURL(p.settings.Issuer, address); err != nil {
			return nil, p.unavailableError("read provider configuration", fmt.Errorf("%s: %w", name, err))
		}
	}
	// Always set an auth style. Otherwise oauth2 takes any rejection to mean that the style was wrong, and sends the
	// request again in the other style.
	switch {
	case p.settings.ClientSecret == "":
		c.method, c.endpoint.AuthStyle = "none", oauth2.AuthStyleInParams
	case len(extra.AuthMethods) == 0 || slices.Contains(extra.AuthMethods, "client_secret_basic"):
		c.method, c.endpoint.AuthStyle = "client_secret_basic", oauth2.AuthStyleInHeader
	default:
		c.method, c.endpoint.AuthStyle = "client_secret_post", oauth2.AuthStyleInParams
	}
	return c, nil
}

// invalidateOn drops the cached configuration if a stale configuration could have caused err. It returns err.
func (p *Provider) invalidateOn(err error) error {
	if errs.IsAny(err, errs.Unavailable, errs.Invalid) {
		p.mu.Lock()
		p.cached = nil
		p.mu.Unlock()
	}
	return err
}
