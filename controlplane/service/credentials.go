package service

import (
	"context"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Credential is a join token or an API key, as the texts that a request for one may be answered with.
type Credential struct {
	text []string
	id   []string
	// ID and Hash are those of the first text, which a new credential gets.
	ID   string
	Hash []byte
}

// Credential derives the texts from the request, so that a client that lost the answer gets the same credential again and not a second one.
// form is identity.TokenText or KeyText.
func (h *Host) Credential(ctx context.Context, form func([]byte) (text, id string, hash []byte), what, requestID string) (Credential, error) {
	v, err := h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return Credential{}, err
	}
	derived, err := h.Keys.Derive(v, what, CallerOf(ctx).String(), requestID)
	if err != nil {
		return Credential{}, err
	}
	var c Credential
	for i, secret := range derived {
		text, id, hash := form(secret)
		c.text, c.id = append(c.text, text), append(c.id, id)
		if i == 0 {
			c.ID, c.Hash = id, hash
		}
	}
	return c, nil
}

// Text returns the text of the credential that the request was answered with.
func (c Credential) Text(op, id string) (string, error) {
	i := slices.Index(c.id, id)
	if i < 0 {
		return "", errs.E(errs.Conflict, op, "the request id was used for something else").WithField("request_id")
	}
	return c.text[i], nil
}
