package login

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/oauth2"

	"github.com/runink/runink/internal/errs"
)

// Device is a pending device-code login (RFC 8628), which the user completes in a browser on another machine.
type Device struct {
	Code        string // the PKCE verifier and the device code, which are secret; pass it to Poll
	UserCode    string // the code that the user enters at URI
	URI         string
	CompleteURI string        // URI with the user code included; may be empty
	Interval    time.Duration // delay between calls to Poll
	Expires     time.Time
}

// Device starts a device-code login.
func (p *Provider) Device(ctx context.Context) (Device, error) {
	const op = "start device login"
	c, err := p.discover(ctx)
	if err != nil {
		return Device{}, err
	}
	if c.endpoint.DeviceAuthURL == "" {
		return Device{}, errs.E(errs.Invalid, op, "OpenID provider %s does not support device login", p.settings.Issuer).
			WithHint("log in on a machine with a browser, without --device")
	}
	config := oauth2.Config{ClientID: p.settings.ClientID, Endpoint: c.endpoint, Scopes: c.scopes}
	// RFC 8628 has no PKCE, so most providers ignore the challenge. Keycloak requires it if the client enforces PKCE.
	verifier := oauth2.GenerateVerifier()
	client, options := *p.client, []oauth2.AuthCodeOption{oauth2.S256ChallengeOption(verifier)}
	if p.settings.ClientSecret != "" { // oauth2 omits the secret from this request
		if c.endpoint.AuthStyle == oauth2.AuthStyleInHeader {
			client.Transport = basicAuthTransport{client.Transport, p.settings}
		} else {
			options = append(options, oauth2.SetAuthURLParam("client_secret", p.settings.ClientSecret))
		}
	}
	resp, err := config.DeviceAuth(context.WithValue(ctx, oauth2.HTTPClient, &client), options...)
	if err != nil {
		return Device{}, p.invalidateOn(p.endpointError(c, op, err, nil))
	}
	d := Device{
		Code: verifier + " " + resp.DeviceCode, UserCode: resp.UserCode, URI: resp.VerificationURI, CompleteURI: resp.VerificationURIComplete,
		Interval: time.Duration(resp.Interval) * time.Second, Expires: resp.Expiry,
	}
	if d.Interval <= 0 {
		d.Interval = 5 * time.Second // RFC 8628, section 3.2
	}
	if resp.DeviceCode == "" || d.UserCode == "" || d.Expires.IsZero() {
		return Device{}, p.invalidateOn(p.unavailableError(op, errors.New("the response has no code or no expiry time")))
	}
	if err := checkSecureURL(d.URI); err != nil { // the user will open this URL
		return Device{}, p.invalidateOn(p.unavailableError(op, err))
	}
	return d, nil
}

// basicAuthTransport adds the client ID and secret to each request as HTTP Basic authentication.
type basicAuthTransport struct {
	http.RoundTripper
	settings Settings
}

// RoundTrip implements http.RoundTripper.
func (s basicAuthTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.SetBasicAuth(url.QueryEscape(s.settings.ClientID), url.QueryEscape(s.settings.ClientSecret))
	return s.RoundTripper.RoundTrip(r)
}
