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

// Device is a login that a person ends on another machine, by a browser there (RFC 8628).
type Device struct {
	Code        string // for Poll; a secret
	UserCode    string // what the person types at URI
	URI         string
	CompleteURI string        // URI with the code in it; may be empty
	Interval    time.Duration // the pause between two calls of Poll
	Expires     time.Time
}

// Device begins such a login.
func (p *Provider) Device(ctx context.Context) (Device, error) {
	const op = "begin a login by code"
	c, err := p.discover(ctx)
	if err != nil {
		return Device{}, err
	}
	if c.endpoint.DeviceAuthURL == "" {
		return Device{}, errs.E(errs.Invalid, op, "the OpenID provider %s has no login by code", p.settings.Issuer).
			WithHint("Log in on a machine with a browser, without --device.")
	}
	config := oauth2.Config{ClientID: p.settings.ClientID, Endpoint: c.endpoint, Scopes: c.scopes}
	client, options := *p.client, []oauth2.AuthCodeOption(nil)
	if p.settings.ClientSecret != "" { // which oauth2 leaves out of this request
		if c.endpoint.AuthStyle == oauth2.AuthStyleInHeader {
			client.Transport = signed{client.Transport, p.settings}
		} else {
			options = append(options, oauth2.SetAuthURLParam("client_secret", p.settings.ClientSecret))
		}
	}
	answer, err := config.DeviceAuth(context.WithValue(ctx, oauth2.HTTPClient, &client), options...)
	if err != nil {
		return Device{}, p.failed(p.refused(c, op, err, nil))
	}
	d := Device{
		Code: answer.DeviceCode, UserCode: answer.UserCode, URI: answer.VerificationURI, CompleteURI: answer.VerificationURIComplete,
		Interval: time.Duration(answer.Interval) * time.Second, Expires: answer.Expiry,
	}
	if d.Interval <= 0 {
		d.Interval = 5 * time.Second // RFC 8628, section 3.2
	}
	if d.Code == "" || d.UserCode == "" || d.Expires.IsZero() {
		return Device{}, p.failed(p.nonsense(op, errors.New("its answer has no code, or no time at which it ends")))
	}
	if err := safe(d.URI); err != nil { // a person is sent there
		return Device{}, p.failed(p.nonsense(op, err))
	}
	return d, nil
}

// signed sends the client's secret in the header of requests.
type signed struct {
	http.RoundTripper
	settings Settings
}

// RoundTrip implements http.RoundTripper.
func (s signed) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.SetBasicAuth(url.QueryEscape(s.settings.ClientID), url.QueryEscape(s.settings.ClientSecret))
	return s.RoundTripper.RoundTrip(r)
}
