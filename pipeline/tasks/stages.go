package tasks

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
)

// Limits on the division of a stage. Above them, the tasks grow instead, and spill if they must.
const (
	maxTasks      = 100_000
	maxPartitions = 4096
	// maxExclusiveTasks limits the stages whose tasks use all threads of a worker, because the tasks of such a stage
	// need more row positions each.
	maxExclusiveTasks = 256
)

// sourceTasksPerSlot makes the tasks of a small source smaller, so that it can keep several nodes busy too. Later
// stages usually wait for such a source, because it is the right side of a join.
const sourceTasksPerSlot = 12

// divideSources divides each source into the shares of its tasks.
func (c *Coordinator) divideSources(ctx context.Context, sl *planSlice) error {
	sl.shares = map[int][]files.Share{}
	job := &c.local.cfg.Job
	for i, info := range sl.division.Stages {
		src := info.Source
		if src == nil {
			continue
		}
		if !src.Repeatable() { // Only the slice's home reads it, in one task.
			sl.shares[i] = []files.Share{{Splits: src.Splits, MayBeEmpty: src.Skipped > 0}}
			continue
		}
		total := files.Share{Splits: src.Splits}.Bytes()
		size := max(min(c.cfg.TaskBytes, total/int64(sourceTasksPerSlot*sl.home.Description.Slots)), c.cfg.TaskBytes/8, total/maxTasks, 1)
		var err error
		sl.shares[i], err = src.Input.Divide(ctx, src.Listing, size)
		if s, ok := src.Input.Source.(files.Suspender); ok && err == nil {
			err = s.Suspend()
		}
		if err != nil {
			return operator.ErrorIn(job.Plan.Find(info.Name), job.Plan, err)
		}
	}
	return nil
}

func (c *Coordinator) runSlices() error {
	for _, sl := range c.slices {
		c.slice, c.current = sl, sl.first
		run := c.runStages
		if sl.whole() {
			run = c.runWhole
		}
		if err := run(sl.division); err != nil {
			return err
		}
	}
	return nil
}

func (c *Coordinator) runStages(d *engine.Division) error {
	for i := range d.Stages {
		if err := c.planStage(&d.Stages[i]).run(); err != nil {
			return err
		}
		c.current++
	}
	for _, step := range d.Counters {
		if err := c.countKeys(step); err != nil {
			return err
		}
	}
	return nil
}

// runWhole runs a slice that cannot be divided as one task.
func (c *Coordinator) runWhole(d *engine.Division) error {
	t := task{Task: engine.Task{Kind: engine.TaskWhole}}
	incoming, _ := d.Edges()
	for _, channel := range incoming {
		t.inputs = append(t.inputs, Input{Channel: channel, Parts: c.written(channel)})
	}
	return c.await(&stage{name: "run " + c.slice.name, choice: "one task, because " + d.Unsplittable, tasks: []task{t}, writes: d.Writes(&t.Task), listed: true})
}

// written returns what has been written to a channel of the slice that is being run.
func (c *Coordinator) written(channel engine.Channel) dataset { return c.writersOf(c.slice, channel) }

// stagePlan says how an engine stage is run. It is cut at the joins whose second input cannot be sent to every task.
// Each of the resulting segments is one stage of tasks.
type stagePlan struct {
	*Coordinator
	info    *engine.StageInfo
	cuts    []int
	inputs  map[int]Input  // the second input of each join that is not cut, by block
	filters []Input        // the keys by which the second inputs of later joins are filtered
	choices map[int]string // by block
}

func (c *Coordinator) planStage(info *engine.StageInfo) *stagePlan {
	p := &stagePlan{Coordinator: c, info: info, inputs: map[int]Input{}, choices: map[int]string{}}
	memory := c.slice.home.Description.Memory / 3 // Building the shared inputs takes half as much again.
	// broadcast reports whether every worker should hold a dataset in memory.
	broadcast := func(d dataset) bool {
		size := c.sizeOf(d)
		needed := size.Bytes + engine.IndexBytesPerRow*size.Rows
		if needed > memory || size.Bytes > maxBroadcastTasks*c.cfg.TaskBytes {
			return false
		}
		memory -= needed
		return true
	}
	for _, join := range info.Joins {
		channel := engine.ChannelRight.Of(join.Block)
		right := c.written(channel)
		bytes := c.sizeOf(right).Bytes
		shared := !join.KeepsRight && broadcast(right) // A shared input could not tell which task has matched a row.
		if !shared && join.Keyed {
			p.cuts = append(p.cuts, join.Block)
			p.choices[join.Block] = fmt.Sprintf("looks up the right side of %s (%s) by key", join.Name, units.HumanSize(bytes))
			continue
		}
		p.inputs[join.Block] = Input{Channel: channel, Shared: shared, Parts: right}
		p.choices[join.Block] = fmt.Sprintf("broadcasts the right side of %s (%s)", join.Name, units.HumanSize(bytes))
	}
	for _, join := range info.Filtered {
		channel := engine.ChannelKeys.Of(join.Block)
		keys := c.written(channel)
		if len(keys) > 0 && broadcast(keys) {
			p.filters = append(p.filters, Input{Channel: channel, Shared: true, Parts: keys})
			p.choices[join.Block] = fmt.Sprintf("keeps only the rows that match the keys of %s (%s)", join.Name, units.HumanSize(c.sizeOf(keys).Bytes))
		}
	}
	return p
}

// maxBroadcastTasks limits a broadcast input, as a multiple of the task size. Every worker fetches and indexes all of
// it, and a stage cannot start before that.
const maxBroadcastTasks = 4

func (p *stagePlan) run() error {
	info := p.info
	var spooled dataset // the first input of the join at which the stage starts, if it is cut there
	var err error
	first := len(p.stages)
	switch {
	case info.Source != nil:
		err = p.readSource()
	case info.Input.Kind() == engine.ChannelState:
		err = p.produceResults()
	case info.Input.Kind() == engine.ChannelEdge:
		err = p.await(p.segment("receive the rows of "+info.Sender, -1, replayTasks(info.Block, info.Input, p.group(p.written(info.Input)))))
	case slices.Contains(p.cuts, info.Block):
		spooled = p.written(info.Input)
	default:
		err = p.await(p.segment("continue at "+info.Name, -1, replayTasks(info.Block, engine.ChannelLeft.Of(info.Block), p.group(p.written(info.Input)))))
	}
	for _, join := range info.Joins {
		if err != nil || !slices.Contains(p.cuts, join.Block) {
			continue
		}
		// After a union, earlier engine stages have written to this channel too. Their rows have been joined already.
		left := slices.DeleteFunc(p.written(engine.ChannelLeft.Of(join.Block)), func(part Part) bool { return part.Stage < first })
		if join.Block == info.Block && info.Input.Kind() != engine.ChannelEdge {
			left = spooled
		}
		err = p.resumeAt(join, left)
	}
	return err
}

// segment returns the stage for tasks that start at the cut join from, or at the start of the engine stage if from
// is -1. It adds the inputs that all its tasks have.
func (p *stagePlan) segment(name string, from int, tasks []task) *stage {
	common, choices := slices.Clone(p.filters), []string{}
	if from >= 0 {
		choices = append(choices, p.choices[from])
	}
	segmentOf := map[int]int{-1: -1} // by join: the cut join at which the segment after it starts
	for _, join := range p.info.Joins {
		in, whole := p.inputs[join.Block]
		if segmentOf[join.Block] = join.Block; !whole {
			continue
		}
		if segmentOf[join.Block] = segmentOf[join.Upstream]; segmentOf[join.Block] == from {
			common, choices = append(common, in), append(choices, p.choices[join.Block])
		}
	}
	for _, join := range p.info.Filtered {
		if choice := p.choices[join.Block]; choice != "" {
			choices = append(choices, choice)
		}
	}
	for i := range tasks {
		tasks[i].Stage, tasks[i].Cuts, tasks[i].inputs = p.current-p.slice.first, p.cuts, append(tasks[i].inputs, common...)
	}
	return &stage{name: name, choice: strings.Join(choices, "; "), tasks: tasks, writes: p.slice.division.Writes(&tasks[0].Task), volatile: p.info.Volatile}
}

func (p *stagePlan) readSource() error {
	info, shares := p.info, p.slice.shares[p.current-p.slice.first]
	delete(p.slice.shares, p.current-p.slice.first)
	info.Source.Input.ReportSkipped(info.Source.Listing)
	tasks, largest := make([]task, len(shares)), int64(0)
	for i, share := range shares {
		tasks[i].Task, largest = engine.Task{Block: info.Block, Share: share}, max(largest, share.Bytes())
	}
	s := p.segment("read "+info.Name, -1, tasks)
	// A few large files that cannot be cut, such as compressed ones, would leave most threads idle.
	s.source, s.exclusive = info.Name, largest > 4*p.cfg.TaskBytes && len(shares) <= maxExclusiveTasks
	s.listed = !info.Source.Repeatable()
	if err := p.await(s); err != nil {
		return err
	}
	if last := shares[len(shares)-1]; info.Source.Skipped == 0 && last.MayBeEmpty && !slices.ContainsFunc(s.tasks, func(t task) bool { return t.result.SawData }) {
		last.MayBeEmpty = false // All files are empty. Reading the last ones again gives the error of an undivided run.
		s = p.segment(s.name, -1, []task{{Task: engine.Task{Block: info.Block, Share: last}}})
		s.listed = !info.Source.Repeatable()
		if err := p.await(s); err != nil {
			return err
		}
	}
	return p.slice.division.CheckRejected(info.Block)
}

// replayTasks returns one task for each group of rows, which pushes them into a step.
func replayTasks(block int, channel engine.Channel, groups []dataset) []task {
	tasks := make([]task, len(groups))
	for i, rows := range groups {
		tasks[i] = task{Task: engine.Task{Block: block, Channel: channel}, inputs: []Input{{Channel: channel, Parts: rows}}}
	}
	return tasks
}

// produceResults runs the segment that starts with the results of a blocking step.
func (p *stagePlan) produceResults() (err error) {
	info := p.info
	work := engine.Task{Block: info.Block, Channel: info.Input}
	state, partitions := p.written(info.Input), 1
	if info.Ranged {
		partitions = p.partitionsFor(state)
	}
	if partitions > 1 {
		if state, err = p.divideState(state, partitions); err != nil {
			return err
		}
		work.Channel = state[0].Channel
	}
	return p.await(p.segment("finish "+info.Name, -1, partitionTasks(work, partitions, Input{Channel: work.Channel, Parts: state})))
}

// divideState divides the state of a blocking step into ranges of its results.
func (p *stagePlan) divideState(state dataset, partitions int) (dataset, error) {
	info := p.info
	sample, work := engine.ChannelSample.Of(info.Block), engine.Task{Kind: engine.TaskBounds, Block: info.Block, Channel: info.Input, Partitions: partitions}
	chosen, err := p.rewrite("choose the ranges of "+info.Name, work, sample, sample, []dataset{p.written(sample)})
	if err != nil {
		return nil, err
	}
	bounds := Input{Channel: sample, Parts: chosen}
	if work.Kind = engine.TaskRange; !info.Merged {
		return p.rewrite("partition the rows of "+info.Name, work, info.Input, info.Input, p.group(state), bounds)
	}
	work.Kind = engine.TaskHash
	if state, err = p.rewrite("partition the groups of "+info.Name, work, info.Input, info.Input, p.group(state)); err != nil {
		return nil, err
	}
	work.Kind = engine.TaskMerge
	merge := &stage{name: "merge the groups of " + info.Name, tasks: partitionTasks(work, partitions, Input{Channel: info.Input, Parts: state})}
	for i := range merge.tasks {
		merge.tasks[i].inputs = append(merge.tasks[i].inputs, bounds)
	}
	err = p.await(merge)
	return merge.all(engine.ChannelMerged.Of(info.Block)), err
}

// countKeys runs a key-counting step.
func (c *Coordinator) countKeys(step engine.StepInfo) (err error) {
	var inputs []Input
	partitions := 1
	for _, kind := range []engine.ChannelKind{engine.ChannelLeft, engine.ChannelRight}[:step.Inputs] {
		rows := c.written(kind.Of(step.Block))
		inputs, partitions = append(inputs, Input{Channel: kind.Of(step.Block), Parts: rows}), max(partitions, c.partitionsFor(rows))
	}
	for i := 0; i < len(inputs) && partitions > 1; i++ {
		in := &inputs[i]
		work := engine.Task{Kind: engine.TaskHash, Block: step.Block, Channel: in.Channel, Partitions: partitions}
		if in.Parts, err = c.rewrite("partition the keys of "+step.Name, work, in.Channel, in.Channel, c.group(in.Parts)); err != nil {
			return err
		}
	}
	return c.await(&stage{name: "count the keys of " + step.Name, tasks: partitionTasks(engine.Task{Kind: engine.TaskCount, Block: step.Block}, partitions, inputs...)})
}

// rewrite runs a stage with one task for each group, which the task opens as channel in. It returns what the tasks
// wrote to channel out.
func (c *Coordinator) rewrite(name string, work engine.Task, in, out engine.Channel, groups []dataset, more ...Input) (dataset, error) {
	s := &stage{name: name}
	for _, group := range groups {
		s.tasks = append(s.tasks, task{Task: work, inputs: append([]Input{{Channel: in, Parts: group}}, more...)})
	}
	err := c.await(s)
	return s.all(out), err
}

// partitionTasks returns one task for each partition of the inputs.
func partitionTasks(work engine.Task, partitions int, inputs ...Input) []task {
	tasks := make([]task, partitions)
	for i := range tasks {
		tasks[i] = task{Task: work, inputs: slices.Clone(inputs)}
		for k := range inputs {
			tasks[i].inputs[k].Partition = i
		}
	}
	return tasks
}
