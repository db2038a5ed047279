package rollouts

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/rollout"
)

const (
	cmdStart   = "rollouts.start"
	cmdChange  = "rollouts.change"
	cmdAdvance = "rollouts.advance"
)

func register(reg *barn.Registry) {
	reg.Handle(cmdStart, 1, barn.JSONHandler(start))
	reg.Handle(cmdChange, 1, barn.JSONHandler(change))
	reg.Handle(cmdAdvance, 1, barn.JSONAction(advance), barn.Unaudited())
	reg.DisableEvents(string(steps))
}

// nodeSet holds node names.
type nodeSet map[string]bool

func setOf(names []string) nodeSet {
	set := nodeSet{}
	for _, name := range names {
		set[name] = true
	}
	return set
}

func (set nodeSet) has(s *rollout.Step) bool { return set[s.Name] }

func anyStep(*rollout.Step) bool { return true }

func auditedNames(names []string) string { return fmt.Sprintf("%.500s", strings.Join(names, ",")) }

// start returns the ID of the rollout.
func start(tx *barn.Tx, m barn.Meta, req *v1.StartRolloutRequest) (uint32, error) {
	kind := rollout.Reboot
	if req.Target != nil {
		kind = rollout.Upgrade
	}
	tx.Audit(map[string]string{"kind": kind, "target": req.Target.GetDigest(), "nodes": auditedNames(req.Nodes), "reason": req.Reason})
	if err := checkStart(tx, req); err != nil {
		return 0, err
	}
	names := setOf(req.Nodes)
	r, err := continueOrCreate(tx, m, kind, req.Target, names)
	if err != nil {
		return 0, err
	}
	r.keepArchive(tx, false)
	r.Target = req.Target
	r.Limits = req.Limits
	r.Reason = cmp.Or(req.Reason, kind)
	r.retry(m, names.has)
	added := maps.Clone(names)
	for _, s := range r.Nodes {
		delete(added, s.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(added)) {
		r.Nodes = append(r.Nodes, &rollout.Step{Name: name, Phase: rollout.Pending, Since: m.Time.Unix()})
	}
	if err := r.takeOver(tx, names); err != nil {
		return 0, err
	}
	return r.Id, r.save(tx, r.Nodes)
}

func checkStart(tx *barn.Tx, req *v1.StartRolloutRequest) error {
	const op = "start rollout"
	for _, name := range req.Nodes {
		if _, ok, err := identity.ReadNode(tx, name); err != nil {
			return err
		} else if !ok {
			return errs.E(errs.NotFound, op, "node %.80q not found", name).WithField("nodes").WithHint("list the nodes with `runink node list`")
		}
	}
	t := req.Target
	if t == nil || t.Release == "" && t.Netboot {
		return nil
	}
	b, ok, err := artifacts.Lookup(tx, t.Release)
	if err == nil && (!ok || !b.OwnedBy(release.Owner)) {
		return errs.E(errs.NotFound, op, "release %q not found", t.Release).WithField("target.release").WithHint("use `runink node upgrade`, which uploads the release first")
	}
	return err
}

// continueOrCreate lets a repeated `runink node upgrade` continue its rollout, so that one undo reverses all of it.
func continueOrCreate(tx *barn.Tx, m barn.Meta, kind string, target *v1.RolloutTarget, names nodeSet) (record, error) {
	candidates, err := loadAll(tx, func(r record) bool {
		return r.Kind == rollout.Upgrade && !rollout.IsFinished(r.Rollout) && r.Target.Digest == target.GetDigest()
	})
	if err != nil {
		return record{}, err
	}
	for _, r := range candidates {
		if !slices.ContainsFunc(r.Nodes, func(s *rollout.Step) bool { return rollout.Remains(s) && !names.has(s) }) {
			return r, nil
		}
	}
	return create(tx, m, &v1.Rollout{Kind: kind, StateVersion: uint32(tx.StateVersion())})
}

// retry resumes the rollout, and has it look at the matching nodes again unless it is working on them.
func (r record) retry(m barn.Meta, match func(*rollout.Step) bool) {
	r.State = rollout.Running
	for i, s := range r.Nodes {
		if match(s) && s.Phase != rollout.Draining && s.Phase != rollout.Restarting {
			r.Nodes[i] = &rollout.Step{Name: s.Name, Phase: rollout.Pending, Since: m.Time.Unix(), Previous: s.Previous, Wanted: s.Wanted, BootId: s.BootId}
		}
	}
}

// takeOver removes nodes from other rollouts, so that each node has one wanted program and one pending reboot at most.
func (r record) takeOver(tx *barn.Tx, names nodeSet) error {
	others, err := loadAll(tx, func(o record) bool {
		return o.Active && o.Id != r.Id && (o.Kind == rollout.Reboot) == (r.Kind == rollout.Reboot)
	})
	for _, o := range others {
		if err := o.skip(tx, fmt.Sprint("taken over by rollout ", r.Id), names.has); err != nil {
			return err
		}
	}
	return err
}

// skip gives up the matching nodes, except those whose restart has begun.
func (r record) skip(tx *barn.Tx, reason string, match func(*rollout.Step) bool) error {
	var changed []*rollout.Step
	for _, s := range r.Nodes {
		if match(s) && rollout.Remains(s) && s.Phase != rollout.Restarting {
			s.Phase, s.Detail = rollout.Skipped, reason
			changed = append(changed, s)
		}
	}
	return r.save(tx, changed)
}

func (r record) cancel(tx *barn.Tx, reason string) error {
	if r.State != rollout.Done {
		r.State = rollout.Cancelled
	}
	return r.skip(tx, reason, anyStep)
}

const opChange = "change rollout"

// change returns the ID of the rollout, or of its reversal.
func change(tx *barn.Tx, m barn.Meta, req *v1.ChangeRolloutRequest) (uint32, error) {
	r, err := load(tx, req.Id)
	tx.Audit(map[string]string{"rollout": fmt.Sprint(r.GetId()), "action": req.Action, "nodes": auditedNames(req.Nodes)})
	switch {
	case err != nil:
		return 0, err
	case len(req.Nodes) > 0 && req.Action != "cancel":
		return 0, errs.E(errs.Invalid, opChange, "only cancel applies to single nodes").WithField("nodes")
	case len(req.Nodes) > 0:
		return r.Id, r.cancelNodes(tx, req.Nodes)
	case req.Action == "cancel":
		return r.Id, r.cancel(tx, "cancelled")
	case req.Action == "undo":
		return r.undo(tx, m)
	case rollout.IsFinished(r.Rollout):
		return 0, errs.E(errs.Conflict, opChange, "rollout %d is %s", r.Id, r.State).WithHint("list the rollouts with `runink rollout list`")
	case req.Action == "pause":
		r.State = rollout.Paused
		return r.Id, r.save(tx, nil)
	}
	r.retry(m, rollout.HasFailed)
	return r.Id, r.save(tx, r.Nodes)
}

func (r record) cancelNodes(tx *barn.Tx, names []string) error {
	for _, name := range names {
		if _, ok := r.find(name); !ok {
			return errs.E(errs.NotFound, opChange, "node %.80q is not in rollout %d", name, r.Id).WithField("nodes").WithHint("list its nodes with `runink rollout get %d`", r.Id)
		}
	}
	return r.skip(tx, "cancelled", setOf(names).has)
}

func (r record) find(node string) (int, bool) {
	return slices.BinarySearchFunc(r.Nodes, node, func(s *rollout.Step, name string) int { return strings.Compare(s.Name, name) })
}

// undo cancels an upgrade, and starts a rollout that returns each restarted node to what it ran before.
func (r record) undo(tx *barn.Tx, m barn.Meta) (uint32, error) {
	if r.Kind != rollout.Upgrade {
		return 0, errs.E(errs.Conflict, opChange, "rollout %d is not an upgrade", r.Id).WithHint("find the upgrade's ID with `runink rollout list`")
	}
	if err := r.cancel(tx, "cancelled"); err != nil {
		return 0, err
	}
	back := &v1.Rollout{
		Kind: rollout.Undo, Target: proto.CloneOf(r.Target), Limits: proto.CloneOf(r.Limits), StateVersion: r.StateVersion,
		Reason: fmt.Sprint("undo of rollout ", r.Id),
	}
	back.Target.Release = ""
	back.Limits.Canaries = 0 // the nodes have run these programs before
	names := nodeSet{}
	for _, s := range r.Nodes {
		if s.Previous != "" || s.Netboot {
			back.Nodes = append(back.Nodes, &rollout.Step{Name: s.Name, Phase: rollout.Pending, Since: m.Time.Unix(), Wanted: s.Previous})
			names[s.Name] = true
		}
	}
	created, err := create(tx, m, back)
	if err != nil {
		return 0, err
	}
	return created.Id, created.takeOver(tx, names)
}

// progress is a decision of the leader.
type progress struct {
	ID       uint32          `json:"id"`
	Revision uint64          `json:"revision"` // of the record on which the decision is based
	State    string          `json:"state"`
	Steps    []*rollout.Step `json:"steps"`
}

func advance(tx *barn.Tx, p progress) error {
	r, err := load(tx, p.ID)
	if err != nil {
		return err
	}
	if r.Revision != p.Revision {
		return errs.E(errs.Conflict, "advance rollout", "rollout %d has changed", r.Id)
	}
	r.State = p.State
	for _, s := range p.Steps {
		if i, ok := r.find(s.Name); ok {
			r.Nodes[i] = s
		}
	}
	return r.save(tx, p.Steps)
}

// CancelSigned cancels the upgrades to signed images, because an image has been revoked. Only `runink node upgrade`
// can tell whether its image is affected.
func CancelSigned(tx *barn.Tx) error {
	all, err := loadAll(tx, func(r record) bool { return r.Active && r.Kind == rollout.Upgrade && r.Target.Signed })
	for _, r := range all {
		if err := r.cancel(tx, "cancelled because an image was revoked"); err != nil {
			return err
		}
	}
	return err
}

// cancelAll keeps a restored state from installing an image that was wanted long ago.
func cancelAll(backup *barn.Tx) error {
	all, err := loadAll(backup, isActive)
	for _, r := range all {
		for _, s := range r.Nodes {
			if s.Phase == rollout.Restarting {
				s.Phase = rollout.Pending
			}
		}
		if err := r.cancel(backup, "cancelled by a restore or a recovery"); err != nil {
			return err
		}
	}
	return err
}
