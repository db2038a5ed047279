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
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/sdk"
)

const (
	// maxTries limits the failed requests for one query. Rejections by a busy provider do not count.
	maxTries = 5
	// The retry backoff doubles from initialBackoff up to maxBackoff.
	initialBackoff = 500 * time.Millisecond
	maxBackoff     = 30 * time.Second
	// maxProgramBackoff replaces maxBackoff for a server that the cluster runs, so that the server is used as soon
	// as it has started.
	maxProgramBackoff = time.Second
	// busyTimeout is how long a provider may stay busy without answering any request.
	busyTimeout = 10 * time.Minute
	// maxNotes limits how many provider messages are shown to the user.
	maxNotes = 5
)

// requester gets replies from a provider. It stays within the provider's rate limits and the step's budget, and
// retries failed requests.
type requester struct {
	client  *client
	limiter *limiter
	budget  *budget
	price   llmhost.Price
	scale   retry.Scale
	note    func(string)
	// startTimeout overrides busyTimeout if it is longer, because a server may respond with 503 while it loads its
	// model.
	startTimeout time.Duration
	// hideMessages keeps the provider's messages out of the log, which users with the viewer role can read.
	hideMessages bool
	hasNotedBusy atomic.Bool
	// checkLock is held while a known-good request is resent to see whether the provider still
	// answers.
	checkLock chan struct{}
	// probeLock is held while a goroutine waits for the provider to recover. outages counts the failed
	// probes.
	probeLock chan struct{}
	outages   atomic.Int64

	mu               sync.Mutex
	usage            llm.Usage
	lastAnswerAt     time.Time // time of the provider's last answer
	noted            map[string]bool
	lastSeq          int64     // sequence number of the last request
	answeredSeq      int64     // highest sequence number of an answered request
	shortestAnswered []message // the shortest conversation that was answered
}

// ask returns the reply to a conversation.
//
// Errors: *sdk.RowError if the row caused the failure. Any other error fails the run.
func (a *requester) ask(ctx context.Context, messages []message) (*reply, error) {
	r, err := a.sendWithRetries(ctx, messages)
	f, ok := errors.AsType[*failure](err)
	if !ok {
		return r, err
	}
	if err := a.confirmRowAtFault(ctx, f); err != nil {
		return nil, err
	}
	return nil, reject(ruleProvider, "%s", f)
}

// confirmRowAtFault checks whether the row caused the rejection f. It returns nil if the provider answers a later
// request, which shows that the row was the cause. If no later request has been answered yet, it sends a known-good
// request to find out. The check is needed because providers also use status 400 for problems that affect all rows,
// such as exhausted credit. Those problems must fail the run.
func (a *requester) confirmRowAtFault(ctx context.Context, f *failure) error {
	a.mu.Lock()
	rejectedSeq, knownGood := a.lastSeq, a.shortestAnswered
	a.mu.Unlock()
	if knownGood == nil && !startsAtFirstRow(a.client.task) {
		knownGood = a.probe()
	}
	if knownGood == nil {
		return a.giveUp(errs.Invalid, f, "read the provider's message in the log; check the model's name and the output contract")
	}
	select {
	case a.checkLock <- struct{}{}:
		defer func() { <-a.checkLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if a.answeredAfter(rejectedSeq) {
		return nil
	}
	_, err := a.sendWithRetries(ctx, knownGood)
	_, failed := errors.AsType[*failure](err)
	if _, rejected := errors.AsType[*sdk.RowError](err); failed || rejected {
		return errs.E(errs.Denied, "query "+a.client.name, "%s, and it also rejects a request that it answered earlier or that contains no row", f).
			WithHint("read the provider's message in the log, and check the account's credit and limits; the answers so far are cached")
	}
	return err
}

// sendWithRetries retries a request until it is answered or further retries are pointless. It returns the same
// errors as ask, or a *failure of kind badRequest.
func (a *requester) sendWithRetries(ctx context.Context, messages []message) (*reply, error) {
	began := time.Now()
	var busySince time.Time
	streaming, outages := a.client.task.Pause != nil, a.outages.Load()
	for tries, backoff := 0, a.newBackoff(); ; {
		delay := backoff.Next()
		r, err := a.send(ctx, messages, delay)
		f, ok := errors.AsType[*failure](err)
		if !ok {
			return r, err
		}
		// The messages of a busy provider differ only in their numbers, and would crowd out all others.
		if f.kind != busy || f.providerMessage != "" && !a.hasNotedBusy.Swap(true) {
			a.logProviderMessage(f.providerMessage)
		}
		lastAnswerAt := a.lastAnswer()
		switch f.kind {
		case optionDropped:
			continue
		case starting: // keep retrying; the leader fails the run if startup takes too long
		case busy:
			if busySince.IsZero() || lastAnswerAt.After(busySince) {
				busySince = time.Now()
			}
			if streaming && time.Since(busySince)+f.retryAfter > a.scale.Apply(maxBackoff) {
				if err := a.awaitProvider(ctx); err != nil {
					return nil, err
				}
			} else if time.Since(busySince)+f.retryAfter > a.scale.Apply(max(busyTimeout, a.startTimeout)) {
				return nil, a.giveUp(errs.Unavailable, f, "the provider is still busy or requested a delay of more than ten minutes; read its message in the log, or try again later")
			}
		case badRow:
			return nil, reject(ruleProvider, "%s", f)
		case badRequest:
			return nil, f
		default:
			if tries++; tries < maxTries {
				break
			}
			if streaming {
				if err := a.awaitProvider(ctx); err != nil {
					return nil, err
				}
				if currentOutages := a.outages.Load(); currentOutages != outages || f.kind == unreachable {
					tries, outages = 0, currentOutages
				}
				if tries <= maxTries { // Try once more, because the provider may have recovered just before the probe.
					continue
				}
			}
			// If the provider answers other requests, this row is causing the failure.
			if streaming || f.kind != unreachable && lastAnswerAt.After(began) {
				return nil, reject(ruleProvider, "%s in all %d attempts", f, tries)
			}
			return nil, a.giveUp(errs.Unavailable, f, "check that the server is running at the provider's URL, and run the pipeline again")
		}
		if retry.Sleep(ctx, delay/2+rand.N(delay/2+1)) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

func (a *requester) newBackoff() retry.Backoff {
	limit := maxBackoff
	if a.client.program != "" {
		limit = maxProgramBackoff
	}
	return retry.Exponential(a.scale.Apply(initialBackoff), a.scale.Apply(limit))
}

// answeredAfter reports whether a request with a higher sequence number has been answered.
func (a *requester) answeredAfter(seq int64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.answeredSeq > seq
}

func (a *requester) giveUp(kind errs.Kind, f *failure, hint string) error {
	if a.client.program != "" && kind == errs.Unavailable {
		hint = "check the output of the provider's program; `runink llm provider list` shows which file it is in"
	}
	return errs.E(kind, "query "+a.client.name, "%s", f).WithHint("%s", hint)
}

// send makes one request. If the provider is busy even at a concurrency of one and does not specify a delay, all
// requests are paused for the duration of backoff.
func (a *requester) send(ctx context.Context, messages []message, backoff time.Duration) (*reply, error) {
	req, err := a.client.request(messages)
	if err != nil {
		return nil, err
	}
	p, err := a.limiter.acquire(ctx, int64(len(req.body)/4+a.client.task.MaxTokens)) // the estimate that OpenAI uses for its rate limits
	if err != nil {
		return nil, err
	}
	req.reserved = a.client.usageLimit(req)
	reserved := a.budget.cost(req.reserved, a.price)
	if err := a.budget.reserve(ctx, reserved); err != nil {
		a.limiter.release(p, signalNone, nil, 0)
		return nil, err
	}
	began, seq := time.Now(), a.nextSeq()
	res, err := a.client.do(ctx, req)
	if err == nil {
		a.recordAnswered(seq, messages)
	}
	f, failed := errors.AsType[*failure](err)
	if !failed || f.kind != starting {
		a.recordUsage(res.usage, err == nil)
	}
	a.budget.settle(reserved, a.budget.cost(res.usage, a.price))

	signal, wait := signalNone, time.Duration(0)
	if failed {
		wait = min(f.retryAfter, a.scale.Apply(busyTimeout))
		switch f.kind {
		case busy:
			signal = signalRejected
			if wait == 0 && a.limiter.atMinimum() {
				wait = backoff
			}
		case timedOut:
			signal = signalOverloaded
		}
	} else if err == nil && time.Since(began) < a.client.timeout/8 { // a slow answer does not raise the limit, because an overloaded server may queue requests instead of rejecting them
		signal = signalAccepted
	}
	a.limiter.release(p, signal, res.header, wait)
	return res.reply, err
}

func (a *requester) nextSeq() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastSeq++
	return a.lastSeq
}

// recordAnswered records that a request was answered.
func (a *requester) recordAnswered(seq int64, messages []message) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answeredSeq = max(a.answeredSeq, seq)
	if a.shortestAnswered == nil || len(messages[1].Content) < len(a.shortestAnswered[1].Content) {
		a.shortestAnswered = messages
	}
}

func (a *requester) recordUsage(u usage, answered bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.usage.Requests++
	a.usage.InputTokens += u.Input
	a.usage.OutputTokens += u.Output
	a.usage.Cost += u.cost(a.price)
	if answered {
		a.lastAnswerAt = time.Now()
	}
}

func (a *requester) lastAnswer() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lastAnswerAt
}

func (a *requester) totals() llm.Usage {
	a.mu.Lock()
	defer a.mu.Unlock()
	u := a.usage
	u.Currency = a.price.Currency
	return u
}

// logProviderMessage shows a provider's message to the user. The message may quote a row, so it goes to the log and
// never into the run's failure reason.
func (a *requester) logProviderMessage(msg string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	text := "provider message: " + llm.Quote(msg)
	if a.hideMessages {
		text = "the provider's message is hidden because it may contain personal data; a local run shows it"
	}
	if msg == "" || a.noted[text] || len(a.noted) >= maxNotes {
		return
	}
	mapsx.Set(&a.noted, text, true)
	a.note(text)
}
