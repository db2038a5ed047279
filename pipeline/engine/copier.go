package engine

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/planner"
)

// verbatimCopier copies records from a chunk to a sink without decoding them, when the pipeline does not change
// them. Copying takes a fraction of the time of decoding and encoding.
type verbatimCopier struct {
	sink   *block // the sink; nil if rows must be decoded
	match  files.VerbatimMatcher
	misses int // consecutive attempts that copied nothing
}

// verbatimSink returns the sink to which the records of source b can be copied, or nil if there is none. The sink
// must receive all rows unchanged and use the source's format.
func (r *Run) verbatimSink(b *block) *block {
	if len(b.out) != 1 || b.conditional || slices.ContainsFunc(b.Quality, plan.Quality.ReadsRows) || len(b.Rules) > 0 {
		return nil
	}
	e := b.out[0]
	if to := e.to; to == nil || e.spooled || to.Kind != plan.KindSink || to.Format != b.Format || len(to.Files) > 0 || to.FileOptions().FullIntervals || r.masks(to.Block) ||
		to.Range != nil || e.Schema != b.Out || planner.SinkSchema(r.job.Plan, to.Block.Block) != b.Out {
		return nil
	}
	return e.to
}

// next copies the leading records of data that need no decoding, and returns their size in bytes.
func (c *verbatimCopier) next(w *worker, from *block, data []byte) (int, error) {
	if c.sink == nil || c.match == nil {
		return 0, nil
	}
	size, rows := c.match(data)
	if rows == 0 {
		c.misses++
		return 0, nil
	}
	c.misses = 0
	for _, b := range []*block{from, c.sink} {
		d := w.delta(b)
		d.in += int64(rows)
		d.out += int64(rows)
		d.bytes += int64(size)
	}
	s := w.slot(c.sink.exit).(*byteSlot)
	s.buf = append(s.buf, data[:size]...)
	s.rows += int64(rows)
	return size, w.limiter.add(w.res, size)
}

// decodeLimit returns how many rows to decode before trying to copy records again. The number starts low, so that
// copying resumes soon after a record that needed decoding. It doubles with each attempt that copies nothing.
func (c *verbatimCopier) decodeLimit(limit int) int {
	if c.sink == nil || c.match == nil || c.misses > 12 {
		return limit
	}
	return min(limit, 8<<c.misses)
}
