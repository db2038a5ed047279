package schedules

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Command kinds. All are at version 1.
const (
	CmdPut     = "schedules.put"
	CmdPause   = "schedules.pause"
	CmdResume  = "schedules.resume"
	CmdDelete  = "schedules.delete"
	CmdStop    = "schedules.stop"
	CmdAdvance = "schedules.advance"

	CmdBackfill         = "schedules.backfill"
	CmdStopBackfill     = "schedules.stop_backfill"
	CmdUpdatePartitions = "schedules.update_partitions"

	CmdApply = "schedules.apply"
)

// Principal is the principal of the commands that the leader proposes itself.
const Principal = "system:schedules"

// Hooks lets the command handlers read tables that other packages own.
type Hooks struct {
	HerdExists func(tx *barn.Tx, herd string) bool
}

// Register adds the package's commands to a registry.
func Register(reg *barn.Registry, h Hooks) {
	reg.Handle(CmdPut, 1, barn.JSONHandler(h.put))
	reg.Handle(CmdPause, 1, barn.JSONHandler(editHandler(pause)))
	reg.Handle(CmdResume, 1, barn.JSONHandler(editHandler(resume)))
	reg.Handle(CmdDelete, 1, barn.JSONHandler(remove))
	reg.Handle(CmdStop, 1, barn.JSONHandler(editHandler(stop)))
	reg.Handle(CmdAdvance, 1, barn.JSONHandler(editHandler(func(s *Schedule, _ barn.Meta, c change) { s.Progress = c.Progress })), barn.Unaudited())
	reg.Handle(CmdBackfill, 1, barn.JSONHandler(updatePartitions))
	reg.Handle(CmdStopBackfill, 1, barn.JSONHandler(stopBackfill))
	reg.Handle(CmdUpdatePartitions, 1, barn.JSONHandler(updatePartitions), barn.Unaudited())
	reg.Handle(CmdApply, 1, barn.JSONHandler(h.apply))
}

// putPayload is the payload of CmdPut.
type putPayload struct {
	Definition Definition `json:"definition"`
	Owner      Owner      `json:"owner"`
}

// change is the payload of the commands that modify or delete an existing schedule.
type change struct {
	Herd     string   `json:"herd"`
	Name     string   `json:"name"`
	Why      string   `json:"why,omitempty"`
	Progress Progress `json:"progress,omitzero"`
}

const opPut = "add schedule"

// put adds a schedule, or replaces the schedule with the same name.
func (h Hooks) put(tx *barn.Tx, m barn.Meta, p putPayload) (Schedule, error) {
	s := Schedule{Definition: p.Definition, Owner: p.Owner, Added: m.Time, Changed: m.Time}
	tx.Audit(map[string]string{"schedule": s.Name, "herd": s.Herd, "bundle": s.Bundle, "times": s.Times, "zone": s.Zone})
	if err := h.checkHerd(tx, opPut, s.Herd); err != nil {
		return s, err
	}
	if err := replaceSchedule(tx, m, &s); err != nil {
		return s, err
	}
	return s, checkTriggers(tx, opPut, s.Herd, &s)
}

func (h Hooks) checkHerd(tx *barn.Tx, op, herd string) error {
	if !h.HerdExists(tx, herd) {
		return errs.E(errs.NotFound, op, "herd %q not found", herd).WithField("herd").WithHint("list the herds with `runink herd list`")
	}
	return nil
}

// replaceSchedule stores a schedule, which continues the progress of any with the same name. Due times before it was added are
// ignored. However, if a due run is already deferred until the previous run finishes, it stays deferred.
func replaceSchedule(tx *barn.Tx, m barn.Meta, s *Schedule) error {
	for _, d := range s.blobs() {
		b, ok, err := artifacts.Lookup(tx, d)
		if err != nil {
			return err
		}
		if !ok || !b.OwnedBy(s.Herd) {
			return errs.E(errs.NotFound, opPut, "%s is not stored for herd %s", d, s.Herd).WithHint("upload it first")
		}
	}
	done := s.Added
	if _, ok := tx.Get(key(s.Herd, s.Name)); ok {
		old, err := Read(tx, opPut, s.Herd, s.Name)
		if err != nil {
			return err
		}
		if old.Project != "" && old.Project != s.Project {
			return errs.E(errs.Conflict, opPut, "schedule %s belongs to project %s", s.Name, old.Project).WithHint("change it with `runink apply`")
		}
		updateRefs(tx, &old, artifacts.Unref)
		if s.Progress = old.Progress; old.Partitioned != nil && old.state() == active && old.Times == s.Times && old.Zone == s.Zone {
			done = old.Done // Only a schedule without partitions has submitted its due run just before.
		}
		if err := s.adoptPartitions(tx, &old.Definition); err != nil {
			return err
		}
		if err := s.recordNewInputs(tx, m, old.Inputs); err != nil {
			return err
		}
	}
	updateRefs(tx, s, artifacts.Ref)
	s.Done, s.SkipReason = done, ""
	return store(tx, s)
}

// updateRefs calls ref, which adds or removes a reference, for the schedule's bundle and inputs. The references
// protect those blobs from garbage collection.
func updateRefs(tx *barn.Tx, s *Schedule, ref func(tx *barn.Tx, digest, owner string)) {
	for _, d := range s.blobs() {
		ref(tx, d, "schedule "+s.Herd+"/"+s.Name)
	}
}

// ReplaceInput puts a registered blob in the place of a schedule's input, without making any partition stale. It is for command
// handlers.
//
// Errors: NotFound; Conflict if the source no longer reads the old blob.
func ReplaceInput(tx *barn.Tx, herd, name, old string, with Input) error {
	const op = "replace input of schedule"
	s, err := Read(tx, op, herd, name)
	if err != nil {
		return err
	}
	if _, isStored, err := artifacts.Lookup(tx, with.Digest); err != nil || !isStored {
		return cmp.Or(err, error(errs.E(errs.NotFound, op, "%s is not stored", with.Digest)))
	}
	i := slices.IndexFunc(s.Inputs, func(in Input) bool { return in.Block == with.Block && in.Digest == old })
	if i < 0 {
		return errs.E(errs.Conflict, op, "schedule %s has changed", name)
	}
	updateRefs(tx, &s, artifacts.Unref)
	s.Inputs[i].Digest, s.Inputs[i].Size = with.Digest, with.Size
	updateRefs(tx, &s, artifacts.Ref)
	return store(tx, &s)
}

func pause(s *Schedule, m barn.Meta, _ change) { s.Paused, s.Changed = true, m.Time }

func stop(s *Schedule, m barn.Meta, c change) {
	s.Stopped, s.Progress, s.Changed = c.Why, c.Progress, m.Time
}

// resume reactivates a schedule. Due times that passed while it was inactive do not count as missed.
func resume(s *Schedule, m barn.Meta, _ change) {
	if s.state() != active {
		s.Done, s.Deferred = m.Time, time.Time{}
	}
	s.Paused, s.Stopped, s.Changed = false, "", m.Time
}

func editHandler(fn func(*Schedule, barn.Meta, change)) func(*barn.Tx, barn.Meta, change) (Schedule, error) {
	return func(tx *barn.Tx, m barn.Meta, c change) (Schedule, error) {
		tx.Audit(map[string]string{"schedule": c.Name, "herd": c.Herd})
		if c.Why != "" {
			tx.Audit(map[string]string{"why": c.Why})
		}
		s, err := Read(tx, "change schedule", c.Herd, c.Name)
		if err != nil {
			return s, err
		}
		fn(&s, m, c)
		return s, store(tx, &s)
	}
}

func remove(tx *barn.Tx, _ barn.Meta, c change) (Schedule, error) {
	tx.Audit(map[string]string{"schedule": c.Name, "herd": c.Herd})
	return deleteSchedule(tx, c.Herd, c.Name)
}

func deleteSchedule(tx *barn.Tx, herd, name string) (Schedule, error) {
	s, err := Read(tx, "remove schedule", herd, name)
	if err != nil {
		return s, err
	}
	updateRefs(tx, &s, artifacts.Unref)
	tx.Delete(key(s.Herd, s.Name))
	return s, s.deletePartitions(tx, func(string) bool { return true })
}

func store(tx *barn.Tx, s *Schedule) error { return barn.Put(tx, key(s.Herd, s.Name), s) }
