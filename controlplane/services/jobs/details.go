package jobs

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	cmdStep = "jobs.step"

	// detailPrefix is the key prefix for the details of tasks: steps by task, attempt and step number, and earlier
	// attempts by task and attempt. Each value is a Job that contains only that one detail, so merging the values
	// completes the task's row.
	detailPrefix = "/job/detail/"

	// maxStepBytes limits the recorded steps of a task, so that its row fits in one message.
	maxStepBytes = 2 << 20
	// maxInlineDetailBytes is the size up to which the details of a task are moved into its ledger block.
	maxInlineDetailBytes = 64 << 10
)

// stepBytes holds the total size of the recorded steps, by task.
const stepBytes barn.Table[int] = "/job/steps/"

func putDetail(tx *barn.Tx, detailKey string, detail *v1.Job) error {
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(detail)
	tx.Put(detailPrefix+detailKey, data)
	return err
}

// addDetails adds to a row the steps and earlier attempts that are stored under separate keys.
func addDetails(r barn.Reader, row *v1.Job) (err error) {
	if row.Run == "" && row.Restarts == 0 { // A requeued task has no run while it is held or blocked.
		return nil
	}
	r.Range(detailPrefix+key(row.Id), func(_ string, v barn.Value) bool {
		err = proto.UnmarshalOptions{Merge: true}.Unmarshal(v.Data, row)
		return err == nil
	})
	return errs.Wrap("read job steps", err)
}

func addInlineDetails(r barn.Reader, row *v1.Job) error {
	before := proto.Size(row)
	err := addDetails(r, row)
	if proto.Size(row)-before > maxInlineDetailBytes {
		row.Steps, row.EarlierAttempts = nil, nil
	}
	return err
}

func deleteDetails(tx *barn.Tx, row *v1.Job) {
	tx.DeleteAll(detailPrefix + key(row.Id))
	stepBytes.Delete(tx, key(row.Id))
}

// recordAttempt records a finished attempt of a task that is being requeued. row describes the task as it was during
// that attempt.
func recordAttempt(tx *barn.Tx, row *v1.Job, ended *timestamppb.Timestamp, state, reason string, usage *v1.Usage) error {
	attempt := &v1.Job{
		State: state, Message: reason, Node: row.Node, Shares: row.Shares, Restarts: row.Restarts, Started: row.Started, Ended: ended, Usage: usage,
		Suspended: row.Suspended, SuspendedSeconds: row.SuspendedSeconds, Suspensions: row.Suspensions,
	}
	if row.Ended != nil && tx.Has(feature.AttemptDetails) {
		attempt.ExitCode, attempt.ExitSignal, attempt.Reason = row.ExitCode, row.ExitSignal, row.Reason
	}
	return putDetail(tx, key(row.Id, uint64(row.Restarts)), &v1.Job{EarlierAttempts: []*v1.Job{attempt}})
}

// stepReport is the payload of cmdStep.
type stepReport struct {
	Job  uint64      `json:"job"`
	Task uint64      `json:"task"`
	Step *v1.JobStep `json:"step"`
}

// RecordStep implements JobService.
func (s *server) RecordStep(ctx context.Context, req *v1.RecordStepRequest) (*v1.RecordStepResponse, error) {
	v, who, err := s.viewAndCaller(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	r, err := who.find(v, req.GetId())
	if err != nil {
		return nil, err
	}
	if !r.ownedBy(who.user) {
		return nil, errs.E(errs.Denied, "", "job %d belongs to %s", req.GetId(), r.User)
	}
	if req.GetStep().GetUsage().GetGpus() != nil {
		return nil, errs.E(errs.Invalid, "", "GPU usage is recorded for jobs, not for steps").WithField("step.usage.gpus")
	}
	return &v1.RecordStepResponse{}, s.h.ProposeAs(ctx, who.principal, cmdStep, stepReport{r.ID, req.GetId(), req.GetStep()}, req.GetRequestId(), nil)
}

func putStep(tx *barn.Tx, _ barn.Meta, p stepReport) (any, error) {
	t, ok, err := activeTasks.Get(tx, key(p.Job, p.Task))
	if err != nil {
		return nil, err
	}
	if !ok || t.State == job.Pending {
		return nil, errs.E(errs.Conflict, "", "job %d is not running", p.Task)
	}
	p.Step.Attempt = t.Restarts
	detailKey := key(p.Task, uint64(t.Restarts), uint64(p.Step.Number))
	detail := &v1.Job{Steps: []*v1.JobStep{p.Step}}
	replaced, _ := tx.Get(detailPrefix + detailKey)
	size, _, err := stepBytes.Get(tx, key(p.Task))
	if err != nil {
		return nil, err
	}
	if size += proto.Size(detail) - len(replaced.Data); size > maxStepBytes {
		return nil, errs.E(errs.Exhausted, "", "the accounting stores at most %d MiB of steps per job", maxStepBytes>>20)
	}
	return nil, errors.Join(stepBytes.Put(tx, key(p.Task), size), putDetail(tx, detailKey, detail))
}
