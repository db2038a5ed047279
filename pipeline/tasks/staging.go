package tasks

import (
	"fmt"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/operator"
)

// stagedSink is a sink that tasks write; see engine.SinkResult.
//
// The stages that write its files are planned from the results of the tasks that have produced its records. If one of
// those is repeated and may give other rows, the plan no longer fits. Its stages are then retired, and another round
// begins. The connector discards what they have staged when the run commits.
type stagedSink struct {
	engine.StagedSinkInfo
	slice *planSlice
	// copy is the sink's stored output, if that is made from the fragments of the current round. Its store stage then
	// belongs to the round.
	copy *storedOutput

	rounds int
	stages []*stage // of the current round
	// isCurrent is true from the start of a round until it becomes stale.
	isCurrent bool
}

func (s *stagedSink) records() engine.Channel { return engine.ChannelRecords.Of(s.Block) }

func (s *stagedSink) rows() int64 { return s.slice.division.Counts()[s.Name].Out }

const (
	// buckets is the number of groups into which the files of a sink are divided. Small buckets share a task.
	buckets = 256
	// maxRounds limits how often a sink is written. Each further round follows the loss of a worker.
	maxRounds = 16
)

// findStagedSinks must be called once the positions of all slices are known.
func (c *Coordinator) findStagedSinks() error {
	end := c.slices[len(c.slices)-1].last
	for _, sl := range c.slices {
		all, err := sl.division.StagedSinks()
		if err != nil {
			return err
		}
		for _, info := range all {
			sink := &stagedSink{StagedSinkInfo: info, slice: sl}
			c.sinks = append(c.sinks, sink)
			sl.lastReader[sink.records()] = end
		}
	}
	return nil
}

// numberWriter prepares a new task, if its stage produces the records of a staged sink.
func (c *Coordinator) numberWriter(s *stage, index int) {
	if s.writesStagedRecords() {
		s.tasks[index].Ordinal, s.tasks[index].Buckets = c.writers, buckets
		c.writers++
	}
}

// writersPerSlot is the number of tasks for each slot that keeps a stage of writers balanced.
const writersPerSlot = 4

// maxWriters limits the tasks that produce the results of a blocking step, if each of them writes files of its own.
// Tasks of the usual size would write files of a megabyte or two.
func (p *stagePlan) maxWriters(work engine.Task, state dataset) int {
	work.Cuts = p.cuts
	writes := p.slice.division.Writes(&work)
	getsFiles := func(sink *stagedSink) bool {
		return sink.slice == p.slice && sink.Plan.HasIndependentFiles() && slices.Contains(writes, sink.records())
	}
	if !slices.ContainsFunc(p.sinks, getsFiles) {
		return maxPartitions
	}
	slots := max(len(p.poolOf(p.slice))*p.slice.home.Description.Slots, expectedSlots)
	return max(writersPerSlot*slots, int(p.sizeOf(state).Bytes/(2*p.cfg.TaskBytes)))
}

// writeStagedSinks returns once every staged sink has a complete round. A round of one sink can make that of
// another stale, if it repeats a task that produces the records of both.
func (c *Coordinator) writeStagedSinks() error {
	for {
		i := slices.IndexFunc(c.sinks, func(s *stagedSink) bool { return !s.isCurrent })
		if i < 0 {
			return nil
		}
		sink := c.sinks[i]
		sink.rounds++
		if sink.rounds > maxRounds {
			err := errs.E(errs.Unavailable, "write "+sink.Name, "workers were lost during each of %d attempts", maxRounds)
			return operator.ErrorIn(sink.Plan, c.local.cfg.Job.Plan, err)
		}
		c.slice, sink.isCurrent = sink.slice, true
		if err := c.writeRound(sink); err != nil {
			return err
		}
	}
}

func (c *Coordinator) writeRound(sink *stagedSink) error {
	if sink.Plan.HasIndependentFiles() && (sink.Plan.KeepsCopy() || len(c.manifestOf(sink).Receipts) > 0) {
		return nil
	}
	whole, large := c.planWrites(sink)
	if err := c.awaitWrites(sink, "write "+sink.Name, whole); err != nil || !sink.isCurrent {
		return err
	}
	if err := c.awaitWrites(sink, "encode the large files of "+sink.Name, large); err != nil || !sink.isCurrent {
		return err
	}
	if sink.copy != nil {
		sink.copy.encoded = sink.fragments()
	}
	if len(large) == 0 {
		return nil
	}
	return c.uploadLargeFiles(sink)
}

// fragments returns what the stages of the current round have written for the sink's copy.
func (s *stagedSink) fragments() *Input {
	in := &Input{Channel: engine.ChannelFragments.Of(s.Block)}
	for _, written := range s.stages {
		in.Parts = append(in.Parts, written.all(in.Channel)...)
	}
	return in
}

func (c *Coordinator) uploadLargeFiles(sink *stagedSink) error {
	first, later := planUploads(sink, sink.stages[len(sink.stages)-1])
	if err := c.awaitWrites(sink, "start the large files of "+sink.Name, first); err != nil || !sink.isCurrent || c.manifestOf(sink).Failure != "" {
		return err
	}
	uploads := map[string]string{}
	for i := range first {
		receipt := first[i].result.Sinks[sink.Block].Receipts[0]
		uploads[receipt.URI] = receipt.Upload
	}
	for i := range later {
		later[i].Chunk.Upload = uploads[later[i].Chunk.URI]
	}
	return c.awaitWrites(sink, "continue the large files of "+sink.Name, later)
}

// awaitWrites runs a stage of a sink's current round.
func (c *Coordinator) awaitWrites(sink *stagedSink, name string, tasks []task) error {
	if len(tasks) == 0 {
		return nil
	}
	s := &stage{name: name, tasks: tasks}
	if sink.rounds > 1 {
		s.choice = fmt.Sprintf("attempt %d, because a lost task may have produced other rows", sink.rounds)
	}
	sink.stages = append(sink.stages, s)
	if err := c.await(s); err != nil {
		return err
	}
	if slices.ContainsFunc(s.tasks, func(t task) bool { return t.result.Sinks[sink.Block].IsStale }) {
		sink.isCurrent = false
		c.retireStaleRounds()
	}
	return nil
}

// markStaleRounds is called when a task of s loses its result.
func (c *Coordinator) markStaleRounds(s *stage) {
	for _, sink := range c.sinks {
		if s.slice == sink.slice && slices.Contains(s.writes, sink.records()) || slices.Contains(sink.stages, s) {
			sink.isCurrent = false
		}
	}
}

// retireStaleRounds ends the stages of stale rounds. Their tasks count as done, and have neither inputs nor results.
func (c *Coordinator) retireStaleRounds() {
	for _, sink := range c.sinks {
		if sink.isCurrent {
			continue
		}
		for _, s := range sink.stages {
			for i := range s.tasks {
				t := &s.tasks[i]
				t.done, t.result, t.inputs, t.outputs = true, &engine.TaskResult{}, nil, nil
				for len(t.running) > 0 {
					c.abandon(t.running[0])
				}
			}
			s.remaining = 0
		}
		sink.stages = nil
		if sink.copy != nil {
			sink.copy.encoded, sink.copy.store = nil, nil
		}
	}
}

// manifestOf returns what the winning attempts have staged for a sink. It has no receipts if one of them has given up.
func (c *Coordinator) manifestOf(sink *stagedSink) engine.Manifest {
	m := engine.Manifest{Rows: sink.rows()}
	for _, s := range c.stages {
		for i := 0; i < len(s.tasks) && s.slice == sink.slice; i++ {
			result := s.tasks[i].result.Sinks[sink.Block]
			if result.Failure != "" {
				return engine.Manifest{Failure: result.Failure}
			}
			m.Receipts = append(m.Receipts, result.Receipts...)
			m.Bytes += result.Bytes
		}
	}
	return m
}
