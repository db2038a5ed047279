package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/placement"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/slurm/job"
)

// reasonNoPartition is the closest of Slurm's reasons for a job whose partition has been deleted.
const reasonNoPartition = "PartitionInactive"

// queueView adds the leader's scheduling information to the rows of pending jobs.
type queueView struct {
	queue  *placement.Loop
	policy *scheduler.Policy
	now    int64
	starts map[string]int64 // expected start times by run; nil unless a forecast was requested

	// lastArray and lastReason hold the array ID and the pending reason of the previous row. Array indexes that have
	// no run yet report the same reason as the preceding element of their array.
	lastArray  uint64
	lastReason string
}

func (s *server) viewQueue(v barn.View, forecast bool) (q *queueView, err error) {
	queue := s.runs.Placement()
	q = &queueView{queue: queue, policy: queue.Policy(), now: time.Now().Unix()}
	if forecast {
		q.starts, err = queue.Forecast(v, func() (map[string]scheduler.Followers, error) { return PendingWithoutRuns(v) })
	}
	return q, err
}

// PendingWithoutRuns returns the pending array elements and backlogged jobs that have no run yet. Each group is
// keyed by the ID of the run that it is queued behind.
func PendingWithoutRuns(v barn.View) (map[string]scheduler.Followers, error) {
	queued, err := backlogFollowers(v)
	if err != nil {
		return nil, err
	}
	_, err = eachOutsideShapeQueues(v, func(r *record) error {
		if len(r.Remaining) == 0 || r.pendingReason() != reasonResources {
			return nil
		}
		tasks, err := activeTasks.List(v, key(r.ID))
		tasks = slices.DeleteFunc(tasks, func(t task) bool { return t.State != job.Pending || r.Parked.Has(t.Index) })
		if len(tasks) > 0 {
			queued[tasks[len(tasks)-1].Run] = scheduler.Followers{Count: r.eligibleCount()}
		}
		return err
	})
	return queued, err
}

// Count returns the number of jobs that are waiting, and of those that hold nodes. Each array element counts as a job.
func Count(v barn.View) (pending, running int64, err error) {
	inShapeQueues, err := eachOutsideShapeQueues(v, func(r *record) error {
		pending += int64(r.Remaining.Count() + r.Waiting)
		running += int64(r.Active - r.Waiting)
		return nil
	})
	return pending + int64(inShapeQueues), running, err
}

// forecastName returns the name under which a job without a run appears in a forecast.
func forecastName(id uint64) string { return "job " + strconv.FormatUint(id, 10) }

// eachLive calls fn for each live job for which skip returns false.
func eachLive(v barn.View, skip func(id uint64) bool, fn func(*record) error) (err error) {
	eachErr := liveJobs.Each(v, "", func(id uint64) bool {
		if skip(id) {
			return true
		}
		var r *record
		if r, err = find(v, id); err == nil {
			err = fn(r)
		}
		return err == nil
	})
	return cmp.Or(err, eachErr)
}

func (q *queueView) priority(row *v1.Job) scheduler.Priority {
	s, waited := row.Spec, int64(0)
	if row.Eligible != nil {
		waited = q.waited(row, row.Eligible.Seconds)
	}
	return q.policy.Priority(s.Herd, &scheduler.Terms{User: row.User, Partition: s.Partition, QOS: s.Qos, CPUs: int64(row.Cpus), Nice: int64(s.Nice)}, waited)
}

// waited returns the seconds for which a job has waited since the Unix time eligible. A job stops ageing when it starts.
func (q *queueView) waited(row *v1.Job, eligible int64) int64 {
	if row.Started != nil && row.State != job.Pending {
		return max(0, row.Started.Seconds-eligible)
	}
	return q.now - eligible
}

// addSchedulerInfo sets the priority of an unfinished row, and the reason and expected start time of a pending row.
func (q *queueView) addSchedulerInfo(row *v1.Job) {
	if row.State != job.Pending {
		if row.Ended == nil {
			row.Priority = max(1, q.priority(row).Sum())
		}
		return
	}
	// Slurm's tools interpret a priority of 0 as a hold.
	if !slices.Contains([]string{reasonHeldUser, reasonHeldAdmin, reasonLaunch, reasonRestored}, row.Reason) {
		row.Priority = max(1, q.priority(row).Sum())
	}
	if row.Reason == reasonPriority && q.policy.IsDeleted(row.Spec.Partition) { // The scheduler has not seen this job.
		row.Reason = reasonNoPartition
	}
	if row.Reason == reasonPriority && q.starts != nil {
		if start := q.starts[forecastName(row.Id)]; start > 0 {
			row.ExpectedStart = &timestamppb.Timestamp{Seconds: start}
		}
	}
	if row.Reason != reasonResources {
		return
	}
	if row.Run == "" && row.ArrayId == q.lastArray {
		row.Reason = cmp.Or(q.lastReason, reasonResources)
		return
	}
	wait, _ := q.queue.WaitOf(row.Run)
	row.Reason = reasonOf(wait)
	q.lastArray, q.lastReason = row.ArrayId, row.Reason
	if start := cmp.Or(q.starts[row.Run], wait.Start); start > 0 && start != scheduler.Never {
		row.ExpectedStart = &timestamppb.Timestamp{Seconds: start}
	}
}

// reasonOf returns Slurm's reason code for w.
func reasonOf(w scheduler.Wait) string {
	switch {
	case w.Reserved, w.NodesDown:
		return "ReqNodeNotAvail"
	case w.Ahead:
		return reasonPriority
	case w.Limit == nil:
		return reasonResources
	}
	resource, _, _ := strings.Cut(w.Limit.Wanted, " ")
	resourceCode := cmp.Or(map[string]string{"cpu": "Cpu", "memory": "Mem"}[resource], "GRES")
	minutesCode := map[string]string{"cpu": "CPUMinutesLimit", "gpu": "GRESMinutes"}[resource]
	return map[string]string{
		scheduler.OverQuota: "AssocGrp" + resourceCode + "Limit", scheduler.OverQOSUsage: "QOSGrp" + resourceCode + "Limit", scheduler.OverQOSUserUsage: "QOSMax" + resourceCode + "PerUserLimit",
		scheduler.OverQOSUserJobs: "QOSMaxJobsPerUserLimit", scheduler.OverLicences: "Licenses", scheduler.ReservationInactive: "Reservation", scheduler.PartitionClosed: "PartitionDown",
		scheduler.OverBudget: "AssocGrp" + minutesCode, scheduler.OverQOSBudget: "QOSGrp" + minutesCode, scheduler.PartitionDeleted: reasonNoPartition,
		scheduler.OverUserJobLimit: "AssocMaxJobsLimit", scheduler.OverUserUsageLimit: "AssocGrp" + resourceCode + "Limit",
	}[w.Limit.Dimension]
}

func (q *queueView) priorityBreakdown(row *v1.Job) *v1.JobPriority {
	p := q.priority(row).API()
	p.Id, p.User, p.Herd, p.PartitionName, p.QosName = cmp.Or(row.ArrayId, row.Id), row.User, row.Spec.Herd, row.Spec.Partition, row.Spec.Qos
	return p
}

// maxPriorities limits the number of jobs in a Priorities response.
const maxPriorities = 10_000

var errResponseFull = errors.New("the response is full")

// Priorities implements JobService.
func (s *server) Priorities(ctx context.Context, req *v1.JobPrioritiesRequest) (*v1.JobPrioritiesResponse, error) {
	v, who, err := s.viewAndCallerOrGuest(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	slot, err := s.slots.acquire(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	defer slot.release()
	records, err := site.Read(v)
	if err != nil {
		return nil, err
	}
	out := &v1.JobPrioritiesResponse{Weights: records.Priority}
	if !req.GetJobs() {
		if out.AccountNames, err = accountNames(v, who); err != nil {
			return nil, err
		}
		out.Shares, err = fairShares(v, who, records)
		return out, err
	}
	q, err := s.viewQueue(v, false)
	if err != nil {
		return nil, err
	}
	ids, pageSize := slices.Sorted(slices.Values(req.GetIds())), int(min(cmp.Or(req.GetPageSize(), maxPriorities), maxPriorities))
	err = eachLive(v, func(id uint64) bool {
		_, listed := slices.BinarySearch(ids, id)
		return id < req.GetFirstId() || len(ids) > 0 && !listed
	}, func(r *record) error {
		if r.Waiting == 0 && !r.InBacklog || r.HoldReason != "" || !who.canSeeHerd(r.Spec.Herd) || !who.canSeeJobsOf(r.Spec.Herd, r.User) {
			return nil
		}
		if len(out.Jobs) >= pageSize {
			out.NextId = r.ID
			return errResponseFull
		}
		if len(r.Variants) == 0 {
			out.Jobs = append(out.Jobs, q.priorityBreakdown(r.row("", job.Pending)))
		}
		for _, part := range r.byVariant(r.Queued) {
			out.Jobs = append(out.Jobs, q.priorityBreakdown(r.forIndex(part[0].First).row("", job.Pending)))
		}
		return nil
	})
	if errors.Is(err, errResponseFull) {
		err = nil
	}
	return out, err
}

func fairShares(v barn.View, who caller, records *v1.Site) (out []*v1.FairShare, err error) {
	herds, users, _, err := site.Standings(v, records, time.Now())
	all := slices.DeleteFunc(append(herds, users...), func(s *scheduler.Standing) bool { return !who.canSeeHerd(s.Herd) || !who.canSeeUsageOf(s.User) })
	slices.SortFunc(all, func(a, b *scheduler.Standing) int {
		return cmp.Or(cmp.Compare(a.Herd, b.Herd), cmp.Compare(a.User, b.User))
	})
	for _, s := range all {
		out = append(out, &v1.FairShare{
			Herd: s.Herd, User: s.User, Shares: s.Shares, Share: s.Share, Usage: int64(s.Usage), UsageShare: s.UsageShare, Factor: float64(s.Factor) / scheduler.Million,
		})
	}
	return out, err
}
