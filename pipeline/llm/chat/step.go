package chat

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/sdk"
)

// step implements llm.Step. It looks each row up in the cache, queries the provider on a miss, and validates the
// answer against the contract.
type step struct {
	task      llm.Task
	scope     []byte // digest from which all of the step's cache keys are derived
	cache     cache
	writer    *batchWriter
	requester *requester // nil if answers are only replayed

	rowSlots             chan struct{} // semaphore with one slot per row in progress
	rows, cached, failed atomic.Int64
	// Subsets of the failed rows: those whose answer was too long, and those that the provider rejected.
	tooLong, providerRejected atomic.Int64

	mu      sync.Mutex
	flights map[string]*flight // keyed by cache key
}

// flight is a query that one row has started. Identical rows wait for its answer instead of sending duplicate
// requests, as in singleflight.
type flight struct {
	done  chan struct{}
	reply *reply
	err   error
}

// maxFlights limits how many finished flights are kept. A finished flight is still useful to an identical row that
// checked the cache just before the answer was stored.
const maxFlights = 4096

// maxRows limits the rows in progress. It exceeds maxRequests because some rows are waiting for the cache or for a
// retry.
const maxRows = 2 * maxRequests

// cacheScope returns a digest of everything that an answer depends on, other than the row.
func cacheScope(t *llm.Task, providerID string) ([]byte, error) {
	parts := []any{providerID, t.Provider, t.Model, llm.NormalizeLineEndings(t.Prompt), t.Label, t.MaxTokens, llm.Schema(t.Output)}
	for _, f := range t.Output {
		parts = append(parts, f.Rules) // the schema omits some rules, but they determine whether a repair is needed
	}
	text, err := json.Marshal(parts)
	sum := sha256.Sum256(text)
	return sum[:], errs.Wrap("compute the cache key", err)
}

// userMessage returns the user message for a row.
func (s *step) userMessage(row llm.Row) (string, error) {
	if len(row.Values) != len(s.task.Inputs) {
		return "", errs.E(errs.Internal, "query a model", "a row has %d values for %d columns", len(row.Values), len(s.task.Inputs))
	}
	b := bytes.NewBufferString("{")
	for i, name := range s.task.Inputs {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(llm.Quote(name) + ":")
		if json.Compact(b, row.Values[i]) != nil {
			return "", errs.E(errs.Internal, "query a model", "the value of column %s is not valid JSON", name)
		}
	}
	return b.String() + "}", nil
}

// Ask implements llm.Step.
func (s *step) Ask(ctx context.Context, rows []llm.Row) ([]llm.Result, error) {
	records, entries := make([]string, len(rows)), make([]llmhost.Entry, len(rows))
	for i, row := range rows {
		var err error
		if records[i], err = s.userMessage(row); err != nil {
			return nil, err
		}
		key := sha256.Sum256([]byte(string(s.scope) + records[i]))
		entries[i].Key = hex.EncodeToString(key[:])
		entries[i].Subjects, _ = llmhost.Subjects(nil).With(row.Subjects)
	}
	found, err := s.cache.lookup(ctx, entries)
	if err != nil {
		return nil, errs.Wrap("read cached answers", err)
	}
	askCtx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	results := make([]llm.Result, len(rows))
	var wg sync.WaitGroup
	for i := 0; i < len(rows) && s.admit(askCtx); i++ {
		wg.Go(func() {
			defer func() { <-s.rowSlots }()
			// Store an answer that has been paid for, even if the run is failing.
			store := func(r *reply) error { return s.writer.write(context.WithoutCancel(ctx), entries[i], r) }
			var err error
			if results[i], err = s.answer(askCtx, entries[i].Key, records[i], found[i], store); err != nil {
				fail(err)
			} else if s.tooLong.Load() >= giveUpThreshold {
				if err := s.checkAllRowsFailed(); err != nil {
					fail(err)
				}
			}
		})
	}
	wg.Wait()
	if err = context.Cause(askCtx); err == nil && len(rows) > 1 && (startsAtFirstRow(&s.task) || s.rows.Load() >= giveUpThreshold) {
		err = s.checkAllRowsFailed()
	}
	if s.requester != nil {
		if releaseErr := s.requester.budget.release(ctx); err == nil {
			err = releaseErr
		}
	}
	if exhausted, ok := errors.AsType[*budgetExhaustedError](err); ok {
		err = exhausted.withUsage(s.Usage())
	}
	if err != nil {
		return nil, err
	}
	return results, nil
}

// startsAtFirstRow reports whether a step's first rows are those of its whole input. A stream or a worker may start at
// a few bad rows, which say nothing about the step's settings.
func startsAtFirstRow(t *llm.Task) bool { return t.Pause == nil && t.Requests == 0 }

// giveUpThreshold is the number of overlong answers after which a step fails, if it has not received any usable
// answer.
const giveUpThreshold = 8

// checkAllRowsFailed returns an error if every row so far either had an overlong answer or was rejected by the
// provider. In that case the cause is the step's settings rather than the rows.
func (s *step) checkAllRowsFailed() error {
	tooLong, rejected := s.tooLong.Load(), s.providerRejected.Load()
	op := "query " + s.task.Provider + ":" + s.task.Model
	switch {
	case tooLong+rejected == 0 || tooLong+rejected < s.rows.Load():
		return nil
	case tooLong == 0:
		return errs.E(errs.Invalid, op, "the provider rejected all of the first %d rows", rejected).
			WithHint("read the provider's message in the log; shorten the prompt, lower max_tokens=, or use a model with a larger context")
	}
	return errs.E(errs.Invalid, op, "all of the first %d answers exceeded %d tokens", tooLong, s.task.MaxTokens).
		WithHint("raise the step's max_tokens=, which also counts reasoning tokens, or set the provider's reasoning_effort option")
}

// admit blocks until another row may start. It returns false if ctx is done first.
func (s *step) admit(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case s.rowSlots <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// answer returns the result for one row. cached is the row's cache entry, if any, and store writes a reply to the
// cache.
func (s *step) answer(ctx context.Context, key, record string, cached []byte, store func(*reply) error) (res llm.Result, err error) {
	var r *reply
	if cached != nil {
		if err := json.Unmarshal(cached, &r); err != nil {
			return res, errs.E(errs.Corrupt, "read cached answers", "%w", err)
		}
	}
	res, repairable := s.validate(r)
	reused := r != nil && !repairable
	if !reused {
		r, reused, err = s.deduplicate(ctx, key, func() (*reply, error) { return s.converse(ctx, record, r, store) })
		if err == nil && reused {
			err = store(r) // add this row's subjects to the cache entry
		}
		if rejected, ok := errors.AsType[*sdk.RowError](err); ok {
			res, reused = llm.Result{Err: rejected}, false
		} else if err != nil {
			return res, err
		} else {
			res, _ = s.validate(r)
		}
	}
	if r != nil && s.requester != nil {
		res.InputTokens, res.OutputTokens, res.Cost = r.Usage.Input, r.Usage.Output, r.Usage.cost(s.requester.price)
	}
	s.rows.Add(1)
	res.Cached = reused
	if reused {
		s.cached.Add(1)
	}
	if res.Err != nil {
		s.failed.Add(1)
	}
	if e, ok := errors.AsType[*sdk.RowError](res.Err); ok && e.Rule == ruleTooLong {
		s.tooLong.Add(1)
	} else if ok && e.Rule == ruleProvider {
		s.providerRejected.Add(1)
	}
	return res, nil
}

// deduplicate calls ask, unless another row with the same key has already called it. It reports whether the reply
// was shared from another row.
func (s *step) deduplicate(ctx context.Context, key string, ask func() (*reply, error)) (*reply, bool, error) {
	s.mu.Lock()
	f, shared := s.flights[key]
	if !shared {
		if len(s.flights) >= maxFlights {
			maps.DeleteFunc(s.flights, func(_ string, f *flight) bool { return f.reply != nil || f.err != nil })
		}
		f = &flight{done: make(chan struct{})}
		s.flights[key] = f
	}
	s.mu.Unlock()
	if !shared {
		r, err := ask()
		s.mu.Lock()
		f.reply, f.err = r, err
		s.mu.Unlock()
		close(f.done)
		return r, false, err
	}
	select {
	case <-f.done:
		return f.reply, true, f.err
	case <-ctx.Done():
		return nil, true, context.Cause(ctx)
	}
}

// converse queries the model, unless r already holds the reply, and then requests one repair if the reply is
// invalid.
func (s *step) converse(ctx context.Context, record string, r *reply, store func(*reply) error) (_ *reply, err error) {
	if s.requester == nil {
		return nil, errs.E(errs.NotFound, "", "no answer is recorded for this row, prompt and model; record it with `runink test --record`")
	}
	messages := []message{{"system", s.requester.client.instructions}, {"user", record}}
	if r == nil {
		if r, err = s.requester.ask(ctx, messages); err != nil {
			return nil, err
		}
		if err := store(r); err != nil {
			return nil, err
		}
	}
	res, repairable := s.validate(r)
	if !repairable {
		return r, nil
	}
	// The rejection reason may quote the answer, and so may contain text from the row. Send it as a JSON string, so
	// that the model treats it as data.
	messages = append(messages, message{"assistant", r.Text}, message{
		"user", "That answer was rejected. Answer again, with one JSON object that satisfies the schema. The reason was: " + llm.Quote(res.Err.Error()),
	})
	firstUsage := r.Usage
	if r, err = s.requester.ask(ctx, messages); err != nil {
		return nil, err
	}
	r.Repaired, r.Usage = true, firstUsage.plus(r.Usage)
	return r, store(r)
}

// Usage implements llm.Step.
func (s *step) Usage() llm.Usage {
	var u llm.Usage
	if s.requester != nil {
		u = s.requester.totals()
	}
	u.Rows, u.Cached, u.Failed = s.rows.Load(), s.cached.Load(), s.failed.Load()
	return u
}
