package login

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/runink/runink/internal/errs"
)

// Person is what the provider says about somebody who logged in.
type Person struct {
	Subject string // never changes, and is nobody else's at this provider
	Name    string
	Groups  []string
	Refresh string // the provider's refresh token, a secret; may be empty
}

// claims are what a provider says about a person, by name.
type claims map[string]json.RawMessage

// person reads whom a token is about. At a refresh it may come without an ID token.
func (p *Provider) person(ctx context.Context, c *configuration, token *oauth2.Token, nonce *string, refreshed bool) (Person, error) {
	const op = "read who logged in"
	said := claims{}
	raw, _ := token.Extra("id_token").(string)
	switch {
	case raw != "":
		id, err := c.Verifier(&oidc.Config{ClientID: p.settings.ClientID, SkipExpiryCheck: true}).Verify(ctx, raw)
		if err != nil {
			return Person{}, p.nonsense(op, err)
		}
		if nonce != nil && id.Nonce != *nonce {
			return Person{}, errs.E(errs.Denied, op, "the answer of %s belongs to another login", p.settings.Issuer).WithHint("Log in again.")
		}
		if err := id.Claims(&said); err != nil {
			return Person{}, p.nonsense(op, err)
		}
		if err := p.timely(id.Expiry, said); err != nil {
			return Person{}, err
		}
	case !refreshed:
		return Person{}, p.nonsense(op, errors.New("it sent no ID token"))
	}
	if !p.settings.complete(said) && c.UserInfoEndpoint() != "" {
		if err := p.ask(ctx, c, token, said); err != nil {
			return Person{}, err
		}
	}
	if said.text("sub") == "" {
		return Person{}, p.nonsense(op, errors.New("it does not say who logged in"))
	}
	person, err := p.settings.read(said)
	if err != nil {
		return Person{}, errs.E(errs.Invalid, op, "the OpenID provider %s: %w", p.settings.Issuer, err).
			WithHint("Have the provider send that claim to the client %q, or set another one.", p.settings.ClientID)
	}
	return person, nil
}

// ask adds the claims of the userinfo endpoint to said. Many providers leave email and groups out of ID tokens.
func (p *Provider) ask(ctx context.Context, c *configuration, token *oauth2.Token, said claims) error {
	const op = "ask who logged in"
	info, err := c.UserInfo(ctx, oauth2.StaticTokenSource(token))
	if s, ok := errors.AsType[status](err); ok && (s == http.StatusUnauthorized || s == http.StatusForbidden) {
		return errs.E(errs.Denied, op, "the OpenID provider %s: %w", p.settings.Issuer, s).WithHint("Log in again.")
	}
	if err != nil {
		return p.nonsense(op, err)
	}
	more := claims{}
	if err := info.Claims(&more); err != nil {
		return p.nonsense(op, err)
	}
	if subject := said.text("sub"); subject != "" && subject != info.Subject {
		return p.nonsense(op, errors.New("its ID token and its userinfo endpoint are about different people"))
	}
	for name, value := range more {
		if !said.has(name) {
			said[name] = value
		}
	}
	return nil
}

// clockDifference is how far the clocks of provider and node may be apart.
const clockDifference = 5 * time.Minute

// timely refuses an ID token that has expired or is not valid yet. It replaces go-oidc's check, which has no tolerance for
// the expiry.
func (p *Provider) timely(end time.Time, said claims) error {
	now, begin := p.now(), 0.0
	if raw, ok := said["nbf"]; ok {
		if err := json.Unmarshal(raw, &begin); err != nil {
			return p.nonsense("read who logged in", fmt.Errorf("nbf: %w", err))
		}
	}
	if now.After(end.Add(clockDifference)) || now.Add(clockDifference).Before(time.Unix(int64(begin), 0)) {
		return errs.E(errs.Unavailable, "read who logged in", "the clocks of this node and of the OpenID provider %s are more than %s apart",
			p.settings.Issuer, clockDifference).WithHint("Correct the clock that is wrong; here it is %s.", now.UTC().Format(time.RFC3339))
	}
	return nil
}

// complete reports whether nothing is left to ask for.
func (s Settings) complete(said claims) bool {
	return said.has("sub") && s.name(said) != "" && said.has(s.groupsClaim())
}

func (s Settings) groupsClaim() string {
	if s.GroupsClaim != "" {
		return s.GroupsClaim
	}
	return "groups"
}

// name returns the name of a person, or "" if no claim has one.
func (s Settings) name(said claims) string {
	if s.NameClaim != "" {
		return said.text(s.NameClaim)
	}
	if email := said.text("email"); email != "" && !said.unverified() {
		return email
	}
	return said.text("preferred_username")
}

// read makes a person of claims.
func (s Settings) read(said claims) (Person, error) {
	person := Person{Subject: said.text("sub"), Name: s.name(said)}
	if person.Name == "" {
		if s.NameClaim != "" {
			return Person{}, fmt.Errorf("the claim %q is missing, or is not text", s.NameClaim)
		}
		person.Name = person.Subject
	}
	claim := s.groupsClaim()
	var elsewhere map[string]string // claims that another service would have to be asked for
	if raw, ok := said["_claim_names"]; ok && json.Unmarshal(raw, &elsewhere) == nil && elsewhere[claim] != "" {
		return Person{}, fmt.Errorf("the claim %q is left out, as Entra ID does for a person in very many groups", claim)
	}
	if !said.has(claim) { // many providers leave it out for a person without groups
		return person, nil
	}
	if claim == "email" && said.unverified() {
		return person, nil
	}
	var one string
	if json.Unmarshal(said[claim], &one) == nil {
		if one != "" {
			person.Groups = []string{one}
		}
		return person, nil
	}
	if err := json.Unmarshal(said[claim], &person.Groups); err != nil {
		return Person{}, fmt.Errorf("the claim %q is neither a name nor a list of names", claim)
	}
	return person, nil
}

// unverified reports whether the email address may be anybody's. Some providers send the flag as text.
func (c claims) unverified() bool {
	verified := string(c["email_verified"])
	return verified == "false" || verified == `"false"`
}

// has reports whether a claim is there. Some providers send null for one that they leave out.
func (c claims) has(name string) bool {
	raw, ok := c[name]
	return ok && string(raw) != "null"
}

// text returns a claim that is text, and "" for others.
func (c claims) text(name string) string {
	var s string
	if json.Unmarshal(c[name], &s) != nil {
		return ""
	}
	return s
}
