package nodes

import (
	"cmp"
	"context"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/rollouts"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// List implements NodeService.
func (s *server) List(ctx context.Context, req *v1.ListNodesRequest) (*v1.ListNodesResponse, error) {
	v, err := s.h.View(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	all, err := s.h.QueryNodes(ctx, s.runs, v)
	if err != nil {
		return nil, err
	}
	return &v1.ListNodesResponse{Nodes: all}, cmp.Or(markFormerRoot(v, all...), site.MarkMaintenance(v, time.Now(), all...))
}

// markFormerRoot marks the nodes that were booted with the fingerprint of a root CA that is being replaced.
func markFormerRoot(v barn.View, nodes ...*v1.Node) error {
	c, _, err := identity.ReadCluster(v)
	if err != nil || c.Generation == 0 {
		return err
	}
	chain, err := pki.ParseChain(c.Chain)
	if err != nil {
		return err
	}
	roots := pki.Roots(chain)
	if len(roots) < 2 {
		return nil
	}
	current := pki.CertFingerprint(roots[0])
	for _, n := range nodes {
		rec, ok, err := identity.ReadNode(v, n.GetName())
		if err != nil {
			return err
		}
		n.FormerRoot = ok && rec.CA != current
	}
	return nil
}

// Get implements NodeService.
func (s *server) Get(ctx context.Context, req *v1.GetNodeRequest) (*v1.Node, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	n, err := s.runs.NodeByName(v, req.Name)
	if err != nil {
		return nil, err
	}
	if n.State == model.NodeControl {
		own, err := rollouts.ProgramOf(ctx, s.h, n.Name)
		if err != nil {
			s.h.Log.Debug("a control node does not report its program", "node", n.Name, "err", err)
		}
		n.Program = own.GetProgram()
	}
	return n, cmp.Or(markFormerRoot(v, n), site.MarkMaintenance(v, time.Now(), n))
}

// Drain implements NodeService.
func (s *server) Drain(ctx context.Context, req *v1.DrainNodeRequest) (*v1.Node, error) {
	if req.Down {
		return s.runs.DeclareDown(ctx, service.CallerOf(ctx).String(), req.RequestId, req.Name, req.Reason)
	}
	return s.runs.Drain(ctx, service.CallerOf(ctx).String(), req.RequestId, req.Name, true, req.Reason)
}

// Resume implements NodeService.
func (s *server) Resume(ctx context.Context, req *v1.ResumeNodeRequest) (*v1.Node, error) {
	return s.runs.Drain(ctx, service.CallerOf(ctx).String(), req.RequestId, req.Name, false, "")
}

// Upgrade implements NodeService.
func (s *server) Upgrade(ctx context.Context, req *v1.UpgradeNodeRequest) (*v1.UpgradeNodeResponse, error) {
	if err := s.checkSafeToRestart(ctx, req.GetName()); err != nil {
		return nil, err
	}
	return &v1.UpgradeNodeResponse{}, s.runs.Upgrade(ctx, service.CallerOf(ctx).String(), req)
}

// Label implements NodeService.
func (s *server) Label(ctx context.Context, req *v1.LabelNodeRequest) (*v1.Node, error) {
	const op = "label node"
	for k, v := range req.Set {
		if err := model.CheckLabelSyntax(k, v); err != nil {
			return nil, errs.Wrap(op, err)
		}
		if _, _, ok := model.ResourceLabel(k, v); !ok && strings.HasPrefix(k, model.LabelResource) {
			return nil, errs.E(errs.Invalid, op, "invalid resource label %s=%s", k, v).WithField("set").
				WithHint("use a custom name and an integer, as in resource/fpga=2; nodes detect cpu, memory, disk and gpu automatically")
		}
		if k == model.LabelNode {
			return nil, errs.E(errs.Invalid, op, "label %q holds the node's name and cannot be set", k).WithField("set")
		}
	}
	return s.runs.Label(ctx, service.CallerOf(ctx).String(), req.RequestId, req.Name, req.Set, req.Remove)
}
