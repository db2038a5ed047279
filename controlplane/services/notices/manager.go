package notices

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/wake"
)

// Clock is the time source for retries and expiry. Tests inject a fake one.
type Clock interface {
	Now() time.Time
	After(d time.Duration) <-chan time.Time
}

type realClock struct{}

func (realClock) Now() time.Time                         { return time.Now() }
func (realClock) After(d time.Duration) <-chan time.Time { return time.After(d) }

// Config configures a Manager. Fields are required unless marked optional.
type Config struct {
	Barn *barn.Barn
	// Dialer returns a dialer for one address, restricted by the herd's allow-list. herd is empty if an operator
	// configured the address.
	Dialer func(v barn.View, herd, address string) (*egress.Dialer, error)
	// Secret returns one of a herd's secrets, such as the key that signs a webhook request. The access is audited.
	// run is the run that the notification is about, and is included in the audit record.
	Secret func(ctx context.Context, herd, path, run string) ([]byte, error)
	// Roots returns a pool of the CA certificates in pem, or the public root CAs if pem is empty.
	Roots func(pem string) (*x509.CertPool, error)
	// Link returns the web UI URL of a run, or of the home page if run is empty.
	Link func(v barn.View, run string) string
	// Live returns the unfinished runs of the given herds.
	Live func(v barn.View, herds map[string]bool) ([]Run, error)
	// Health runs the health checks. It is called only if a herd subscribes to their problems.
	Health func(context.Context) (*v1.HealthReport, error)
	Clock  Clock // optional
	Log    *slog.Logger
}

// Manager manages notification settings. On the leader, Lead delivers the queued notifications. All methods are safe
// for concurrent use.
type Manager struct {
	cfg Config

	mu      sync.Mutex
	senders map[string]*sender // by herd; empty unless this replica is the leader
}

// New returns a Manager. It sends no queued notifications until Lead is called.
func New(cfg Config) *Manager {
	if cfg.Clock == nil {
		cfg.Clock = realClock{}
	}
	return &Manager{cfg: cfg, senders: map[string]*sender{}}
}

// Lead delivers queued notifications until ctx is done. It runs on the leader.
func (m *Manager) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer m.syncSenders(nil, nil)
	wg.Go(func() { m.watchConditions(ctx) })
	wg.Go(func() { m.sendQueuedEmails(ctx) })
	for {
		v, err := m.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return ignoreIfDone(ctx, err)
		}
		all, err := List(v, "")
		if err != nil {
			return err
		}
		m.syncSenders(all, func(s *sender) {
			sctx, stop := context.WithCancel(ctx)
			s.stop = stop
			wg.Go(func() { s.run(sctx) })
		})
		w, err := m.cfg.Barn.Watch(ctx, prefix, v.Cursor())
		if err == nil {
			_, _, err = w.Next(ctx)
		}
		if err != nil && !errors.Is(err, barn.ErrCompacted) {
			return ignoreIfDone(ctx, err)
		}
	}
}

func ignoreIfDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// syncSenders starts a sender for each herd in settings and stops all other senders. It also wakes each running
// sender to check its queue.
func (m *Manager) syncSenders(settings []Settings, start func(*sender)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := m.senders
	m.senders = make(map[string]*sender, len(settings))
	for _, set := range settings {
		s := old[set.Herd]
		if s == nil {
			s = &sender{m: m, herd: set.Herd, changed: make(chan struct{}, 1), retryNow: make(chan struct{}, 1)}
			start(s)
		}
		delete(old, set.Herd)
		m.senders[set.Herd] = s
		wake.Up(s.changed)
	}
	for _, s := range old {
		s.stop()
	}
}

// retry makes a herd's sender retry immediately, because its receiver may have recovered.
func (m *Manager) retry(herd string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.senders[herd]; s != nil {
		wake.Up(s.retryNow)
	}
}

// lastError returns the reason why the herd's last delivery failed, or "" if it succeeded.
func (m *Manager) lastError(herd string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.senders[herd]; s != nil {
		return s.lastError
	}
	return ""
}

func (m *Manager) propose(ctx context.Context, principal, kind, requestID string, payload any) error {
	return m.cfg.Barn.ProposeJSON(ctx, barn.Command{
		Kind: kind, Version: 1, Principal: principal, RequestID: requestID, Time: m.cfg.Clock.Now(),
		Essential: principal == Principal, // A full disk must not suppress the notification about it.
	}, payload, nil)
}
