package jobs

import (
	"context"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

// submitLabel is the label by which an operator trusts a node to say which user calls.
const submitLabel = "submit-host"

// caller is a user for whom a node vouches, or an operator.
type caller struct {
	user      *v1.User // nil for an operator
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

// open reads the state and decides who calls. A submit host may vouch for every user. Any other node may vouch only for
// users who have a job on it, so that jobs can submit jobs.
func (s *server) open(ctx context.Context, uid uint32) (barn.View, caller, error) {
	c := service.CallerOf(ctx)
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil || c.Node() == "" {
		return v, caller{principal: c.String()}, err
	}
	u, err := site.User(v, uid)
	if err != nil {
		return v, caller{}, err
	}
	who, err := asUser(v, u)
	if err != nil {
		return v, caller{}, err
	}
	labels, err := model.Labels(v, c.Node())
	if err != nil || labels[submitLabel] == "true" {
		return v, who, err
	}
	if hosts, err := s.runs.HasRunOf(v, c.Node(), who.principal); err != nil || hosts {
		return v, who, err
	}
	return v, caller{}, errs.E(errs.Denied, "", "node %s is not a submit host", c.Node()).
		WithHint("an operator makes it one: runink node label %s %s=true", c.Node(), submitLabel)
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
