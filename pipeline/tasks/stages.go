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
// Its tasks are still at most smallestShare times smaller than usual.
const (
	sourceTasksPerSlot = 12
	smallestShare      = 8
)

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
		size := max(min(c.cfg.TaskBytes, total/int64(sourceTasksPerSlot*sl.home.Description.Slots)), c.cfg.TaskBytes/smallestShare, total/maxTasks, 1)
		var err error
		sl.shares[i], err = src.Input.Divide(ctx, src.Listing, size)
		if s, ok := src.Input.Source.(files.Suspender); ok && err == nil && src.Readers() == 0 {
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
		if err := c.endSlice(sl); err != nil {
			return err
		}
	}
	return nil
}

func (c *Coordinator) runStages(d *engine.Division) error {
	for i := range d.Stages {
		p := c.slice.early
		if p == nil || i > 0 {
			p = c.planStage(&d.Stages[i], false)
		}
		if err := p.run(); err != nil {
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
	if c.slice.runsUserCode || c.slice.usesLLM {
		c.gather(c.slice)
	}
	t := task{Kind: engine.TaskWhole}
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

	pooled     map[int]engine.PooledStep // the cuts that are not joins, by block
	pacedStart *engine.PooledStep        // set if the stage starts at such a step, and needs no cut there
	// hasDeferred is true once a step has left its rows for a later engine stage. The cuts after that step get none.
	hasDeferred bool

	firstStage int // the number of its first stage of tasks
	// isEarly is true if its first segment is a follower. isAtLastSegment is true while its last one is being run.
	isEarly, isAtLastSegment bool
}

func (c *Coordinator) planStage(info *engine.StageInfo, isEarly bool) *stagePlan {
	p := &stagePlan{Coordinator: c, info: info, inputs: map[int]Input{}, choices: map[int]string{}, pooled: map[int]engine.PooledStep{}}
	p.firstStage, p.isEarly = len(c.stages), isEarly
	p.choosePooled()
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
	p.isAtLastSegment = len(p.cuts) == 0
	switch {
	case p.isEarly:
	case info.Source != nil:
		err = p.readSource()
	case info.Input.Kind() == engine.ChannelState:
		err = p.produceResults()
	case info.Input.Kind() == engine.ChannelEdge:
		err = p.replay("receive the rows of "+info.Sender, info.Input)
	case slices.Contains(p.cuts, info.Block):
		spooled = p.written(info.Input)
	default:
		err = p.replay("continue at "+info.Name, engine.ChannelLeft.Of(info.Block))
	}
	for _, block := range slices.Sorted(slices.Values(p.cuts)) {
		if err != nil {
			return err
		}
		// After a union, earlier engine stages have written to this channel too. Their rows have been joined already.
		left := slices.DeleteFunc(p.written(engine.ChannelLeft.Of(block)), func(part Part) bool { return part.Stage < p.firstStage })
		if block == info.Block && info.Input.Kind() != engine.ChannelEdge {
			left = spooled
		}
		if p.hasDeferred && len(left) == 0 {
			continue
		}
		if i := slices.IndexFunc(info.Joins, func(join engine.JoinInfo) bool { return join.Block == block }); i >= 0 {
			err = p.resumeAt(info.Joins[i], left)
		} else {
			p.isAtLastSegment = block == slices.Max(p.cuts)
			err = p.runPooled(p.pooled[block], left)
		}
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
	s := &stage{name: name, choice: strings.Join(choices, "; "), tasks: tasks, writes: p.slice.division.Writes(&tasks[0].Task), volatile: p.info.Volatile}
	p.chooseBuckets(s)
	return s
}

func (p *stagePlan) readSource() error {
	info := p.info
	shares, isExpired := p.takeShares()
	info.Source.Input.ReportSkipped(info.Source.Listing)
	tasks, largest := make([]task, len(shares)), int64(0)
	for i, share := range shares {
		tasks[i].Task, largest = engine.Task{Block: info.Block, Share: share}, max(largest, share.Bytes())
	}
	s := p.segment("read "+info.Name, -1, tasks)
	// A few large files that cannot be cut, such as compressed ones, would leave most threads idle.
	s.source, s.exclusive = info.Name, largest > 4*p.cfg.TaskBytes && len(shares) <= maxExclusiveTasks
	s.listed, s.maxRunning = !info.Source.Repeatable(), info.Source.Readers()
	s.isExpired = isExpired
	read := p.await
	if s.listed {
		read = p.readOnce
	}
	if err := read(s); err != nil {
		return err
	}
	if last := shares[len(shares)-1]; info.Source.Skipped == 0 && last.MayBeEmpty && !slices.ContainsFunc(s.tasks, func(t task) bool { return t.result.SawData }) {
		last.MayBeEmpty = false // All files are empty. Reading the last ones again gives the error of an undivided run.
		s = p.segment(s.name, -1, []task{{Block: info.Block, Share: last}})
		s.source, s.isExpired = info.Name, isExpired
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
		tasks[i] = task{Block: block, Channel: channel, inputs: []Input{{Channel: channel, Parts: rows}}}
	}
	return tasks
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
