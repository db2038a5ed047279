package engine

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Releaser is a Feeder for which another system may keep something, such as a replication slot.
type Releaser interface {
	// Release removes what is kept for the stream with that id. It may be repeated.
	Release(ctx context.Context, stream string) error
}

// releaseTime bounds a release, which must not hold a run up for long.
const releaseTime = time.Minute

// release gives up some streams of a source.
func release(ctx context.Context, source Source, streams ...string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, releaseTime)
	defer cancel()
	if r, ok := source.(Releaser); ok {
		for _, id := range streams {
			err = errors.Join(err, r.Release(ctx, id))
		}
	}
	return err
}

const notReleased = "the other system may still keep something for a stream that was given up; remove it there"

// releaseReplaced gives up the streams that this one has replaced. Only a run that does nothing else fails by that.
func (f *feeding) releaseReplaced(ctx context.Context) error {
	if f.s.r.g.Copy > 0 {
		return nil
	}
	err := release(ctx, f.s.r.job.Inputs[f.b.Name], f.s.Start.Replaced...)
	if err != nil && f.s.Start.ReleaseOnly {
		return errs.E(errs.Invalid, "give the stream up", "%v", err).WithHint("%s", errs.HintOf(err))
	}
	if err != nil && ctx.Err() == nil {
		f.s.r.job.Env.Ctx.Log().Warn(notReleased, "source", f.b.Name, "error", err)
	}
	return nil
}

// releaseTemporary gives up the stream of a run without a folder for its checkpoints.
func (c *coordinator) releaseTemporary(ctx context.Context) {
	for i := range c.plan.Blocks {
		b := &c.plan.Blocks[i]
		if b.Kind != plan.KindSource || !b.Endless() || b.Flow.Polled || !served(b, c.opt.Inputs) {
			continue
		}
		source, err := c.opt.Outside.Source(b, c.paths[b.Name])
		if err == nil {
			err = release(ctx, source, c.m.ID)
		}
		if err != nil {
			c.log().Warn(notReleased, "source", b.Name, "error", err)
		}
	}
}
