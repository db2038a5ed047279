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

// step takes each row through the cache, the provider and the contract.
type step struct {
	task   llm.Task
	scope  []byte // what all keys of the step are made from
	cache  cache
	writer *writer
	asker  *asker // nil if answers are only replayed

	underWay             chan struct{} // has a token for each row
	rows, cached, failed atomic.Int64
	// Among the failed rows: those whose answer was too long, and those that the provider did not take.
	tooLong, untaken atomic.Int64

	mu      sync.Mutex
	flights map[string]*flight // by key
}

// flight is a question that some row has asked, so that equal rows wait for its answer and do not pay again.
type flight struct {
	done  chan struct{}
	reply *reply
	err   error
}

// maxFlights bounds the finished flights that are kept for rows that missed the cache a moment too early.
const maxFlights = 4096

// maxRows bounds the rows under way. They outnumber the requests, because some wait for the cache or for a retry.
const maxRows = 2 * maxRequests

// scopeOf digests everything beside the row that an answer depends on.
func scopeOf(t *llm.Task, url string) ([]byte, error) {
	parts := []any{url, t.Provider, t.Model, llm.PlainLines(t.Prompt), t.Label, t.MaxTokens, llm.Schema(t.Output)}
	for _, f := range t.Output {
		parts = append(parts, f.Rules) // the schema lacks some, and they decide about a repair
	}
	text, err := json.Marshal(parts)
	sum := sha256.Sum256(text)
	return sum[:], errs.Wrap("make the cache key", err)
}

// record returns the user message of a row.
func (s *step) record(row llm.Row) (string, error) {
	if len(row.Values) != len(s.task.Inputs) {
		return "", errs.E(errs.Internal, "ask a model", "a row has %d values for %d columns", len(row.Values), len(s.task.Inputs))
	}
	b := bytes.NewBufferString("{")
	for i, name := range s.task.Inputs {
		if i > 0 {
			b.WriteByte(',')
		}
		b.WriteString(llm.Quote(name) + ":")
		if json.Compact(b, row.Values[i]) != nil {
			return "", errs.E(errs.Internal, "ask a model", "the value of column %s is not JSON", name)
		}
	}
	return b.String() + "}", nil
}

// Ask implements llm.Step.
func (s *step) Ask(ctx context.Context, rows []llm.Row) ([]llm.Result, error) {
	records, entries := make([]string, len(rows)), make([]llmhost.Entry, len(rows))
	for i, row := range rows {
		var err error
		if records[i], err = s.record(row); err != nil {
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
	asking, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	results := make([]llm.Result, len(rows))
	var wg sync.WaitGroup
	for i := 0; i < len(rows) && s.admit(asking); i++ {
		wg.Go(func() {
			defer func() { <-s.underWay }()
			// An answer that was paid for is stored even if the run is failing.
			keep := func(r *reply) error { return s.writer.write(context.WithoutCancel(ctx), entries[i], r) }
			var err error
			if results[i], err = s.answer(asking, entries[i].Key, records[i], found[i], keep); err != nil {
				fail(err)
			} else if s.tooLong.Load() >= hopeless {
				if err := s.noAnswers(); err != nil {
					fail(err)
				}
			}
		})
	}
	wg.Wait()
	if err = context.Cause(asking); err == nil && len(rows) > 1 && (s.task.Pause == nil || s.rows.Load() >= hopeless) {
		err = s.noAnswers()
	}
	if s.asker != nil {
		if released := s.asker.budget.release(ctx); err == nil {
			err = released
		}
	}
	if end, ok := errors.AsType[*budgetEnd](err); ok {
		err = end.after(s.Usage())
	}
	if err != nil {
		return nil, err
	}
	return results, nil
}

// hopeless is how many answers must be too long, without any other, before a step stops paying for more.
const hopeless = 8

// noAnswers returns an error if every row so far has failed by a limit. Then the step's settings are the cause, and not the rows.
func (s *step) noAnswers() error {
	tooLong, untaken := s.tooLong.Load(), s.untaken.Load()
	op := "ask " + s.task.Provider + ":" + s.task.Model
	switch {
	case tooLong+untaken == 0 || tooLong+untaken < s.rows.Load():
		return nil
	case tooLong == 0:
		return errs.E(errs.Invalid, op, "the provider took none of the first %d rows", untaken).
			WithHint("read the provider's message in the log; shorten the prompt, lower max_tokens=, or use a model with a larger context")
	}
	return errs.E(errs.Invalid, op, "none of the first %d answers ended within %d tokens", tooLong, s.task.MaxTokens).
		WithHint("raise max_tokens= of the step, which includes the tokens with which a model reasons, or set the provider's option reasoning_effort")
}

// admit waits until one more row may be under way. It returns false if ctx ends first.
func (s *step) admit(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case s.underWay <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// answer returns the result of one row. cached is what the cache has for it, and keep stores a reply there.
func (s *step) answer(ctx context.Context, key, record string, cached []byte, keep func(*reply) error) (res llm.Result, err error) {
	var r *reply
	if cached != nil {
		if err := json.Unmarshal(cached, &r); err != nil {
			return res, errs.E(errs.Corrupt, "read cached answers", "%w", err)
		}
	}
	res, repairable := s.judge(r)
	free := r != nil && !repairable
	if !free {
		r, free, err = s.share(ctx, key, func() (*reply, error) { return s.converse(ctx, record, r, keep) })
		if err == nil && free {
			err = keep(r) // for this row's subjects
		}
		if rejected, ok := errors.AsType[*sdk.RowError](err); ok {
			res, free = llm.Result{Err: rejected}, false
		} else if err != nil {
			return res, err
		} else {
			res, _ = s.judge(r)
		}
	}
	if r != nil && s.asker != nil {
		res.InputTokens, res.OutputTokens, res.Cost = r.Usage.Input, r.Usage.Output, s.asker.price.Cost(r.Usage.Input, r.Usage.Output)
	}
	s.rows.Add(1)
	if res.Cached = free; free {
		s.cached.Add(1)
	}
	if res.Err != nil {
		s.failed.Add(1)
	}
	if e, ok := errors.AsType[*sdk.RowError](res.Err); ok && e.Rule == ruleTooLong {
		s.tooLong.Add(1)
	} else if ok && e.Rule == ruleProvider {
		s.untaken.Add(1)
	}
	return res, nil
}

// share calls ask unless another row has the same key. It reports whether the reply is that row's.
func (s *step) share(ctx context.Context, key string, ask func() (*reply, error)) (*reply, bool, error) {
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

// converse asks the question unless r is its reply already, and then asks for one repair if the reply needs it.
func (s *step) converse(ctx context.Context, record string, r *reply, keep func(*reply) error) (_ *reply, err error) {
	if s.asker == nil {
		return nil, errs.E(errs.NotFound, "", "no answer is recorded for this row, prompt and model; record it with `runink test --record`")
	}
	messages := []message{{"system", s.asker.client.instructions}, {"user", record}}
	if r == nil {
		if r, err = s.asker.ask(ctx, messages); err != nil {
			return nil, err
		}
		if err := keep(r); err != nil {
			return nil, err
		}
	}
	res, repairable := s.judge(r)
	if !repairable {
		return r, nil
	}
	// The reason may quote the answer, and so the row: it is passed as data, too.
	messages = append(messages, message{"assistant", r.Text}, message{
		"user", "That answer was rejected. Answer again, with one JSON object that satisfies the schema. The reason was: " + llm.Quote(res.Err.Error()),
	})
	first := r.Usage
	if r, err = s.asker.ask(ctx, messages); err != nil {
		return nil, err
	}
	r.Repaired, r.Usage = true, usage{first.Input + r.Usage.Input, first.Output + r.Usage.Output}
	return r, keep(r)
}

// Usage implements llm.Step.
func (s *step) Usage() llm.Usage {
	var u llm.Usage
	if s.asker != nil {
		u = s.asker.totals()
	}
	u.Rows, u.Cached, u.Failed = s.rows.Load(), s.cached.Load(), s.failed.Load()
	return u
}
