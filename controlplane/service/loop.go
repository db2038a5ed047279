package service

import (
	"context"
	"log/slog"
	"time"

	"github.com/runink/runink/internal/errs"
)

// Again calls fn until ctx ends, with growing pauses while it fails.
func Again(ctx context.Context, log *slog.Logger, what string, fn func() error) {
	pause := 100 * time.Millisecond
	for ctx.Err() == nil {
		begun := time.Now()
		err := Guard(fn)
		if ctx.Err() != nil {
			return
		}
		if time.Since(begun) > time.Minute {
			pause = 100 * time.Millisecond
		}
		log.Warn("trying again", "what", what, "err", err, "pause", pause)
		Wait(ctx, pause)
		pause = min(2*pause, 5*time.Second)
	}
}

// Guard turns a panic of fn into an error: a loop must not take the replica with it.
func Guard(fn func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = errs.E(errs.Internal, "run loop", "panic: %v", p)
		}
	}()
	return fn()
}

// Wait sleeps for d or until ctx ends.
func Wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
