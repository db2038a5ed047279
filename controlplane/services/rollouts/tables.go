package rollouts

import (
	"fmt"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rollout"
)

// Each node's step has its own key, so that the progress of one node does not rewrite thousands.
const (
	records barn.Table[record]        = "/rollouts/"     // by ID
	steps   barn.Table[*rollout.Step] = "/rolloutsteps/" // by ID and node
)

// keptRollouts is how many finished rollouts of each kind are kept.
const keptRollouts = 5

type record struct {
	*v1.Rollout `json:"rollout"` // stored without its nodes
	Principal   string           `json:"principal"` // who started it
	Revision    uint64           `json:"revision"`  // increases with each change
	Active      bool             `json:"active"`    // it is unfinished, or still holds nodes
}

func isActive(r record) bool { return r.Active }

func (r record) key() string { return fmt.Sprintf("%010d", r.Id) }

// loadAll returns the rollouts that match, with their nodes, oldest first.
func loadAll(v barn.Reader, match func(record) bool) ([]record, error) {
	all, err := records.List(v, "")
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(r record) bool { return !match(r) })
	for _, r := range all {
		if r.Nodes, err = steps.List(v, r.key()+"/"); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// load returns a rollout with its nodes. The ID 0 means the latest.
func load(v barn.Reader, id uint32) (record, error) {
	all, err := records.List(v, "")
	if err != nil {
		return record{}, err
	}
	for _, r := range slices.Backward(all) {
		if id == 0 || r.Id == id {
			r.Nodes, err = steps.List(v, r.key()+"/")
			return r, err
		}
	}
	return record{}, errs.E(errs.NotFound, "read rollout", "there is no such rollout").WithField("id").WithHint("list the rollouts with `runink rollout list`")
}

// create stores a new rollout, and deletes old ones.
func create(tx *barn.Tx, m barn.Meta, r *v1.Rollout) (record, error) {
	all, err := records.List(tx, "")
	if err != nil {
		return record{}, err
	}
	finished := 0
	for _, old := range slices.Backward(all) {
		r.Id = max(r.Id, old.Id)
		if old.Active || old.Kind != r.Kind {
			continue
		}
		if finished++; finished > keptRollouts {
			records.Delete(tx, old.key())
			steps.DeleteAll(tx, old.key()+"/")
		}
	}
	r.Id++
	r.State = rollout.Running
	r.Started = m.Time.Unix()
	created := record{Rollout: r, Principal: m.Principal}
	return created, created.save(tx, r.Nodes)
}

// save stores the rollout and its changed steps, and holds or releases their nodes and the archive.
func (r record) save(tx *barn.Tx, changed []*rollout.Step) error {
	for _, s := range changed {
		if err := steps.Put(tx, r.key()+"/"+s.Name, s); err != nil {
			return err
		}
		if err := r.updateHold(tx, s); err != nil {
			return err
		}
	}
	r.Revision++
	r.Active = !rollout.IsFinished(r.Rollout) || slices.ContainsFunc(r.Nodes, rollout.IsHeld)
	r.keepArchive(tx, r.Active)
	nodes := r.Nodes
	r.Nodes = nil
	err := records.Put(tx, r.key(), r)
	r.Nodes = nodes
	return err
}

func (r record) keepArchive(tx *barn.Tx, keep bool) {
	switch digest, user := r.Target.GetRelease(), "rollout-"+r.key(); {
	case digest == "":
	case keep:
		artifacts.Ref(tx, digest, user)
	default:
		artifacts.Unref(tx, digest, user)
	}
}

// updateHold fails with Conflict if the leader's decision to drain or restart the node has been overtaken.
func (r record) updateHold(tx *barn.Tx, s *rollout.Step) error {
	ns, hasAgent, err := barn.Get[model.NodeState](tx, model.NodePrefix+s.Name)
	if err != nil || !hasAgent {
		return err
	}
	var hold model.RolloutHold
	if rollout.IsHeld(s) {
		hold = model.RolloutHold{ID: r.Id, Reason: fmt.Sprintf("rollout %d: %s", r.Id, r.Reason)}
	}
	if s.Phase == rollout.Draining {
		hold.Backfill = r.Limits.BackfillSeconds
	}
	heldElsewhere := ns.Rollout.ID != 0 && ns.Rollout.ID != r.Id
	if heldElsewhere && hold.ID != 0 || s.Phase == rollout.Restarting && model.HasPlacedSlices(tx, s.Name) {
		return errs.E(errs.Conflict, "advance rollout", "node %s is in use", s.Name)
	}
	before := ns
	if !heldElsewhere {
		ns.Rollout = hold
	}
	if rollout.IsAwaited(s) && ns.Sleep.Phase == "" { // a sleeping node is woken for a job, so it runs that job first
		ns.AwaitedBy = r.Id
	} else if ns.AwaitedBy == r.Id {
		ns.AwaitedBy = 0
	}
	if ns.Rollout == before.Rollout && ns.AwaitedBy == before.AwaitedBy {
		return nil
	}
	return barn.Put(tx, model.NodePrefix+s.Name, ns)
}
