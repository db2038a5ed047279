package login

import (
	"context"
	"errors"
	"net/url"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// Exchange returns the person who logged in. code is what the provider sent to redirect; redirect and nonce are those
// given to URL, and verifier is the one that the challenge was made from. The error is errs.Denied if the provider refuses
// the code, or if the nonce belongs to another login.
func (p *Provider) Exchange(ctx context.Context, redirect, code, verifier, nonce string) (Person, error) {
	return p.grant(ctx, url.Values{
		"grant_type": {"authorization_code"}, "code": {code}, "redirect_uri": {redirect}, "code_verifier": {verifier},
	}, &nonce)
}

// Poll asks once whether the person has logged in at Device.URI, and done is false until then. code is Device.Code.
// Callers wait Device.Interval between two calls. The error is errs.Denied if the person refused or the code has expired.
func (p *Provider) Poll(ctx context.Context, code string) (person Person, done bool, err error) {
	person, err = p.grant(ctx, url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "device_code": {code}}, nil)
	if r, ok := errors.AsType[*refusal](err); ok && (r.code == "authorization_pending" || r.code == "slow_down") {
		return Person{}, false, nil
	}
	return person, err == nil, err
}

// Refresh asks the provider again about a person. refresh is the Person.Refresh of the last time. The error is errs.Denied
// if the provider has ended the person's login.
//
// Many providers accept a refresh token only once. So callers store the returned Person.Refresh if it is not empty, also
// when there is an error: the provider may have failed after it replaced the token. Callers also check that
// Person.Subject is still the same, because a refresh token does not say whose it is.
func (p *Provider) Refresh(ctx context.Context, refresh string) (Person, error) {
	return p.grant(ctx, url.Values{"grant_type": {"refresh_token"}, "refresh_token": {refresh}}, nil)
}

// publicClient is the code with which Entra ID refuses a secret. It takes a login by code, and each refresh of it, for that of
// a public client, also if the client has a secret for other logins.
const publicClient = "AADSTS700025"

// grant sends a request to the token endpoint and returns whom the answer is about. nonce is nil where there is none.
func (p *Provider) grant(ctx context.Context, values url.Values, nonce *string) (Person, error) {
	c, err := p.discover(ctx)
	if err != nil {
		return Person{}, err
	}
	ctx = context.WithValue(ctx, oauth2.HTTPClient, p.client)
	// This config sends any kind of grant, once. oauth2's own function for device codes repeats it until the person has
	// answered.
	config := clientcredentials.Config{
		ClientID: p.settings.ClientID, ClientSecret: p.settings.ClientSecret,
		TokenURL: c.endpoint.TokenURL, AuthStyle: c.endpoint.AuthStyle, EndpointParams: values,
	}
	token, err := config.Token(ctx)
	if r, ok := errors.AsType[*oauth2.RetrieveError](err); ok && config.ClientSecret != "" && strings.Contains(r.ErrorDescription, publicClient) {
		config.ClientSecret, config.AuthStyle = "", oauth2.AuthStyleInParams
		token, err = config.Token(ctx)
	}
	if err != nil {
		return Person{}, p.failed(p.refused(c, "log in", err, values))
	}
	person, err := p.person(ctx, c, token, nonce, values.Get("grant_type") == "refresh_token")
	if err != nil {
		return Person{Refresh: token.RefreshToken}, p.failed(err)
	}
	person.Refresh = token.RefreshToken
	return person, nil
}
