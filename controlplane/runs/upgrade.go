package runs

import (
	"context"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
)

// Upgrade tells a node's agent to upgrade its host. Node.Program reports the progress.
//
// Errors: Unavailable if the node has no session; Unimplemented if its agent does not support upgrades; Conflict if
// its binary cannot be replaced.
func (m *Manager) Upgrade(ctx context.Context, principal string, req *apiv1.UpgradeNodeRequest) error {
	const op = "upgrade node"
	t, err := m.currentTerm(op)
	if err != nil {
		return err
	}
	v, err := m.localView(ctx)
	if err != nil {
		return err
	}
	if _, err := m.NodeByName(v, req.Name); err != nil {
		return err
	}
	s := t.session(req.Name)
	if s == nil {
		return errs.E(errs.Unavailable, op, "node %s has no session", req.Name).WithField("name").WithHint("check its state with `runink node get %s`", req.Name)
	}
	switch {
	case s.program == nil:
		return errs.E(errs.Unimplemented, op, "the agent on node %s cannot replace its own binary", req.Name).WithField("name").
			WithHint("see docs/operate/upgrade.md for how to upgrade this kind of node")
	case s.program.Fixed != "":
		return errs.E(errs.Conflict, op, "node %s: %s", req.Name, s.program.Fixed).WithField("name")
	}
	if err := m.propose(ctx, principal, lifecycle.CmdNodeUpgrade, req.RequestId, false, lifecycle.UpgradeRequest{Node: req.Name, Release: req.Release}, nil); err != nil {
		return err
	}
	return m.Restart(req.Name, &apiv1.ReplaceProgram{Id: req.RequestId, Release: req.Release})
}

// Restart queues an order for a node's agent. The order is lost if the session ends first.
func (m *Manager) Restart(node string, order *apiv1.ReplaceProgram) error {
	const op = "restart node"
	t, err := m.currentTerm(op)
	if err != nil {
		return err
	}
	s := t.session(node)
	if s == nil {
		return errs.E(errs.Unavailable, op, "node %s has no session", node)
	}
	s.mu.Lock()
	s.outbox.replace = order
	s.mu.Unlock()
	s.wakeWriter()
	return nil
}

// Program returns what a node's agent reported about its binary, if anything. connected is false if that boot of the
// node has no session, or this replica is not the leader.
func (m *Manager) Program(node, boot string) (_ *apiv1.Program, connected bool) {
	t, err := m.currentTerm("read node")
	if err != nil {
		return nil, false
	}
	s := t.session(node)
	if s == nil || s.boot != boot {
		return nil, false
	}
	return proto.CloneOf(s.program), true
}

// IdleAt returns the Unix time by which the work that a drain waits for has ended. It may be scheduler.Never.
func (m *Manager) IdleAt(r barn.Reader, node string) (at int64, err error) {
	err = barn.Each(r, model.PlacedPrefix+node+"/", func(key string, p model.Placed) error {
		if !p.Program && p.Role != slicechan.RoleCoordinator && p.Role != slicechan.RoleHome {
			return nil
		}
		_, run, _ := model.SplitPlaced(key)
		spec, err := m.tables.Spec(r, run)
		if err != nil {
			return err
		}
		if spec.Terms == nil || p.Suspension.Extend(spec.Terms.Limit) == 0 {
			at = scheduler.Never
		} else {
			at = max(at, p.Started+p.Suspension.Extend(spec.Terms.Limit))
		}
		return nil
	})
	return at, err
}
