package chat

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm"
)

const (
	// maxTries bounds the requests of one question that fail. Those that a busy provider refuses do not count.
	maxTries = 5
	// The pause before a retry doubles from firstPause to maxPause.
	firstPause = 500 * time.Millisecond
	maxPause   = 30 * time.Second
	// programPause is maxPause for a server that the cluster runs, which should be used as soon as it has started.
	programPause = time.Second
	// patience is how long a provider may be busy without answering anything.
	patience = 10 * time.Minute
	// maxNotes bounds the messages of a provider that are passed on to the user.
	maxNotes = 5
)

// asker gets one reply from a provider, within its limits and the budget, and repeats what fails.
type asker struct {
	client  *client
	limiter *limiter
	budget  *budget
	price   llmhost.Price
	clock   clock
	note    func(string)
	// startTimeout replaces patience if it is longer, because a server may answer 503 while it loads its model.
	startTimeout time.Duration

	mu       sync.Mutex
	usage    llm.Usage
	answered time.Time // when the provider last answered
	noted    map[string]bool
}

// ask returns the reply to a conversation.
//
// Errors: *sdk.RowError if the row is to blame. Any other error ends the run.
func (a *asker) ask(ctx context.Context, messages []message) (*reply, error) {
	began := time.Now()
	var busySince time.Time
	longest := maxPause
	if a.client.program != "" {
		longest = programPause
	}
	for tries, pause := 0, a.clock.of(firstPause); ; pause = min(2*pause, a.clock.of(longest)) {
		r, err := a.send(ctx, messages, pause)
		f, ok := errors.AsType[*failure](err)
		if !ok {
			return r, err
		}
		a.pass(f.said)
		answered := a.lastAnswer()
		switch f.kind {
		case adapted:
			continue
		case starting: // the leader fails the run if that takes too long
		case busy:
			if busySince.IsZero() || answered.After(busySince) {
				busySince = time.Now()
			}
			if time.Since(busySince)+f.retryAfter > a.clock.of(max(patience, a.startTimeout)) {
				return nil, a.giveUp(errs.Unavailable, f, "the provider stays busy or asks for a pause of more than ten minutes; run again later")
			}
		case badRow:
			return nil, reject(ruleProvider, "%s", f)
		case badRequest:
			if !answered.IsZero() {
				return nil, reject(ruleProvider, "%s", f)
			}
			return nil, a.giveUp(errs.Invalid, f, "the log has the provider's message; check the model's name and the output contract")
		default:
			if tries++; tries < maxTries {
				break
			}
			// If the provider answers other rows, this row is the cause.
			if f.kind != unreachable && answered.After(began) {
				return nil, reject(ruleProvider, "%s, at each of %d tries", f, tries)
			}
			return nil, a.giveUp(errs.Unavailable, f, "check that the server runs at the provider's URL, and run again")
		}
		if err := sleep(ctx, pause/2+rand.N(pause/2+1)); err != nil {
			return nil, err
		}
	}
}

func (a *asker) giveUp(kind errs.Kind, f *failure, hint string) error {
	if a.client.program != "" && kind == errs.Unavailable {
		hint = "read the output of the provider's program, in the file that `runink llm provider list` names"
	}
	return errs.E(kind, "ask "+a.client.name, "%s", f).WithHint("%s", hint)
}

// send makes one request. pause is what all requests wait if the provider refuses even a single one.
func (a *asker) send(ctx context.Context, messages []message, pause time.Duration) (*reply, error) {
	req, err := a.client.request(messages)
	if err != nil {
		return nil, err
	}
	p, err := a.limiter.acquire(ctx, int64(len(req.body)/4+a.client.task.MaxTokens)) // as OpenAI estimates it for its limits
	if err != nil {
		return nil, err
	}
	req.most = a.client.bound(req)
	reserved := a.budget.of(req.most, a.price)
	if err := a.budget.reserve(ctx, reserved); err != nil {
		a.limiter.release(p, unknown, nil, 0)
		return nil, err
	}
	began := time.Now()
	res, err := a.client.do(ctx, req)
	f, failed := errors.AsType[*failure](err)
	if !failed || f.kind != starting {
		a.count(res.usage, err == nil)
	}
	a.budget.settle(reserved, a.budget.of(res.usage, a.price))

	v, wait := unknown, time.Duration(0)
	if failed {
		wait = min(f.retryAfter, a.clock.of(patience))
		switch f.kind {
		case busy:
			if v = refused; wait == 0 && a.limiter.alone() {
				wait = pause
			}
		case timedOut:
			v = overloaded
		}
	} else if err == nil && time.Since(began) < a.client.timeout/8 { // a server that queues refuses nothing, but gets slow
		v = taken
	}
	a.limiter.release(p, v, res.header, wait)
	return res.reply, err
}

func (a *asker) count(u usage, answered bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.usage.Requests++
	a.usage.InputTokens += u.Input
	a.usage.OutputTokens += u.Output
	a.usage.Cost += a.price.Cost(u.Input, u.Output)
	if answered {
		a.answered = time.Now()
	}
}

func (a *asker) lastAnswer() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.answered
}

func (a *asker) totals() llm.Usage {
	a.mu.Lock()
	defer a.mu.Unlock()
	u := a.usage
	u.Currency = a.price.Currency
	return u
}

// pass notes a provider's message. It may quote a row, so it goes to the log and never into the reason of a run.
func (a *asker) pass(said string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if said == "" || a.noted[said] || len(a.noted) >= maxNotes {
		return
	}
	if a.noted == nil {
		a.noted = map[string]bool{}
	}
	a.noted[said] = true
	a.note("the provider says " + llm.Quote(said))
}
