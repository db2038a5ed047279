package engine

import (
	"context"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
)

// pause lets steps wait in the middle of a round. It takes the orders meanwhile, so that a stop need not wait with them.
type pause struct {
	r     *Run
	turn  chan struct{} // has a token while somebody waits
	heard *checkpoint.Order
	why   string
}

// Wait implements llm.Pause.
func (p *pause) Wait(ctx context.Context, why string, d time.Duration) error {
	s, over := p.r.stream, time.After(d)
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if why != p.why {
		s.Link.Problem(why)
		if p.why = why; why != "" {
			p.r.job.Env.Ctx.Log().Warn(why)
		}
	}
	for why != "" {
		if s.order.Stop || p.heard != nil && p.heard.Stop {
			// The kind is one after which a cluster does not try again.
			return errs.E(errs.Denied, "", "the run was stopped without a last checkpoint, because %s", why).
				WithHint("no row is lost: the next run goes on from the checkpoint before, and the answers since then are cached")
		}
		select {
		case order := <-s.Link.Orders():
			p.heard = &order
		case <-over:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// catchUp obeys the last order that came during a pause.
func (s *streaming) catchUp() {
	if p := &s.r.pause; p.heard != nil {
		s.obey(*p.heard)
		p.heard = nil
		s.poke()
	}
}
