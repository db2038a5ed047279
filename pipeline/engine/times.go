package engine

import "time"

// BlockTime says when a block worked. Fused blocks process each chunk in turn, so their times overlap.
type BlockTime struct {
	Block string
	Began time.Time // a worker took up the first chunk with rows for the block
	Ended time.Time // the output of the last such chunk was handed on
}

// Times returns when the first chunk with rows was finished, and the times of the blocks that have seen rows. It is
// safe to call while the run goes on.
func (r *Run) Times() (firstRow time.Time, blocks []BlockTime) {
	c := &r.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.times {
		if !t.Began.IsZero() {
			blocks = append(blocks, t)
		}
	}
	return c.firstRow, blocks
}

// measure records the time of a finished chunk. The caller holds mu.
func (c *counters) measure(ds []delta, began time.Time) {
	now := time.Now()
	for i := range ds {
		if ds[i].in == 0 && ds[i].out == 0 {
			continue
		}
		if c.times == nil {
			c.times, c.firstRow = make([]BlockTime, len(ds)), now
		}
		if c.times[i].Began.IsZero() {
			c.times[i] = BlockTime{Block: c.names[i], Began: began}
		}
		c.times[i].Ended = now
	}
}
