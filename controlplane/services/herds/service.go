// Package herds implements HerdService, which manages herds, their quotas, and their egress and masking rules.
package herds

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

// Service defines HerdService.
func Service() service.Definition {
	operators := service.AtLeast(service.Operator)
	members := service.UserAndNodeRoles()
	admins := service.AtLeast(service.Admin)
	return service.Definition{
		Desc: &v1.HerdService_ServiceDesc,
		REST: v1.RegisterHerdServiceHandler,
		Rules: map[string]service.Rule{
			v1.HerdService_Put_FullMethodName:    {Allow: operators},
			v1.HerdService_Get_FullMethodName:    {Allow: members, Herd: service.InHandler},
			v1.HerdService_List_FullMethodName:   {Allow: members, Herd: service.InHandler},
			v1.HerdService_Delete_FullMethodName: {Allow: operators},
			v1.HerdService_Egress_FullMethodName: {Allow: admins, Herd: service.InRequest},
			v1.HerdService_Mask_FullMethodName:   {Allow: admins, Herd: service.InRequest},
		},
		New: func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
	}
}

// server implements HerdService.
type server struct {
	v1.UnimplementedHerdServiceServer
	h *service.Host
}

// Put implements HerdService.
func (s *server) Put(ctx context.Context, req *v1.PutHerdRequest) (*v1.Herd, error) {
	q := req.GetHerd().GetQuota()
	h := identity.Herd{
		Name: req.GetHerd().GetName(), MilliCPU: q.GetMilliCpu(), Memory: q.GetMemory(), Disk: q.GetDisk(), Named: q.GetNamed(),
		StorageQuota: req.GetHerd().GetStoredQuota(),
	}
	var err error
	if h.Revision, err = s.h.ProposeForRevision(ctx, identity.CmdHerdPut, h, req.GetRequestId()); err != nil {
		return nil, err
	}
	// Return what this call wrote. Another caller may already have changed or deleted the herd.
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	stored, err := artifacts.StoredBytes(v)
	if err != nil {
		return nil, err
	}
	return s.herdToAPI(v, h, stored[h.Name])
}

// Get implements HerdService.
func (s *server) Get(ctx context.Context, req *v1.GetHerdRequest) (*v1.Herd, error) {
	if err := service.RequireHerd(ctx, req.GetName(), "herd "+req.GetName()); err != nil {
		return nil, err
	}
	return s.get(ctx, req.GetName())
}

func (s *server) get(ctx context.Context, name string) (*v1.Herd, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	h, ok, err := identity.ReadHerd(v, name)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errs.E(errs.NotFound, "get herd", "herd %s not found", name).WithField("name").WithHint("list the herds with `runink herd list`")
	}
	stored, err := artifacts.StoredBytes(v)
	if err != nil {
		return nil, err
	}
	return s.herdToAPI(v, h, stored[name])
}

func (s *server) herdToAPI(v barn.View, h identity.Herd, storedBytes int64) (*v1.Herd, error) {
	out := &v1.Herd{Name: h.Name, Revision: h.Revision, Quota: h.Quota(), Masks: identity.RequiresMasking(v, h.Name), Stored: storedBytes, StoredQuota: h.StorageQuota}
	rules, err := identity.Egress(v, h.Name)
	if err != nil {
		return nil, err
	}
	for _, r := range rules {
		out.Egress = append(out.Egress, string(r))
	}
	used, err := model.HerdUsed(v, h.Name)
	out.Used = used.API()
	return out, err
}

// List implements HerdService. It returns only the herds to which the caller has access.
func (s *server) List(ctx context.Context, _ *v1.ListHerdsRequest) (*v1.ListHerdsResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := identity.Herds(v)
	if err != nil {
		return nil, err
	}
	stored, err := artifacts.StoredBytes(v)
	if err != nil {
		return nil, err
	}
	out := &v1.ListHerdsResponse{}
	for _, h := range all {
		if !service.CallerOf(ctx).InHerd(h.Name) {
			continue
		}
		m, err := s.herdToAPI(v, h, stored[h.Name])
		if err != nil {
			return nil, err
		}
		out.Herds = append(out.Herds, m)
	}
	return out, nil
}

// Egress implements HerdService.
func (s *server) Egress(ctx context.Context, req *v1.HerdEgressRequest) (*v1.Herd, error) {
	change := identity.HerdEgress{Herd: req.GetHerd()}
	for _, r := range req.GetAllow() {
		if egress.Rule(r).IsSingleIP() && service.CallerOf(ctx).Role != service.Operator {
			return nil, errs.E(errs.Denied, "change egress", "%s is an IP address, which could reach a service on a node", r).WithField("allow").
				WithHint("ask an operator to allow it, or use a host name")
		}
		change.Allow = append(change.Allow, egress.Rule(r))
	}
	for _, r := range req.GetDeny() {
		change.Deny = append(change.Deny, egress.Rule(r))
	}
	if err := s.h.Propose(ctx, identity.CmdHerdEgress, change, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return s.get(ctx, req.GetHerd())
}

// Mask implements HerdService.
func (s *server) Mask(ctx context.Context, req *v1.HerdMaskRequest) (*v1.Herd, error) {
	if err := s.h.Propose(ctx, identity.CmdHerdMask, identity.HerdMask{Herd: req.GetHerd(), On: req.GetOn()}, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return s.get(ctx, req.GetHerd())
}

// Delete implements HerdService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteHerdRequest) (*v1.DeleteHerdResponse, error) {
	return &v1.DeleteHerdResponse{}, s.h.Propose(ctx, identity.CmdHerdDelete, identity.HerdDelete{Name: req.GetName(), Runs: req.GetRuns()}, req.GetRequestId(), nil)
}
