package notices

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

// Clock is the time by which notices are sent again and given up. Tests inject another.
type Clock interface {
	Now() time.Time
	After(d time.Duration) <-chan time.Time
}

type realClock struct{}

func (realClock) Now() time.Time                         { return time.Now() }
func (realClock) After(d time.Duration) <-chan time.Time { return time.After(d) }

// Config is what a Manager needs. Everything without "optional" is required.
type Config struct {
	Barn *barn.Barn
	// Dialer connects to one address for a herd, as far as its allow-list lets it. Without a herd an operator named
	// the address.
	Dialer func(v barn.View, herd, address string) (*egress.Dialer, error)
	// Secret opens a secret of a herd, on record, to sign a notice about a run.
	Secret func(ctx context.Context, herd, path, run string) ([]byte, error)
	// Roots are the authorities in a PEM text, else those that browsers trust.
	Roots func(pem string) (*x509.CertPool, error)
	// Link is the address of a run's page, or of the first page without a run.
	Link func(v barn.View, run string) string
	// Live returns the runs of some herds that are not over.
	Live  func(v barn.View, herds map[string]bool) ([]Run, error)
	Clock Clock // optional
	Log   *slog.Logger
}

// Manager serves the settings of notices. On the leader, Lead sends what is owed. All methods are safe for concurrent
// use.
type Manager struct {
	cfg Config

	mu      sync.Mutex
	senders map[string]*sender // by herd, while this replica leads
}

// New returns a Manager. It sends nothing by itself: see Lead.
func New(cfg Config) *Manager {
	if cfg.Clock == nil {
		cfg.Clock = realClock{}
	}
	return &Manager{cfg: cfg, senders: map[string]*sender{}}
}

// Lead sends what is owed until ctx ends. It runs on the leader.
func (m *Manager) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer m.keep(nil, nil)
	wg.Go(func() { m.look(ctx) })
	wg.Go(func() { m.postLetters(ctx) })
	for {
		v, err := m.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return ended(ctx, err)
		}
		all, err := List(v, "")
		if err != nil {
			return err
		}
		m.keep(all, func(s *sender) {
			sctx, stop := context.WithCancel(ctx)
			s.stop = stop
			wg.Go(func() { s.run(sctx) })
		})
		w, err := m.cfg.Barn.Watch(ctx, prefix, v.Cursor())
		if err == nil {
			_, _, err = w.Next(ctx)
		}
		if err != nil && !errors.Is(err, barn.ErrCompacted) {
			return ended(ctx, err)
		}
	}
}

func ended(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// keep has a sender for each herd with settings and no other, and has each look at what is owed.
func (m *Manager) keep(all []Settings, start func(*sender)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.senders
	m.senders = make(map[string]*sender, len(all))
	for _, set := range all {
		s := old[set.Herd]
		if s == nil {
			s = &sender{m: m, herd: set.Herd, more: make(chan struct{}, 1), again: make(chan struct{}, 1)}
			start(s)
		}
		delete(old, set.Herd)
		m.senders[set.Herd] = s
		poke(s.more)
	}
	for _, s := range old {
		s.stop()
	}
}

// retry has a herd's sender try at once, for its receiver may be back.
func (m *Manager) retry(herd string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.senders[herd]; s != nil {
		poke(s.again)
	}
}

// problem is why a herd's receiver did not take the last notice; "" if it did.
func (m *Manager) problem(herd string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.senders[herd]; s != nil {
		return s.problem
	}
	return ""
}

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // it looks anyway
	}
}

func (m *Manager) propose(ctx context.Context, principal, kind, requestID string, payload any) error {
	data, err := json.Marshal(payload)
	if err != nil {
		return errs.E(errs.Internal, "encode "+kind, "%w", err)
	}
	_, err = m.cfg.Barn.Propose(ctx, barn.Command{
		Kind: kind, Version: 1, Payload: data, Principal: principal, RequestID: requestID, Time: m.cfg.Clock.Now(),
	})
	return err
}
