// Package site manages the operator's configuration for batch jobs: Unix users, the directories that are mounted
// into jobs, and the scheduling rules. The scheduling rules also apply to pipelines.
package site

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site/filter"
	"github.com/runink/runink/internal/errs"
)

// Service defines SiteService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.SiteService_ServiceDesc,
		REST: v1.RegisterSiteServiceHandler,
		Rules: map[string]service.Rule{
			v1.SiteService_Get_FullMethodName:         operators,
			v1.SiteService_Put_FullMethodName:         operators,
			v1.SiteService_Delete_FullMethodName:      operators,
			v1.SiteService_ImportUsage_FullMethodName: operators,
		},
		New:       func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Commands:  register,
		HerdInUse: herdInUse,
		// A restore must not bring back a user or a mount that was removed after the backup.
		Restoring: func(backup *barn.Tx, current barn.View) {
			backup.ReplaceAll(current, Prefix)
			backup.ReplaceAll(current, string(model.Meters))
		},
		FromBackup: RestartMeters,
	}
}

type server struct {
	v1.UnimplementedSiteServiceServer
	h *service.Host
}

// Get implements SiteService.
func (s *server) Get(ctx context.Context, _ *v1.GetSiteRequest) (*v1.Site, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	out, err := Read(v)
	var budgetErr, filterErr error
	out.Budgets, budgetErr = Budgets(v, time.Now())
	out.Filters, filterErr = Filters(v)
	return out, cmp.Or(err, budgetErr, filterErr)
}

// Put implements SiteService.
func (s *server) Put(ctx context.Context, req *v1.PutSiteRequest) (*v1.PutSiteResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(req.GetSite().GetMounts(), usesUDP) {
		return nil, errs.E(errs.Invalid, "", "NFS over UDP is not supported").WithField("nfs_options").WithHint("remove the option to use TCP")
	}
	if err := checkNFSDaemons(v, req.GetSite().GetMounts()); err != nil {
		return nil, err
	}
	if _, err := filter.Compile(req.GetSite().GetFilters()); err != nil {
		return nil, err
	}
	return &v1.PutSiteResponse{StateVersion: uint32(v.StateVersion())}, s.h.Propose(ctx, cmdPut, req.GetSite(), req.GetRequestId(), nil)
}

// usesUDP reports whether m asks for NFS over UDP. The kernel rejects it, which would make every node unhealthy.
func usesUDP(m *v1.Mount) bool {
	return slices.ContainsFunc(strings.Split(m.NfsOptions, ","), func(o string) bool { return o == "udp" || strings.HasPrefix(o, "proto=udp") })
}

// Delete implements SiteService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteFromSiteRequest) (*v1.DeleteFromSiteResponse, error) {
	return &v1.DeleteFromSiteResponse{}, s.h.Propose(ctx, cmdDelete, req, req.GetRequestId(), nil)
}
