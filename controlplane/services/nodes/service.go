// Package nodes implements NodeService, which lists and manages nodes and their join tokens.
package nodes

import (
	"context"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Service defines NodeService.
func Service() service.Definition {
	members := service.UserAndNodeRoles()
	operators := service.AtLeast(service.Operator)
	return service.Definition{
		Desc: &v1.NodeService_ServiceDesc,
		REST: v1.RegisterNodeServiceHandler,
		Rules: map[string]service.Rule{
			v1.NodeService_List_FullMethodName:        {Allow: members, Route: service.ToLeaderOrStale},
			v1.NodeService_Get_FullMethodName:         {Allow: members},
			v1.NodeService_Scrapes_FullMethodName:     {Allow: members, Route: service.ToAny},
			v1.NodeService_Drain_FullMethodName:       {Allow: operators},
			v1.NodeService_Resume_FullMethodName:      {Allow: operators},
			v1.NodeService_Label_FullMethodName:       {Allow: operators},
			v1.NodeService_Upgrade_FullMethodName:     {Allow: operators},
			v1.NodeService_Remove_FullMethodName:      {Allow: operators},
			v1.NodeService_CreateToken_FullMethodName: {Allow: operators},
			v1.NodeService_ListTokens_FullMethodName:  {Allow: operators},
			v1.NodeService_RevokeToken_FullMethodName: {Allow: operators},
		},
		New: func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
	}
}

// server implements NodeService.
type server struct {
	v1.UnimplementedNodeServiceServer
	h    *service.Host
	runs *runs.Manager
}

// checkSafeToRestart rejects the restart of a control node while another control node is down, because the cluster
// could lose quorum.
func (s *server) checkSafeToRestart(ctx context.Context, name string) error {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(nodes, func(n identity.Node) bool { return n.Name == name && n.Member() }) {
		return nil
	}
	for _, n := range nodes {
		if n.Member() && n.Name != name && !s.h.IsUp(ctx, s.runs, n) {
			return errs.E(errs.Conflict, "upgrade node", "control node %s is not responding, so control node %s cannot be restarted safely", n.Name, name).
				WithHint("start %s first, or remove it permanently with `runink node remove %[1]s`", n.Name)
		}
	}
	return nil
}

// Remove implements NodeService.
func (s *server) Remove(ctx context.Context, req *v1.RemoveNodeRequest) (*v1.RemoveNodeResponse, error) {
	p := identity.NodeRemove{Name: req.GetName()}
	if s.h.LostKeys != nil {
		p.LostKeys = s.h.LostKeys(p.Name)
	}
	var removed identity.Node
	if err := s.h.Propose(ctx, identity.CmdNodeRemove, p, req.GetRequestId(), &removed); err != nil {
		return nil, err
	}
	return &v1.RemoveNodeResponse{HasKeys: removed.Control()}, nil
}
