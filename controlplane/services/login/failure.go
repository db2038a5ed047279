package login

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/runink/runink/internal/errs"
)

// undiscovered explains why the provider's configuration could not be read.
func (p *Provider) undiscovered(err error) error {
	const op = "read the configuration of the OpenID provider"
	if other, ok := errors.AsType[*oidc.IssuerMismatchError](err); ok {
		return errs.E(errs.Invalid, op, "the provider at %s gives its issuer as %q", p.settings.Issuer, other.Discovered).WithField("issuer").
			WithHint("If this is the right provider, set the issuer exactly as the provider gives it.")
	}
	if s, ok := errors.AsType[status](err); ok && s < 500 && s != http.StatusTooManyRequests && s != http.StatusRequestTimeout {
		return errs.E(errs.Invalid, op, "%s has no OpenID configuration: %w", p.settings.Issuer, s).WithField("issuer").
			WithHint("Open %s/.well-known/openid-configuration and correct the issuer.", strings.TrimSuffix(p.settings.Issuer, "/"))
	}
	return p.nonsense("read its configuration", err)
}

// nonsense is the error of a provider that is away, or whose answer cannot be used.
func (p *Provider) nonsense(op string, err error) error {
	return errs.E(errs.Unavailable, op, "the OpenID provider %s: %w", p.settings.Issuer, short{err}).
		WithHint("Try again later. If the error stays, check that the control nodes can reach %s.", p.settings.Issuer)
}

// refused explains the answer of the token endpoint or of the one for devices. sent is what it must not quote.
func (p *Provider) refused(c *configuration, op string, err error, sent url.Values) error {
	answer, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return p.nonsense(op, err)
	}
	why := &refusal{code: answer.ErrorCode, text: p.quote(answer, sent)}
	switch s := answer.Response.StatusCode; {
	case s >= 500 || s < 400 && why.code == "" || s == http.StatusTooManyRequests || s == http.StatusNotFound,
		why.code == "server_error", why.code == "temporarily_unavailable":
		return p.nonsense(op, why)
	case s == http.StatusUnauthorized, why.code == "invalid_client", why.code == "unauthorized_client",
		why.code == "unsupported_grant_type", why.code == "invalid_scope":
		return errs.E(errs.Invalid, op, "the OpenID provider %s refuses the client %q: %w", p.settings.Issuer, p.settings.ClientID, why).
			WithHint("Compare id and secret with the client's registration there. It has to allow this kind of login, and %q as authentication method.", c.method)
	}
	return errs.E(errs.Denied, op, "the OpenID provider %s: %w", p.settings.Issuer, why).WithHint("Log in again.")
}

// refusal is what a provider says about a request that it refuses, without what must not be repeated.
type refusal struct{ code, text string }

func (r *refusal) Error() string { return r.text }

// quote returns a refusal in the provider's words, without any value that was sent to it.
func (p *Provider) quote(r *oauth2.RetrieveError, sent url.Values) string {
	if r.ErrorCode == "" {
		return status(r.Response.StatusCode).Error()
	}
	text := r.ErrorCode
	if r.ErrorDescription != "" {
		text += ": " + r.ErrorDescription
	}
	secrets := []string{p.settings.ClientSecret}
	for _, name := range []string{"code", "code_verifier", "device_code", "refresh_token"} {
		secrets = append(secrets, sent.Get(name))
	}
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "...")
		}
	}
	return short{errors.New(text)}.Error()
}

// short cuts the text of an error that may quote a whole answer.
type short struct{ error }

func (s short) Error() string {
	const most = 300
	text := strings.ToValidUTF8(s.error.Error(), "?")
	if len(text) > most {
		return fmt.Sprintf("%s... (%d bytes)", strings.ToValidUTF8(text[:most], ""), len(text))
	}
	return text
}
func (s short) Unwrap() error { return s.error }
