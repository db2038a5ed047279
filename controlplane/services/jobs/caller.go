package jobs

import (
	"context"
	"errors"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

// caller is a user for whom a node vouches, an operator, or a guest. The root of a submit host is an operator of the queue,
// because it can act as every user anyway.
type caller struct {
	user      *v1.User // nil for an operator or a guest
	guest     bool     // it is on a submit host and not recorded, so it may only look
	principal string
	former    map[string]uint64 // formerJobs of the user's herds
}

func principalOf(user string) string { return "unix:" + user }

func asUser(v barn.View, u *v1.User) (who caller, err error) {
	who = caller{user: u, principal: principalOf(u.Name), former: map[string]uint64{}}
	for _, herd := range u.Herds {
		if who.former[herd], _, err = formerJobs.Get(v, herd); err != nil {
			return caller{}, err
		}
	}
	return who, nil
}

// look is open for calls that guests may make.
func (s *server) look(ctx context.Context, uid uint32) (barn.View, caller, error) {
	v, who, err := s.open(ctx, uid)
	if errors.Is(err, errs.Denied) {
		if submits, labelErr := isSubmitHost(v, service.CallerOf(ctx).Node()); submits || labelErr != nil {
			return v, caller{guest: true}, labelErr
		}
	}
	return v, who, err
}

func isSubmitHost(v barn.View, node string) (bool, error) {
	labels, err := model.Labels(v, node)
	return labels[model.LabelSubmit] == "true", err
}

// open reads the state and decides who calls. A submit host may vouch for every user. Any other node may vouch only for
// users who have a job on it, so that jobs can submit jobs.
func (s *server) open(ctx context.Context, uid uint32) (barn.View, caller, error) {
	c := service.CallerOf(ctx)
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil || c.Node() == "" {
		return v, caller{principal: c.String()}, err
	}
	who, err := s.vouchedBy(v, c.Node(), uid)
	return v, who, err
}

func (s *server) vouchedBy(v barn.View, node string, uid uint32) (caller, error) {
	submits, err := isSubmitHost(v, node)
	if err != nil || submits && uid == 0 {
		return caller{principal: principalOf("root@" + node)}, err
	}
	u, err := site.User(v, uid)
	if err != nil {
		return caller{}, err
	}
	who, err := asUser(v, u)
	if err != nil || submits {
		return who, err
	}
	if hosts, err := s.runs.HasRunOf(v, node, who.principal); err != nil || hosts {
		return who, err
	}
	return caller{}, errs.E(errs.Denied, "", "node %s is not a submit host", node).
		WithHint("an operator makes it one: runink node label %s %s=true", node, model.LabelSubmit)
}

// Vouch implements JobService.
func (s *server) Vouch(ctx context.Context, req *v1.VouchRequest) (*v1.VouchResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err == nil {
		_, err = s.vouchedBy(v, req.GetNode(), req.GetUid())
	}
	return &v1.VouchResponse{}, err
}

func (c caller) sees(herd string) bool { return c.user == nil || slices.Contains(c.user.Herds, herd) }

func (c caller) seesJob(herd string, id uint64) bool { return c.sees(herd) && id > c.former[herd] }

// find is findAny for a caller, to whom the jobs of other herds do not exist.
func (c caller) find(v barn.View, id uint64) (*record, error) {
	r, err := findAny(v, id)
	if err == nil && !c.seesJob(r.Spec.Herd, r.ID) {
		return nil, noJob(id)
	}
	return r, err
}

// ownedBy compares both name and uid, because an operator may give either to somebody else.
func (r *record) ownedBy(u *v1.User) bool { return u.GetName() == r.User && u.GetUid() == r.UID }
