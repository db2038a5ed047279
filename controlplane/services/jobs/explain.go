package jobs

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/slurm/job"
)

// Explain implements JobService. For an array, it explains the first pending element.
func (s *server) Explain(ctx context.Context, req *v1.ExplainJobRequest) (*v1.ExplainJobResponse, error) {
	v, who, err := s.viewAndReader(ctx, req.GetCallerUid(), s.viewAndCaller)
	if err != nil {
		return nil, err
	}
	slot, err := s.slots.acquire(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	defer slot.release()
	r, err := who.find(v, req.GetId())
	if err != nil {
		return nil, err
	}
	row, err := r.firstWaiting(v, req)
	switch {
	case err != nil:
		return nil, err
	case row == nil:
		return &v1.ExplainJobResponse{Summary: fmt.Sprintf("job %d is not pending", req.GetId()), Remedy: fmt.Sprintf("nothing; run `sacct -j %d` to see its state", req.GetId())}, nil
	}
	q, err := s.viewQueue(v, !req.GetNoForecast())
	if err != nil {
		return nil, err
	}
	out := &v1.ExplainJobResponse{}
	if row.Reason != reasonResources && !r.InBacklog {
		out.Summary, out.Remedy, err = r.whyBlocked(v, row)
		if row.Reason == reasonBegin {
			out.ExpectedStart = &timestamppb.Timestamp{Seconds: row.Spec.Begin}
		}
		return out, err
	}
	q.addSchedulerInfo(row)
	run, summaryPrefix := row.Run, ""
	if r.InBacklog {
		if run, err = lastRunInWindow(v, r.Shape); err != nil {
			return nil, err
		}
		summaryPrefix = "the job is queued behind older jobs of the same user and size, which are waiting: "
	}
	if run == "" {
		out.Summary, out.Remedy = "the element is queued behind earlier elements of its array", fmt.Sprintf("the start of those elements; run `scontrol explain %d` to see why they are waiting", r.ID)
		return out, nil
	}
	placement, err := s.runs.Explain(v, run)
	if err != nil {
		return nil, err
	}
	out.Summary, out.Reasons, out.ExpectedStart, out.Priority = summaryPrefix+placement.Summary, placement.Reasons, row.ExpectedStart, q.priorityBreakdown(row)
	out.Remedy = remedy(row.Reason, placement.Reasons)
	return out, nil
}

// firstWaiting returns the first pending row of a job, an array or an element, or nil if there is none.
func (r *record) firstWaiting(v barn.View, req *v1.ExplainJobRequest) (first *v1.Job, err error) {
	l := &listing{v: v, emit: func(row *v1.Job) error {
		if first != nil || row.State != job.Pending {
			return nil
		}
		if req.Index == nil || !r.isArray() {
			first = row
			return nil
		}
		indexes, err := job.ParseIndexes(row.Indexes)
		if indexes.Has(int(*req.Index)) {
			first = row
		}
		return err
	}}
	err = l.addRecord(r, req.GetId())
	return first, err
}

// whyBlocked explains why a job is not being considered by the scheduler.
func (r *record) whyBlocked(v barn.View, row *v1.Job) (summary, remedy string, err error) {
	release := fmt.Sprintf("`scontrol release %d`", r.ID)
	switch row.Reason {
	case reasonHeldUser:
		return "the job is held by its owner", release, nil
	case reasonHeldAdmin:
		return "the job is held by an operator", "a release by an operator", nil
	case reasonLaunch:
		return "the job is held because its node could not launch it: " + row.Message, "a fix for the cause, then " + release, nil
	case reasonRestored:
		return "the cluster was restored or recovered, so the job may already have run", release + " to run it again, or else cancel it", nil
	case reasonBegin:
		return "the job is waiting for its begin time", "nothing; the job becomes eligible at that time", nil
	case reasonThrottle:
		return fmt.Sprintf("the array runs at most %d elements at a time", r.Spec.Throttle),
			fmt.Sprintf("the end of a running element, or `scontrol update JobId=%d ArrayTaskThrottle=N`", r.ID), nil
	case reasonNever:
		return "a dependency can no longer be satisfied, so the job will never start", fmt.Sprintf("a new submission; cancel this job with `scancel %d`", r.ID), nil
	}
	unmet, err := r.unmetDependencies(v, row)
	return "the job is waiting for " + strings.Join(unmet, ", "), "nothing; the job becomes eligible when its dependencies are satisfied", err
}

// unmetDependencies describes up to ten dependencies of a job that are not satisfied yet.
func (r *record) unmetDependencies(v barn.View, row *v1.Job) (unmet []string, err error) {
	party := r.party()
	if len(r.Gates) > 0 {
		indexes, err := job.ParseIndexes(row.Indexes)
		if err != nil {
			return nil, err
		}
		party = r.gateOf(indexes[0].First).party(r)
	}
	if first, err := r.oldestWithSameName(v); err != nil {
		return nil, err
	} else if r.Spec.Singleton && first != r.ID {
		unmet = append(unmet, fmt.Sprintf("the end of job %d, which has the same name", first))
	}
	for i, d := range row.Spec.Dependencies {
		if len(unmet) == 10 {
			return append(unmet, "and more"), nil
		}
		if party.WaitsFor(v, i, d) || d.Kind == afterCorresponding && r.FollowedArray != 0 {
			unmet = append(unmet, job.DependencyText(d))
		}
	}
	return unmet, nil
}

// remedy describes what a job needs in order to start when it is waiting for resources. The text is printed after
// "Needs:".
func remedy(reason string, byNode []*v1.PlacementReason) string {
	blockedBy := func(dimensions ...string) bool {
		return slices.ContainsFunc(byNode, func(r *v1.PlacementReason) bool { return slices.Contains(dimensions, r.Dimension) })
	}
	if blockedBy(scheduler.OverBudget, scheduler.OverQOSBudget) {
		return "a shorter --time, the early end of other jobs, the budget's next period, or a larger budget (`runink budget put`)"
	}
	var steps []string
	add := func(applies bool, step string) {
		if applies {
			steps = append(steps, step)
		}
	}
	add(strings.HasPrefix(reason, "AssocGrp"), "the end of other jobs of the account, or a higher quota (`runink herd put`)")
	add(strings.HasPrefix(reason, "QOS"), "the end of other jobs of the QOS, or another --qos")
	add(reason == "Licenses", "the end of a job that holds the licence")
	add(reason == "Reservation", "the start of the reservation; if it has ended, cancel the job")
	add(reason == "PartitionDown", "an operator to bring the partition up, or another partition")
	add(reason == reasonNoPartition, "another partition (`scontrol update JobId=ID Partition=NAME`), or an operator to create the partition again")
	add(len(steps) == 0, "the end of running jobs, or a smaller request")
	add(blockedBy("priority"), "a --time that ends before the job ahead of it starts, so that this job can be backfilled")
	add(blockedBy("maintenance", "reservation"), "a --time that ends before the reservation begins, or the end of the reservation")
	add(blockedBy("stopping", "asleep", "waking"), "time for sleeping nodes to boot")
	add(blockedBy(scheduler.Rebooting), "the reboot of the nodes that `sinfo -R` lists, or a short --time")
	add(blockedBy("draining", "unhealthy", "lost", "joining"), "an operator to restore the nodes that `sinfo -R` lists")
	return strings.Join(steps, "; ")
}
