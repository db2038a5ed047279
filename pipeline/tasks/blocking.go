package tasks

import (
	"cmp"

	"github.com/runink/runink/pipeline/engine"
)

// produceResults runs the segment that starts with the results of a blocking step.
func (p *stagePlan) produceResults() (err error) {
	info, state := p.info, p.written(p.info.Input)
	work := engine.Task{Block: info.Block, Channel: info.Input}
	partitions := 1
	if info.Ranged || info.Merged {
		partitions = min(p.partitionsFor(state), p.decide(p.maxWriters(work, state)))
	}
	calls := p.slice.division.Calls(info.Block)
	partitions = cmp.Or(calls, partitions)
	var tasks []task
	switch {
	case partitions == 1:
		tasks = []task{{Task: work, inputs: []Input{p.wholeState(state)}}}
	case info.AnyOrder:
		tasks, err = p.tasksByKey(work, state, partitions)
	default:
		tasks, err = p.tasksByRange(work, state, partitions)
	}
	if err != nil {
		return err
	}
	s := p.segment("finish "+info.Name, -1, tasks)
	s.exclusive = calls > 0
	return p.await(s)
}

// tasksByRange returns a task for each range of a blocking step's results.
func (p *stagePlan) tasksByRange(work engine.Task, state dataset, partitions int) ([]task, error) {
	inputs, err := p.divideState(state, partitions)
	if err != nil {
		return nil, err
	}
	if !p.info.Ranged && p.info.Merged {
		partitions = 1
	}
	work.Channel, work.Scanned = inputs[0].Channel, p.info.Scanned
	return partitionTasks(work, partitions, inputs...), nil
}

// divideState divides the state of a blocking step into ranges of its results. It returns the inputs of their tasks.
func (p *stagePlan) divideState(state dataset, partitions int) (_ []Input, err error) {
	info := p.info
	work := engine.Task{Kind: engine.TaskBounds, Block: info.Block, Channel: info.Input, Partitions: partitions}
	var bounds []Input
	if info.Ranged {
		sample := engine.ChannelSample.Of(info.Block)
		chosen, err := p.rewrite("choose the ranges of "+info.Name, work, sample, sample, []dataset{p.written(sample)})
		if err != nil {
			return nil, err
		}
		bounds = []Input{{Channel: sample, Parts: chosen}}
	}
	if info.Merged {
		return p.mergeGroups(work, state, bounds)
	}
	work.Kind = engine.TaskRange
	ranges := Input{Channel: info.Input}
	if ranges.Parts, err = p.rewrite("partition the rows of "+info.Name, work, info.Input, info.Input, p.group(state), bounds...); err != nil || !info.Scanned {
		return []Input{ranges}, err
	}
	results, err := p.scan(work, ranges)
	return []Input{ranges, results}, err
}

// mergeGroups merges the state of an operator.Merger by key.
func (p *stagePlan) mergeGroups(work engine.Task, state dataset, bounds []Input) ([]Input, error) {
	info := p.info
	work.Kind = engine.TaskMerge
	tasks, err := p.tasksByKey(work, state, work.Partitions)
	if err != nil {
		return nil, err
	}
	merge := &stage{name: "merge the groups of " + info.Name, tasks: tasks}
	for i := range merge.tasks {
		merge.tasks[i].inputs = append(merge.tasks[i].inputs, bounds...)
	}
	err = p.await(merge)
	merged := engine.ChannelMerged.Of(info.Block)
	return []Input{{Channel: merged, Parts: merge.all(merged)}}, err
}

// scan computes the results of an operator.Scanner for its ranges.
func (p *stagePlan) scan(work engine.Task, ranges Input) (Input, error) {
	work.Kind = engine.TaskSort
	sort := &stage{name: "sort the rows of " + p.info.Name, tasks: partitionTasks(work, work.Partitions, ranges)}
	if err := p.await(sort); err != nil {
		return Input{}, err
	}
	work.Kind = engine.TaskScan
	sorted, scanned := engine.ChannelSorted.Of(work.Block), engine.ChannelScanned.Of(work.Block)
	results, err := p.rewrite("scan the rows of "+p.info.Name, work, sorted, scanned, []dataset{sort.all(sorted)})
	return Input{Channel: scanned, Parts: results}, err
}
