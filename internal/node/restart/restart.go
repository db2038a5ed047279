// Package restart carries out the leader's orders to upgrade or reboot this machine. The agent uses it, and so does the
// server of a node that has no agent.
//
// It only begins a restart, because its own process is replaced. PID 1 or a systemd unit completes it or rolls it back.
package restart

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// Programs is a node's software: the binaries on an ordinary host, or an appliance's image. If a method that restarts
// the node returns nil, this process is about to be terminated. If it returns an error, the node is unchanged.
type Programs interface {
	// State returns the version and upgrade status to report to the leader. The result may change over time.
	State() *v1.Program
	// Replace installs the release in the archive. The node rolls back if it does not become ready with it.
	Replace(ctx context.Context, id string, archive io.Reader) error
	// Revert is like Replace for the node's copy of its previous program, which must have the given digest.
	Revert(ctx context.Context, id, digest string) error
	// Reboot reboots the machine gracefully.
	Reboot(ctx context.Context) error
}

// installTimeout is how long a node may take to download and unpack a release. It is multiplied by the time scale.
const installTimeout = 5 * time.Minute

// Orders runs one order at a time. It is safe for concurrent use.
type Orders struct {
	Programs  Programs // nil if the node cannot restart itself
	Fetch     func(ctx context.Context, digest string) (io.ReadCloser, error)
	TimeScale retry.Scale
	Log       *slog.Logger

	mu      sync.Mutex
	id      string // of the current or most recent order
	failure string // why it failed in this process
}

// State returns the version and upgrade status to report to the leader, or nil if there are no Programs.
func (o *Orders) State() *v1.Program {
	if o.Programs == nil {
		return nil
	}
	p := o.Programs.State()
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.id == "" || p.Upgrading != "":
	case o.failure != "":
		p.Failed, p.Failure = o.id, o.failure
	default:
		p.Upgrading = o.id
	}
	return p
}

// Accept reports whether the caller must now Run the order. It refuses during another order, if this order has already
// failed, or if it was meant for another boot than bootID.
func (o *Orders) Accept(order *v1.ReplaceProgram, bootID string) bool {
	p := o.State()
	if p == nil || p.Upgrading != "" || p.Failed == order.Id || order.Reboot != "" && order.Reboot != bootID {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.id != "" && o.failure == "" { // a concurrent call came first
		return false
	}
	o.id, o.failure = order.Id, ""
	return true
}

// Run carries out an accepted order. State reports a failure. If ctx ends first, the order may be repeated.
func (o *Orders) Run(ctx context.Context, order *v1.ReplaceProgram) {
	log := o.Log.With("upgrade", order.Id)
	log.Info("restarting the node", "release", order.Release)
	err := o.run(ctx, order)
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err == nil:
	case ctx.Err() != nil:
		o.id = ""
	default:
		log.Error("node upgrade failed", "err", err)
		o.failure = err.Error()
	}
}

func (o *Orders) run(ctx context.Context, order *v1.ReplaceProgram) error {
	timeout := o.TimeScale.Apply(installTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errs.E(errs.Timeout, "", "the download did not finish within %s", timeout))
	defer cancel()
	switch {
	case order.Reboot != "":
		return o.Programs.Reboot(ctx)
	case order.Previous != "":
		return o.Programs.Revert(ctx, order.Id, order.Previous)
	}
	archive, err := o.fetch(ctx, order.Release)
	if err != nil {
		return errs.Wrap("fetch the new release", err)
	}
	defer archive.Close()
	return o.Programs.Replace(ctx, order.Id, archive)
}

// fetch tries again while the release is unavailable, because a broken connection must not stop a whole rollout.
func (o *Orders) fetch(ctx context.Context, digest string) (io.ReadCloser, error) {
	backoff := retry.Jittered(100*time.Millisecond, 10*time.Second)
	for {
		archive, err := o.Fetch(ctx, digest)
		switch {
		case err == nil:
			return archive, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case !errors.Is(err, errs.Unavailable):
			return nil, err
		}
		o.Log.Warn("failed to download the release; retrying", "release", digest, "err", err)
		if backoff.Wait(ctx) != nil {
			return nil, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
