package login

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/runink/runink/internal/errs"
)

// User is the identity of a logged-in user, as reported by the provider.
type User struct {
	Subject      string // stable, and unique within the provider
	Name         string
	Groups       []string
	RefreshToken string // the provider's refresh token, which is secret; may be empty
}

// claims holds the provider's claims about a user, by name.
type claims map[string]json.RawMessage

// userFromToken returns the user whom token identifies. The response to a refresh may have no ID token.
func (p *Provider) userFromToken(ctx context.Context, c *configuration, token *oauth2.Token, nonce *string, refreshed bool) (User, error) {
	const op = "read user identity"
	userClaims := claims{}
	raw, _ := token.Extra("id_token").(string)
	switch {
	case raw != "":
		id, err := c.Verifier(&oidc.Config{ClientID: p.settings.ClientID, SkipExpiryCheck: true}).Verify(ctx, raw)
		if err != nil {
			return User{}, p.unavailableError(op, err)
		}
		if nonce != nil && id.Nonce != *nonce {
			return User{}, errs.E(errs.Denied, op, "the response from %s belongs to a different login attempt", p.settings.Issuer).WithHint("log in again")
		}
		if err := id.Claims(&userClaims); err != nil {
			return User{}, p.unavailableError(op, err)
		}
		if err := p.checkValidity(id.Expiry, userClaims); err != nil {
			return User{}, err
		}
	case !refreshed:
		return User{}, p.unavailableError(op, errors.New("the response has no ID token"))
	}
	if !p.settings.hasAllClaims(userClaims) && c.UserInfoEndpoint() != "" {
		if err := p.fetchUserInfo(ctx, c, token, userClaims); err != nil {
			return User{}, err
		}
	}
	if userClaims.text("sub") == "" {
		return User{}, p.unavailableError(op, errors.New("the response does not identify the user"))
	}
	user, err := p.settings.userFromClaims(userClaims)
	if err != nil {
		return User{}, errs.E(errs.Invalid, op, "OpenID provider %s: %w", p.settings.Issuer, err).
			WithHint("configure the provider to send that claim to client %q, or choose a different claim", p.settings.ClientID)
	}
	return user, nil
}

// fetchUserInfo adds the claims from the userinfo endpoint to userClaims. Many providers omit email and groups from
// ID tokens.
func (p *Provider) fetchUserInfo(ctx context.Context, c *configuration, token *oauth2.Token, userClaims claims) error {
	const op = "fetch user info"
	info, err := c.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if s, ok := errors.AsType[statusError](err); ok && (s == http.StatusUnauthorized || s == http.StatusForbidden) {
		return errs.E(errs.Denied, op, "OpenID provider %s: %w", p.settings.Issuer, s).WithHint("log in again")
	}
	if err != nil {
		return p.unavailableError(op, err)
	}
	extra := claims{}
	if err := info.Claims(&extra); err != nil {
		return p.unavailableError(op, err)
	}
	if subject := userClaims.text("sub"); subject != "" && subject != info.Subject {
		return p.unavailableError(op, errors.New("the ID token and the userinfo response identify different users"))
	}
	for name, value := range extra {
		if !userClaims.has(name) {
			userClaims[name] = value
		}
	}
	return nil
}

// maxClockSkew is the tolerated difference between the provider's clock and this node's.
const maxClockSkew = 5 * time.Minute

// checkValidity rejects an ID token that has expired or is not valid yet. It replaces go-oidc's check, which allows
// no clock skew for the expiry time.
func (p *Provider) checkValidity(expiry time.Time, userClaims claims) error {
	now, notBefore := p.now(), 0.0
	if raw, ok := userClaims["nbf"]; ok {
		if err := json.Unmarshal(raw, &notBefore); err != nil {
			return p.unavailableError("read user identity", fmt.Errorf("nbf: %w", err))
		}
	}
	if now.After(expiry.Add(maxClockSkew)) || now.Add(maxClockSkew).Before(time.Unix(int64(notBefore), 0)) {
		return errs.E(errs.Unavailable, "read user identity", "the clocks of this node and OpenID provider %s differ by more than %s",
			p.settings.Issuer, maxClockSkew).WithHint("correct whichever clock is wrong; this node's time is %s", now.UTC().Format(time.RFC3339))
	}
	return nil
}

// hasAllClaims reports whether userClaims contains the subject, a name and the groups, so that no userinfo request
// is needed.
func (s Settings) hasAllClaims(userClaims claims) bool {
	return userClaims.has("sub") && s.name(userClaims) != "" && userClaims.has(s.groupsClaim())
}

func (s Settings) groupsClaim() string {
	return cmp.Or(s.GroupsClaim, "groups")
}

// name returns the user's name, or "" if no claim provides one.
func (s Settings) name(userClaims claims) string {
	if s.NameClaim != "" {
		return userClaims.text(s.NameClaim)
	}
	if email := userClaims.text("email"); email != "" && !s.emailUnverified(userClaims) {
		return email
	}
	return userClaims.text("preferred_username")
}

// userFromClaims builds a user's identity from the claims.
func (s Settings) userFromClaims(userClaims claims) (User, error) {
	user := User{Subject: userClaims.text("sub"), Name: s.name(userClaims)}
	if user.Name == "" {
		if s.NameClaim != "" {
			return User{}, fmt.Errorf("claim %q is missing or is not a string", s.NameClaim)
		}
		user.Name = user.Subject
	}
	claim := s.groupsClaim()
	var distributed map[string]string // claims that must be fetched from another service
	if raw, ok := userClaims["_claim_names"]; ok && json.Unmarshal(raw, &distributed) == nil && distributed[claim] != "" {
		return User{}, fmt.Errorf("claim %q was omitted, as Entra ID does for users in very many groups", claim)
	}
	if !userClaims.has(claim) { // many providers omit the claim for a user without groups
		return user, nil
	}
	if claim == "email" && s.emailUnverified(userClaims) {
		return user, nil
	}
	var group string
	if json.Unmarshal(userClaims[claim], &group) == nil {
		if group != "" {
			user.Groups = []string{group}
		}
		return user, nil
	}
	if err := json.Unmarshal(userClaims[claim], &user.Groups); err != nil {
		return User{}, fmt.Errorf("claim %q is neither a string nor a list of strings", claim)
	}
	return user, nil
}

// emailUnverified reports whether the provider does not vouch for the email address.
func (s Settings) emailUnverified(c claims) bool {
	if verified := string(c["email_verified"]); verified == "false" || verified == `"false"` { // Some providers send a string.
		return true
	}
	// Google verifies other addresses only once, and a personal account keeps one after its mailbox is reassigned. Only accounts
	// of an organisation have the claim hd.
	_, domain, _ := strings.Cut(strings.ToLower(c.text("email")), "@")
	return s.Issuer == googleIssuer && c.text("hd") == "" && domain != "gmail.com" && domain != "googlemail.com"
}

// has reports whether a claim is present. Some providers send null instead of omitting a claim.
func (c claims) has(name string) bool {
	raw, ok := c[name]
	return ok && string(raw) != "null"
}

// text returns the value of a string claim, or "" if the claim is not a string.
func (c claims) text(name string) string {
	var s string
	if json.Unmarshal(c[name], &s) != nil {
		return ""
	}
	return s
}
