package tasks

import (
	"slices"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/shuffle"
)

// dataset is a sequence of task outputs. Its parts have neither versions nor locations.
type dataset = []Part

// all returns the outputs of all tasks of a stage in one channel.
func (s *stage) all(c engine.Channel) dataset {
	return dataset{{Stage: s.number, Channel: c, To: len(s.tasks)}}
}

// writersOf returns everything that the engine's stages have written to a channel of a slice. It includes the tasks
// that wrote nothing, because another attempt of a volatile task may write something.
func (c *Coordinator) writersOf(sl *planSlice, channel engine.Channel) (d dataset) {
	for _, s := range c.stages {
		if slices.Contains(s.writes, channel) && (s.slice == sl || channel.Kind() == engine.ChannelEdge) {
			d = append(d, s.all(channel)...)
		}
	}
	return d
}

// sizeOf returns the size of a dataset's rows in memory, as far as they have been written.
func (c *Coordinator) sizeOf(d dataset) (size shuffle.Size) {
	for _, p := range d {
		for i := p.From; i < p.To; i++ {
			if result := c.stages[p.Stage].tasks[i].result; result != nil {
				size = size.Plus(result.Sizes[p.Channel])
			}
		}
	}
	return size
}

// shuffleTaskBytes is the amount of shuffled data for one task. It is less than a source's share, because such a task
// has no column that it could skip.
func (c *Coordinator) shuffleTaskBytes() int64 { return max(c.cfg.TaskBytes/4, 1) }

// partitionsFor returns the number of partitions into which a dataset should be divided.
func (c *Coordinator) partitionsFor(d dataset) int {
	return int(min(max(c.sizeOf(d).Bytes-1, 0)/c.shuffleTaskBytes()+1, maxPartitions))
}

// group divides a dataset into the inputs of at least one task. Only small outputs are combined, because a task
// can run where its input is only if that input is one output.
func (c *Coordinator) group(d dataset) (groups []dataset) {
	if c.partitionsFor(d) == 1 {
		return []dataset{d}
	}
	for _, p := range d {
		group, size := p, int64(0)
		for i := p.From; i < p.To; i++ {
			size += c.stages[p.Stage].tasks[i].result.Sizes[p.Channel].Bytes
			if group.To = i + 1; size >= c.shuffleTaskBytes()/4 || group.To == p.To {
				groups = append(groups, dataset{group})
				group.From, size = i+1, 0
			}
		}
	}
	return groups
}

// split divides a dataset into consecutive ranges. Each has at least the given size, unless it is the only one.
func (c *Coordinator) split(d dataset, minBytes int64) []dataset {
	ranges, size, rest := []dataset{nil}, int64(0), c.sizeOf(d).Bytes
	for _, p := range d {
		for i := p.From; i < p.To; i++ {
			more := c.stages[p.Stage].tasks[i].result.Sizes[p.Channel].Bytes
			size, rest = size+more, rest-more
			if size >= minBytes && rest >= minBytes {
				ranges[len(ranges)-1] = append(ranges[len(ranges)-1], Part{Stage: p.Stage, Channel: p.Channel, From: p.From, To: i + 1})
				ranges, size, p.From = append(ranges, nil), 0, i+1
			}
		}
		if p.From < p.To {
			ranges[len(ranges)-1] = append(ranges[len(ranges)-1], p)
		}
	}
	return ranges
}
