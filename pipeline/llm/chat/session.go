// Package chat asks language models about rows, by OpenAI's protocol of chat completions.
//
// It promises that the text of a row reaches a model only as data in the user message, that a request is sent only
// after its largest possible cost was reserved, and that an answer is in the cache before its row moves on. No error
// quotes a key.
package chat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/pipeline/llm"
)

// host is where steps run: a node, or the user's machine. Its methods are those of llmhost.Request.
type host interface {
	cache
	// provider also returns the key to use if the step names no secret.
	provider(ctx context.Context, name string) (p *llmhost.Provider, key string, err error)
	hold(ctx context.Context, c llmhost.Claim) (llmhost.Grant, error)
	// priceHint tells the user how to give a model a price.
	priceHint(provider, model string) string
}

type cache interface {
	// lookup returns the value of each entry, or nil.
	lookup(ctx context.Context, entries []llmhost.Entry) ([][]byte, error)
	store(ctx context.Context, entries []llmhost.Entry) error
	close() error
}

type session struct {
	setup llm.Setup

	mu    sync.Mutex
	host  host // made by the first Open
	steps map[string]*step
}

// New returns the models of a slice or of a local run. It does nothing until a step is opened.
func New(setup llm.Setup) llm.Session {
	if setup.Getenv == nil {
		setup.Getenv = os.Getenv
	}
	if setup.Note == nil {
		setup.Note = func(string, string) {}
	}
	return &session{setup: setup, steps: map[string]*step{}}
}

// clock multiplies pauses and timeouts.
type clock float64

func (c clock) of(d time.Duration) time.Duration {
	return time.Duration(float64(d) * float64(cmp.Or(c, 1)))
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Open implements llm.Models. The copies of a block in a local run share one step.
func (s *session) Open(ctx context.Context, t llm.Task) (_ llm.Step, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st := s.steps[t.Block]; st != nil {
		return st, nil
	}
	if err := llm.CheckPrompt(t.Prompt, t.Inputs); err != nil {
		return nil, errs.E(errs.Invalid, "read the prompt", "%w", err)
	}
	if len(t.Output) == 0 {
		return nil, errs.E(errs.Invalid, "ask a model", "the output contract has no field")
	}
	if s.host == nil {
		if s.host, err = newHost(s.setup); err != nil {
			return nil, err
		}
	}
	t.MaxTokens, t.Label = cmp.Or(t.MaxTokens, llm.DefaultMaxTokens), cmp.Or(t.Label, t.Output[0].Name)
	st := &step{task: t, cache: s.host, writer: &writer{cache: s.host}, flights: map[string]*flight{}, underWay: make(chan struct{}, maxRows)}
	place := ""
	l, _ := s.host.(*local)
	if l == nil || !l.replays {
		if st.asker, err = s.newAsker(ctx, &st.task); err != nil {
			return nil, err
		}
		place = st.asker.client.url + st.asker.client.program + st.asker.client.stated.String()
	}
	if l != nil && l.recorded {
		place = "" // a recording is replayed without a provider
	}
	if st.scope, err = scopeOf(&t, place); err != nil {
		return nil, err
	}
	s.steps[t.Block] = st
	return st, nil
}

func newHost(setup llm.Setup) (host, error) {
	if setup.Dial != nil {
		return &node{dial: setup.Dial, clock: clock(setup.TimeScale)}, nil
	}
	return newLocal(setup.Getenv, setup.State)
}

func (s *session) newAsker(ctx context.Context, t *llm.Task) (*asker, error) {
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
	a := &asker{
		client: c, clock: clock(s.setup.TimeScale), limiter: newLimiter(), price: p.Prices[t.Model], startTimeout: p.StartTimeout,
		note: func(text string) { s.setup.Note(t.Block, text) }, discreet: t.Personal && s.setup.Dial != nil,
		checking: make(chan struct{}, 1), probing: make(chan struct{}, 1),
	}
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
	a.budget = &budget{host: s.host, block: t.Block, limit: limit, pause: t.Pause, per: t.Per, clock: a.clock, patience: c.timeout, turn: make(chan struct{}, 1)}
	return a, nil
}

// Close implements llm.Session.
func (s *session) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, block := range slices.Sorted(maps.Keys(s.steps)) {
		if st := s.steps[block]; st.asker != nil {
			s.setup.Note(block, describe(st.Usage()))
			st.asker.client.http.CloseIdleConnections()
		}
	}
	if s.host == nil {
		return nil
	}
	return s.host.close()
}

func describe(u llm.Usage) string {
	text := fmt.Sprintf("%d rows (%d from the cache, %d rejected), %d requests, %d input and %d output tokens",
		u.Rows, u.Cached, u.Failed, u.Requests, u.InputTokens, u.OutputTokens)
	if u.Currency != "" {
		text += ", " + llmhost.Amount{N: u.Cost, Unit: u.Currency}.String()
	}
	return text
}

func isPassing(err error) bool {
	return errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Timeout)
}
