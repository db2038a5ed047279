package login

import (
	"context"
	"errors"
	"net/url"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// Exchange redeems an authorization code and returns the user who logged in. code is the value that the provider
// sent to the redirect URL. redirect and nonce must match the values passed to URL, and verifier must be the PKCE
// verifier for that call's challenge. The error is errs.Denied if the provider rejects the code, or if the nonce
// belongs to another login.
func (p *Provider) Exchange(ctx context.Context, redirect, code, verifier, nonce string) (User, error) {
	return p.grant(ctx, url.Values{
		"grant_type": {"authorization_code"}, "code": {code}, "redirect_uri": {redirect}, "code_verifier": {verifier},
	}, &nonce)
}

// Poll checks once whether the user has logged in at Device.URI. done is false until then. code is Device.Code.
// Callers must wait Device.Interval between calls. The error is errs.Denied if the user declined or the code has
// expired.
func (p *Provider) Poll(ctx context.Context, code string) (user User, done bool, err error) {
	verifier, code, _ := strings.Cut(code, " ")
	user, err = p.grant(ctx, url.Values{
		"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "device_code": {code}, "code_verifier": {verifier},
	}, nil)
	if r, ok := errors.AsType[*oauthError](err); ok && (r.code == "authorization_pending" || r.code == "slow_down") {
		return User{}, false, nil
	}
	return user, err == nil, err
}

// Refresh fetches a user's current details from the provider. refreshToken is the most recent User.RefreshToken. The
// error is errs.Denied if the provider has ended the user's session.
//
// Many providers accept a refresh token only once. Callers must therefore store the returned User.RefreshToken
// whenever it is not empty, even on error, because the provider may have failed after rotating the token. Callers
// must also check that User.Subject has not changed, because a refresh token does not identify its owner.
func (p *Provider) Refresh(ctx context.Context, refreshToken string) (User, error) {
	return p.grant(ctx, url.Values{"grant_type": {"refresh_token"}, "refresh_token": {refreshToken}}, nil)
}

// entraPublicClientCode is the error code with which Entra ID rejects a client secret. Entra ID treats a device
// login, and every refresh of it, as coming from a public client, even if the client has a secret for other flows.
const entraPublicClientCode = "AADSTS700025"

// grant sends a request to the token endpoint and returns the authenticated user. nonce is nil for flows that do not
// use a nonce.
func (p *Provider) grant(ctx context.Context, values url.Values, nonce *string) (User, error) {
	c, err := p.discover(ctx)
	if err != nil {
		return User{}, err
	}
	ctx = context.WithValue(ctx, oauth2.HTTPClient, p.client)
	// clientcredentials.Config is used for all flows, because it can send any grant type as a single request.
	// oauth2's own device-code function would keep polling until the user responds.
	config := clientcredentials.Config{
		ClientID: p.settings.ClientID, ClientSecret: p.settings.ClientSecret,
		TokenURL: c.endpoint.TokenURL, AuthStyle: c.endpoint.AuthStyle, EndpointParams: values,
	}
	token, err := config.Token(ctx)
	if r, ok := errors.AsType[*oauth2.RetrieveError](err); ok && config.ClientSecret != "" && strings.Contains(r.ErrorDescription, entraPublicClientCode) {
		config.ClientSecret, config.AuthStyle = "", oauth2.AuthStyleInParams
		token, err = config.Token(ctx)
	}
	if err != nil {
		return User{}, p.invalidateOn(p.endpointError(c, "log in", err, values))
	}
	user, err := p.userFromToken(ctx, c, token, nonce, values.Get("grant_type") == "refresh_token")
	if err != nil {
		return User{RefreshToken: token.RefreshToken}, p.invalidateOn(err)
	}
	user.RefreshToken = token.RefreshToken
	return user, nil
}
