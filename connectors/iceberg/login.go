package iceberg

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// login is the catalog's part of the secret.
type login struct {
	Token      string
	Credential string // CLIENT_ID:CLIENT_SECRET
}

const loginHint = `set "token", or "credential" with the value CLIENT_ID:CLIENT_SECRET, in a secret that is a JSON object`

// splitSecret separates the catalog's login from the rest of the secret, which is for S3.
func splitSecret(auth string) (l login, rest string, err error) {
	if !strings.HasPrefix(strings.TrimSpace(auth), "{") {
		return l, auth, nil
	}
	var members object
	if json.Unmarshal([]byte(auth), &members) != nil || json.Unmarshal([]byte(auth), &l) != nil { // the errors could quote the secret
		return l, "", connector.Invalid(loginHint, "the secret is not a JSON object of strings")
	}
	delete(members, "token")
	delete(members, "credential")
	if len(members) == 0 {
		return l, "", nil
	}
	text, err := json.Marshal(members)
	return l, string(text), err
}

// transport returns a transport that authenticates to a catalog. The library's own OAuth client is not used, because its
// errors do not say whether they are temporary, and could quote the secret.
func (l login) transport(options map[string]string, storeSecret, catalogURL string) (http.RoundTripper, error) {
	secret, err := trust.ParseSecret(storeSecret)
	if err != nil {
		return nil, err
	}
	tokenURL := cmp.Or(options[optionTokenURL], catalogURL+"/v1/oauth/tokens")
	if l != (login{}) {
		if err := cmp.Or(trust.CheckURL(catalogURL, options), trust.CheckURL(tokenURL, options)); err != nil {
			return nil, err
		}
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := connector.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return connector.Patient(c, time.Minute), nil
	}
	plain := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dial, TLSClientConfig: secret.TLS, IdleConnTimeout: time.Minute}
	base := observer{plain}
	var tokens oauth2.TokenSource
	switch id, key, ok := strings.Cut(l.Credential, ":"); {
	case l.Token != "":
		tokens = oauth2.StaticTokenSource(&oauth2.Token{AccessToken: l.Token})
	case l.Credential == "":
		return base, nil
	case !ok:
		return nil, connector.Invalid(loginHint, `"credential" in the secret has an invalid format`)
	default:
		config := clientcredentials.Config{
			ClientID: id, ClientSecret: key, AuthStyle: oauth2.AuthStyleInParams,
			TokenURL: tokenURL, Scopes: []string{cmp.Or(options[optionScope], "catalog")},
		}
		noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		tokens = config.TokenSource(context.WithValue(context.Background(), oauth2.HTTPClient, &http.Client{CheckRedirect: noRedirects, Transport: plain}))
	}
	return &oauth2.Transport{Source: tokens, Base: base}, nil
}

// explainLogin returns an error if err is about a certificate or a token request, and nil otherwise.
func explainLogin(err error) error {
	if hint := trust.Hint(err); hint != "" {
		return connector.Invalid(hint, "connect to the catalog: %w", err)
	}
	if e, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // the response's body could quote the secret
		failure := connector.Invalid(`check "credential" in the secret, token_url= and scope=`, "request a token for the catalog: %s", cmp.Or(e.ErrorCode, e.Response.Status))
		failure.Permanent = !isTemporary(e.Response.StatusCode)
		return failure
	}
	return nil
}
