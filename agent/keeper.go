package agent

import (
	"context"
	"errors"
	"os"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/keeper"
)

// Keeper starts, supervises and kills the node's slices. keeper.Client implements it, and documents the methods. The
// cluster simulation has a keeper whose slices are goroutines.
type Keeper interface {
	Capabilities(context.Context) (*keeper.Capabilities, error)
	SetDeadline(context.Context, time.Duration) (time.Duration, error)
	Thaw(ctx context.Context, ids []string) error
	Launch(context.Context, *keeper.LaunchSpec, []*os.File) (*keeper.Handle, error)
	List(context.Context) ([]keeper.Slice, error)
	Get(ctx context.Context, id string) (*keeper.Slice, error)
	Attach(ctx context.Context, id string) (*keeper.Attachment, error)
	Signal(ctx context.Context, id string, sig syscall.Signal) error
	SetCPU(ctx context.Context, id string, milli int64) error
	Kill(ctx context.Context, id, reason string) error
	Ack(ctx context.Context, id string) error
}

// retryKeeper calls fn until the keeper responds or ctx is done. A keeper that does not respond is being restarted.
// The caller must not conclude from this that a slice has died, or that it is still running.
func (a *Agent) retryKeeper(ctx context.Context, op string, fn func() error) error {
	b := retry.Jittered(a.cfg.TimeScale.Apply(5*time.Millisecond), a.cfg.TimeScale.Apply(time.Second))
	for {
		err := fn()
		if err == nil || ctx.Err() != nil || !errs.IsTransient(err) {
			return err
		}
		a.cfg.Log.Warn("keeper request failed; will retry", "what", op, "err", err)
		if err := b.Wait(ctx); err != nil {
			return err
		}
	}
}

// keeperSliceIDs returns the IDs of all slices that the keeper has, running or exited.
func (a *Agent) keeperSliceIDs(ctx context.Context) (map[string]bool, error) {
	ids := map[string]bool{}
	err := a.retryKeeper(ctx, "list slices", func() error {
		all, err := a.cfg.Keeper.List(ctx)
		for i := range all {
			ids[all[i].ID] = true
		}
		return err
	})
	return ids, err
}

// keeperSlice fetches one slice's state from the keeper.
func (a *Agent) keeperSlice(ctx context.Context, id string) (s *keeper.Slice, err error) {
	err = a.retryKeeper(ctx, "find slice", func() error {
		s, err = a.cfg.Keeper.Get(ctx, id)
		return err
	})
	return s, err
}

func (a *Agent) keeperKnows(ctx context.Context, id string) (bool, error) {
	_, err := a.keeperSlice(ctx, id)
	if errors.Is(err, errs.NotFound) {
		return false, nil
	}
	return err == nil, err
}
