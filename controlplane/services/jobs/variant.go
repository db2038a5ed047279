package jobs

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slurm/job"
)

// maxVariants limits the size of an array's record, which is rewritten whenever one of its elements changes.
const maxVariants = 64

// variant is a subset of an array's elements that were updated separately from the other elements. An element
// belongs to at most one variant.
type variant struct {
	Indexes job.Indexes `json:"indexes"`
	Sized   *record     `json:"sized"` // the spec, CPUs, memory, shares and labels of these elements
}

// forIndex returns the record with the variant of index applied, if there is one. The caller must not modify the
// result.
func (r *record) forIndex(index int) *record {
	for _, x := range r.Variants {
		if x.Indexes.Has(index) {
			merged := *r
			merged.copySizeFrom(x.Sized)
			merged.Variants = nil
			return &merged
		}
	}
	return r
}

func (r *record) copySizeFrom(from *record) {
	r.Spec, r.CPUs, r.Memory, r.Shares, r.Division = from.Spec, from.CPUs, from.Memory, from.Shares, from.Division
	r.Labels, r.System, r.WholeNodes, r.Choices = from.Labels, from.System, from.WholeNodes, from.Choices
	r.PartitionQOS, r.InheritedLimit = from.PartitionQOS, from.InheritedLimit
}

// byVariant splits indexes into groups: one for each variant, and one for the indexes that belong to no variant.
func (r *record) byVariant(indexes job.Indexes) []job.Indexes {
	var sets []job.Indexes
	for _, x := range r.Variants {
		sets = append(sets, x.Indexes)
	}
	return groupBy(indexes, sets...)
}

// nextInWindow returns the lowest index that may get a run now. Each variant has its own window of waiting runs,
// because its elements may fit where the others do not. The variants compete for the starts that a throttle allows,
// and enforceThrottle withdraws the runs that lose.
func (r *record) nextInWindow() (next int, ok bool) {
	excluded, unchanged := []job.Indexes{r.Held, r.Gated}, r.Waiting-r.Parked.Count()
	window := min(scheduler.Window, r.allowedStarts())
	consider := func(index int, found bool) {
		if found && (!ok || index < next) {
			next, ok = index, true
		}
	}
	for _, x := range r.Variants {
		queued := 0
		for index := range r.Queued.All() {
			if x.Indexes.Has(index) {
				queued++
			}
		}
		if queued < window {
			consider(x.Indexes.FirstWithin(r.candidates(), r.Held, r.Gated))
		}
		excluded, unchanged = append(excluded, x.Indexes), unchanged-queued
	}
	if unchanged < window {
		consider(r.candidates().FirstOutside(excluded...))
	}
	return next, ok
}

// prepareVariants applies an update to some elements. If started is true, the elements have been placed, so their
// size must not change.
func (s *server) prepareVariants(v barn.View, who caller, r *record, indexes job.Indexes, u *v1.JobUpdate, started bool) (all []variant, err error) {
	for _, part := range r.byVariant(indexes) {
		before := r.forIndex(part[0].First)
		after, err := s.updateSpec(v, who, before, u, started)
		if err != nil {
			return nil, err
		}
		sized := &record{}
		sized.copySizeFrom(cmp.Or(after.Sized, before))
		sized.Spec = after.Spec
		if after.Limit != nil {
			sized.Spec.TimeLimitSeconds = *after.Limit
		}
		if after.Limit != nil && sized.Choices != nil {
			sized.Choices = &partitionChoices{sized.Choices.Partitions, *after.Limit}
		}
		// The leader moves only the elements of an array that has choices. A started variant comes from moveElements.
		canMove := r.Choices != nil || started && before != r
		if sized.Choices != nil && !canMove {
			return nil, errs.E(errs.Unimplemented, "", "individual elements of an array cannot have several partitions").WithHint("restrict job %d to one partition first", r.ID)
		}
		all = append(all, variant{part, sized})
	}
	return all, nil
}

// prepareElements returns the update for the elements that c applies to. For running elements, only the name,
// comment and time limit can change.
func (s *server) prepareElements(v barn.View, who caller, r *record, c change, u *v1.JobUpdate) (*update, error) {
	tasks, tasksErr := c.activeTasks(v, r)
	affected, err := c.liveIndexes(r, tasks)
	if err := cmp.Or(tasksErr, err); err != nil {
		return nil, err
	}
	out := &update{Spec: r.Spec, Limit: u.TimeLimitSeconds, NewElementConditions: u.Dependencies != nil || u.Begin != nil}
	allowedWhileRunning := &v1.JobUpdate{Name: u.Name, Comment: u.Comment, TimeLimitSeconds: u.TimeLimitSeconds}
	switch {
	case u.Herd != nil || u.Throttle != nil:
		return nil, errs.E(errs.Unimplemented, "", "all elements of an array must have the same account and throttle").WithHint("specify the whole array, %d", r.ID)
	case u.Dependencies.GetSingleton() || slices.ContainsFunc(u.Dependencies.GetList(), isAfterCorresponding):
		return nil, errs.E(errs.Unimplemented, "", "singleton and aftercorr apply only to a whole array").WithHint("specify the whole array, %d, or use afterok", r.ID)
	case len(tasks) == affected.Count() && proto.Equal(u, &v1.JobUpdate{TimeLimitSeconds: u.TimeLimitSeconds}):
		return out, nil
	}
	var running job.Indexes
	for _, t := range tasks {
		if t.hasNodes() {
			running.Add(t.Index)
			affected.Remove(t.Index)
		}
	}
	if len(running) > 0 && !proto.Equal(u, allowedWhileRunning) {
		return nil, errs.E(errs.Conflict, notPending, "%d_[%s] have started, so only their name, comment and time limit can change", r.ID, running).
			WithHint("specify only the pending elements")
	}
	if out.Variants, err = s.prepareVariants(v, who, r, affected, u, false); err != nil || u.Name == nil && u.Comment == nil {
		return out, err
	}
	allowedWhileRunning.TimeLimitSeconds = nil
	renamed, err := s.prepareVariants(v, who, r, running, allowedWhileRunning, true)
	out.Variants = append(out.Variants, renamed...)
	return out, err
}

// applyVariants stores the variants, and updates the runs of their pending elements. tasks holds the elements that
// have runs.
func (r *record) applyVariants(tx *barn.Tx, now time.Time, all []variant, tasks []task) error {
	if len(all) == 0 {
		return nil
	}
	for _, x := range all {
		waiting, _ := x.Indexes.Split(r.Remaining.Has)
		var amended []task
		for _, t := range tasks {
			if x.Indexes.Has(t.Index) && !t.hasNodes() {
				waiting.Add(t.Index)
				amended = append(amended, t)
			}
		}
		// The leader prepared the update from an earlier state, and an element may have started since. Reject the
		// update if it would change the shares of such an element, because they would no longer match what the
		// element has on its nodes.
		if index, ok := x.Indexes.FirstOutside(waiting); ok && r.Ran && !slices.Equal(r.forIndex(index).Shares, x.Sized.Shares) {
			return errs.E(errs.Conflict, notPending, "%d_%d has started", r.ID, index).WithHint("specify only the pending elements")
		}
		if err := r.addVariant(x); err != nil {
			return err
		}
		if err := r.amendRuns(tx, now, amended); err != nil {
			return err
		}
	}
	return activeTasks.Each(tx, key(r.ID), func(t task) bool {
		r.updateParked(t) // fills r.Queued
		return true
	})
}

func (r *record) addVariant(x variant) error {
	var variants []variant
	for _, other := range r.Variants {
		if proto.Equal(other.Sized.Spec, x.Sized.Spec) && slices.Equal(other.Sized.Shares, x.Sized.Shares) && (other.Sized.Choices == nil) == (x.Sized.Choices == nil) {
			x.Indexes = x.Indexes.Union(other.Indexes)
		} else if _, other.Indexes = other.Indexes.Split(x.Indexes.Has); len(other.Indexes) > 0 {
			variants = append(variants, other)
		}
	}
	if r.Variants = append(variants, x); len(r.Variants) > maxVariants {
		return errs.E(errs.Exhausted, "", "the elements of job %d would have more than %d different configurations", r.ID, maxVariants).WithHint("submit these elements as separate jobs")
	}
	return nil
}

// amendRuns updates the runs of pending tasks to match the record. A task keeps its own time limit.
func (r *record) amendRuns(tx *barn.Tx, now time.Time, tasks []task) error {
	for _, t := range tasks {
		err := lifecycle.AmendProgram(tx, t.Run, r.forIndex(t.Index).runSpec(t.ID, now))
		if err == nil && t.Limit != nil && tx.Has(feature.ArrayElements) {
			err = lifecycle.LimitProgram(tx, t.Run, *t.Limit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
