package login

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"

	"github.com/runink/runink/internal/errs"
)

// Settings say which provider to ask, as which client, and which of its claims to use.
type Settings struct {
	Issuer       string `json:"issuer"` // https://, or http:// on loopback; exactly as the provider spells it
	ClientID     string `json:"client_id"`
	ClientSecret string `json:"client_secret,omitempty"` // empty for a public client

	// Scopes to ask for. Empty: openid, profile, email, groups and offline_access, as far as the provider lists them.
	Scopes []string `json:"scopes,omitempty"`
	// NameClaim holds the person's name. Empty: email unless the provider calls it unverified, else
	// preferred_username, else sub.
	NameClaim string `json:"name_claim,omitempty"`
	// GroupsClaim holds the person's groups, as a list or as one name. Empty: groups.
	GroupsClaim string `json:"groups_claim,omitempty"`
}

// check refuses settings that can work with no provider.
func (s Settings) check() error {
	const op = "read the settings of the OpenID provider"
	if err := safe(s.Issuer); err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("issuer").
			WithHint("Set the issuer to the address that the provider gives for it, such as https://login.example.com.")
	}
	if s.ClientID == "" {
		return errs.E(errs.Invalid, op, "it is missing").WithField("client").
			WithHint("Register a client for this cluster at %s and set its id.", s.Issuer)
	}
	return nil
}

// scopes returns those to ask for; listed are those that the provider says it knows.
func (s Settings) scopes(listed []string) []string {
	if len(s.Scopes) > 0 {
		if slices.Contains(s.Scopes, "openid") {
			return s.Scopes
		}
		return append([]string{"openid"}, s.Scopes...) // without it there is no ID token
	}
	scopes := []string{"openid"}
	if len(listed) == 0 { // the list is optional; these two are in the standard and harm nowhere
		return append(scopes, "profile", "email")
	}
	for _, scope := range []string{"profile", "email", "groups", "offline_access"} {
		if slices.Contains(listed, scope) {
			scopes = append(scopes, scope)
		}
	}
	return scopes
}

// safe refuses an address at which others could read or change what is sent.
func safe(address string) error {
	u, err := url.Parse(address)
	switch {
	case err != nil:
		return err
	case u.Host == "" || u.User != nil || u.Fragment != "":
		return fmt.Errorf("%q is not the address of a provider", u.Redacted())
	case u.Scheme == "https" || u.Scheme == "http" && loopback(u.Hostname()):
		return nil
	}
	return fmt.Errorf("%q is not safe: use https://, or http:// on this machine only", address)
}

// sameSafety refuses an address that is less safe than the issuer's.
func sameSafety(issuer, address string) error {
	if err := safe(address); err != nil {
		return err
	}
	from, err := url.Parse(issuer)
	if err != nil {
		return err
	}
	to, err := url.Parse(address)
	if err != nil {
		return err
	}
	if from.Scheme != to.Scheme {
		return errors.New("it changes from " + from.Scheme + ":// to " + to.Scheme + "://")
	}
	return nil
}

func loopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
