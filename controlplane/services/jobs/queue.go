package jobs

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slurm/job"
)

// Slurm's reason codes for a pending job.
const (
	reasonResources  = "Resources"
	reasonPriority   = "Priority"
	reasonDependency = "Dependency"
	reasonNever      = "DependencyNeverSatisfied"
	reasonBegin      = "BeginTime"
	reasonThrottle   = "JobArrayTaskLimit"
	reasonHeldUser   = "JobHeldUser"
	reasonHeldAdmin  = "JobHeldAdmin"
	reasonLaunch     = "launch failed requeued held"
	reasonRestored   = "JobHeldAfterRestore" // specific to Runink
)

// advance starts the tasks of a job that are eligible, ends the job if nothing remains to run, and stores the
// record.
func advance(tx *barn.Tx, now time.Time, r *record) error {
	if r.finished() {
		return nil
	}
	if r.BlockedReason == reasonDependency || r.BlockedReason == reasonBegin {
		if err := r.unblock(tx, now); err != nil {
			return err
		}
	}
	if err := r.openGates(tx, now); err != nil {
		return err
	}
	if !r.isArray() && r.Shape == "" && len(r.Remaining) > 0 && r.pendingReason() == reasonResources {
		if err := r.joinShapeQueue(tx, now); err != nil {
			return err
		}
	}
	// At most scheduler.Window identical elements have pending runs. Each time one of them is placed on a node,
	// the next element gets a run. The scheduling cost therefore does not depend on the size of the array.
	for len(r.Remaining) > 0 && r.unthrottledReason() == reasonResources {
		index, ok := r.nextInWindow()
		if !ok {
			break
		}
		if err := r.startTask(tx, now, index); err != nil {
			return err
		}
	}
	if r.HoldReason != "" || len(r.Remaining)+r.Waiting == 0 {
		if err := r.leaveShapeQueue(tx, now); err != nil {
			return err
		}
	}
	if r.FollowedFailed && r.Spec.KillOnInvalidDependency {
		r.drop(now, neverSatisfied, func(index int) bool { return !r.Ready.Has(index) })
	}
	if err := cmp.Or(r.endDropped(tx, now), r.trackDeadline(tx)); err != nil {
		return err
	}
	isPlaced := len(r.Remaining) == 0 && r.Waiting == 0
	justStarted := isPlaced && !r.Started
	r.Started = isPlaced || r.Started && !tx.Has(feature.SlurmSites) // A later after: waits for a requeued job to start again.
	if len(r.Remaining) == 0 && r.Active == 0 {
		r.Ended = now
		if !r.Failed || !tx.Has(feature.RequeueEnded) { // a failed job keeps its script, because it can be requeued until it moves to the ledger
			secrets.Detach(tx, r.Script)
		}
		liveJobs.Delete(tx, key(r.ID))
		movableJobs.Delete(tx, key(r.ID))
		if err := r.mailEnd(tx); err != nil {
			return err
		}
		r.stopWaiting(tx)
		if r.FollowedArray != 0 {
			followers.Delete(tx, key(r.FollowedArray, r.ID))
		}
		if err := endedJobs.Put(tx, r.endedKey(), r.ID); err != nil {
			return err
		}
	}
	err := records.Put(tx, key(r.ID), r)
	if n := len(r.Dropped); err == nil && n > 0 && r.Dropped[n-1].At.Equal(now) {
		err = elementsDropped(tx, now, r)
	}
	if err != nil || !justStarted && !r.finished() {
		return err
	}
	if r.finished() {
		if err := r.releaseName(tx, now); err != nil {
			return err
		}
	}
	return wakeDependents(tx, now, r)
}

// pendingReason returns why the remaining indexes have no task. It does not apply to indexes that are held
// individually.
func (r *record) pendingReason() string {
	if r.HoldReason == "" && r.Spec.Throttle > 0 && r.Active-r.Parked.Count() >= int(r.Spec.Throttle) {
		return reasonThrottle
	}
	return r.unthrottledReason()
}

func (r *record) unthrottledReason() string {
	reason := reasonResources
	if r.InBacklog {
		reason = reasonPriority
	}
	if _, ok := r.nextIndex(); !ok && r.FollowedArray != 0 {
		reason = reasonDependency
		if r.FollowedFailed {
			reason = reasonNever
		}
	} else if !ok && len(r.Remaining) > 0 {
		reason = reasonHeldUser
	}
	return cmp.Or(r.HoldReason, r.BlockedReason, reason)
}

func (r *record) startTask(tx *barn.Tx, now time.Time, index int) (err error) {
	r.Ready.Remove(index)
	r.Remaining.Remove(index)
	t := task{ID: r.ID, Index: index, State: job.Pending}
	if earlier, ok := r.ReturnedTasks[t.Index]; ok {
		t = earlier
		delete(r.ReturnedTasks, t.Index)
	} else if r.isArray() {
		if t.ID, err = nextID(tx); err != nil {
			return err
		}
		if err := arrayOf.Put(tx, key(t.ID), r.ID); err != nil {
			return err
		}
	}
	r.Eligible = cmp.Or(r.Eligible, now)
	run := r.forIndex(t.Index).runSpec(t.ID, now)
	if len(r.Variants) > 0 { // Variants get their runs out of order, but elements of equal priority start in index order.
		run.Eligible = run.Eligible.Add(time.Duration(index))
	}
	if err = lifecycle.StartProgram(tx, run); err == nil && t.Restarts > 0 {
		err = lifecycle.ContinueAttempts(tx, run, uint64(t.Restarts))
	}
	if err == nil && t.Limit != nil {
		err = lifecycle.LimitProgram(tx, run.ID, *t.Limit)
	}
	if err != nil {
		return err
	}
	t.Run = run.ID
	r.Active++
	r.Waiting++
	r.updateParked(t)
	return activeTasks.Put(tx, key(r.ID, t.ID), t)
}

func (r *record) runSpec(task uint64, now time.Time) *model.Spec {
	run := &model.Spec{
		Name: r.Spec.Name, Herd: r.Spec.Herd, Owner: site.PrincipalOf(r.User), Submitted: now, Eligible: r.Eligible,
		Program: &model.Program{Job: r.ID, Task: task, NoRestart: r.Spec.NoRequeue}, Terms: r.schedulerTerms(), Division: r.Division,
	}
	required := r.requiredNodes()
	r.eachShare(func(position int, s *share) {
		slice := model.SliceSpec{Name: scheduler.JobSliceName(position), Needs: s.Needs, Labels: r.Labels, TimeSec: r.Spec.TimeLimitSeconds}
		if position < len(required) {
			slice.Labels = append(slices.Clip(r.Labels), model.LabelNode+"="+required[position])
		}
		run.Slices = append(run.Slices, slice)
	})
	return run
}

// schedulerTerms returns the attributes of the job that the scheduling policy needs.
func (r *record) schedulerTerms() *scheduler.Terms {
	s := r.Spec
	return &scheduler.Terms{
		User: r.User, Partition: s.Partition, QOS: s.Qos, Reservation: s.Reservation, CPUs: int64(r.CPUs), Limit: s.TimeLimitSeconds, Nice: int64(s.Nice),
		Switches: int(s.Switches), SwitchWait: s.SwitchWaitSeconds, PartitionQOS: r.PartitionQOS,
	}
}

// drop cancels each index that has no task yet, if selected returns true for it.
func (r *record) drop(now time.Time, reason string, selected func(int) bool) {
	var cancelled job.Indexes
	if cancelled, r.Remaining = r.Remaining.Split(selected); len(cancelled) > 0 {
		_, r.Ready = r.Ready.Split(cancelled.Has)
		r.Failed = true
	}
	for _, index := range slices.Sorted(maps.Keys(r.ReturnedTasks)) {
		if t := r.ReturnedTasks[index]; cancelled.Has(index) {
			cancelled.Remove(index)
			t.State, t.Message, t.Ended = job.Cancelled, reason, now
			r.ReturnedTasks[index] = t
		}
	}
	if len(cancelled) > 0 {
		r.Dropped = append(r.Dropped, dropped{cancelled, now, reason})
	}
}

// runChanged updates a task to match its run, in the same log entry that changes the run.
func runChanged(tx *barn.Tx, p *lifecycle.ProgramStatus) error {
	before, ok, err := activeTasks.Get(tx, key(p.Job, p.Task))
	if err != nil || !ok {
		return err
	}
	t := before.withRunStatus(p)
	if t == before {
		return nil
	}
	r, err := find(tx, p.Job)
	if err != nil {
		return err
	}
	return r.taskChanged(tx, p, before, t)
}

// taskChanged stores t, which is the task before with the run's status p, and advances the job.
func (r *record) taskChanged(tx *barn.Tx, p *lifecycle.ProgramStatus, before, t task) error {
	taskKey := key(p.Job, p.Task)
	if t.State == job.Running && (before.State != job.Running || t.Restarts != before.Restarts) {
		if err := t.recordPlacement(tx, r.forIndex(t.Index), p.Attempt.Nodes); err != nil {
			return err
		}
	}
	r.updateParked(t)
	if before.State == job.Pending {
		r.Waiting--
	}
	if t.State == job.Pending {
		r.Waiting++
	}
	if a := p.Requeued; a != nil {
		if err := recordAttempt(tx, r.taskRow(before), timestamppb.New(cmp.Or(a.LateEnd, p.Now)), requeuedState(tx, a.Exit), p.Run.Regions[0].LastReason, a.Usage.API()); err != nil {
			return err
		}
	}
	if err := r.mailTask(tx, p.Now, before, t); err != nil {
		return err
	}
	if t.hasNodes() != before.hasNodes() {
		r.Ran = true
		if !r.isArray() || !tx.Has(feature.ArrayElements) {
			movableJobs.Delete(tx, key(r.ID))
		}
	}
	table := activeTasks
	if !t.Ended.IsZero() {
		activeTasks.Delete(tx, taskKey)
		table, r.Active, r.Failed = endedTasks, r.Active-1, r.Failed || t.State != job.Completed
	}
	if p.Run.Held && !r.Held.Has(t.Index) {
		r.HoldReason = cmp.Or(r.HoldReason, reasonLaunch)
	}
	// Report the element's change before calling advance. Arrays with an aftercorr dependency on this array must see
	// the end of its last element before they see the end of the array.
	err := table.Put(tx, taskKey, t)
	// A requeued element can exceed the throttle too, if the throttle was lowered while the element ran.
	if err == nil && (before.State == job.Pending && t.State == job.Running || p.Requeued != nil) {
		err = r.enforceThrottle(tx)
	}
	if err == nil && r.isArray() && t.State != before.State {
		err = elementChanged(tx, p.Now, r, t)
	}
	return errors.Join(err, advance(tx, p.Now, r))
}

// recordPlacement stores the settings that all nodes of a newly placed task must agree on.
func (t *task) recordPlacement(tx *barn.Tx, r *record, nodes []string) error {
	if err := t.recordDivision(tx, r); err != nil {
		return err
	}
	if err := t.recordGPUTypes(tx, r, nodes); err != nil {
		return err
	}
	// A batch script on a single node needs no routable address, and starts faster without one.
	t.Routable = tx.Has(feature.RoutableJobs) && (len(nodes) > 1 || r.Spec.Allocation)
	for i := 0; t.Routable && i < len(nodes); i++ {
		n, _, err := barn.Get[model.NodeState](tx, model.NodePrefix+nodes[i])
		if err != nil {
			return err
		}
		t.Routable = n.Has(feature.NodeRoutableJobs)
	}
	if r.System == "" {
		return nil
	}
	s, _, err := site.Systems.Get(tx, r.System)
	t.System = s.GetCurrent().GetDigest()
	return err
}

func (t task) hasNodes() bool { return t.State == job.Running || t.State == job.Completing }

// withRunStatus returns the task updated to match the status of its run. All timestamps come from the leader's
// clock.
func (t task) withRunStatus(p *lifecycle.ProgramStatus) task {
	t.Nodes, t.Restarts = strings.Join(p.Attempt.Nodes, ","), int32(model.AttemptOf(p.Attempt.Epoch)-1)
	if t.Nodes == "" {
		t.Divided = nil
	}
	switch {
	case p.Stopping():
		t.State = job.Completing
	case p.Run.Final():
		t.State, t.Message, t.Ended = endState(p), p.Run.Reason, cmp.Or(p.Attempt.LateEnd, p.Now)
		if e := p.Attempt.Exit; e != nil {
			t.Code, t.Signal, t.Usage = max(e.Code, 0), e.Signal, p.Attempt.Usage
		}
	case t.Nodes == "":
		t.State, t.Started, t.Message = job.Pending, time.Time{}, p.Run.Regions[0].LastReason
		t.Suspension, t.EarlierSuspensions = model.Suspension{}, nil
	case t.State != job.Running:
		t.State, t.Started, t.Message = job.Running, p.Now, ""
	}
	return t
}

func endState(p *lifecycle.ProgramStatus) string {
	switch {
	case p.Run.Phase == model.RunSucceeded:
		return job.Completed
	case p.Run.Phase == model.RunCancelled:
		return job.Cancelled
	case p.Run.Regions[0].Preempted:
		return job.Preempted
	case p.Attempt.Exit == nil:
		return job.Failed
	}
	return failedState(p.Attempt.Exit)
}

// requeuedState returns the state of an attempt that is followed by another one.
func requeuedState(tx *barn.Tx, e *model.Exit) string {
	if tx.Has(feature.AttemptDetails) && e != nil && (e.Reason == model.ExitLost || e.Reason == model.ExitFenced) {
		return job.NodeFail
	}
	return job.Requeued
}

func failedState(e *model.Exit) string {
	switch e.Reason {
	case model.ExitTimeLimit:
		return job.Timeout
	case "oom":
		return job.OutOfMemory
	case model.ExitLost, model.ExitFenced, model.ExitKilled:
		return job.NodeFail
	}
	return job.Failed
}
