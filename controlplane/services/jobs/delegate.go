package jobs

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// Delegate lets another service submit a job on behalf of a user, outside any request from that user. The job passes
// the same admission checks as the user's own jobs, and belongs to that user.
type Delegate struct{ s *server }

// NewDelegate returns a Delegate for this replica.
func NewDelegate(h *service.Host, r *runs.Manager) *Delegate {
	return &Delegate{newServer(h, r)}
}

// Owner identifies the user who owns a delegated job, and the login that delegated it.
type Owner struct {
	Login string `json:"login"`
	User  string `json:"user"`
	UID   uint32 `json:"uid"`
}

// Accept checks whether the caller could submit this job now. The caller must not be a node, and the job must not be
// an array. Accept returns the user who would own the job and the resources that the job would reserve.
func (d *Delegate) Accept(ctx context.Context, spec *v1.JobSpec, script *v1.JobScript) (o Owner, needs scheduler.Resources, err error) {
	switch {
	case spec.Array != "" || len(spec.Dependencies) > 0 || spec.Singleton || spec.Begin != 0:
		return o, needs, errs.E(errs.Invalid, "", "the job cannot be an array or have a begin time or dependencies").WithField("spec")
	case script == nil || script.Kind == job.KindAllocation || script.AwaitAttach:
		return o, needs, errs.E(errs.Invalid, "", "the job needs a script or a program that starts without an attached client").WithField("script")
	}
	login := service.CallerOf(ctx).String()
	v, who, err := d.s.viewAndUser(ctx, 0)
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Kind == errs.NotFound {
		return o, needs, e.WithHint("the program runs as your user, so ask an operator to link your login: runink user set USER --logins %s", login)
	} else if err != nil {
		return o, needs, err
	}
	payload, _, err := d.s.prepare(readSite(v), who, login, &v1.SubmitJobRequest{Spec: proto.CloneOf(spec), Script: proto.CloneOf(script)})
	if err != nil {
		return o, needs, err
	}
	p, err := decodeSubmission(payload)
	if err != nil {
		return o, needs, err
	}
	return Owner{login, who.user.Name, who.user.Uid}, p.Record.needs(), nil
}

// Prepare checks a previously accepted job against the current admission rules, and returns the payload for
// SubmitPrepared. The owner's login must still be linked to the same user.
func (d *Delegate) Prepare(v barn.View, o Owner, spec *v1.JobSpec, script *v1.JobScript) ([]byte, error) {
	u, err := site.User(v, o.UID)
	if err != nil && !errors.Is(err, errs.Denied) {
		return nil, err
	}
	if u.GetName() != o.User || !slices.Contains(u.GetLogins(), o.Login) {
		return nil, errs.E(errs.Denied, "", "%s is no longer a login of user %s with uid %d", o.Login, o.User, o.UID)
	}
	payload, _, err := d.s.prepare(readSite(v), caller{user: u, principal: site.PrincipalOf(u.Name)}, o.Login, &v1.SubmitJobRequest{Spec: proto.CloneOf(spec), Script: proto.CloneOf(script)})
	return payload, err
}

// SubmitPrepared queues a job from within another service's Barn command, and returns the job ID.
func SubmitPrepared(tx *barn.Tx, m barn.Meta, prepared []byte) (uint64, error) {
	id, err := new(sealCheck).submit(tx, m, prepared)
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(id), 10, 64)
}

// Cancel cancels a job from within another service's Barn command. It does nothing if the job has already ended.
func Cancel(tx *barn.Tx, m barn.Meta, control lifecycle.Control, id uint64) error {
	if !Live(tx, id) {
		return nil
	}
	return change{Action: "cancel", ID: id}.apply(tx, m, control)
}

// Live reports whether a job is pending or may still have a running process.
func Live(r barn.Reader, id uint64) bool {
	_, ok := r.Get(string(liveJobs) + key(id))
	return ok
}

// Running returns the row of a non-array job if the job is running, and nil otherwise.
func Running(r barn.Reader, id uint64) (*v1.Job, error) {
	t, ok, err := activeTasks.Get(r, key(id, id))
	if err != nil || !ok || t.State != job.Running {
		return nil, err
	}
	rec, err := find(r, id)
	if err != nil {
		return nil, err
	}
	return rec.taskRow(t), nil
}

// Status is the state of a non-array job, as reported to the service that submitted it.
type Status struct {
	*v1.Job
	PendingReason string // human-readable reason why the job is pending
	// LaunchFailed is set if the job is held because its node could not launch it. Restored is set if the job is
	// held because it was restored from a backup. In both cases, the job starts only after it is explicitly
	// released.
	LaunchFailed, Restored bool
}

// Status returns the status of a non-array job. It must be called on the leader. Status.Job is nil if the accounting
// has no such job.
func (d *Delegate) Status(v barn.View, id uint64) (s Status, err error) {
	l := newListing(v, caller{}, &v1.ListJobsRequest{Ids: []uint64{id}})
	l.emit = func(row *v1.Job) error {
		s.Job = row
		return nil
	}
	if err := l.run(); err != nil || s.GetState() != job.Pending {
		return s, err
	}
	r, err := find(v, id)
	if err != nil {
		return s, err
	}
	s.LaunchFailed, s.Restored = r.HoldReason == reasonLaunch, r.HoldReason == reasonRestored
	if r.HoldReason != "" {
		s.PendingReason, _, err = r.whyBlocked(v, s.Job)
	} else if s.Run != "" {
		s.PendingReason, _ = d.s.runs.Placement().Summary(s.Run)
	}
	return s, err
}
