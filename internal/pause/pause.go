// Package pause keeps a process that was frozen from blaming its peers for the lost time.
//
// A node without a lease freezes its batch slices, and thaws them when it has a leader again. All of a slice's timers
// have expired by then, while its peers on other nodes may still be frozen.
package pause

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/runink/runink/internal/retry"
)

const (
	tick = time.Second
	// minPause is the gap between two ticks from which the process counts as having been frozen.
	minPause = 3 * time.Second
	// recovery is how long timeouts are suspended after a pause. If the network was down, TCP has backed off to two
	// minutes between retransmissions (TCP_RTO_MAX). Meanwhile the leader still removes peers whose node is lost.
	recovery = 150 * time.Second
)

// Detector notices pauses of this process. A nil Detector notices none. It is safe for concurrent use.
type Detector struct {
	mu        sync.Mutex
	lastTick  time.Time
	recovered time.Time
}

// Run must be running for the Detector to notice pauses. It returns when ctx is done.
func (d *Detector) Run(ctx context.Context) {
	for ticks := time.Tick(tick); ; {
		d.Grace()
		select {
		case <-ticks:
		case <-ctx.Done():
			return
		}
	}
}

// Grace returns how much longer an expired timeout must wait, or 0 if the process has not been paused recently.
func (d *Detector) Grace() time.Duration {
	if d == nil {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if !d.lastTick.IsZero() && now.Sub(d.lastTick) > minPause { // The caller may wake before Run does.
		d.recovered = now.Add(recovery)
	}
	d.lastTick = now
	return max(0, d.recovered.Sub(now))
}

// WithTimeout is like context.WithTimeout, but also waits for Grace. The context has no deadline, and its cause is
// context.DeadlineExceeded.
func (d *Detector) WithTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return d.WithTimeoutCause(parent, timeout, context.DeadlineExceeded)
}

// WithTimeoutCause is WithTimeout with another cause.
func (d *Detector) WithTimeoutCause(parent context.Context, timeout time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	go func() {
		defer cancel(cause)
		for wait := timeout; wait > 0; wait = d.Grace() {
			if retry.Sleep(ctx, wait) != nil {
				return
			}
		}
	}()
	return ctx, func() { cancel(nil) }
}

// Conn is the reading side of a connection.
type Conn interface {
	io.Reader
	SetReadDeadline(time.Time) error
}

// Read reads from c. It returns os.ErrDeadlineExceeded if nothing arrives within timeout and Grace.
func (d *Detector) Read(c Conn, p []byte, timeout time.Duration) (int, error) {
	for {
		if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
			return 0, err
		}
		n, err := c.Read(p)
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || d.Grace() == 0 {
			return n, err
		}
	}
}
