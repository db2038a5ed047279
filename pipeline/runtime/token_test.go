package runtime

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

func TestTokensAreCachedAndRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		issued, back := 0, time.Time{}
		c := &tokenCache{patience: tokenPatience, held: map[string]heldToken{}, ask: func(_ context.Context, audience string) (slicechan.Token, error) {
			if audience == "refused" || time.Now().Before(back) {
				return slicechan.Token{Error: "no token", Refused: audience == "refused"}, nil
			}
			issued++
			return slicechan.Token{JWT: fmt.Sprint(audience, issued), Life: 10 * time.Minute}, nil
		}}
		for _, step := range []struct {
			after, away    time.Duration
			audience, want string
			err            error
		}{
			{audience: "a", want: "a1"},
			{audience: "b", want: "b2"},
			{after: 4 * time.Minute, audience: "a", want: "a1"},
			{after: time.Minute, audience: "a", want: "a3"},
			{away: time.Minute, audience: "b", want: "b4"},
			{audience: "refused", err: errs.Denied},
			{after: time.Hour, away: time.Hour, audience: "a", err: errs.Unavailable},
		} {
			time.Sleep(step.after)
			back = time.Now().Add(step.away)
			if got, err := c.get(t.Context(), step.audience); got != step.want || !errors.Is(err, step.err) {
				t.Errorf("%+v: got %q, %v", step, got, err)
			}
		}
	})
}
