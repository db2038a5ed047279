package chat

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/sdk"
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
	// discreet keeps the provider's messages out of the log, which viewers read.
	discreet bool
	// checking has a token while a request is repeated to see whether the provider still answers.
	checking chan struct{}
	// probing has a token while somebody waits for the provider, and outages counts the probes that have failed.
	probing chan struct{}
	outages atomic.Int64

	mu       sync.Mutex
	usage    llm.Usage
	answered time.Time // when the provider last answered
	noted    map[string]bool
	sent     int64     // the number of the last request
	proven   int64     // the highest number of a request that was answered
	shortest []message // of the conversations that were answered
}

// ask returns the reply to a conversation.
//
// Errors: *sdk.RowError if the row is to blame. Any other error ends the run.
func (a *asker) ask(ctx context.Context, messages []message) (*reply, error) {
	r, err := a.insist(ctx, messages)
	f, ok := errors.AsType[*failure](err)
	if !ok {
		return r, err
	}
	if err := a.blameRow(ctx, f); err != nil {
		return nil, err
	}
	return nil, reject(ruleProvider, "%s", f)
}

// blameRow returns nil if the provider answers a request that is sent after the refusal f. Providers also use status 400
// for what concerns all rows, such as ended credit, and that must fail the run.
func (a *asker) blameRow(ctx context.Context, f *failure) error {
	a.mu.Lock()
	refused, known := a.sent, a.shortest
	a.mu.Unlock()
	if known == nil && a.client.task.Pause != nil {
		known = a.probe()
	}
	if known == nil {
		return a.giveUp(errs.Invalid, f, "read the provider's message in the log; check the model's name and the output contract")
	}
	select {
	case a.checking <- struct{}{}:
		defer func() { <-a.checking }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if a.provenAfter(refused) {
		return nil
	}
	_, err := a.insist(ctx, known)
	_, failed := errors.AsType[*failure](err)
	if _, rejected := errors.AsType[*sdk.RowError](err); failed || rejected {
		return errs.E(errs.Denied, "ask "+a.client.name, "%s, and it also refuses a request that it has answered before or that holds no row", f).
			WithHint("read the provider's message in the log, and check the account's credit and limits; the answers so far are cached")
	}
	return err
}

// insist repeats a request until it is answered or hopeless. Its errors are those of ask, and a *failure of the kind badRequest.
func (a *asker) insist(ctx context.Context, messages []message) (*reply, error) {
	began := time.Now()
	var busySince time.Time
	endless, outages := a.client.task.Pause != nil, a.outages.Load()
	for tries, pause := 0, a.clock.of(firstPause); ; pause = min(2*pause, a.longestPause()) {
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
			if endless && time.Since(busySince)+f.retryAfter > a.clock.of(maxPause) {
				if err := a.awaitProvider(ctx); err != nil {
					return nil, err
				}
			} else if time.Since(busySince)+f.retryAfter > a.clock.of(max(patience, a.startTimeout)) {
				return nil, a.giveUp(errs.Unavailable, f, "the provider stays busy or asks for a pause of more than ten minutes; run again later")
			}
		case badRow:
			return nil, reject(ruleProvider, "%s", f)
		case badRequest:
			return nil, f
		default:
			if tries++; tries < maxTries {
				break
			}
			if endless {
				if err := a.awaitProvider(ctx); err != nil {
					return nil, err
				}
				if now := a.outages.Load(); now != outages || f.kind == unreachable {
					tries, outages = 0, now
				}
				if tries <= maxTries { // The provider may have come back just before the probe.
					continue
				}
			}
			// If the provider answers other requests, this row is the cause.
			if endless || f.kind != unreachable && answered.After(began) {
				return nil, reject(ruleProvider, "%s, at each of %d tries", f, tries)
			}
			return nil, a.giveUp(errs.Unavailable, f, "check that the server runs at the provider's URL, and run again")
		}
		if err := sleep(ctx, pause/2+rand.N(pause/2+1)); err != nil {
			return nil, err
		}
	}
}

func (a *asker) longestPause() time.Duration {
	if a.client.program != "" {
		return a.clock.of(programPause)
	}
	return a.clock.of(maxPause)
}

// provenAfter reports whether a request with a higher number was answered.
func (a *asker) provenAfter(number int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.proven > number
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
	began, number := time.Now(), a.number()
	res, err := a.client.do(ctx, req)
	if err == nil {
		a.remember(number, messages)
	}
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

func (a *asker) number() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sent++
	return a.sent
}

// remember notes a request that was answered.
func (a *asker) remember(number int64, messages []message) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.proven = max(a.proven, number)
	if a.shortest == nil || len(messages[1].Content) < len(a.shortest[1].Content) {
		a.shortest = messages
	}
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
	text := "the provider says " + llm.Quote(said)
	if a.discreet {
		text = "the provider's message is left out, because it may quote personal data; a local run shows it"
	}
	if said == "" || a.noted[text] || len(a.noted) >= maxNotes {
		return
	}
	if a.noted == nil {
		a.noted = map[string]bool{}
	}
	a.noted[text] = true
	a.note(text)
}
