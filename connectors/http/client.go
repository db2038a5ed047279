package http

import (
	"context"
	"encoding/base64"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http/httpproxy"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// httpConnector implements the connector.
type httpConnector struct {
	initialBackoff time.Duration // delay before the first retry of a request
	cachedClient   *http.Client  // reused between the publications of a streaming run
}

// newClient returns a client for one endpoint. The caller must close its idle connections.
func newClient(p *parsedEndpoint, auth string) (*http.Client, error) {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, err
	}
	if secret.Certificates() && p.url.Scheme != "https" {
		return nil, trust.Unused("use an https:// URI")
	}
	name, value, err := credentials(secret.Credentials)
	if err == nil && name != "" {
		err = trust.CheckURL(p.url.String(), p.options)
	}
	if err != nil {
		return nil, err
	}
	t := &http.Transport{DialContext: dial, TLSClientConfig: secret.TLS, DisableCompression: true, TLSHandshakeTimeout: 30 * time.Second}
	if os.Getenv(connector.EgressEnv) == "" {
		proxy := httpproxy.FromEnvironment().ProxyFunc()
		t.Proxy = func(r *http.Request) (*url.URL, error) { return proxy(r.URL) }
	}
	thirdParty := t.Clone()
	thirdParty.TLSClientConfig.Certificates = nil
	return &http.Client{
		Transport:     &authTransport{origin: t, thirdParty: thirdParty, scheme: p.url.Scheme, address: address(p.url), headerName: name, headerValue: value},
		CheckRedirect: p.checkRedirect,
	}, nil
}

// credentials converts a secret into an HTTP header. Without a secret, name is empty.
func credentials(auth string) (name, value string, err error) {
	auth = strings.TrimSpace(auth)
	if auth == "" {
		return "", "", nil
	}
	name, value, ok := strings.Cut(auth, ": ")
	switch {
	case strings.HasPrefix(auth, "Bearer "):
		name, value = "Authorization", auth
	case ok && httpguts.ValidHeaderFieldName(name):
		value = strings.TrimSpace(value)
	case strings.Contains(auth, ":"):
		name, value = "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(auth))
	default:
		name = ""
	}
	if name == "" || !httpguts.ValidHeaderFieldValue(value) {
		return "", "", connector.Invalid(`set the secret to "Bearer TOKEN", USER:PASSWORD or "HEADER: VALUE", on a single line`, "the secret for HTTP has an invalid format")
	}
	return name, value, nil
}

// authTransport sends the credentials and the client certificate only to the server in the URI. If that server
// redirects to another server, they are not sent.
type authTransport struct {
	origin, thirdParty      *http.Transport
	scheme, address         string
	headerName, headerValue string
}

// RoundTrip implements http.RoundTripper.
func (s *authTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != s.scheme || address(r.URL) != s.address {
		return s.thirdParty.RoundTrip(r)
	}
	if s.headerName != "" {
		r = r.Clone(r.Context())
		r.Header.Set(s.headerName, s.headerValue)
	}
	return s.origin.RoundTrip(r)
}

// CloseIdleConnections is called by http.Client.CloseIdleConnections.
func (s *authTransport) CloseIdleConnections() {
	s.origin.CloseIdleConnections()
	s.thirdParty.CloseIdleConnections()
}

// maxRedirects is the maximum number of redirects for one request.
const maxRedirects = 10

// checkRedirect decides whether to follow a redirect.
func (p *parsedEndpoint) checkRedirect(next *http.Request, via []*http.Request) error {
	target := address(next.URL)
	switch {
	case next.Method != p.method: // the body would be lost
		return connector.Invalid("use the final URL that accepts the rows", "the server redirected a %s request to %s", p.method, target)
	case len(via) > maxRedirects:
		return connector.Invalid("check the URI, and whether the server requires credentials", "the server redirected more than %d times", maxRedirects)
	case target == address(p.url) || slices.Contains(p.redirects, target):
		return nil
	case p.method != http.MethodGet:
		return connector.Invalid("use the final URL that accepts the rows", "the server redirected to %s", target)
	}
	return connector.Invalid(`add redirects="`+target+`" to allow requests to that server`, "the server redirected to %s", target)
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := connector.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return connector.Patient(c, idleTimeout), nil
}

// idleTimeout is how long a connection may go without sending or receiving a byte. Some servers compute for minutes
// before they respond.
const idleTimeout = 5 * time.Minute
