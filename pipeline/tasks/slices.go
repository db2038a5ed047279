package tasks

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
)

// planSlice is a slice of the plan. Its tasks run only in its home and in its own workers, which have its secrets,
// resources and outbound connections and no others.
type planSlice struct {
	name     string
	division *engine.Division
	// home is the process that the plan's slice itself runs in. The run cannot continue without it.
	home   *member
	shares map[int][]files.Share // by index in division.Stages
	// filesDigest identifies the files that the slice reads, if it runs as a single task.
	filesDigest string
	// rightGroups holds the result of rightGroupsOf, by block.
	rightGroups map[int][]dataset
	// keyedRows holds the rows that have reached each keyed step of user code, by block.
	keyedRows map[int]dataset
	// early is the plan of its first engine stage, if that has started during the previous slice.
	early *stagePlan
	// first is the position of its first engine stage among those of all slices, and last that of its key-counting
	// steps, which come last.
	first, last int
	// lastReader holds the position of the last engine stage that reads each channel that the slice writes.
	lastReader map[engine.Channel]int
	// stateBuckets has an entry for each merging step whose state some stage writes, by block. It may be zero.
	stateBuckets map[int]engine.Buckets

	pool             plan.Pool
	hasGPUs, usesLLM bool
	runsUserCode     bool
	closesSteps      bool // a step has a receiver, child processes or a model
}

// describePool sets the fields that depend only on the plan.
func (sl *planSlice) describePool(p *plan.Plan, planned *plan.Slice) {
	sl.pool, sl.hasGPUs = p.PoolOf(planned), planned.Requires.GPUs > 0
	for _, name := range planned.Blocks {
		b := p.Find(name)
		sl.usesLLM = sl.usesLLM || b.UsesLLM()
		sl.runsUserCode = sl.runsUserCode || b.RunsUserCode()
		sl.closesSteps = sl.closesSteps || b.IsExternal() || b.UsesLLM() || b.Step != nil && b.Step.Method
	}
}

// whole reports whether the slice runs as a single task.
func (sl *planSlice) whole() bool { return sl.division.Unsplittable != "" }

// homeTimeout is how long a home may take to answer at first, before the time scale is applied. It may have to
// download its inputs.
const homeTimeout = 2 * time.Minute

func errHomeLost(home *member, cause error) error {
	return errs.E(errs.Unavailable, "run tasks", "slice %s stopped responding: %w", home.Slice, cause)
}

// prepareSlices connects to the homes, and divides their slices.
func (c *Coordinator) prepareSlices(ctx context.Context) (err error) {
	job := c.local.cfg.Job
	planned, whyNot := job.Plan.TaskSlices()
	if whyNot != "" {
		return errs.E(errs.Internal, "run tasks", "the plan cannot be divided, because %s", whyNot)
	}
	for _, p := range planned {
		peer := c.local.cfg.Homes[p.Name]
		if p.Name == job.Slice {
			peer = c.local.cfg.Self
		}
		sl := &planSlice{
			name: p.Name, home: c.addMember(peer, c.local.client(peer)),
			lastReader: map[engine.Channel]int{}, rightGroups: map[int][]dataset{}, keyedRows: map[int]dataset{}, stateBuckets: map[int]engine.Buckets{},
		}
		sl.describePool(job.Plan, p)
		sl.home.slice, c.slices = sl, append(c.slices, sl)
		if sl.home.Description, err = c.describe(ctx, sl.home, homeTimeout); err != nil {
			return errHomeLost(sl.home, err)
		}
		c.usable = append(c.usable, sl.home)
	}
	c.self = c.members[c.local.cfg.Self]
	c.takeOverSurvivors(ctx)
	if c.past.SourceBytes != nil { // They determine the engine's stages.
		job.SourceBytes = c.past.SourceBytes
	}
	position := 0
	for _, sl := range c.slices {
		job.Slice = sl.name
		if sl.division, err = engine.Divide(ctx, job); err != nil {
			return err
		}
		job.SourceBytes = sl.division.SourceBytes
		sl.first, sl.last = position, position+len(sl.division.Stages)
		position = sl.last + 1
		if err := c.divideSources(ctx, sl); err != nil {
			return err
		}
		if sl.whole() && c.cfg.SavesWork {
			if err := c.digestFiles(ctx, sl); err != nil {
				return err
			}
		}
		c.findLastReaders(sl)
	}
	c.chooseListings()
	return nil
}

func (c *Coordinator) findLastReaders(sl *planSlice) {
	incoming, _ := sl.division.Edges()
	for _, channel := range incoming {
		for _, sender := range c.slices {
			sender.lastReader[channel] = sl.last
		}
	}
	for i, info := range sl.division.Stages {
		position := sl.first + i
		if info.Source == nil {
			sl.lastReader[info.Input], sl.lastReader[engine.ChannelSample.Of(info.Block)] = position, position
		}
		for _, step := range sl.division.PooledSteps(i) {
			if step.Keyed {
				sl.lastReader[engine.ChannelLeft.Of(step.Block)] = position
			}
		}
		for _, join := range info.Joins {
			sl.lastReader[engine.ChannelRight.Of(join.Block)], sl.lastReader[engine.ChannelMatched.Of(join.Block)] = position, position
		}
		for _, join := range info.Filtered {
			sl.lastReader[engine.ChannelKeys.Of(join.Block)] = position
		}
	}
	for _, step := range sl.division.Counters {
		sl.lastReader[engine.ChannelLeft.Of(step.Block)], sl.lastReader[engine.ChannelRight.Of(step.Block)] = sl.last, sl.last
	}
}

// Close releases the coordinator's resources.
func (c *Coordinator) Close() (err error) {
	for _, sl := range c.slices {
		if sl.division != nil {
			err = errs.Join(err, sl.division.Close())
		}
	}
	return err
}

// Counts returns the totals of the finished tasks of all slices.
func (c *Coordinator) Counts() map[string]engine.Count {
	all := map[string]engine.Count{}
	for _, sl := range c.slices {
		for name, count := range sl.division.Counts() {
			if earlier, shared := all[name]; shared { // only an output runs in several slices, and it has no measures
				count = earlier.Merge(count)
			}
			all[name] = count
		}
	}
	return all
}

// Usage returns the resource usage of each block.
func (c *Coordinator) Usage() map[string]engine.Usage {
	all := map[string]engine.Usage{}
	for _, sl := range c.slices {
		for name, usage := range sl.division.Usage() {
			all[name] = all[name].Merge(usage)
		}
	}
	return all
}

// Times is like engine.Run.Times.
func (c *Coordinator) Times() (firstRow time.Time, blocks []engine.BlockTime) {
	for _, sl := range c.slices {
		began, own := sl.division.Times()
		firstRow = cmp.Or(firstRow, began)
		for _, b := range own {
			if i := slices.IndexFunc(blocks, func(other engine.BlockTime) bool { return other.Block == b.Block }); i >= 0 {
				blocks[i].Ended = b.Ended
			} else {
				blocks = append(blocks, b)
			}
		}
	}
	return firstRow, blocks
}
