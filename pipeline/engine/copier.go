package engine

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/planner"
)

// written finds, at the start of a text, the records that a sink writes as they stand there. It returns their size in bytes
// and their number. Workers call it concurrently.
type written func(data []byte) (size, rows int)

// copier passes records of a chunk on without making rows of them, where a pipeline only moves them. That takes a fraction
// of the time.
type copier struct {
	to      *block // the sink; nil: rows are needed
	written written
	misses  int // in a row
}

// copiesTo returns the sink that gets all rows of a source as they are and writes them in the same format, or nil.
func (r *Run) copiesTo(b *block) *block {
	if len(b.out) != 1 || b.cond || slices.ContainsFunc(b.Quality, plan.Quality.ReadsRows) || len(b.Rules) > 0 {
		return nil
	}
	e := b.out[0]
	if to := e.to; to == nil || to.Kind != plan.KindSink || to.Format != b.Format || len(to.Files) > 0 || r.masks(to) ||
		e.Schema != b.Out || planner.SinkSchema(r.job.Plan, to.Block.Block) != b.Out {
		return nil
	}
	return e.to
}

// next copies the records at the start of data that need no decoding, and returns their size.
func (c *copier) next(w *worker, from *block, data []byte) (int, error) {
	if c.to == nil || c.written == nil {
		return 0, nil
	}
	size, rows := c.written(data)
	if rows == 0 {
		c.misses++
		return 0, nil
	}
	c.misses = 0
	for _, b := range []*block{from, c.to} {
		d := w.delta(b)
		d.in += int64(rows)
		d.out += int64(rows)
		d.bytes += int64(size)
	}
	s := w.slot(c.to.exit).(*byteSlot)
	s.buf = append(s.buf, data[:size]...)
	s.rows += int64(rows)
	return size, w.held.add(w.res, size)
}

// most is how many of the next rows are decoded before another look: few where most records are copied.
func (c *copier) most(all int) int {
	if c.to == nil || c.written == nil || c.misses > 12 {
		return all
	}
	return min(all, 8<<c.misses)
}
