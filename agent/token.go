package agent

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
)

// tokenTimeout limits a token request to the leader. It is short because the slice's other messages are not handled
// until the request ends. The slice retries after a timeout.
const tokenTimeout = 5 * time.Second

// newTokenLimit returns the rate limiter for one slice's token requests. Each token costs the leader a signature and
// a log entry.
func newTokenLimit() *rate.Limiter {
	return rate.NewLimiter(rate.Every(5*time.Second), 2*plan.MaxAudiences)
}

// requestToken requests a token from the leader on the slice's behalf.
func (t *attempt) requestToken(ctx context.Context, up *slicechan.Up, limit *rate.Limiter) *slicechan.Token {
	if !limit.Allow() {
		return &slicechan.Token{Seq: up.Seq, Error: "the slice is requesting tokens too often"}
	}
	run, slice, epoch := t.Key()
	key := &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}
	ctx, cancel := context.WithTimeout(ctx, t.a.cfg.TimeScale.Apply(tokenTimeout))
	defer cancel()
	resp, err := apiv1.NewSliceTokenServiceClient(t.a.cfg.API).Issue(ctx, &apiv1.IssueSliceTokenRequest{Key: key, Audience: up.Token.Audience})
	if err != nil {
		// Denied is not reported as a refusal. It means that the attempt is being stopped, which is not the slice's
		// fault.
		refused := errs.IsAny(err, errs.Invalid, errs.NotFound)
		return &slicechan.Token{Seq: up.Seq, Error: err.Error(), Hint: errs.HintOf(err), Refused: refused}
	}
	return &slicechan.Token{Seq: up.Seq, JWT: resp.GetJwt(), TTL: resp.GetLife().AsDuration()}
}
