// Package chat queries language models about rows, using OpenAI's chat completions protocol.
//
// It guarantees the following:
//   - A row's content reaches the model only as data in the user message.
//   - A request is sent only after its maximum possible cost has been reserved.
//   - An answer is cached before its row is passed downstream.
//   - No error contains an API key.
package chat

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline/llm"
)

// host is the environment in which steps run: a node or the user's machine. Its methods correspond to the fields of
// llmhost.Request.
type host interface {
	cache
	// provider returns the provider's settings, and the API key to use if the step does not specify a secret.
	provider(ctx context.Context, name string) (p *llmhost.Provider, key string, err error)
	hold(ctx context.Context, c llmhost.Claim) (llmhost.Grant, error)
	// priceHint returns a hint that explains how to set a model's price.
	priceHint(provider, model string) string
}

type cache interface {
	// lookup returns the cached value for each entry, or nil for a miss.
	lookup(ctx context.Context, entries []llmhost.Entry) ([][]byte, error)
	store(ctx context.Context, entries []llmhost.Entry) error
	close() error
}

type session struct {
	setup llm.Setup

	mu    sync.Mutex
	host  host // created by the first Open
	steps map[string]*step
}

// New returns the session for a slice or a local run. It does no work until a step is opened.
func New(setup llm.Setup) llm.Session {
	if setup.Getenv == nil {
		setup.Getenv = os.Getenv
	}
	if setup.Note == nil {
		setup.Note = func(string, string) {}
	}
	return &session{setup: setup, steps: map[string]*step{}}
}

// Open implements llm.Models. In a local run, all copies of a block share one step, and so do the tasks of a process.
func (s *session) Open(ctx context.Context, t llm.Task) (_ llm.Step, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := s.steps[t.Block]; st != nil {
		if st.requester != nil {
			st.requester.limiter.setCeiling(t.Requests)
		}
		return st, nil
	}
	if err := llm.CheckPrompt(t.Prompt, t.Inputs); err != nil {
		return nil, errs.E(errs.Invalid, "read the prompt", "%w", err)
	}
	if len(t.Output) == 0 {
		return nil, errs.E(errs.Invalid, "query a model", "the output contract has no fields")
	}
	if s.host == nil {
		if s.host, err = newHost(s.setup); err != nil {
			return nil, err
		}
	}
	t.MaxTokens, t.Label = cmp.Or(t.MaxTokens, llm.DefaultMaxTokens), cmp.Or(t.Label, t.Output[0].Name)
	st := &step{task: t, cache: s.host, writer: &batchWriter{cache: s.host}, flights: map[string]*flight{}, rowSlots: make(chan struct{}, maxRows)}
	providerID := ""
	l, _ := s.host.(*localHost)
	if l == nil || !l.replayOnly {
		if st.requester, err = s.newRequester(ctx, &st.task); err != nil {
			return nil, err
		}
		providerID = st.requester.client.url + st.requester.client.program + st.requester.client.providerOptions.String()
	}
	if l != nil && l.recorded {
		providerID = "" // recorded answers are replayed without a configured provider, so their cache keys must not include the provider's settings
	}
	if st.scope, err = cacheScope(&t, providerID); err != nil {
		return nil, err
	}
	s.steps[t.Block] = st
	return st, nil
}

func newHost(setup llm.Setup) (host, error) {
	if setup.Dial != nil {
		return &nodeHost{dial: setup.Dial, scale: setup.TimeScale}, nil
	}
	return newLocalHost(setup.Getenv, setup.StateDir)
}

func (s *session) newRequester(ctx context.Context, t *llm.Task) (*requester, error) {
	p, key, err := s.host.provider(ctx, t.Provider)
	if err != nil {
		return nil, err
	}
	if secret, ok := s.setup.Secrets[t.Auth]; ok {
		key = secret
	}
	c, err := newClient(p, strings.TrimSpace(key), t, s.setup)
	if err != nil {
		return nil, err
	}
	a := &requester{
		client: c, scale: s.setup.TimeScale, limiter: newLimiter(), price: p.Prices[t.Model], startTimeout: p.StartTimeout,
		note: func(text string) { s.setup.Note(t.Block, text) }, hideMessages: t.HasPersonalData && s.setup.Dial != nil,
		checkLock: make(chan struct{}, 1), probeLock: make(chan struct{}, 1),
	}
	a.limiter.setCeiling(t.Requests)
	if t.Budget == "" {
		return a, nil
	}
	limit, err := llmhost.ParseBudget(t.Budget)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read the budget", "%w", err)
	}
	if err := p.CheckPrice(t.Model, limit, s.host.priceHint(t.Provider, t.Model)); err != nil {
		return nil, err
	}
	a.budget = &budget{host: s.host, block: t.Block, limit: limit, pause: t.Pause, period: t.BudgetPeriod, scale: a.scale, releaseTimeout: c.timeout, claimLock: make(chan struct{}, 1)}
	return a, nil
}

// Close implements llm.Session.
func (s *session) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for block, st := range mapsx.Sorted(s.steps) {
		if st.requester != nil {
			s.setup.Note(block, describeUsage(st.Usage()))
			st.requester.client.http.CloseIdleConnections()
		}
	}
	if s.host == nil {
		return nil
	}
	return s.host.close()
}

func describeUsage(u llm.Usage) string {
	text := fmt.Sprintf("%d rows (%d from the cache, %d rejected), %d requests, %d input and %d output tokens",
		u.Rows, u.Cached, u.Failed, u.Requests, u.InputTokens, u.OutputTokens)
	if u.Currency != "" {
		text += ", " + llmhost.Amount{N: u.Cost, Unit: u.Currency}.String()
	}
	return text
}

func isTransient(err error) bool {
	return errs.IsTransient(err)
}
