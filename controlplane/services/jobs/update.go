package jobs

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
)

// update is the part of a change with the action "update".
type update struct {
	Spec *v1.JobSpec `json:"spec"`
	// Sized is set if the job asks for something else than before. It has the new CPUs, memory, shares and labels.
	Sized *record `json:"sized,omitempty"`
}

// prepareUpdate applies an update to a copy of a job's spec, and checks the result like a new submission.
func (s *server) prepareUpdate(v barn.View, r *record, u *v1.JobUpdate) (*update, error) {
	if u == nil {
		return nil, errs.E(errs.Invalid, "", "the update is empty").WithField("update").WithHint("set what should change")
	}
	spec := proto.CloneOf(r.Spec)
	set(&spec.Name, u.Name)
	set(&spec.Comment, u.Comment)
	set(&spec.Throttle, u.Throttle)
	resized := set(&spec.TimeLimitSeconds, u.TimeLimitSeconds)
	resized = set(&spec.Partition, u.Partition) || resized
	resized = set(&spec.Qos, u.Qos) || resized
	if resized = set(&spec.Nice, u.Nice) || resized; !resized {
		return &update{Spec: spec}, nil
	}
	sized := &record{User: r.User, UID: r.UID, Spec: spec}
	return &update{spec, sized}, s.size(readSite(v), sized)
}

func set[T any](field, value *T) bool {
	if value != nil {
		*field = *value
	}
	return value != nil
}

// apply changes the record, and the runs that wait for it.
func (u *update) apply(tx *barn.Tx, now time.Time, r *record, tasks []task) error {
	switch {
	case r.over():
		return errs.E(errs.Conflict, "", "job %d has ended", r.ID).WithHint("`sacct -j %d` shows how", r.ID)
	case u.Sized != nil && (r.Active > r.Waiting || r.isArray() && r.Ran):
		return errs.E(errs.Unimplemented, "", "job %d has started, so its time limit, partition, QOS and nice value cannot change", r.ID).
			WithHint("cancel it and submit it again")
	}
	before := *r
	r.Spec.Comment, r.Spec.Throttle = u.Spec.Comment, u.Spec.Throttle
	if u.Sized != nil {
		if err := r.leaveLine(tx, now); err != nil {
			return err
		}
		r.Spec, r.CPUs, r.Memory, r.Shares, r.Labels = u.Spec, u.Sized.CPUs, u.Sized.Memory, u.Sized.Shares, u.Sized.Labels
		for _, t := range tasks {
			if err := lifecycle.AmendProgram(tx, t.Run, r.runSpec(t.ID, now)); err != nil {
				return err
			}
		}
	}
	if u.Spec.Name == before.Spec.Name {
		return nil
	}
	before.Spec = proto.CloneOf(before.Spec)
	r.Spec.Name = u.Spec.Name
	return cmp.Or(before.passName(tx, now), namesakes.Put(tx, r.nameKey()+key(r.ID), r.ID))
}
