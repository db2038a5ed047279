package agent

import (
	"context"
	"errors"
	"time"

	"golang.org/x/time/rate"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
)

// tokenTimeout is short because the slice's other messages wait behind the request. The slice asks again.
const tokenTimeout = 5 * time.Second

// newTokenLimit bounds the requests of one slice, because each token costs the leader a signature and a log entry.
func newTokenLimit() *rate.Limiter {
	return rate.NewLimiter(rate.Every(5*time.Second), 2*plan.MaxAudiences)
}

// token asks the leader for the token that a slice wants.
func (t *attempt) token(ctx context.Context, up *slicechan.Up, limit *rate.Limiter) *slicechan.Token {
	if !limit.Allow() {
		return &slicechan.Token{Seq: up.Seq, Error: "the slice asks for tokens too often"}
	}
	run, slice, epoch := t.key()
	key := &apiv1.SliceKey{Run: run, Slice: slice, Epoch: epoch}
	ctx, cancel := context.WithTimeout(ctx, t.a.scaled(tokenTimeout))
	defer cancel()
	resp, err := apiv1.NewSliceTokenServiceClient(t.a.cfg.API).Issue(ctx, &apiv1.IssueSliceTokenRequest{Key: key, Audience: up.Token.Audience})
	if err != nil {
		// Denied is not passed on as a refusal: the attempt is being stopped, which is not the slice's fault.
		refused := errors.Is(err, errs.Invalid) || errors.Is(err, errs.NotFound)
		return &slicechan.Token{Seq: up.Seq, Error: err.Error(), Hint: errs.HintOf(err), Refused: refused}
	}
	return &slicechan.Token{Seq: up.Seq, JWT: resp.GetJwt(), Life: resp.GetLife().AsDuration()}
}
