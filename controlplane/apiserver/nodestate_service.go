package apiserver

import (
	"context"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/plan"
)

// nodeStateService is NodeState by package runs.
type nodeStateService struct {
	h *Host
	p *pipelines
}

func (s *nodeStateService) List(ctx context.Context, req *v1.ListNodesRequest) (*v1.ListNodesResponse, error) {
	v, err := s.h.View(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	all, err := s.p.runs.Nodes(v)
	if err != nil {
		return nil, err
	}
	return &v1.ListNodesResponse{Nodes: all}, markFormerRoot(v, all...)
}

// markFormerRoot marks the nodes that were booted with the fingerprint of a root that is being replaced.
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
	present := pki.CertFingerprint(roots[0])
	for _, n := range nodes {
		rec, ok, err := identity.ReadNode(v, n.GetName())
		if err != nil {
			return err
		}
		n.FormerRoot = ok && rec.CA != present
	}
	return nil
}

func (s *nodeStateService) Get(ctx context.Context, req *v1.GetNodeRequest) (*v1.Node, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	n, err := s.p.runs.NodeByName(v, req.Name)
	if err != nil {
		return nil, err
	}
	return n, markFormerRoot(v, n)
}

func (s *nodeStateService) Drain(ctx context.Context, req *v1.DrainNodeRequest) (*v1.Node, error) {
	return s.p.runs.Drain(ctx, PrincipalFrom(ctx).String(), req.RequestId, req.Name, true, req.Reason)
}

func (s *nodeStateService) Resume(ctx context.Context, req *v1.ResumeNodeRequest) (*v1.Node, error) {
	return s.p.runs.Drain(ctx, PrincipalFrom(ctx).String(), req.RequestId, req.Name, false, "")
}

func (s *nodeStateService) Upgrade(ctx context.Context, req *v1.UpgradeNodeRequest) (*v1.UpgradeNodeResponse, error) {
	if err := s.p.runs.Upgrade(ctx, PrincipalFrom(ctx).String(), req); err != nil {
		return nil, err
	}
	return &v1.UpgradeNodeResponse{}, nil
}

func (s *nodeStateService) HearClock(node string, shows time.Time, confirmed bool) {
	s.p.runs.HearClock(node, shows, confirmed)
}

func (s *nodeStateService) Alive(node string) bool { return s.p.runs.Alive(node) }

func (s *nodeStateService) Label(ctx context.Context, req *v1.LabelNodeRequest) (*v1.Node, error) {
	const op = "label node"
	for k, v := range req.Set {
		if !plan.IsNodeLabel(k) || v != "" && !plan.IsNodeLabel(v) {
			return nil, errs.E(errs.Invalid, op, "%.80q=%.80q is not a label", k, v).WithField("set").
				WithHint("up to 63 letters, digits and . _ / -, beginning and ending with a letter or digit")
		}
		if _, _, ok := model.ResourceLabel(k, v); !ok && strings.HasPrefix(k, model.LabelResource) {
			return nil, errs.E(errs.Invalid, op, "%s=%s does not count a resource of the node", k, v).WithField("set").
				WithHint("write a name of your own and a whole number, as in resource/fpga=2; nodes count cpu, memory, disk and gpu by themselves")
		}
		if k == model.LabelNode {
			return nil, errs.E(errs.Invalid, op, "the label %q is the node's name and cannot be set", k).WithField("set")
		}
	}
	return s.p.runs.Label(ctx, PrincipalFrom(ctx).String(), req.RequestId, req.Name, req.Set, req.Remove)
}
