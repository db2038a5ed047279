package jobs

import (
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/jobs/ledger"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// This file implements the accounting of pipelines. Each attempt of a slice is a row like a job's, but without an
// ID. The ledger stores these rows in separate blocks, which a listing of jobs does not read.

const (
	endedSlices barn.Table[*v1.Job] = "/job/slice/" // by ledger.SliceKey, until the rows move to the ledger
	// formerSlices is the counterpart of formerJobs for slices. It holds, by herd name, the time at which an earlier
	// herd of that name was deleted.
	formerSlices barn.Table[time.Time] = "/job/former-slices/"
)

// sliceRow returns the row of an attempt that is currently placed on a node.
func sliceRow(spec *model.Spec, name, node string, p model.Placed) *v1.Job {
	return &v1.Job{
		Run: spec.ID, Slice: name, Restarts: int32(model.AttemptOf(p.Epoch)) - 1, User: spec.Terms.User, State: job.Running,
		Spec:      &v1.JobSpec{Name: spec.Name, Herd: spec.Herd, Qos: spec.Terms.QOS, TimeLimitSeconds: spec.Slice(name).TimeSec},
		Submitted: timestamppb.New(spec.Submitted), Started: timestamppb.New(time.Unix(0, int64(p.Since))),
		MilliCpu: p.Needs.MilliCPU, Shares: []*v1.JobShare{{Node: node, Memory: p.Needs.Memory, Named: p.Needs.Named.Map()}},
	}
}

// sliceEnded records a finished attempt of a slice. It omits the exit message, because the message may quote
// pipeline data, which would stay in the accounting after the run's data has been erased.
func sliceEnded(tx *barn.Tx, e *lifecycle.EndedSlice) error {
	row := sliceRow(e.Spec, e.Name, e.Node, e.Placed)
	row.ExitCode, row.ExitSignal, row.Usage = max(e.Exit.Code, 0), e.Exit.Signal, e.Exit.Usage.API()
	row.Ended = timestamppb.New(e.Now)
	if e.Now.Before(row.Started.AsTime()) { // the two timestamps may come from the clocks of different leaders
		row.Ended = row.Started
	}
	switch stopped := e.Placed.Stop && e.Exit.Reason == model.ExitKilled; {
	case e.Exit.Reason == model.ExitSuccess:
		row.State = job.Completed
	case e.Placed.Stop && e.Preempted:
		row.State = job.Preempted
	case stopped && e.Spec.IsWorker(e.Name): // a worker runs until it is stopped
		row.State, row.ExitSignal = job.Completed, 0
	case stopped:
		row.State = job.Cancelled
	default:
		row.State = failedState(e.Exit)
	}
	return endedSlices.Put(tx, ledger.SliceKey(row), row)
}

// gatherSlices adds the oldest slice rows to the block.
func (d *blockBuilder) gatherSlices() error {
	return endedSlices.Each(d.v, "", func(row *v1.Job) bool {
		d.add(row)
		return !d.full()
	})
}

// packSlices moves rows to the ledger in one log entry, so each row is always in exactly one place.
func packSlices(tx *barn.Tx, _ barn.Meta, p packRequest) (any, error) {
	rows, err := ledger.Decode(p.Block)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		if _, ok := tx.Get(string(endedSlices) + ledger.SliceKey(row)); !ok {
			return nil, errs.E(errs.Conflict, "pack ended slices", "the slices are already in the accounting")
		}
		endedSlices.Delete(tx, ledger.SliceKey(row))
	}
	return nil, ledger.Put(tx, p.Block, rows, nil)
}

// hasSlices reports whether the accounting contains any slice rows.
func hasSlices(r barn.Reader) bool { return barn.Any(r, string(endedSlices)) || ledger.HasSlices(r) }

// addSlices adds the rows of slices that are not in the ledger.
func (l *listing) addSlices() (err error) {
	readErr := endedSlices.Each(l.v, "", func(row *v1.Job) bool {
		err = l.addSlice(row)
		return err == nil
	})
	if err := errors.Join(readErr, err); err != nil {
		return err
	}
	var spec *model.Spec
	return barn.Each(l.v, model.PlacedPrefix, func(placedKey string, p model.Placed) error {
		if p.Since == 0 {
			return nil
		}
		node, run, name := model.SplitPlaced(placedKey)
		if spec == nil || spec.ID != run {
			runSpec, _, err := model.ReadRun(l.v, "list slices", run)
			if err != nil {
				return err
			}
			spec = &runSpec
		}
		return l.addSlice(sliceRow(spec, name, node, p))
	})
}

func (l *listing) addSlice(row *v1.Job) error {
	// A slice has no uid, and a filter on uid 0 must not match it.
	if !l.who.canSeeHerd(row.Spec.Herd) || !l.allowsUser(row.Spec.Herd, row.User, noUID) {
		return nil
	}
	if l.who.user != nil {
		herdDeletedAt, _, err := formerSlices.Get(l.v, row.Spec.Herd)
		if err != nil || row.Submitted.AsTime().Before(herdDeletedAt) {
			return err
		}
	}
	return l.add(row)
}

const noUID = ^uint32(0)
