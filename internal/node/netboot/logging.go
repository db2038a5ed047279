package netboot

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/runink/runink/internal/mapsx"
)

// waitTracker remembers why each machine is waiting, so that a reason is logged only when it changes, and not on
// every poll. It tracks at most maxTrackedMachines machines, and evicts the machine that polled least recently.
type waitTracker struct {
	mu    sync.Mutex
	byMAC map[string]waitReason // by MAC address
}

type waitReason struct {
	reason   string
	lastSeen time.Time
}

const maxTrackedMachines = 1024

// update records why a machine is waiting and reports whether the reason has changed. An empty reason removes the
// machine.
func (n *waitTracker) update(mac, reason string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	old, ok := n.byMAC[mac]
	if reason == "" {
		delete(n.byMAC, mac)
		return true
	}
	mapsx.Init(&n.byMAC)
	if !ok && len(n.byMAC) >= maxTrackedMachines {
		oldestMAC, oldestSeen := "", time.Now()
		for mac, h := range n.byMAC {
			if !h.lastSeen.After(oldestSeen) {
				oldestMAC, oldestSeen = mac, h.lastSeen
			}
		}
		delete(n.byMAC, oldestMAC)
	}
	n.byMAC[mac] = waitReason{reason, time.Now()}
	return old.reason != reason
}

// Log rate limit: the burst size in lines, and the sustained lines per second. Powering on a rack produces a few
// hundred lines.
const (
	logBurst = 500
	logRate  = 1
)

// rateLimitedHandler is a log handler that keeps untrusted clients from flooding the log. A line that follows
// dropped lines reports how many were dropped.
type rateLimitedHandler struct {
	slog.Handler
	lines   *rate.Limiter
	dropped *atomic.Int64
}

func newRateLimitedLogger(h slog.Handler) *slog.Logger {
	return slog.New(rateLimitedHandler{h, rate.NewLimiter(logRate, logBurst), new(atomic.Int64)})
}

// Handle implements slog.Handler.
func (s rateLimitedHandler) Handle(ctx context.Context, r slog.Record) error {
	if !s.lines.Allow() {
		s.dropped.Add(1)
		return nil
	}
	if n := s.dropped.Swap(0); n > 0 {
		r.AddAttrs(slog.Int64("left_out", n))
	}
	return s.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (s rateLimitedHandler) WithAttrs(a []slog.Attr) slog.Handler {
	s.Handler = s.Handler.WithAttrs(a)
	return s
}

// WithGroup implements slog.Handler.
func (s rateLimitedHandler) WithGroup(name string) slog.Handler {
	s.Handler = s.Handler.WithGroup(name)
	return s
}
