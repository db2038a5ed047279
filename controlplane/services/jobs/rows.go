package jobs

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slurm/job"
)

func (r *record) row(indexes, state string) *v1.Job {
	out := &v1.Job{Id: r.ID, User: r.User, Uid: r.UID, Spec: r.Spec, Cpus: r.CPUs, Memory: r.Memory, State: state, Submitted: timestamppb.New(r.Submitted)}
	r.eachShare(func(_ int, s *share) {
		out.Shares = append(out.Shares, &v1.JobShare{Tasks: s.Tasks, Cpus: s.CPUs, Memory: s.Needs.Memory, Named: s.Needs.Named.Map()})
	})
	if !r.Eligible.IsZero() {
		out.Eligible = timestamppb.New(r.Eligible)
	}
	if r.Choices != nil && !r.Ran && (state == job.Pending || state == job.Cancelled) {
		out.Partitions = r.Choices.Partitions
	}
	if r.isArray() {
		out.ArrayId, out.Indexes = r.ID, indexes
	} else {
		out.Restarts = r.ReturnedTasks[0].Restarts
	}
	return out
}

// remainingRows returns the rows of the indexes that have no run. Each element that already has an ID gets its own
// row. The other elements are grouped into one row per combination of variant, hold and gate.
func (r *record) remainingRows() (rows []*v1.Job) {
	add := func(row *v1.Job, index int) {
		row.Run, row.Reason = "", cmp.Or(r.holdReason(index), r.gateOf(index).BlockedReason, r.pendingReason())
		rows = append(rows, row)
	}
	remaining := r.Remaining
	if r.isArray() && len(r.ReturnedTasks) > 0 {
		remaining = slices.Clone(remaining)
		for index, returnedTask := range mapsx.Sorted(r.ReturnedTasks) {
			add(r.taskRow(returnedTask), index)
			remaining.Remove(index)
		}
	}
	for _, part := range r.byVariant(remaining) {
		for _, group := range groupBy(part, r.Held, r.HeldByOperator, r.Gated) {
			add(r.forIndex(group[0].First).row(group.String(), job.Pending), group[0].First)
		}
	}
	return rows
}

// groupBy splits all into non-empty groups. Two indexes are in the same group if they belong to exactly the same
// sets.
func groupBy(all job.Indexes, sets ...job.Indexes) (parts []job.Indexes) {
	switch {
	case len(all) == 0:
		return nil
	case len(sets) == 0:
		return []job.Indexes{all}
	case len(sets[0]) == 0:
		return groupBy(all, sets[1:]...)
	}
	in, out := all.Split(sets[0].Has)
	return append(groupBy(out, sets[1:]...), groupBy(in, sets[1:]...)...)
}

func (r *record) taskRow(t task) *v1.Job {
	out := r.forTask(t).row(strconv.Itoa(t.Index), t.State)
	out.Id, out.Run, out.Message, out.Usage = t.ID, t.Run, t.Message, t.Usage.API()
	if t.Limit != nil {
		out.Spec = proto.CloneOf(out.Spec)
		out.Spec.TimeLimitSeconds = *t.Limit
	}
	if t.Nodes != "" {
		for i, name := range strings.Split(t.Nodes, ",") {
			out.Shares[i].Node = name
		}
		out.Node = out.Shares[0].Node
	}
	out.ExitCode, out.ExitSignal, out.Restarts = t.Code, t.Signal, t.Restarts
	if !t.Started.IsZero() {
		out.Started = timestamppb.New(t.Started)
	}
	if !t.Ended.IsZero() {
		out.Ended = timestamppb.New(t.Ended)
	}
	t.showSuspension(out)
	showMissedDeadline(out)
	switch t.State {
	case job.Pending:
		out.Reason = cmp.Or(r.holdReason(t.Index), reasonResources)
	case job.Timeout:
		out.Reason = "TimeLimit"
	case job.OutOfMemory:
		out.Reason = "OutOfMemory"
	case job.NodeFail:
		out.Reason = "NodeDown"
	case job.Failed:
		out.Reason = "NonZeroExitCode"
		if t.Code == 0 && t.Signal == 0 {
			out.Reason = "JobLaunchFailure"
		}
	}
	return out
}
