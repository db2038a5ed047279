package rejoin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/keeper"
)

// rebootForNewRoot reboots a machine that has missed a root rotation. No leader can tell it so, and the boot server's
// word is not authenticated, so running work comes first. The node can no longer report the slices that have ended.
func (w Worker) rebootForNewRoot(ctx context.Context) error {
	if idle, err := w.isIdle(ctx); !idle {
		return err
	}
	if err := w.backOff(ctx, "the cluster has a new root CA"); err != nil {
		return err
	}
	// A session may have opened in the meantime.
	if _, err := w.askLeader(ctx); !errors.Is(err, errs.Unauthenticated) {
		return err
	}
	if idle, err := w.isIdle(ctx); !idle {
		return err
	}
	return w.rebootNow(ctx)
}

func (w Worker) isIdle(ctx context.Context) (bool, error) {
	all, err := w.Slices(ctx)
	return err == nil && !slices.ContainsFunc(all, func(s keeper.Slice) bool { return s.Exit == nil }), err
}

// reboot waits for the boot server first, because some firmware gives up if nothing answers.
func (w Worker) reboot(ctx context.Context, reason string) error {
	if err := w.backOff(ctx, reason); err != nil {
		return err
	}
	scale := w.Join.Config.TimeScale
	for start := time.Now(); time.Since(start) < scale.Apply(bootServerTimeout); {
		_, err := w.Boot.AskServer(ctx)
		if err == nil {
			break
		}
		w.Join.Log.Warn("the reboot is waiting for the boot server", "err", err)
		// Asking keeps the node in the leader's list of refused nodes. A later recovery may also have brought its key back.
		if state, err := w.askLeader(ctx); err == nil && !state.Unknown && !state.Revoked {
			return nil
		}
		if err := retry.Sleep(ctx, scale.Apply(pollInterval)); err != nil {
			return err
		}
	}
	return w.rebootNow(ctx)
}

func (w Worker) backOff(ctx context.Context, reason string) error {
	delay := w.Join.Config.TimeScale.Apply(retry.Jittered(firstRebootDelay, maxRebootDelay).Delay(w.Boot.Repeats))
	w.Join.Log.Warn("the machine will reboot to join again", "why", reason, "after", delay.Round(time.Second))
	return retry.Sleep(ctx, delay)
}

// rebootNow returns when the shutdown ends ctx.
func (w Worker) rebootNow(ctx context.Context) error {
	if err := w.Boot.Reboot(); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}
