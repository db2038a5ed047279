package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"buf.build/go/protovalidate"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

// Enrol implements JobService. It ignores a node that is not a submit host, and writes nothing for a user who is up to
// date. A request without a name is a probe, which fails with NotFound if the node need not look up the user.
func (s *server) Enrol(ctx context.Context, req *v1.EnrolRequest) (*v1.EnrolResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	isNeeded, err := needsReport(v, service.CallerOf(ctx).Node(), req.Uid)
	if err != nil {
		return nil, err
	}
	isProbe := req.Name == ""
	if isProbe && !isNeeded {
		return nil, errs.E(errs.NotFound, "", "no report about uid %d is needed", req.Uid)
	}
	out := &v1.EnrolResponse{}
	if isProbe || !isNeeded {
		return out, nil
	}
	e, err := planValidEnrolment(v, req)
	if slices.Contains([]errs.Kind{errs.Denied, errs.Exists, errs.Invalid}, errs.KindOf(err)) {
		refusal := err
		old, err := site.User(v, req.Uid)
		if errors.Is(err, errs.Denied) { // The user is not registered.
			return nil, refusal
		} else if err != nil {
			return nil, err
		}
		return s.followOnlyHerds(ctx, v, old, req.Groups, refusal)
	}
	if err != nil {
		return nil, err
	}
	if len(e.Withheld) > 0 && e.User != nil {
		out.Notice = fmt.Sprintf("jobs do not get the system groups %v, because no operator has allowed them", e.Withheld)
	}
	if _, err := site.User(v, req.Uid); e.User == nil && errors.Is(err, errs.Denied) {
		out.Notice = fmt.Sprintf("no account admits one of your groups %.500s", groupNames(req.Groups))
	}
	return out, s.storeEnrolment(ctx, e, req)
}

// groupNames spells groups as the name service does, which is how an account must list them.
func groupNames(groups []*v1.Group) string {
	var names []string
	for _, g := range groups {
		names = append(names, g.Name)
	}
	return fmt.Sprintf("%q", names)
}

func needsReport(v barn.View, node string, uid uint32) (bool, error) {
	if submitHost, err := isSubmitHost(v, node); err != nil || !submitHost {
		return false, err
	}
	return site.NeedsEnrolment(v, uid)
}

func planValidEnrolment(v barn.View, req *v1.EnrolRequest) (site.Enrolment, error) {
	e, err := site.PlanEnrolment(v, req)
	if err != nil || e.User == nil {
		return e, err
	}
	if err := protovalidate.Validate(e.User); err != nil {
		return e, errs.E(errs.Invalid, "register user "+req.Name, "%s", strings.Join(strings.Fields(err.Error()), " ")).WithHint("ask an operator to add the user with `runink user put`")
	}
	return e, nil
}

// followOnlyHerds handles a refused report about a registered user. The herds must still follow the groups, or they
// would never lapse.
func (s *server) followOnlyHerds(ctx context.Context, v barn.View, old *v1.User, groups []*v1.Group, refusal error) (*v1.EnrolResponse, error) {
	req := &v1.EnrolRequest{Name: old.Name, Uid: old.Uid, Gid: old.Gid, Gids: old.Groups, Home: old.Home, Groups: groups}
	e, err := planValidEnrolment(v, req)
	if err != nil {
		return nil, err
	}
	return &v1.EnrolResponse{Notice: "jobs get your recorded groups and home directory: " + refusal.Error()}, s.storeEnrolment(ctx, e, req)
}

func (s *server) storeEnrolment(ctx context.Context, e site.Enrolment, req *v1.EnrolRequest) error {
	if e.User == nil && len(e.Groups) == 0 {
		return nil
	}
	return s.h.Propose(ctx, site.CmdEnrol, req, "", nil)
}
