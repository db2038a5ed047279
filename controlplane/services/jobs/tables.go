package jobs

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/jobs/ledger"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slurm/job"
)

// The Barn tables of the queue. Numbers in keys have a fixed width, so that keys sort numerically.
const (
	lastID      barn.Table[uint64]  = "/job/last"     // a single value: the most recently assigned ID
	records     barn.Table[*record] = "/job/record/"  // by job
	activeTasks barn.Table[task]    = "/job/active/"  // by job and task
	endedTasks  barn.Table[task]    = "/job/done/"    // by job and task
	arrayOf     barn.Table[uint64]  = "/job/element/" // the ID of the array, by the task ID of an element

	// In these indexes, each value is a job ID.
	liveJobs                     = site.LiveJobs // by job
	endedJobs barn.Table[uint64] = "/job/ended/" // by end time (newest first) and job
	timedJobs barn.Table[uint64] = "/job/begin/" // by begin time and job
)

func key(numbers ...uint64) string {
	text := make([]byte, 0, 64)
	for _, n := range numbers {
		var raw [8]byte
		binary.BigEndian.PutUint64(raw[:], n)
		text = append(hex.AppendEncode(text, raw[:]), '/')
	}
	return string(text)
}

// record is the stored state of one submission: a job, or an array of any size.
type record struct {
	ID        uint64      `json:"id"`
	User      string      `json:"user"`
	UID       uint32      `json:"uid"`
	Spec      *v1.JobSpec `json:"spec"`
	Script    string      `json:"script"` // path of the sealed v1.JobScript
	Submitted time.Time   `json:"submitted"`
	Ended     time.Time   `json:"ended,omitzero"`

	// Eligible is when the job first became free of dependencies, begin time and holds. The job's age is measured
	// from this time.
	Eligible time.Time `json:"eligible,omitzero"`
	// LatestStart is the time, in Unix seconds, under which the job is in deadlineJobs, or 0.
	LatestStart int64 `json:"latest_start,omitempty"`

	// The resources of each task: CPUs summed over all nodes, memory on the first node, and the share on each node.
	CPUs       int32    `json:"cpus"`
	Memory     int64    `json:"memory"`
	Shares     []share  `json:"shares"`
	Labels     []string `json:"labels"`
	System     string   `json:"system,omitempty"` // the partition's system (root file system) at the time of submission
	WholeNodes bool     `json:"whole,omitempty"`  // the job is allocated whole nodes, because its partition uses the nodes' network
	// Division is set if the scheduler may give a task other shares.
	Division *scheduler.Division `json:"division,omitempty"`
	// PartitionQOS is the partition's QOS at the time of sizing, unless it is also the job's own.
	PartitionQOS string `json:"partition_qos,omitempty"`
	// SubmitHost is the node from which the job was submitted. It is recorded from state version 5 on.
	SubmitHost string `json:"submit_host,omitempty"`
	// InheritedLimit is the maximum time that the job has taken for want of a limit and a default. While that is its limit,
	// it follows the partition.
	InheritedLimit int64 `json:"inherited_limit,omitempty"`
	// queuedIn is the job's current partition while an update is being sized. It is not stored.
	queuedIn string
	// Choices is set for a job that lists several partitions.
	Choices *partitionChoices `json:"choices,omitempty"`

	// Remaining holds the indexes that have no task yet. A job that is not an array has the single index 0.
	Remaining job.Indexes `json:"left,omitempty"`
	// ReturnedTasks holds, by index, the previous task of each index that was returned to Remaining, for example by
	// a requeue (see putBack).
	ReturnedTasks map[int]task `json:"again,omitempty"`
	// FollowedArray is the array that an aftercorr dependency refers to. Only the indexes in Ready may start. If
	// FollowedFailed is set, no more indexes will become ready.
	FollowedArray  uint64      `json:"follows,omitempty"`
	Ready          job.Indexes `json:"ready,omitempty"`
	FollowedFailed bool        `json:"stranded,omitempty"`
	Dropped        []dropped   `json:"dropped,omitempty"`
	// BlockedReason is set while dependencies or the begin time prevent the job from starting.
	BlockedReason string `json:"blocked,omitempty"`
	HoldReason    string `json:"held_by,omitempty"` // set while the whole job is held

	// Held contains the elements that are held individually (see hold.go). Parked is the subset of Held whose
	// elements have a waiting run. Parked elements count neither towards the throttle nor towards the window of
	// waiting runs.
	Held           job.Indexes `json:"held,omitempty"`
	HeldByOperator job.Indexes `json:"held_by_operator,omitempty"`
	Parked         job.Indexes `json:"parked,omitempty"`
	// Variants holds the elements that were updated individually (see variant.go).
	Variants []variant `json:"variants,omitempty"`
	// Queued holds the elements that have a waiting run and are not parked. It is kept only if there are variants.
	Queued job.Indexes `json:"queued,omitempty"`
	// Gates holds the elements that have their own dependencies or begin time (see gate.go). Gated is the union of
	// their indexes.
	Gates []gate      `json:"gates,omitempty"`
	Gated job.Indexes `json:"gated,omitempty"`

	// Shape identifies the group of equivalent jobs with which a non-array job is queued. It is empty while the job
	// is not in such a queue. InBacklog is set while the job waits in that queue without a run (see backlog.go).
	Shape     string `json:"line,omitempty"`
	InBacklog bool   `json:"behind,omitempty"`

	Active  int  `json:"active,omitempty"`  // number of unfinished tasks
	Waiting int  `json:"waiting,omitempty"` // number of active tasks that are not placed
	Started bool `json:"started,omitempty"` // every index has been placed or cancelled
	Ran     bool `json:"ran,omitempty"`     // at least one task has been placed
	Failed  bool `json:"failed,omitempty"`  // a task did not complete successfully, or an index was dropped
}

// dropped holds indexes that were cancelled before they had a task.
type dropped struct {
	Indexes job.Indexes `json:"indexes"`
	At      time.Time   `json:"at"`
	Why     string      `json:"why"`
}

func (r *record) finished() bool   { return !r.Ended.IsZero() }
func (r *record) isArray() bool    { return r.Spec.Array != "" }
func (r *record) endedKey() string { return key(uint64(math.MaxInt64-r.Ended.UnixNano()), r.ID) }
func (r *record) timedKey() string { return key(uint64(r.Spec.Begin), r.ID) }

// task is a job or an array element that has been given a run. A task outlives its run.
type task struct {
	ID       uint64      `json:"id"`
	Index    int         `json:"index"`
	Run      string      `json:"run"`
	State    string      `json:"state"`
	Message  string      `json:"message,omitempty"`
	Nodes    string      `json:"nodes,omitempty"`    // comma-separated
	System   string      `json:"system,omitempty"`   // digest of the system version that was current when the task was placed
	Routable bool        `json:"routable,omitempty"` // the task's nodes get addresses that are reachable from submit hosts
	Limit    *int64      `json:"limit,omitempty"`    // time limit that applies only to this element
	Divided  *[]share    `json:"divided,omitempty"`  // the shares on Nodes, unless they are those of the record
	Usage    model.Usage `json:"usage,omitzero"`
	Code     int32       `json:"code,omitempty"`
	Signal   int32       `json:"signal,omitempty"`
	Restarts int32       `json:"restarts,omitempty"`
	Started  time.Time   `json:"started,omitzero"`
	Ended    time.Time   `json:"ended,omitzero"`

	Suspension         model.Suspension   `json:"suspension,omitzero"`
	EarlierSuspensions *[]suspendedPeriod `json:"suspensions,omitempty"` // a pointer keeps tasks comparable
}

// find returns the record of a job or an array. For the ID of an array element, it returns the array's record.
//
// Errors: NotFound.
func find(r barn.Reader, id uint64) (*record, error) {
	if array, ok, err := arrayOf.Get(r, key(id)); err != nil {
		return nil, err
	} else if ok {
		id = array
	}
	rec, ok, err := records.Get(r, key(id))
	if err == nil && !ok {
		err = errJobNotFound(id)
	}
	return rec, err
}

// findAny is like find, but also finds jobs that have moved from the queue to the ledger. For those, the record has
// only the fields that dependencies and ownership checks need.
//
// Errors: NotFound.
func findAny(r barn.Reader, id uint64) (*record, error) {
	if queued, err := find(r, id); !errors.Is(err, errs.NotFound) {
		return queued, err
	}
	row, failed, err := ledger.Find(r, id)
	if err != nil {
		return nil, err
	} else if row == nil {
		return nil, errJobNotFound(id)
	}
	if ledger.RecordID(row) != id {
		return findAny(r, ledger.RecordID(row))
	}
	return &record{
		ID: id, User: row.User, UID: row.Uid, Spec: row.Spec, Submitted: row.Submitted.AsTime(), Ended: row.Ended.AsTime(),
		Started: true, Failed: failed,
	}, nil
}

func nextID(tx *barn.Tx) (uint64, error) {
	last, _, err := lastID.Get(tx, "")
	if err != nil {
		return 0, err
	}
	settings, err := site.SlurmSettings(tx)
	if err != nil {
		return 0, err
	}
	id := max(last+1, uint64(settings.GetFirstJobId()))
	return id, lastID.Put(tx, "", id)
}

// skipIDs leaves out the IDs that lost control nodes may have assigned. A job with such an ID would overwrite the
// output file of another. An earlier recovery from the same backup may have assigned IDs too, so the gap grows with time.
func skipIDs(tx *barn.Tx) error {
	const perSecond, most = 50, 2_000_000_000 // Slurm's clients hold an ID in 32 bits.
	id, _, err := lastID.Get(tx, "")
	if err != nil {
		return err
	}
	skipped := uint64(1_000_000)
	if tx.Has(feature.JobIDsByTime) {
		age, err := tx.SinceLastAudit()
		if err != nil {
			return err
		}
		skipped += uint64(min(age.Seconds()*perSecond, most))
	}
	return lastID.Put(tx, "", id+skipped)
}

func herdInUse(tx *barn.Tx, herd string) (reasons []string) {
	ids, err := liveJobs.List(tx, "")
	if err != nil {
		return append(reasons, err.Error())
	}
	for _, id := range ids {
		if r, err := find(tx, id); err != nil {
			return append(reasons, err.Error())
		} else if r.Spec.Herd == herd {
			reasons = append(reasons, fmt.Sprintf("job %d belongs to it", id))
		}
	}
	return reasons
}

// formerJobs holds, by herd name, the most recent job ID at the time when a herd of that name was deleted. The
// accounting keeps the jobs of the deleted herd, but only operators can see them.
const formerJobs barn.Table[uint64] = "/job/former/"

func herdDeleted(tx *barn.Tx, m barn.Meta, herd string) error {
	if hasSlices(tx) {
		if err := formerSlices.Put(tx, herd, m.Time); err != nil {
			return err
		}
	}
	last, ok, err := lastID.Get(tx, "")
	if err != nil || !ok || !tx.Has(feature.HerdPurge) {
		return err
	}
	return formerJobs.Put(tx, herd, last)
}
