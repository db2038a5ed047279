package tasks

import "github.com/runink/runink/pipeline/engine"

// resumeAt runs the segment that starts at a cut join.
func (p *stagePlan) resumeAt(join engine.JoinInfo, left dataset) error {
	leftChannel, rightChannel, keysChannel := engine.ChannelLeft.Of(join.Block), engine.ChannelRight.Of(join.Block), engine.ChannelKeys.Of(join.Block)
	right := p.written(rightChannel)
	groups, rightGroups := p.group(left), p.rightGroupsOf(join, right)
	partitions := max(p.partitionsFor(right), min(len(groups), maxPartitions))
	rows, err := p.rewrite("partition the right side of "+join.Name, engine.Task{Kind: engine.TaskHash, Block: join.Block, Channel: rightChannel, Partitions: partitions},
		rightChannel, rightChannel, rightGroups)
	if err != nil {
		return err
	}
	keys, err := p.rewrite("partition the keys of "+join.Name, engine.Task{Kind: engine.TaskKeys, Block: join.Block, Partitions: partitions}, leftChannel, keysChannel, groups)
	if err != nil {
		return err
	}
	lookup := &stage{name: "look up the keys of " + join.Name, tasks: partitionTasks(engine.Task{Kind: engine.TaskLookup, Block: join.Block, Partitions: len(groups)},
		partitions, Input{Channel: rightChannel, Parts: rows}, Input{Channel: keysChannel, Parts: keys})}
	if err := p.await(lookup); err != nil {
		return err
	}
	tasks := replayTasks(join.Block, leftChannel, groups)
	for i := range tasks {
		tasks[i].inputs = append(tasks[i].inputs, Input{Channel: rightChannel, Partition: i, Parts: lookup.all(rightChannel)})
		if join.KeepsRight {
			tasks[i].RightGroups = len(rightGroups)
		}
	}
	if err := p.await(p.segment("join "+join.Name, join.Block, tasks)); err != nil || !join.KeepsRight || join.More {
		return err
	}
	return p.emitUnmatched(join, rightGroups)
}

// rightGroupsOf divides the second input of a join. The result is the same for each stream that passes the join,
// although a repeated task may have changed the sizes, because the row IDs depend on it.
func (p *stagePlan) rightGroupsOf(join engine.JoinInfo, right dataset) []dataset {
	if p.slice.rightGroups[join.Block] == nil {
		p.slice.rightGroups[join.Block] = p.group(right)
	}
	return p.slice.rightGroups[join.Block]
}

// emitUnmatched runs the segment that starts at a right or full join once more, for the right rows without a match.
func (p *stagePlan) emitUnmatched(join engine.JoinInfo, rightGroups []dataset) error {
	leftChannel, rightChannel, matched := engine.ChannelLeft.Of(join.Block), engine.ChannelRight.Of(join.Block), engine.ChannelMatched.Of(join.Block)
	find := &stage{name: "find the unmatched rows of " + join.Name}
	for i, rows := range rightGroups {
		find.tasks = append(find.tasks, task{
			Kind: engine.TaskUnmatched, Block: join.Block,
			inputs: []Input{{Channel: rightChannel, Parts: rows}, {Channel: matched, Partition: i, Parts: p.written(matched)}},
		})
	}
	if err := p.await(find); err != nil {
		return err
	}
	var tasks []task
	for _, rows := range p.group(find.all(rightChannel)) {
		tasks = append(tasks, task{
			Block: join.Block, Channel: leftChannel, Unmatched: true,
			inputs: []Input{{Channel: rightChannel, Parts: rows}, {Channel: leftChannel}},
		})
	}
	return p.await(p.segment("emit the unmatched rows of "+join.Name, join.Block, tasks))
}
