package runs

import (
	"context"

	"google.golang.org/protobuf/proto"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/errs"
)

// Upgrade has the agent of a node upgrade its host, which Node.Program tells the progress of.
//
// Errors: Unavailable without a session; Unimplemented if the node's agent cannot; Conflict if its
// program cannot be replaced, or while a control node runs an older release.
func (m *Manager) Upgrade(ctx context.Context, principal string, req *apiv1.UpgradeNodeRequest) error {
	const op = "upgrade node"
	t, err := m.leading(op)
	if err != nil {
		return err
	}
	v, err := m.stale(ctx)
	if err != nil {
		return err
	}
	if _, err := m.NodeByName(v, req.Name); err != nil {
		return err
	}
	s := t.session(req.Name)
	if s == nil {
		return errs.E(errs.Unavailable, op, "node %s has no session", req.Name).WithField("name").WithHint("`runink node get %s` says how it is", req.Name)
	}
	switch {
	case s.program == nil:
		return errs.E(errs.Unimplemented, op, "the agent of node %s cannot replace its program", req.Name).WithField("name").
			WithHint("docs/operate/upgrade.md says how such a node gets a new release")
	case s.program.Fixed != "":
		return errs.E(errs.Conflict, op, "node %s: %s", req.Name, s.program.Fixed).WithField("name")
	}
	if err := m.propose(ctx, principal, lifecycle.CmdNodeUpgrade, req.RequestId, false, lifecycle.Upgrading{Node: req.Name, Release: req.Release}, nil); err != nil {
		return err
	}
	s.mu.Lock()
	s.outbox.replace = &apiv1.ReplaceProgram{Id: req.RequestId, Release: req.Release}
	s.mu.Unlock()
	s.kick()
	return nil
}

// program is what the agent of a node said of its program; nil if it said nothing, holds no session, or
// this replica does not lead.
func (m *Manager) program(node string) *apiv1.Program {
	t, err := m.leading("read node")
	if err != nil {
		return nil
	}
	s := t.session(node)
	if s == nil || s.program == nil {
		return nil
	}
	return proto.CloneOf(s.program)
}
