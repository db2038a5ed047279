package tasks

import (
	"context"
	"io"
	"slices"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// endAtFailure makes the counts and outputs end with the row that has failed the run, as those of an undivided slice do.
// The later tasks may not even have started at a record.
func (c *Coordinator) endAtFailure() {
	f := c.failed
	if f == nil {
		return
	}
	for i := f.index; i < len(f.stage.tasks); i++ {
		c.reset(f.stage, i)
	}
	t := &f.stage.tasks[f.index]
	t.result, t.outputs = f.result, f.outputs
	c.recount()
}

// keepPartialWork records what an attempt has done before it failed, if its failure is the first.
func (c *Coordinator) keepPartialWork(a *attempt, o *outcome) {
	f := c.failed
	if f.stage != a.stage || f.index != a.index {
		return
	}
	f.result, f.outputs = o.Result, nil
	for channel := range o.Bytes {
		if a.member == c.self || slices.ContainsFunc(o.copied, func(id shuffle.ID) bool { return id.Channel == int32(channel) }) {
			f.outputs = append(f.outputs, output{channel: engine.Channel(channel), attempt: int32(a.number), holder: c.self})
		}
	}
}

// writeDeadLetters writes the rejected rows of all slices, as far as the coordinator has collected them, to its own outputs.
func (c *Coordinator) writeDeadLetters(ctx context.Context) ([]files.Part, error) {
	return engine.WriteDeadLetters(c.local.cfg.Job, func(block string) *shuffle.Reader {
		var refs []shuffle.Ref
		for _, out := range c.stored {
			for id, file := range c.filesOf(c.recordsOf(out)) {
				if out.Name == block && file.holder == c.self {
					refs = append(refs, shuffle.Ref{ID: id})
				}
			}
		}
		return shuffle.NewReader(ctx, func(ctx context.Context, _ int, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
			return c.local.Fetch(ctx, ids, partition)
		}, refs, 0)
	})
}
