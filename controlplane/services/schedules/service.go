package schedules

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Service defines ScheduleService. warnings returns the warnings for a newly scheduled pipeline.
func Service(warnings func(context.Context, *v1.Run) []string) service.Definition {
	runners := service.AtLeast(service.Runner)
	viewers := service.AtLeast(service.Viewer)
	return service.Definition{
		Desc: &v1.ScheduleService_ServiceDesc,
		REST: v1.RegisterScheduleServiceHandler,
		Rules: map[string]service.Rule{
			v1.ScheduleService_Put_FullMethodName:    {Allow: runners, Herd: service.InRequest},
			v1.ScheduleService_Get_FullMethodName:    {Allow: viewers, Herd: service.InRequest},
			v1.ScheduleService_List_FullMethodName:   {Allow: viewers, Herd: service.InRequest},
			v1.ScheduleService_Pause_FullMethodName:  {Allow: runners, Herd: service.InRequest},
			v1.ScheduleService_Resume_FullMethodName: {Allow: runners, Herd: service.InRequest},
			v1.ScheduleService_Delete_FullMethodName: {Allow: runners, Herd: service.InRequest},

			v1.ScheduleService_Backfill_FullMethodName:        {Allow: runners, Herd: service.InRequest},
			v1.ScheduleService_PreviewBackfill_FullMethodName: {Allow: runners, Herd: service.InRequest},
			v1.ScheduleService_StopBackfill_FullMethodName:    {Allow: runners, Herd: service.InRequest},
			v1.ScheduleService_ListPartitions_FullMethodName:  {Allow: viewers, Herd: service.InRequest},

			v1.ScheduleService_GetProject_FullMethodName:   {Allow: viewers, Herd: service.InRequest},
			v1.ScheduleService_PlanProject_FullMethodName:  {Allow: viewers, Herd: service.InRequest},
			v1.ScheduleService_ApplyProject_FullMethodName: {Allow: runners, Herd: service.InRequest},
		},
		New: func(h *service.Host, r *runs.Manager) any {
			authorize := func(v barn.View, o Owner, herd string) error { return AuthorizeOwner(h.Policy, v, o, herd) }
			return &server{h: h, m: New(Config{Barn: h.Barn, Runs: r, Authorize: authorize, Log: h.Log}), warnings: warnings}
		},
		Commands:    func(reg *barn.Registry) { Register(reg, Hooks{HerdExists: identity.HerdExists}) },
		HerdInUse:   HerdInUse,
		HerdDeleted: deleteProjects,
	}
}

// server implements ScheduleService.
type server struct {
	v1.UnimplementedScheduleServiceServer
	h        *service.Host
	m        *Manager
	warnings func(context.Context, *v1.Run) []string
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error { return s.m.Lead(ctx) }

// Put implements ScheduleService.
func (s *server) Put(ctx context.Context, req *v1.PutScheduleRequest) (*v1.Schedule, error) {
	owner, err := s.owner(ctx, req.GetHerd(), req.GetAccount())
	if err != nil {
		return nil, err
	}
	added, err := s.m.Put(ctx, owner, req)
	if err == nil {
		added.Warnings = append(added.Warnings, s.warnings(ctx, &v1.Run{Herd: added.Herd, BundleDigest: added.BundleDigest, Params: added.Params})...)
	}
	return added, err
}

// owner returns the identity under which a new schedule's runs are submitted: the given service account, or
// otherwise the caller.
func (s *server) owner(ctx context.Context, herd, account string) (Owner, error) {
	const op = "schedule pipeline"
	caller := service.CallerOf(ctx)
	account = cmp.Or(account, caller.Account)
	if account == "" {
		if caller.User != nil && caller.Key == "" {
			return Owner{}, errs.E(errs.Denied, op, "the schedule would stop working when the session of %s ends", caller).
				WithHint("use an API key, or have an admin of the herd assign the schedule to a service account with --account NAME")
		}
		return Owner{Principal: caller.String(), Key: caller.Key}, nil
	}
	// To assign the schedule to another account, the caller must be allowed to create API keys. Such a caller gains
	// nothing new, because it could already act as the account.
	const method = v1.IdentityService_CreateKey_FullMethodName
	if account != caller.Account && s.h.Policy.Permits(method, caller, herd) != nil {
		return Owner{}, errs.E(errs.Denied, op, "%s may not act as account %s", caller, account).WithField("account").
			WithHint("ask an admin of the herd, or use one of the account's API keys")
	}
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return Owner{}, err
	}
	a, err := identity.ReadAccount(v, herd, account)
	if err != nil {
		return Owner{}, err
	}
	owner := Owner{Principal: service.Caller{Herd: herd, Account: account}.String(), Key: a.Incarnation(), By: caller.String()}
	return owner, AuthorizeOwner(s.h.Policy, v, owner, herd)
}

// Get implements ScheduleService.
func (s *server) Get(ctx context.Context, req *v1.GetScheduleRequest) (*v1.Schedule, error) {
	return s.m.Get(ctx, req)
}

// List implements ScheduleService.
func (s *server) List(ctx context.Context, req *v1.ListSchedulesRequest) (*v1.ListSchedulesResponse, error) {
	out := &v1.ListSchedulesResponse{}
	for _, herd := range service.CallerOf(ctx).HerdsToList(req.GetHerd()) {
		page, err := s.m.List(ctx, herd)
		if err != nil {
			return nil, err
		}
		out.Schedules = append(out.Schedules, page.GetSchedules()...)
	}
	return out, nil
}

// Pause implements ScheduleService.
func (s *server) Pause(ctx context.Context, req *v1.PauseScheduleRequest) (*v1.Schedule, error) {
	return s.m.Pause(ctx, service.CallerOf(ctx).String(), req)
}

// Resume implements ScheduleService.
func (s *server) Resume(ctx context.Context, req *v1.ResumeScheduleRequest) (*v1.Schedule, error) {
	return s.m.Resume(ctx, service.CallerOf(ctx).String(), req)
}

// Delete implements ScheduleService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteScheduleRequest) (*v1.DeleteScheduleResponse, error) {
	return &v1.DeleteScheduleResponse{}, s.m.Delete(ctx, service.CallerOf(ctx).String(), req)
}

// Backfill implements ScheduleService.
func (s *server) Backfill(ctx context.Context, req *v1.BackfillRequest) (*v1.BackfillResponse, error) {
	return s.m.Backfill(ctx, service.CallerOf(ctx).String(), req)
}

// PreviewBackfill implements ScheduleService.
func (s *server) PreviewBackfill(ctx context.Context, req *v1.BackfillRequest) (*v1.BackfillResponse, error) {
	return s.m.PreviewBackfill(ctx, req)
}

// StopBackfill implements ScheduleService.
func (s *server) StopBackfill(ctx context.Context, req *v1.StopBackfillRequest) (*v1.StopBackfillResponse, error) {
	return s.m.StopBackfill(ctx, service.CallerOf(ctx).String(), req)
}

// ListPartitions implements ScheduleService.
func (s *server) ListPartitions(ctx context.Context, req *v1.ListSchedulePartitionsRequest) (*v1.ListSchedulePartitionsResponse, error) {
	return s.m.ListPartitions(ctx, req)
}

// GetProject implements ScheduleService.
func (s *server) GetProject(ctx context.Context, req *v1.GetProjectRequest) (*v1.Project, error) {
	return s.m.GetProject(ctx, req)
}

// PlanProject implements ScheduleService.
func (s *server) PlanProject(ctx context.Context, req *v1.PlanProjectRequest) (*v1.ProjectPlan, error) {
	return s.m.PlanProject(ctx, req)
}

// ApplyProject implements ScheduleService.
func (s *server) ApplyProject(ctx context.Context, req *v1.ApplyProjectRequest) (*v1.Project, error) {
	owner, err := s.owner(ctx, req.GetHerd(), req.GetSettings().GetAccount())
	if err != nil {
		return nil, err
	}
	return s.m.ApplyProject(ctx, owner, req)
}

// AuthorizeOwner returns nil if a schedule's owner could currently submit a run to the herd manually.
func AuthorizeOwner(policy service.Policy, v barn.View, o Owner, herd string) error {
	p, err := ownerAsCaller(v, o)
	if err != nil {
		return err
	}
	return policy.Permits(v1.RunService_Submit_FullMethodName, p, herd)
}

// ownerAsCaller returns the Caller that the owner's credentials identify now. It returns an error if the credentials
// are no longer valid.
func ownerAsCaller(v barn.View, o Owner) (service.Caller, error) {
	const op = "authenticate"
	kind, name, _ := strings.Cut(o.Principal, ":")
	switch kind {
	case "operator":
		if revocation, ok, err := identity.Revoked(v, o.Key); err != nil {
			return service.Caller{}, err
		} else if ok {
			return service.Caller{}, errs.E(errs.Unauthenticated, op, "the key of %s was revoked: %s", o.Principal, revocation.Reason)
		}
		all, err := identity.Operators(v)
		if err != nil {
			return service.Caller{}, err
		}
		for _, x := range all {
			if x.Key == o.Key && !x.Expires.IsZero() && time.Now().After(x.Expires) {
				return service.Caller{}, errs.E(errs.Unauthenticated, op, "the certificate of %s expired at %s", o.Principal, x.Expires.Format(time.RFC3339))
			}
		}
		return service.Caller{Role: service.Operator, Name: name, Key: o.Key}, nil
	case "account":
		herd, name, _ := strings.Cut(name, "/")
		a, err := identity.ReadAccount(v, herd, name)
		if errors.Is(err, errs.NotFound) || err == nil && a.Incarnation() != o.Key {
			return service.Caller{}, errs.E(errs.Unauthenticated, op, "service account %s was deleted", name)
		}
		return service.Caller{Role: service.HerdRole(a.Role), Herd: a.Herd, Account: a.Name}, err
	case "key":
		k, ok, err := identity.ReadKey(v, name)
		if err != nil {
			return service.Caller{}, err
		}
		if !ok {
			return service.Caller{}, errs.E(errs.Unauthenticated, op, "API key %s no longer exists", name)
		}
		if err := k.CheckActive(time.Now()); err != nil {
			return service.Caller{}, err
		}
		return service.CallerFromKey(k)
	}
	return service.Caller{}, errs.E(errs.Denied, op, "%s may not run pipelines", o.Principal)
}
