package apiserver

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/schedules"
	"github.com/runink/runink/internal/errs"
)

// scheduleService answers ScheduleService.
type scheduleService struct {
	v1.UnimplementedScheduleServiceServer
	h *Host
	m *schedules.Manager
	p *pipelines
}

// Put implements ScheduleService.
func (s *scheduleService) Put(ctx context.Context, req *v1.PutScheduleRequest) (*v1.Schedule, error) {
	owner, err := s.owner(ctx, req.GetHerd(), req.GetAccount())
	if err != nil {
		return nil, err
	}
	added, err := s.m.Put(ctx, owner, req)
	if err == nil {
		added.Warnings = s.p.warnings(ctx, &v1.Run{Herd: added.Herd, BundleDigest: added.BundleDigest, Params: added.Params})
	}
	return added, err
}

// owner returns whom the runs of a new schedule act as: the named service account, else the caller.
func (s *scheduleService) owner(ctx context.Context, herd, account string) (schedules.Owner, error) {
	const op = "schedule a pipeline"
	p := PrincipalFrom(ctx)
	if account = cmp.Or(account, p.Account); account == "" {
		if p.person != nil && p.Key == "" {
			return schedules.Owner{}, errs.E(errs.Denied, op, "its runs would end with the session of %s", p).
				WithHint("an admin of the herd gives the schedule to a service account: add --account NAME; or use an API key")
		}
		return schedules.Owner{Principal: p.String(), Key: p.Key}, nil
	}
	// Whoever may create a key of the account can act as the account anyway.
	const method = v1.IdentityService_CreateKey_FullMethodName
	if account != p.Account && permits(policy()[method], method, p, herd) != nil {
		return schedules.Owner{}, errs.E(errs.Denied, op, "%s may not act as account %s", p, account).WithField("account").
			WithHint("ask an admin of the herd, or use an API key of the account")
	}
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return schedules.Owner{}, err
	}
	a, err := identity.ReadAccount(v, herd, account)
	if err != nil {
		return schedules.Owner{}, err
	}
	owner := schedules.Owner{Principal: Principal{Herd: herd, Account: account}.String(), Key: a.Incarnation(), By: p.String()}
	return owner, mayStillRun(v, owner, herd)
}

// Get implements ScheduleService.
func (s *scheduleService) Get(ctx context.Context, req *v1.GetScheduleRequest) (*v1.Schedule, error) {
	return s.m.Get(ctx, req)
}

// List implements ScheduleService.
func (s *scheduleService) List(ctx context.Context, req *v1.ListSchedulesRequest) (*v1.ListSchedulesResponse, error) {
	out := &v1.ListSchedulesResponse{}
	for _, herd := range PrincipalFrom(ctx).Listed(req.GetHerd()) {
		some, err := s.m.List(ctx, herd)
		if err != nil {
			return nil, err
		}
		out.Schedules = append(out.Schedules, some.GetSchedules()...)
	}
	return out, nil
}

// Pause implements ScheduleService.
func (s *scheduleService) Pause(ctx context.Context, req *v1.PauseScheduleRequest) (*v1.Schedule, error) {
	return s.m.Pause(ctx, PrincipalFrom(ctx).String(), req)
}

// Resume implements ScheduleService.
func (s *scheduleService) Resume(ctx context.Context, req *v1.ResumeScheduleRequest) (*v1.Schedule, error) {
	return s.m.Resume(ctx, PrincipalFrom(ctx).String(), req)
}

// Delete implements ScheduleService.
func (s *scheduleService) Delete(ctx context.Context, req *v1.DeleteScheduleRequest) (*v1.DeleteScheduleResponse, error) {
	return &v1.DeleteScheduleResponse{}, s.m.Delete(ctx, PrincipalFrom(ctx).String(), req)
}

// mayStillRun returns nil if the owner of a schedule could submit a run to a herd by hand.
func mayStillRun(v barn.View, o schedules.Owner, herd string) error {
	p, err := absent(v, o)
	if err != nil {
		return err
	}
	const method = v1.RunService_Submit_FullMethodName
	return permits(policy()[method], method, p, herd)
}

// absent is the principal of somebody who does not call now, if they still could.
func absent(v barn.View, o schedules.Owner) (Principal, error) {
	const op = "authenticate"
	kind, name, _ := strings.Cut(o.Principal, ":")
	switch kind {
	case "operator":
		if gone, ok, err := identity.Revoked(v, o.Key); err != nil {
			return Principal{}, err
		} else if ok {
			return Principal{}, errs.E(errs.Unauthenticated, op, "the key of %s was revoked: %s", o.Principal, gone.Why)
		}
		all, err := identity.Operators(v)
		if err != nil {
			return Principal{}, err
		}
		for _, x := range all {
			if x.Key == o.Key && !x.Expires.IsZero() && time.Now().After(x.Expires) {
				return Principal{}, errs.E(errs.Unauthenticated, op, "the certificate of %s ended at %s", o.Principal, x.Expires.Format(time.RFC3339))
			}
		}
		return Principal{Role: OperatorRole, Name: name, Key: o.Key}, nil
	case "account":
		herd, name, _ := strings.Cut(name, "/")
		a, err := identity.ReadAccount(v, herd, name)
		if errors.Is(err, errs.NotFound) || err == nil && a.Incarnation() != o.Key {
			return Principal{}, errs.E(errs.Unauthenticated, op, "service account %s was deleted", name)
		}
		return Principal{Role: herdRole(a.Role), Herd: a.Herd, Account: a.Name}, err
	case "key":
		k, ok, err := identity.ReadKey(v, name)
		if err != nil {
			return Principal{}, err
		}
		if !ok {
			return Principal{}, errs.E(errs.Unauthenticated, op, "there is no API key %s any more", name)
		}
		if err := k.Ended(time.Now()); err != nil {
			return Principal{}, err
		}
		return keyHolder(k)
	}
	return Principal{}, errs.E(errs.Denied, op, "%s may not run pipelines", o.Principal)
}
