package sdk

import (
	"errors"
	"fmt"
	"slices"
)

// ErrNoToken is the error of an audience that the step's block does not name.
var ErrNoToken = errors.New("the block does not name this audience")

// Token returns a short-lived JSON Web Token that tells another system which herd, pipeline and step is calling. The
// block must name the audience with @token. Call Token for each request: it caches the token and renews it in time.
// Never log the token.
//
// Errors: ErrNoToken if the block has no @token of that audience.
func (c *Context) Token(audience string) (string, error) {
	if !slices.Contains(c.audiences, audience) {
		return "", fmt.Errorf("token for %q: %w; add @token(%q). In runink test, no step has tokens", audience, ErrNoToken, audience)
	}
	return c.token(audience)
}

// WithTokens returns c after noting the audiences that Token accepts, and where their tokens come from. The engine calls
// it before any step runs; tests of steps may.
func (c *Context) WithTokens(audiences []string, get func(audience string) (string, error)) *Context {
	c.audiences, c.token = audiences, get
	return c
}
