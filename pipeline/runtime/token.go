package runtime

import (
	"context"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pause"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
)

// enableTokens lets the slice's step request its tokens. If a token cannot be obtained, the slice fails. Otherwise
// the step would reject every row for a reason that has nothing to do with the row.
func (s *slice) enableTokens(ctx context.Context, env *engine.Env, fail context.CancelCauseFunc) error {
	planned := s.plan.FindSlice(plannedName(s.spec))
	if planned == nil {
		return nil // the engine reports the unknown slice
	}
	audiences, err := env.Audiences(planned)
	if err != nil || len(audiences) == 0 {
		return err
	}
	env.Ctx.WithTokens(audiences, func(audience string) (string, error) {
		jwt, err := s.tokens.get(ctx, audience)
		if err != nil {
			fail(err)
		}
		return jwt, err
	})
	return nil
}

// requestToken sends one token request and waits for the response. It must not be called concurrently.
func (o *outbox) requestToken(ctx context.Context, audience string) (slicechan.Token, error) {
	seq, err := o.send(slicechan.Up{Token: &slicechan.TokenRequest{Audience: audience}})
	if err == nil {
		err = o.wait(ctx, seq)
	}
	if err != nil {
		return slicechan.Token{}, err
	}
	if t := o.token.Load(); t != nil && t.Seq == seq {
		return *t, nil
	}
	// The request was acknowledged, but no token arrived. This can happen when a restarted agent acknowledges a
	// later message before it sees the resent request.
	return slicechan.Token{Error: "the node did not respond to the token request", Hint: "upgrade the node if its release does not support tokens"}, nil
}

// A slice retries a token request every tokenRetryDelay, and gives up after tokenTimeout.
const (
	tokenRetryDelay = time.Second
	tokenTimeout    = 2 * time.Minute
)

// tokenCache reuses each token for the first half of its lifetime. It measures that time locally, so clock skew
// between the node and the leader does not matter.
type tokenCache struct {
	pauses  *pause.Detector
	request func(ctx context.Context, audience string) (slicechan.Token, error)
	timeout time.Duration

	mu     sync.Mutex
	tokens map[string]cachedToken // by audience
}

type cachedToken struct {
	jwt     string
	renewAt time.Time
}

func (c *tokenCache) get(ctx context.Context, audience string) (string, error) {
	const op = "get token"
	c.mu.Lock()
	defer c.mu.Unlock()
	began := time.Now()
	if h := c.tokens[audience]; began.Before(h.renewAt) {
		return h.jwt, nil
	}
	for ctx.Err() == nil {
		requested := time.Now()
		t, err := c.request(ctx, audience)
		switch {
		case err != nil:
			return "", err
		case t.JWT != "":
			c.tokens[audience] = cachedToken{t.JWT, requested.Add(t.TTL / 2)}
			return t.JWT, nil
		case t.Refused:
			return "", errs.E(errs.Denied, op, "%s", t.Error).WithHint("%s", t.Hint)
		case time.Since(began) >= c.timeout && c.pauses.Grace() == 0:
			return "", errs.E(errs.Unavailable, op, "%s", t.Error).WithHint("%s", t.Hint)
		}
		select {
		case <-time.After(tokenRetryDelay):
		case <-ctx.Done():
		}
	}
	return "", context.Cause(ctx)
}
