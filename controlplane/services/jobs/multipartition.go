package jobs

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// This file handles jobs that list several partitions. A job's size, priority and system (root file system) depend
// on its partition, so the job waits in only one partition at a time. The leader moves the job when its current
// partition is full and another listed partition has capacity.

// movableJobs holds the jobs that list several partitions and have not started, by job ID. An array stays until
// it ends.
const movableJobs barn.Table[uint64] = "/job/movable/"

const (
	maxPartitionsPerJob = 16
	// maxMovesPerTick limits how many jobs the leader examines per second. It takes the oldest first.
	maxMovesPerTick = 100
	// maxLimitedPerTick ends the search for movable jobs after this many that wait for a quota or a licence.
	maxLimitedPerTick = 5000
)

// partitionChoices holds the partitions in which a job can run, and the time limit that the job requested.
type partitionChoices struct {
	Partitions []string `json:"partitions"`
	TimeLimit  int64    `json:"time_limit,omitempty"`
}

// sizeJob sizes a job for the first of its partitions that accepts it.
func (s *server) sizeJob(v *siteView, r *record) error {
	names := strings.Split(r.Spec.Partition, ",")
	if len(names) == 1 {
		return s.sizeForPartition(v, r)
	} else if len(names) > maxPartitionsPerJob {
		return errs.E(errs.Invalid, "", "a job may list at most %d partitions", maxPartitionsPerJob)
	}
	all, err := v.partitions()
	if err != nil {
		return err
	}
	c := &partitionChoices{TimeLimit: r.Spec.TimeLimitSeconds}
	for _, name := range names {
		_, rejection := s.sizedCopy(v, r, name, c.TimeLimit)
		if !slices.ContainsFunc(all, func(p *v1.Partition) bool { return p.Name == name }) {
			return cmp.Or[error](rejection, errs.E(errs.Invalid, "", "the partition list contains an empty name"))
		} else if err = cmp.Or(err, rejection); rejection == nil {
			c.Partitions = append(c.Partitions, name)
		}
	}
	if len(c.Partitions) == 0 {
		return err
	}
	r.Spec.Partition = c.Partitions[0]
	if len(c.Partitions) > 1 {
		r.Choices = c
	}
	return s.sizeForPartition(v, r)
}

// sizedCopy returns a new record with the spec and size that the job would have in the given partition.
func (s *server) sizedCopy(v *siteView, r *record, partition string, limit int64) (*record, error) {
	sized := &record{ID: r.ID, User: r.User, UID: r.UID, SubmitHost: r.SubmitHost, queuedIn: r.queuedIn, Spec: proto.CloneOf(r.Spec), Choices: r.Choices}
	sized.Spec.Partition, sized.Spec.TimeLimitSeconds = partition, limit
	return sized, s.sizeForPartition(v, sized)
}

func (r *record) updateMovable(tx *barn.Tx) error {
	if r.Choices == nil {
		movableJobs.Delete(tx, key(r.ID))
		return nil
	}
	return movableJobs.Put(tx, key(r.ID), r.ID)
}

// relocation moves one job to another partition. The payload of cmdMove is a list of relocations.
type relocation struct {
	From *v1.JobSpec `json:"from"`
	To   *record     `json:"to"`
	// Tasks is set for an array that has started or has variants, and holds the IDs of the elements to move.
	Tasks []uint64 `json:"tasks,omitempty"`
	// Elements is the spec that those elements must still have. It requires state version 5.
	Elements *v1.JobSpec `json:"elements,omitempty"`
}

// applyMoves applies cmdMove. It skips jobs that have started or changed since the leader examined them.
func applyMoves(tx *barn.Tx, m barn.Meta, all []relocation) (any, error) {
	for _, x := range all {
		r, ok, err := records.Get(tx, key(x.To.ID))
		if err != nil {
			return nil, err
		} else if !ok || r.finished() || r.Ran && len(x.Tasks) == 0 || r.Choices == nil || !proto.Equal(r.Spec, x.From) {
			continue
		}
		tasks, err := activeTasks.List(tx, key(r.ID))
		if err == nil && len(x.Tasks) > 0 {
			err = r.moveElements(tx, m.Time, x, tasks)
		} else if err == nil {
			err = r.resize(tx, m.Time, x.To, tasks)
		}
		if err := cmp.Or(err, advance(tx, m.Time, r)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// isMovable reports whether an element is waiting and has several partitions to choose from.
func (r *record) isMovable(t task) bool {
	return t.State == job.Pending && t.Limit == nil && !r.Held.Has(t.Index) && r.forIndex(t.Index).Choices != nil
}

// moveElements puts elements into the variant for another partition. tasks holds all active tasks.
func (r *record) moveElements(tx *barn.Tx, now time.Time, x relocation, tasks []task) error {
	ended, err := endedTasks.List(tx, key(r.ID))
	var moved, stored job.Indexes
	for _, t := range slices.Concat(ended, tasks) {
		stored.Add(t.Index)
		unchanged := x.Elements == nil || proto.Equal(x.Elements, r.forIndex(t.Index).Spec)
		if slices.Contains(x.Tasks, t.ID) && r.isMovable(t) && unchanged {
			moved.Add(t.Index)
		}
	}
	if err != nil || len(moved) == 0 || len(r.Variants) == maxVariants {
		return err
	}
	// Forget the moved elements that are in the ledger, so that the record does not grow with each move.
	for i, other := range r.Variants {
		if other.Sized.Choices != nil {
			r.Variants[i].Indexes, _ = other.Indexes.Split(func(index int) bool { return stored.Has(index) || r.Remaining.Has(index) })
		}
	}
	return r.applyVariants(tx, now, []variant{{moved, x.To}}, tasks)
}

// runMoveLoop moves waiting jobs to partitions with free capacity until ctx is done.
func (s *server) runMoveLoop(ctx context.Context) error {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		moves, err := s.planMoves(readSite(v))
		if err == nil && len(moves) > 0 {
			err = s.h.ProposeAs(ctx, "system:jobs", cmdMove, moves, "", nil)
		}
		if err != nil {
			return err
		}
	}
}

// moveCandidates returns the oldest jobs that may move. Jobs that are at a limit come last, because they would claim
// capacity that they cannot use. They may still move, since a job's size and limits depend on its partition.
func (s *server) moveCandidates(v *siteView) (waiting []*record, err error) {
	var limited []*record
	limitedShapes := map[string]bool{} // The scheduler has not seen the jobs in a shape's backlog.
	movesElements := func(r *record) bool { return r.isArray() && r.Waiting > 0 }
	eachErr := movableJobs.Each(v, "", func(id uint64) bool {
		var r *record
		if r, err = find(v, id); err != nil || r.HoldReason != "" || r.BlockedReason != "" || r.Ran && !movesElements(r) {
			return err == nil
		}
		atLimit := limitedShapes[r.Shape]
		if !r.InBacklog {
			atLimit, err = s.isAtLimit(v, r)
		}
		if atLimit {
			limited, limitedShapes[r.Shape] = append(limited, r), true
		} else {
			waiting = append(waiting, r)
		}
		return err == nil && len(waiting) < maxMovesPerTick && len(limited) < maxLimitedPerTick
	})
	waiting = append(waiting, limited...)
	return waiting[:min(len(waiting), maxMovesPerTick)], cmp.Or(err, eachErr)
}

// isAtLimit reports whether the first movable element of a job waits for a quota, a licence or a similar limit.
func (s *server) isAtLimit(v *siteView, r *record) (bool, error) {
	var wait scheduler.Wait
	err := activeTasks.Each(v, key(r.ID), func(t task) bool {
		if !r.isMovable(t) {
			return true
		}
		wait, _ = s.runs.Placement().WaitOf(t.Run) // A run that the scheduler has not evaluated yet has no known limit.
		return false
	})
	return wait.Limit != nil && wait.Limit.Dimension != scheduler.PartitionClosed && wait.Limit.Dimension != scheduler.PartitionDeleted, err
}

func (s *server) planMoves(v *siteView) (moves []relocation, err error) {
	waiting, err := s.moveCandidates(v)
	if err != nil || len(waiting) == 0 {
		return nil, err
	}
	nodes, nodeErr := s.runs.Nodes(v.View)
	partitions, err := v.partitions()
	if err := cmp.Or(nodeErr, err); err != nil {
		return nil, err
	}
	free := freeCapacity{nodes, partitions, map[string]scheduler.Resources{}}
	for _, r := range waiting {
		if r.Ran || len(r.Variants) > 0 {
			elements, err := s.planElementMoves(v, free, r)
			if err != nil {
				return nil, err
			}
			moves = append(moves, elements...)
		} else if to, _ := s.reserveAnywhere(v, free, r, r.Choices); to != nil {
			moves = append(moves, relocation{From: r.Spec, To: to})
		}
	}
	return moves, nil
}

// addRelocation adds the elements of x to an equal relocation, or else appends x.
func addRelocation(all []relocation, x relocation) []relocation {
	for i, other := range all {
		if proto.Equal(other.To.Spec, x.To.Spec) && proto.Equal(other.Elements, x.Elements) {
			all[i].Tasks = append(other.Tasks, x.Tasks...)
			return all
		}
	}
	return append(all, x)
}

// planElementMoves returns at most one relocation per partition and variant, for the elements that have waiting runs.
func (s *server) planElementMoves(v *siteView, free freeCapacity, r *record) (moves []relocation, err error) {
	// Each move makes room for a new waiting run. Moved elements may be blocked by a quota, so their number needs a limit.
	starts := min(r.allowedStarts(), scheduler.Window*len(r.Choices.Partitions))
	err = activeTasks.Each(v, key(r.ID), func(t task) bool {
		if !r.isMovable(t) {
			return true
		}
		element := r.forIndex(t.Index)
		move := relocation{From: r.Spec, Tasks: []uint64{t.ID}, Elements: element.Spec}
		var fits bool
		if move.To, fits = s.reserveAnywhere(v, free, element, element.Choices); move.To != nil {
			moves = addRelocation(moves, move)
		}
		starts--
		return fits && starts > 0
	})
	return moves, err
}

// reserveAnywhere reserves capacity for a job in one of its partitions. If that is not the job's current partition, it
// returns the job as sized for the other one.
func (s *server) reserveAnywhere(v *siteView, free freeCapacity, r *record, c *partitionChoices) (moved *record, fits bool) {
	if free.tryReserve(r) {
		return nil, true
	}
	for _, name := range c.Partitions {
		// Skip a partition whose settings have changed so that it now rejects the job.
		if resized, rejection := s.sizedCopy(v, r, name, c.TimeLimit); rejection == nil && name != r.Spec.Partition && free.tryReserve(resized) {
			return resized, true
		}
	}
	return nil, false
}

// freeCapacity tracks the free resources of the nodes, minus what older waiting jobs will take.
type freeCapacity struct {
	nodes      []*v1.Node
	partitions []*v1.Partition
	taken      map[string]scheduler.Resources
}

// tryReserve reports whether the job fits, and if so subtracts its resources from the free capacity.
func (f freeCapacity) tryReserve(r *record) bool {
	if !slices.ContainsFunc(f.partitions, func(p *v1.Partition) bool { return p.Name == r.Spec.Partition && !p.Down }) {
		return false
	}
	wanted := r.runSpec(r.ID, time.Time{}).Slices
	if r.Division != nil && f.tryReserveTasks(r.Division, &model.SliceSpec{Labels: r.Labels}) {
		return true
	}
	chosen := map[string]scheduler.Resources{}
	for _, slice := range wanted {
		i := slices.IndexFunc(f.nodes, func(n *v1.Node) bool {
			_, alreadyChosen := chosen[n.Name]
			return !alreadyChosen && slice.Needs.FirstShortfall(f.freeFor(&slice, n)) == ""
		})
		if i < 0 {
			return false
		}
		chosen[f.nodes[i].Name] = slice.Needs
	}
	for name, needs := range chosen {
		f.taken[name] = f.taken[name].Plus(needs)
	}
	return true
}

func (f freeCapacity) tryReserveTasks(d *scheduler.Division, slice *model.SliceSpec) bool {
	capacities := make([]int, len(f.nodes))
	for i, n := range f.nodes {
		capacities[i] = d.Capacity(f.freeFor(slice, n))
	}
	chosen, tasks := d.Split(capacities, func(i int) string { return f.nodes[i].Name })
	if chosen == nil {
		return false
	}
	for i, needs := range d.Needs(tasks) {
		name := f.nodes[chosen[i]].Name
		f.taken[name] = f.taken[name].Plus(needs)
	}
	return true
}

// freeFor returns the free resources of a node, or nothing if the slice cannot run there.
func (f freeCapacity) freeFor(slice *model.SliceSpec, n *v1.Node) scheduler.Resources {
	missing := func(label string) bool {
		if subnet, ok := strings.CutPrefix(label, scheduler.SubnetSelector); ok {
			return !scheduler.InSubnet(n.Addresses, subnet)
		}
		// The API omits the names of a node's GPUs. Sizing has checked that the partition has them.
		return !scheduler.HasLabel(n.Labels, label) && !strings.HasPrefix(label, model.GPUSelector)
	}
	if n.State != model.NodeReady || slices.ContainsFunc(slice.NodeLabels(), missing) {
		return scheduler.Resources{}
	}
	return scheduler.ResourcesOf(n.Capacity).Minus(scheduler.ResourcesOf(n.Allocated)).Minus(f.taken[n.Name])
}

// CheckPartitionUnused returns an error if an unfinished job runs or waits in a partition.
func CheckPartitionUnused(v barn.View, name string) error {
	ids, err := liveJobs.List(v, "")
	if err != nil {
		return err
	}
	for _, id := range ids {
		r, err := find(v, id)
		if err != nil {
			return err
		}
		if r.Spec.Partition == name || r.Choices != nil && slices.Contains(r.Choices.Partitions, name) {
			return errs.E(errs.Conflict, "", "job %d still uses partition %s", id, name).
				WithHint("close the partition with `runink partition set %s --closed`, and wait for its jobs or cancel them", name)
		}
	}
	return nil
}
