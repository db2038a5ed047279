package jobs

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// update holds the parameters of a change whose action is "update".
type update struct {
	Spec *v1.JobSpec `json:"spec"`
	// Sized is set if the job's resource request has changed. It holds the new CPUs, memory, shares and labels.
	Sized *record `json:"sized,omitempty"`
	// Limit is a new time limit that does not require resizing. It is used if the job has started, if the limit is
	// for individual elements, or if an operator set it.
	Limit         *int64 `json:"limit,omitempty"`
	NewConditions bool   `json:"waits,omitempty"` // Spec has new dependencies or a new begin time
	// Variants holds new resource requests for individual elements.
	Variants             []variant `json:"variants,omitempty"`
	NewElementConditions bool      `json:"gates,omitempty"` // Variants have new dependencies or a new begin time
	// ResetLimits is set if Sized has a new time limit, which replaces the limits of individual elements.
	ResetLimits bool `json:"reset_limits,omitempty"`
}

// prepareUpdate validates u and returns the update for the job or elements that c applies to.
func (s *server) prepareUpdate(v barn.View, who caller, r *record, c change, u *v1.JobUpdate) (*update, error) {
	switch {
	case u == nil:
		return nil, errs.E(errs.Invalid, "", "the update is empty").WithField("update").WithHint("set the fields to change")
	case r.finished():
		return nil, errJobEnded(c.ID)
	case !c.coversWholeJob(r):
		return s.prepareElements(v, who, r, c, u)
	}
	out, err := s.updateSpec(v, who, r, u, r.hasStarted())
	for i := 0; err == nil && i < len(r.Variants); i++ {
		var variants []variant
		variants, err = s.prepareVariants(v, who, r, r.Variants[i].Indexes, u, r.hasStarted())
		out.Variants = append(out.Variants, variants...)
	}
	return out, err
}

// updateSpec applies u to a copy of a job's spec, and validates the result like a new submission.
func (s *server) updateSpec(v barn.View, who caller, r *record, u *v1.JobUpdate, started bool) (out *update, err error) {
	spec := proto.CloneOf(r.Spec)
	out = &update{Spec: spec}
	setIfPresent(&spec.Name, u.Name)
	setIfPresent(&spec.Comment, u.Comment)
	setIfPresent(&spec.Throttle, u.Throttle)
	if d := u.Dependencies; d != nil {
		spec.Dependencies, spec.AnyDependency, spec.Singleton, out.NewConditions = d.List, d.Any, d.Singleton, true
		if err := checkDependencies(v, who, spec); err != nil {
			return nil, errs.Wrap(dependencyProblem, err)
		}
		if slices.ContainsFunc(d.List, func(dep *v1.JobDependency) bool { return dep.Job == r.ID }) {
			return nil, errs.E(errs.Invalid, dependencyProblem, "job %d cannot depend on itself", r.ID)
		}
	}
	out.NewConditions = setIfPresent(&spec.Begin, u.Begin) || out.NewConditions
	resized, err := r.setResources(spec, u)
	if err != nil {
		return nil, err
	}
	herd, err := r.herdAfter(v, u)
	if err != nil {
		return nil, err
	}
	if herd != spec.Herd {
		// A run cannot move to another herd, so the job's runs must be withdrawn.
		spec.Herd, out.NewConditions, resized = herd, true, true
		if err := r.checkNewHerd(v, spec); err != nil {
			return nil, err
		}
	}
	if who.user == nil || started {
		out.Limit = u.TimeLimitSeconds
	} else {
		resized = setIfPresent(&spec.TimeLimitSeconds, u.TimeLimitSeconds) || resized
	}
	resized = setIfPresent(&spec.Partition, u.Partition) || resized
	resized = setIfPresent(&spec.Qos, u.Qos) || resized
	if resized = setIfPresent(&spec.Nice, u.Nice) || resized; !resized {
		return out, s.checkUpdate(v, who, *r, out)
	}
	if r.Choices != nil && u.Partition == nil {
		spec.Partition = strings.Join(r.Choices.Partitions, ",")
	}
	// In an update, and in a job that stays in its partition, 0 means no limit. Sizing would read it as the default.
	if u.TimeLimitSeconds != nil || spec.Partition == r.Spec.Partition {
		spec.TimeLimitSeconds = cmp.Or(spec.TimeLimitSeconds, plain.Unlimited)
	}
	if u.TimeLimitSeconds == nil && r.InheritedLimit != 0 && r.InheritedLimit == spec.TimeLimitSeconds {
		spec.TimeLimitSeconds = 0
	}
	out.ResetLimits = u.TimeLimitSeconds != nil && out.Limit == nil
	unsized := func(spec *v1.JobSpec) *record {
		return &record{User: r.User, UID: r.UID, SubmitHost: r.SubmitHost, queuedIn: r.Spec.Partition, Spec: spec}
	}
	if herd != r.Spec.Herd && u.Qos == nil && s.sizeJob(readSite(v), unsized(proto.CloneOf(spec))) != nil {
		spec.Qos = "" // The new account does not allow the job's QOS, so its default applies.
	}
	out.Sized = unsized(spec)
	if err := s.sizeJob(readSite(v), out.Sized); err != nil {
		return nil, err
	}
	return out, out.Sized.checkUserLimits(who.user.GetLimits())
}

// checkUpdate applies the submit filters to a user's update that does not resize the job.
func (s *server) checkUpdate(v barn.View, who caller, r record, u *update) error {
	if who.user == nil {
		return nil
	}
	rules, err := s.submitFilters(v)
	if len(rules) == 0 {
		return err
	}
	accepted, _ := rules.Narrow(r.row("", job.Pending), r.Division) // The filters may be newer than the job.
	r.Spec = proto.CloneOf(u.Spec)
	setIfPresent(&r.Spec.TimeLimitSeconds, u.Limit)
	updated := r.row("", job.Pending)
	if err := rules.Check(updated); err != nil {
		return err
	}
	if _, refusal := rules.Narrow(updated, accepted); refusal != "" {
		return errs.E(errs.Denied, "", "%s", refusal).WithHint("set NumNodes too")
	}
	return nil
}

// checkNewHerd validates the new herd in spec as if r were being submitted to that herd.
func (r *record) checkNewHerd(v barn.View, spec *v1.JobSpec) error {
	u, err := site.User(v, r.UID)
	if err != nil {
		return err
	}
	owner, err := callerForUser(v, u)
	switch {
	case err != nil:
		return err
	case !owner.canSeeJob(spec.Herd, r.ID) || slices.Contains(u.Directory.GetLapsed(), spec.Herd):
		return notAMember(v, r.User, spec.Herd, u.Herds)
	case r.Ran:
		return errs.E(errs.Conflict, "", "job %d has already run, so its account cannot be changed", r.ID).WithHint("cancel the job and submit it again")
	}
	return cmp.Or(checkDirectories(readSite(v), spec), checkDependencies(v, owner, spec))
}

// setResources applies the memory, CPU and node fields of u to spec. It reports whether u sets any of them.
func (r *record) setResources(spec *v1.JobSpec, u *v1.JobUpdate) (bool, error) {
	if u.MemoryRequest != nil {
		spec.Memory, spec.MemoryPerCpu, spec.MemoryPerGpu = u.GetMemory(), u.GetMemoryPerCpu(), 0
	}
	if u.Nodes != nil {
		spec.Nodes, spec.MaxNodes = *u.Nodes, 0
	}
	if u.NodeNames != nil {
		spec.NodeNames = u.NodeNames.List
	}
	if u.ExcludedNodes != nil {
		spec.ExcludedNodes = u.ExcludedNodes.List
	}
	spec.SwitchWaitSeconds = cmp.Or(u.SwitchWaitSeconds, spec.SwitchWaitSeconds)
	isSet := []bool{
		setIfPresent(&spec.Switches, u.Switches), u.SwitchWaitSeconds > 0,
		u.MemoryRequest != nil, u.Nodes != nil, u.NodeNames != nil, u.ExcludedNodes != nil, u.Cpus != nil,
		setIfPresent(&spec.Tasks, u.Tasks), setIfPresent(&spec.CpusPerTask, u.CpusPerTask), setIfPresent(&spec.MinCpus, u.MinCpus), setIfPresent(&spec.Reservation, u.Reservation),
	}
	if u.Cpus != nil {
		nodes := cmp.Or(u.GetNodes(), int32(nodesIn(r.Shares)))
		tasks := cmp.Or(spec.Tasks, nodes*max(1, spec.TasksPerNode))
		if spec.Overcommit {
			tasks = nodes
		}
		if *u.Cpus%tasks != 0 || u.CpusPerTask != nil && *u.CpusPerTask != *u.Cpus/tasks {
			return false, errs.E(errs.Invalid, "", "%d CPUs cannot be divided evenly among the job's %d tasks", *u.Cpus, tasks).WithHint("set NumTasks and CPUsPerTask instead")
		}
		spec.CpusPerTask, spec.MinCpus, spec.CpusPerGpu = *u.Cpus/tasks, u.GetMinCpus(), 0
	}
	return slices.Contains(isSet, true), nil
}

func (r *record) hasStarted() bool { return r.Active > r.Waiting || r.isArray() && r.Ran }

func setIfPresent[T any](field, value *T) bool {
	if value != nil {
		*field = *value
	}
	return value != nil
}

// update applies c.Update to the record and to the runs of the affected tasks.
func (c change) update(tx *barn.Tx, m barn.Meta, control lifecycle.Control, r *record, tasks []task) error {
	u, now := c.Update, m.Time
	switch {
	case r.finished():
		return errJobEnded(r.ID)
	case (u.Sized != nil || u.NewConditions) && r.hasStarted():
		hint := "cancel the job and submit it again"
		if r.isArray() && !u.NewConditions {
			hint = fmt.Sprintf("specify only the pending elements, which `squeue -j %d` lists", r.ID)
		}
		return errs.E(errs.Unimplemented, notPending, "job %d has started, so only its name, comment, throttle and time limit can change", r.ID).WithHint("%s", hint)
	}
	if u.ResetLimits {
		if err := r.resetLimits(tx, tasks); err != nil {
			return err
		}
	}
	if err := r.applyVariants(tx, now, u.Variants, tasks); err != nil {
		return err
	}
	before := *r
	r.Spec.Comment, r.Spec.Throttle = u.Spec.Comment, u.Spec.Throttle
	if u.NewConditions {
		if err := r.replaceConditions(tx, m, control, u.Spec, tasks); err != nil {
			return err
		}
		tasks = nil
	}
	if u.NewElementConditions {
		if err := r.gateElements(tx, m, control, u.Variants, tasks); err != nil {
			return err
		}
		tasks = nil
	}
	if u.Sized != nil {
		if err := r.resize(tx, now, u.Sized, tasks); err != nil {
			return err
		}
	}
	if u.Limit != nil {
		if err := c.setTimeLimit(tx, now, r, tasks); err != nil {
			return err
		}
	}
	if err := r.enforceThrottle(tx); err != nil {
		return err
	}
	if u.Spec.Name == before.Spec.Name {
		return nil
	}
	before.Spec = proto.CloneOf(before.Spec)
	r.Spec.Name = u.Spec.Name
	return cmp.Or(before.releaseName(tx, now), jobsByName.Put(tx, r.nameKey()+key(r.ID), r.ID))
}

// resize copies the spec and size of another record to a job that has not started.
func (r *record) resize(tx *barn.Tx, now time.Time, sized *record, tasks []task) error {
	if err := r.leaveShapeQueue(tx, now); err != nil {
		return err
	}
	r.copySizeFrom(sized)
	return cmp.Or(r.amendRuns(tx, now, tasks), r.updateMovable(tx))
}

// resetLimits removes the time limits of individual elements, also from tasks. The caller must amend their runs.
func (r *record) resetLimits(tx *barn.Tx, tasks []task) error {
	for index, t := range r.ReturnedTasks {
		t.Limit = nil
		r.ReturnedTasks[index] = t
	}
	for i := range tasks {
		tasks[i].Limit = nil
		if err := activeTasks.Put(tx, key(r.ID, tasks[i].ID), tasks[i]); err != nil {
			return err
		}
	}
	return nil
}

// setTimeLimit sets the time limit of a job, or of some of its elements.
func (c change) setTimeLimit(tx *barn.Tx, now time.Time, r *record, tasks []task) error {
	seconds, wholeJob := *c.Update.Limit, c.coversWholeJob(r)
	if !wholeJob && !tx.Has(feature.ArrayElements) && len(tasks) < max(1, c.Indexes.Count()) {
		return errs.E(errs.Conflict, "", "not all of these elements are running or about to start").WithHint("specify the whole array, %d", r.ID)
	}
	isForbiddenRaise := func(current int64) bool { return !c.Operator && current > 0 && (seconds == 0 || seconds > current) }
	if wholeJob && isForbiddenRaise(r.Spec.TimeLimitSeconds) || slices.ContainsFunc(tasks, func(t task) bool {
		return isForbiddenRaise(*cmp.Or(t.Limit, &r.forIndex(t.Index).Spec.TimeLimitSeconds))
	}) {
		return errs.E(errs.Denied, accessDenied, "only an operator can raise the time limit of job %d", c.ID).WithHint("ask an operator")
	}
	tx.Audit(map[string]string{"time limit": (time.Duration(seconds) * time.Second).String()})
	for _, t := range tasks {
		t.Limit = nil
		if !wholeJob {
			t.Limit = &seconds
		}
		if err := cmp.Or(lifecycle.LimitProgram(tx, t.Run, seconds), activeTasks.Put(tx, key(r.ID, t.ID), t)); err != nil {
			return err
		}
	}
	for index, t := range r.ReturnedTasks {
		if c.coversRemaining(r, index) && (wholeJob || len(c.Update.Variants) > 0) {
			t.Limit = nil
			r.ReturnedTasks[index] = t
		}
	}
	if !wholeJob {
		return nil
	}
	r.Spec.TimeLimitSeconds = seconds
	if r.Choices != nil {
		r.Choices.TimeLimit = seconds
	}
	return r.leaveShapeQueue(tx, now)
}

// replaceConditions replaces the dependencies and the begin time of a job that has not started. It withdraws the
// job's runs.
func (r *record) replaceConditions(tx *barn.Tx, m barn.Meta, control lifecycle.Control, spec *v1.JobSpec, tasks []task) error {
	for _, t := range tasks {
		if err := r.withdraw(tx, m, control, t); err != nil {
			return err
		}
		r.Remaining.Add(t.Index)
		if t.Restarts > 0 || t.Limit != nil && tx.Has(feature.ArrayElements) {
			r.putBack(t)
		} else {
			arrayOf.Delete(tx, key(t.ID))
		}
	}
	if err := r.leaveShapeQueue(tx, m.Time); err != nil {
		return err
	}
	r.stopWaiting(tx)
	followers.Delete(tx, key(r.FollowedArray, r.ID))
	r.FollowedArray, r.Ready, r.FollowedFailed, r.Eligible = 0, nil, false, time.Time{}
	r.Started = false
	r.Spec.Dependencies, r.Spec.AnyDependency, r.Spec.Singleton, r.Spec.Begin = spec.Dependencies, spec.AnyDependency, spec.Singleton, spec.Begin
	if err := r.startWaiting(tx, m.Time); err != nil {
		return err
	}
	different := slicesx.Without(r.Variants, func(x variant) bool { return proto.Equal(conditionsOf(x.Sized.Spec), conditionsOf(r.Spec)) })
	return r.gateElements(tx, m, control, different, nil)
}
