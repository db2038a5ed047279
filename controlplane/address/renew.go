package address

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/crypto/acme"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// Pauses between failed orders. Public authorities limit how many validations may fail in an hour.
const (
	firstPause   = 2 * time.Minute
	longestPause = time.Hour
)

// failure is the last order, if it failed. Only the leader knows it: a new leader orders at once.
type failure struct {
	revision uint64 // of the address that the order was for
	count    int    // of failures in a row
	err      error
	at, next time.Time
}

func (m *Manager) failureOf(a identity.Address) *failure {
	if f := m.failed.Load(); f != nil && f.revision == a.Revision {
		return f
	}
	return nil
}

// nextOrder returns when the next order is due. c and f may be nil.
func nextOrder(a identity.Address, c *certificate, f *failure) time.Time {
	switch {
	case f != nil:
		return f.next
	case c != nil && c.Directory == a.ACME.Directory:
		return c.Renew
	}
	return time.Time{}
}

// Lead orders and renews the certificate until ctx ends. It runs on the leader.
func (m *Manager) Lead(ctx context.Context) error {
	defer m.failed.Store(nil)
	for ctx.Err() == nil {
		if err := m.step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// step makes one order or waits for it to be due. A change of the address interrupts both.
func (m *Manager) step(ctx context.Context) error {
	v, err := m.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	a, err := identity.ReadAddress(v)
	if err != nil {
		return err
	}
	if a.ACME.Directory == "" {
		return m.awaitChange(ctx, v, identity.AddressKey)
	}
	c, err := m.certificateFor(v, hostOf(a.URL))
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wg.Go(func() { cancel(m.awaitChange(ctx, v, identity.AddressKey)) })

	if pause := time.Until(nextOrder(a, c, m.failureOf(a))); pause > 0 {
		select {
		case <-time.After(min(pause, longestPause)): // the wall clock may be set meanwhile
		case <-ctx.Done():
		}
	} else if err := m.renew(ctx, v, a); err != nil && ctx.Err() == nil {
		m.fail(a, c, err)
	}
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// renew orders a certificate and stores it, unless the address has changed meanwhile.
func (m *Manager) renew(ctx context.Context, v barn.View, a identity.Address) error {
	c, err := m.order(ctx, v, a)
	if err != nil {
		return err
	}
	m.writing.Lock()
	defer m.writing.Unlock()
	if v, err = m.host.Barn.View(ctx, barn.Linearizable); err != nil {
		return err
	}
	if current, err := identity.ReadAddress(v); err != nil || current != a {
		return err
	}
	if err := (writer{secrets: m.host.Secrets, principal: principal}).put(ctx, certificatePath, c); err != nil {
		return err
	}
	m.failed.Store(nil)
	m.host.Log.Info("the outside address has a new certificate", "address", a.URL, "expires", c.pair.Leaf.NotAfter)
	return nil
}

// fail records a failed order. c is the certificate in use, or nil.
func (m *Manager) fail(a identity.Address, c *certificate, err error) {
	f := &failure{revision: a.Revision, count: 1, at: time.Now()}
	if last := m.failureOf(a); last != nil {
		f.count += last.count
	}
	f.err = errs.E(errs.Unavailable, "", "%w", err).WithHint("%s", hintFor(err))
	f.next = f.at.Add(pauseAfter(f.count, c, err))
	m.failed.Store(f)
	m.host.Log.Warn("ordering the certificate of the outside address failed", "address", a.URL, "err", err, "next", f.next)
}

// pauseAfter returns how long to wait after a number of failures in a row, the last of which was err.
func pauseAfter(failures int, c *certificate, err error) time.Duration {
	pause := min(firstPause<<min(failures-1, 10), longestPause)
	if c != nil && !c.Renew.IsZero() {
		// A short-lived certificate gets about ten attempts before it expires.
		pause = min(pause, max(c.pair.Leaf.NotAfter.Sub(c.Renew)/10, time.Second))
	}
	if e, ok := errors.AsType[*acme.Error](err); ok {
		if asked, limited := acme.RateLimit(e); limited {
			return max(pause, asked)
		}
	}
	return pause
}
