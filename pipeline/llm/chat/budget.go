package chat

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm"
)

// budget is one attempt's part of a step's budget. It claims from the host's ledger more than one request needs, so that
// most requests need no call. A nil budget has no limit.
type budget struct {
	host     host
	block    string
	limit    llmhost.Amount
	clock    clock
	patience time.Duration // how long other copies may take to give something back
	pause    llm.Pause     // nil: the limit is for the run
	per      time.Duration

	turn chan struct{} // has a token while somebody reserves or releases
	seq  uint64
	held int64
	end  *budgetEnd // no request follows it, because the failing run would drop its answer

	mu            sync.Mutex
	spent, flying int64
	settled       chan struct{} // closed at the next settlement
}

// recheck is how often a copy asks whether the others have given something back.
const recheck = 200 * time.Millisecond

// budgetEnd is the error of a request that the budget has no room for.
type budgetEnd struct {
	limit, used, next llmhost.Amount
}

// Error implements error.
func (e *budgetEnd) Error() string {
	return fmt.Sprintf("the budget of %s has ended: %s are used, and the next request could cost %s", e.limit, e.used, e.next)
}

// after is Denied and not Exhausted, because a cluster tries a slice again after the latter.
func (e *budgetEnd) after(u llm.Usage) error {
	return errs.E(errs.Denied, "", "%s. The step came as far as %s", e, describe(u)).
		WithHint("run again, with a larger budget if need be: the answers so far are cached and cost nothing")
}

// of returns a request's cost in the unit of the budget.
func (b *budget) of(u usage, price llmhost.Price) int64 {
	if b == nil || b.limit.Unit == llmhost.Tokens {
		return u.Input + u.Output
	}
	return price.Cost(u.Input, u.Output)
}

func (b *budget) state() (spent, flying int64, settled <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.settled == nil {
		b.settled = make(chan struct{})
	}
	return b.spent, b.flying, b.settled
}

func (b *budget) claim(ctx context.Context, spent, keep, need, want int64) (llmhost.Grant, error) {
	b.seq++
	b.held = min(b.held, keep) // the ledger may lower the share even if its answer is lost
	c := llmhost.Claim{Block: b.block, Seq: b.seq, Limit: b.limit.N, Spent: spent, Keep: keep, Need: need, Want: want}
	if b.pause != nil {
		c.Per, c.Unit = b.per, b.limit.Unit
	}
	g, err := b.host.hold(ctx, c)
	if err == nil {
		b.held = g.Held
	}
	return g, errs.Wrap("reserve budget", err)
}

// reserve returns when n is set aside for a request. It waits for requests under way, which mostly cost less than they
// have reserved.
//
// Errors: *budgetEnd.
func (b *budget) reserve(ctx context.Context, n int64) error {
	if b == nil {
		return nil
	}
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for began, paused := time.Now(), false; b.end == nil; {
		spent, flying, settled := b.state()
		need := spent + flying + n
		var g llmhost.Grant
		var err error
		if need > b.held {
			g, err = b.claim(ctx, spent, spent+flying, need, need+flying)
		}
		switch {
		case err != nil:
			return err
		case need <= b.held:
			b.mu.Lock()
			b.flying += n
			b.mu.Unlock()
			if paused {
				return b.pause.Wait(ctx, "", 0)
			}
			return nil
		case flying > 0:
			select {
			case <-settled:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		case g.Pending && time.Since(began) < b.patience:
			if err := sleep(ctx, b.clock.of(recheck)); err != nil {
				return err
			}
		case b.pause != nil && n <= b.limit.N:
			paused = true
			why := fmt.Sprintf("step %s has spent its budget of %s, and waits until %s", b.block, b.limit, g.Renews.Format(time.RFC3339))
			// The leader's clock ends the period, and this one may differ.
			if err := b.pause.Wait(ctx, why, min(max(time.Until(g.Renews), recheck), time.Minute)); err != nil {
				return err
			}
		default:
			b.end = &budgetEnd{b.limit, llmhost.Amount{N: spent + g.Others, Unit: b.limit.Unit}, llmhost.Amount{N: n, Unit: b.limit.Unit}}
		}
	}
	return b.end
}

// settle replaces a reservation by what the request has cost.
func (b *budget) settle(reserved, cost int64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.flying -= reserved
	b.spent += cost
	if b.settled != nil {
		close(b.settled)
		b.settled = nil
	}
}

// release gives back what is neither spent nor reserved, for other copies and later attempts.
func (b *budget) release(ctx context.Context) error {
	if b == nil {
		return nil
	}
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	spent, flying, _ := b.state()
	if b.held == 0 && spent == 0 {
		return nil
	}
	_, err := b.claim(ctx, spent, spent+flying, 0, 0)
	return err
}
