package runtime

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
)

// offerTokens lets the step of the slice ask for its tokens. If there is no token, the slice ends: otherwise the step
// would reject every row for a reason that is not the row's.
func (s *slice) offerTokens(ctx context.Context, env *engine.Env, fail context.CancelCauseFunc) error {
	at := slices.IndexFunc(s.plan.Slices, func(sl plan.Slice) bool { return sl.Name == s.spec.Slice })
	if at < 0 {
		return nil // the engine says so
	}
	audiences, err := env.Audiences(&s.plan.Slices[at])
	if err != nil || len(audiences) == 0 {
		return err
	}
	cache := &tokenCache{ask: s.out.askToken, patience: s.scale(tokenPatience), held: map[string]heldToken{}}
	env.Ctx.WithTokens(audiences, func(audience string) (string, error) {
		jwt, err := cache.get(ctx, audience)
		if err != nil {
			fail(err)
		}
		return jwt, err
	})
	return nil
}

// askToken sends one request and waits for its answer. Callers take turns.
func (o *outbox) askToken(ctx context.Context, audience string) (slicechan.Token, error) {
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
	// A new agent can acknowledge a later message before it sees the request again.
	return slicechan.Token{Error: "the node did not answer", Hint: "upgrade the node if its release has no tokens"}, nil
}

// A slice asks for a token every tokenPause, and gives up after tokenPatience.
const (
	tokenPause    = time.Second
	tokenPatience = 2 * time.Minute
)

// tokenCache hands out each token during the first half of its life. It measures that time itself, so the node's clock
// may differ from the leader's.
type tokenCache struct {
	ask      func(ctx context.Context, audience string) (slicechan.Token, error)
	patience time.Duration

	mu   sync.Mutex
	held map[string]heldToken // by audience
}

type heldToken struct {
	jwt   string
	renew time.Time
}

func (c *tokenCache) get(ctx context.Context, audience string) (string, error) {
	const op = "get token"
	c.mu.Lock()
	defer c.mu.Unlock()
	began := time.Now()
	if h := c.held[audience]; began.Before(h.renew) {
		return h.jwt, nil
	}
	for ctx.Err() == nil {
		asked := time.Now()
		t, err := c.ask(ctx, audience)
		switch {
		case err != nil:
			return "", err
		case t.JWT != "":
			c.held[audience] = heldToken{t.JWT, asked.Add(t.Life / 2)}
			return t.JWT, nil
		case t.Refused:
			return "", errs.E(errs.Denied, op, "%s", t.Error).WithHint("%s", t.Hint)
		case time.Since(began) >= c.patience:
			return "", errs.E(errs.Unavailable, op, "%s", t.Error).WithHint("%s", t.Hint)
		}
		select {
		case <-time.After(tokenPause):
		case <-ctx.Done():
		}
	}
	return "", context.Cause(ctx)
}
