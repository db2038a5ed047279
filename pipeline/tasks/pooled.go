package tasks

import (
	"slices"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
)

// choosePooled chooses the pooled steps that start a segment of their own, and cuts the stage before them. That is
// worth storing their rows if the step is known to be costly, or if the input is too small to give many tasks.
func (p *stagePlan) choosePooled() {
	info, number := p.info, p.current-p.slice.first
	if p.slice.pool.Size == 1 {
		return
	}
	var bytes int64
	if info.Source != nil {
		for _, share := range p.slice.shares[number] {
			bytes += share.Bytes()
		}
	} else {
		bytes = p.sizeOf(p.written(info.Input)).Bytes
	}
	bytes = int64(p.decide(int(bytes))) // The size of a database table is an estimate.
	for _, step := range p.slice.division.PooledSteps(number) {
		switch {
		case !step.Costly && (p.isEarly || bytes >= slicechan.MinTasks*p.cfg.TaskBytes):
		case step.Block == info.Block && !step.Keyed: // Its rows are stored already.
			p.pacedStart = &step
		default:
			p.pooled[step.Block], p.cuts = step, append(p.cuts, step.Block)
		}
	}
}

// replay runs the segment at the start of a stage, whose stored rows a task opens as channel.
func (p *stagePlan) replay(name string, channel engine.Channel) error {
	rows := p.written(p.info.Input)
	if p.pacedStart != nil {
		return p.await(p.pacedSegment(*p.pacedStart, channel, rows))
	}
	return p.await(p.segment(name, -1, replayTasks(p.info.Block, channel, p.group(rows))))
}

// runPooled runs the segment that starts at a pooled step.
func (p *stagePlan) runPooled(step engine.PooledStep, rows dataset) error {
	channel := engine.ChannelLeft.Of(step.Block)
	if !step.Keyed {
		return p.await(p.pacedSegment(step, channel, rows))
	}
	// After a union, several engine stages reach the step. One instance must see all rows of a key, so it runs in the last.
	rows = append(p.slice.keyedRows[step.Block], rows...)
	p.slice.keyedRows[step.Block] = rows
	if p.slice.lastReader[channel] > p.current {
		p.hasDeferred = true
		return nil
	}
	work := engine.Task{Kind: engine.TaskSpread, Block: step.Block, Partitions: p.slice.pool.Size}
	spread, err := p.rewrite("partition the rows of "+step.Name, work, channel, channel, p.group(rows))
	if err != nil {
		return err
	}
	s := p.pooledSegment(step, partitionTasks(engine.Task{Block: step.Block, Channel: channel}, work.Partitions, Input{Channel: channel, Parts: spread}))
	s.choice, s.exclusive = "one task for each worker, by key", true
	return p.await(s)
}

func (p *stagePlan) pacedSegment(step engine.PooledStep, channel engine.Channel, rows dataset) *stage {
	s := p.pooledSegment(step, replayTasks(step.Block, channel, []dataset{rows}))
	if pace := p.newPace(rows, step.MinRows); pace.rowsLeft > step.MinRows {
		s.choice, s.pace = "sizes its tasks by their time", pace
	}
	return s
}

// pooledSegment returns the stage for tasks that start at a pooled step. They get the second input of every join that
// they may pass.
func (p *stagePlan) pooledSegment(step engine.PooledStep, tasks []task) *stage {
	s := p.segment("run "+step.Name, -1, tasks)
	for i := range tasks {
		for _, in := range mapsx.Sorted(p.inputs) {
			if !slices.ContainsFunc(tasks[i].inputs, func(other Input) bool { return other.Channel == in.Channel }) {
				tasks[i].inputs = append(tasks[i].inputs, in)
			}
		}
	}
	return s
}
