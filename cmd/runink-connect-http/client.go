package main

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

// web is the connector.
type web struct {
	pause time.Duration // before the first repetition of a request
	kept  *http.Client  // stays between the publications of a run that never ends
}

// newClient returns a client for one endpoint, whose connections the caller closes.
func newClient(p *place, auth string) (*http.Client, error) {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, err
	}
	if secret.Certificates() && p.url.Scheme != "https" {
		return nil, trust.Unused("write the URI with https://")
	}
	name, value, err := credentials(secret.Credentials)
	if err != nil {
		return nil, err
	}
	t := &http.Transport{DialContext: dial, TLSClientConfig: secret.TLS, DisableCompression: true, TLSHandshakeTimeout: 30 * time.Second}
	if os.Getenv(connector.EgressEnv) == "" {
		proxy := httpproxy.FromEnvironment().ProxyFunc()
		t.Proxy = func(r *http.Request) (*url.URL, error) { return proxy(r.URL) }
	}
	others := t.Clone()
	others.TLSClientConfig.Certificates = nil
	return &http.Client{
		Transport:     &signer{own: t, others: others, scheme: p.url.Scheme, address: address(p.url), name: name, value: value},
		CheckRedirect: p.redirected,
	}, nil
}

// credentials returns the header that a secret stands for, and no name without a secret.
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
		return "", "", connector.Invalid(`write "Bearer TOKEN", USER:PASSWORD or "HEADER: VALUE" into it, on one line`, "the secret for the web has another form")
	}
	return name, value, nil
}

// signer gives the credentials and the client certificate to the server of the URI, and to no other that this one redirects to.
type signer struct {
	own, others     *http.Transport
	scheme, address string
	name, value     string
}

// RoundTrip implements http.RoundTripper.
func (s *signer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != s.scheme || address(r.URL) != s.address {
		return s.others.RoundTrip(r)
	}
	if s.name != "" {
		r = r.Clone(r.Context())
		r.Header.Set(s.name, s.value)
	}
	return s.own.RoundTrip(r)
}

// CloseIdleConnections is what http.Client calls.
func (s *signer) CloseIdleConnections() {
	s.own.CloseIdleConnections()
	s.others.CloseIdleConnections()
}

// maxRedirects is how often a server may send a request elsewhere.
const maxRedirects = 10

// redirected decides whether a redirect is followed.
func (p *place) redirected(next *http.Request, before []*http.Request) error {
	to := address(next.URL)
	switch {
	case next.Method != p.method: // the body would get lost
		return connector.Invalid("write the address that takes the rows", "the server answers a %s request with a redirect to %s", p.method, to)
	case len(before) > maxRedirects:
		return connector.Invalid("see whether the URI is right, and whether the server wants credentials", "the server redirects more than %d times", maxRedirects)
	case to == address(p.url) || slices.Contains(p.redirects, to):
		return nil
	case p.method != http.MethodGet:
		return connector.Invalid("write the address that takes the rows", "the server redirects to %s", to)
	}
	return connector.Invalid(`write redirects="`+to+`" if that server is to be asked`, "the server redirects to %s", to)
}

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := connector.Dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return connector.Patient(c, patience), nil
}

// patience is how long a server may neither take nor send a byte. Some compute for minutes before they answer.
const patience = 5 * time.Minute
