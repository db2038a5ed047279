package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
)

// attempts runs the slices, and begins again at the last checkpoint when a source was interrupted between two positions. A
// cluster does the same by a new epoch.
func (c *coordinator) attempts(ctx context.Context) (runs []*Run, err error) {
	for pause := time.Duration(0); ; {
		began := c.m.N
		runs, err = c.attempt(ctx)
		if !errors.Is(err, errInterrupted) || !c.canRepeat() || ctx.Err() != nil {
			return runs, err
		}
		if c.m.N > began {
			pause, c.opt.Stream.Dropped = 0, nil
		}
		c.log().Warn("a source was interrupted, so the run begins again at its last checkpoint", "error", err)
		pause = nextPause(pause)
		select {
		case <-time.After((&Stream{TimeScale: c.opt.Stream.TimeScale}).scaled(pause)):
		case <-c.opt.Stream.Stop: // The next attempt reads nothing, and ends at once.
		case <-ctx.Done():
			return runs, context.Cause(ctx)
		}
		c.links = nil
		for id := range c.pipes {
			c.pipes[id] = newPipe()
		}
	}
}

func (c *coordinator) attempt(ctx context.Context) ([]*Run, error) {
	runs, publishers, err := c.prepare(ctx)
	if err == nil {
		err = c.run(ctx, runs, publishers)
	}
	for _, p := range publishers {
		err = joined(err, p.Close())
	}
	return runs, err
}

// canRepeat reports whether all sources can be read from the last checkpoint again. Standard input cannot.
func (c *coordinator) canRepeat() bool {
	return !slices.ContainsFunc(c.plan.Blocks, func(b plan.Block) bool {
		return b.Kind == plan.KindSource && !served(&b, c.opt.Inputs) && (c.paths[b.Name] == StdinPath || b.Endless() && !b.Flow.Polled)
	})
}
