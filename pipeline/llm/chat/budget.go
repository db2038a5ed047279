package chat

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/llm"
)

// budget is one attempt's share of a step's budget. The host keeps a ledger of all shares. A budget claims more from
// the ledger than it needs at the moment, so that most requests do not have to call the host. A nil budget is
// unlimited.
type budget struct {
	host           host
	block          string
	limit          llmhost.Amount
	scale          retry.Scale
	releaseTimeout time.Duration // how long to wait for other copies of the step to release budget
	pause          llm.Pause     // nil if the limit applies to the whole run
	period         time.Duration

	claimLock chan struct{} // lock held during reserve and release
	seq       uint64
	held      int64
	exhausted *budgetExhaustedError // once set, no more requests are sent, because the failing run would discard their answers

	mu              sync.Mutex
	spent, inFlight int64
	settled         chan struct{} // closed by the next call to settle
}

// recheckInterval is how often a copy of the step checks whether other copies have released budget.
const recheckInterval = 200 * time.Millisecond

// budgetExhaustedError is returned for a request that does not fit in the remaining budget.
type budgetExhaustedError struct {
	limit, used, nextCost llmhost.Amount
}

// Error implements error.
func (e *budgetExhaustedError) Error() string {
	return fmt.Sprintf("the budget of %s is exhausted: %s used, and the next request could cost %s", e.limit, e.used, e.nextCost)
}

// withUsage returns the error to report, including the step's progress. Its kind is Denied rather than Exhausted,
// because a cluster retries a slice that fails with Exhausted, and the retry would have no budget either.
func (e *budgetExhaustedError) withUsage(u llm.Usage) error {
	return errs.E(errs.Denied, "", "%s. The step's progress: %s", e, describeUsage(u)).
		WithHint("run the pipeline again, with a larger budget if necessary; the answers so far are cached and cost nothing")
}

// cost returns a request's cost in the budget's unit.
func (b *budget) cost(u usage, price llmhost.Price) int64 {
	if b == nil || b.limit.Unit == llmhost.Tokens {
		return u.Input + u.Output
	}
	return u.cost(price)
}

func (b *budget) state() (spent, inFlight int64, settled <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.settled == nil {
		b.settled = make(chan struct{})
	}
	return b.spent, b.inFlight, b.settled
}

func (b *budget) claim(ctx context.Context, spent, keep, need, want int64) (llmhost.Grant, error) {
	b.seq++
	b.held = min(b.held, keep) // lower the local share first, because the ledger may apply the reduction even if its response is lost
	c := llmhost.Claim{Block: b.block, Seq: b.seq, Limit: b.limit.N, Spent: spent, Keep: keep, Need: need, Want: want}
	if b.pause != nil {
		c.Per, c.Unit = b.period, b.limit.Unit
	}
	g, err := b.host.hold(ctx, c)
	if err == nil {
		b.held = g.Held
	}
	return g, errs.Wrap("reserve budget", err)
}

// reserve blocks until the amount n is reserved for a request. If too little budget remains, it waits for the
// in-flight requests to finish, because they usually cost less than they reserved and so free some budget.
//
// Errors: *budgetExhaustedError.
func (b *budget) reserve(ctx context.Context, n int64) error {
	if b == nil {
		return nil
	}
	select {
	case b.claimLock <- struct{}{}:
		defer func() { <-b.claimLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for start, paused := time.Now(), false; b.exhausted == nil; {
		spent, inFlight, settled := b.state()
		need := spent + inFlight + n
		var g llmhost.Grant
		var err error
		if need > b.held {
			g, err = b.claim(ctx, spent, spent+inFlight, need, need+inFlight)
		}
		switch {
		case err != nil:
			return err
		case need <= b.held:
			b.mu.Lock()
			b.inFlight += n
			b.mu.Unlock()
			if paused {
				return b.pause.Wait(ctx, "", 0)
			}
			return nil
		case inFlight > 0:
			select {
			case <-settled:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		case g.Pending && time.Since(start) < b.releaseTimeout:
			if retry.Sleep(ctx, b.scale.Apply(recheckInterval)) != nil {
				return context.Cause(ctx)
			}
		case b.pause != nil && n <= b.limit.N:
			paused = true
			reason := fmt.Sprintf("step %s has spent its budget of %s and is waiting until %s", b.block, b.limit, g.PeriodEnd.Format(time.RFC3339))
			// Check again within a minute, because the leader's clock determines when the period ends and the local
			// clock may differ.
			if err := b.pause.Wait(ctx, reason, min(max(time.Until(g.PeriodEnd), recheckInterval), time.Minute)); err != nil {
				return err
			}
		default:
			b.exhausted = &budgetExhaustedError{b.limit, llmhost.Amount{N: spent + g.HeldByOthers, Unit: b.limit.Unit}, llmhost.Amount{N: n, Unit: b.limit.Unit}}
		}
	}
	return b.exhausted
}

// settle replaces a reservation with the request's actual cost.
func (b *budget) settle(reserved, cost int64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight -= reserved
	b.spent += cost
	if b.settled != nil {
		close(b.settled)
		b.settled = nil
	}
}

// release returns unspent, unreserved budget to the ledger, so that other copies of the step and later attempts can
// use it.
func (b *budget) release(ctx context.Context) error {
	if b == nil {
		return nil
	}
	select {
	case b.claimLock <- struct{}{}:
		defer func() { <-b.claimLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	spent, inFlight, _ := b.state()
	if b.held == 0 && spent == 0 {
		return nil
	}
	_, err := b.claim(ctx, spent, spent+inFlight, 0, 0)
	return err
}
