package plan

import "slices"

// Pool describes the processes that run the tasks of one slice: the slice itself, and its workers.
type Pool struct {
	// Size limits the number of processes. 0 means no limit.
	Size int
	// SharesNodes is true if a node may run several of the processes.
	SharesNodes bool
	// Slots limits the tasks that a process runs at a time. 0 means one for each of its threads.
	Slots int
	// HasEffects is true if the steps act outside the run, so a task should not run twice without need.
	HasEffects bool
}

// PoolOf returns the pool of one of the plan's TaskSlices.
func (p *Plan) PoolOf(sl *Slice) (pool Pool) {
	for _, name := range sl.Blocks {
		b := p.Find(name)
		pool.Size = max(pool.Size, b.Workers)
		pool.HasEffects = pool.HasEffects || b.UsesLLM() || b.Connects()
		switch {
		case b.UsesLLM(): // A task sends many requests at a time.
			pool.Slots = 1
		case sl.Requires.GPUs > 0 && b.RunsUserCode(): // Further tasks would only wait, while other GPUs may be idle.
			pool.Slots = max(pool.Slots, int(sl.Requires.GPUs))
			if b.IsExternal() {
				pool.Slots = max(pool.Slots, b.Step.External.Processes)
			}
		}
	}
	isColocated := func(other Slice) bool { return slices.Contains(other.Affinity.ColocateWith, sl.Name) }
	if len(sl.Affinity.ColocateWith) > 0 || slices.ContainsFunc(p.Slices, isColocated) {
		pool.Size = 1
	}
	pool.SharesNodes = !sl.Affinity.SpreadNode && (pool.Size > 1 || sl.Requires.GPUs > 0)
	return pool
}

// Connects reports whether a Go step uses the network or a token.
func (b *Block) Connects() bool { return len(b.Egress)+len(b.Audiences) > 0 }

// ShuffleKey returns the columns by which the rows of a step are divided among its workers, or nil if any worker may
// get any row. Only user code can tell the difference, so key= has no effect on a built-in step.
func (b *Block) ShuffleKey() []string {
	if b.Workers < 2 || !b.RunsUserCode() {
		return nil
	}
	return b.Step.SpreadBy
}
