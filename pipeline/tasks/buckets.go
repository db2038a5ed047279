package tasks

import (
	"slices"

	"github.com/runink/runink/pipeline/engine"
)

const (
	// bucketsPerTask gives a merging task about as many groups as an exporting task has.
	bucketsPerTask = 2
	// minBucketedTasks is the number of tasks below which too few buckets would result.
	minBucketedTasks = 4
	// maxBucketGrowth is how much larger than usual a merging task may be, before the groups are partitioned again.
	maxBucketGrowth = 4
)

// chooseBuckets makes the tasks of a stage divide the state of merging steps by key; see engine.Buckets. The first
// stage that writes a state decides for all.
func (p *stagePlan) chooseBuckets(s *stage) {
	chosen := map[int]engine.Buckets{}
	for _, info := range p.slice.division.Stages {
		if !info.Merged || !slices.Contains(s.writes, info.Input) {
			continue
		}
		buckets, isKnown := p.slice.stateBuckets[info.Block]
		if !isKnown && len(s.tasks) >= minBucketedTasks {
			buckets = engine.Buckets{Count: min(bucketsPerTask*len(s.tasks), maxPartitions), SmallBytes: p.shuffleTaskBytes() / 8}
		}
		p.slice.stateBuckets[info.Block] = buckets
		if buckets.Count > 0 {
			chosen[info.Block] = buckets
		}
	}
	for i := range s.tasks {
		s.tasks[i].StateBuckets = chosen
	}
}

// wholeState returns the input with all of a blocking step's state in a dataset.
func (p *stagePlan) wholeState(state dataset) Input {
	in := Input{Channel: p.info.Input, Parts: state}
	if buckets := p.slice.stateBuckets[p.info.Block]; buckets.Count > 0 {
		in.Partition = buckets.All()
	}
	return in
}

// tasksByKey returns about the given number of tasks, each of which receives the groups of some keys.
func (p *stagePlan) tasksByKey(work engine.Task, state dataset, partitions int) ([]task, error) {
	buckets := p.slice.stateBuckets[p.info.Block].Count
	isMostlyDivided := 4*p.undividedBytes(state)*int64(min(partitions, buckets)) <= p.sizeOf(state).Bytes
	if partitions > maxBucketGrowth*buckets || !isMostlyDivided {
		groups, err := p.partitionGroups(state, partitions)
		return partitionTasks(work, partitions, groups), err
	}
	var tasks []task
	for from, step := 0, max((buckets+partitions/2)/partitions, 1); from < buckets; from += step {
		work.Keep = engine.BucketRange{From: from, To: min(from+step, buckets), Count: buckets}
		tasks = append(tasks, task{Task: work, inputs: []Input{
			{Channel: p.info.Input, Partition: work.Keep.Partitions(), Parts: state},
			{Channel: engine.ChannelUndivided.Of(p.info.Block), Parts: state},
		}})
	}
	return tasks, nil
}

func (p *stagePlan) undividedBytes(state dataset) (bytes int64) {
	for _, part := range state {
		for i := part.From; i < part.To; i++ {
			if result := p.stages[part.Stage].tasks[i].result; result != nil && !slices.Contains(result.Bucketed, part.Channel) {
				bytes += result.Sizes[part.Channel].Bytes
			}
		}
	}
	return bytes
}

// partitionGroups runs the stage that divides the state of an operator.Merger by key.
func (p *stagePlan) partitionGroups(state dataset, partitions int) (Input, error) {
	s := &stage{name: "partition the groups of " + p.info.Name}
	work := engine.Task{Kind: engine.TaskHash, Block: p.info.Block, Channel: p.info.Input, Partitions: partitions}
	for _, group := range p.group(state) {
		s.tasks = append(s.tasks, task{Task: work, inputs: []Input{p.wholeState(group)}})
	}
	err := p.await(s)
	return Input{Channel: work.Channel, Parts: s.all(work.Channel)}, err
}
