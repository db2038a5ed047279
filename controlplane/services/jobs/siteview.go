package jobs

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/controlplane/services/site/filter"
	"github.com/runink/runink/internal/slurm/job"
)

// siteView is a Barn view that decodes the admission rules once and reuses them for all submissions of a call. It is
// not safe for concurrent use.
type siteView struct {
	barn.View
	partitions func() ([]*v1.Partition, error)
	policy     func() (*v1.JobPolicy, error)
	herds      map[string]*herdRules
	users      map[uint32]*v1.User
}

// herdRules holds the settings of a herd that admission needs.
type herdRules struct {
	mounts       []*v1.Mount
	account      *v1.JobAccount
	maxResources scheduler.Resources // the herd's quota plus what it may borrow
	licences     scheduler.Named
}

func readSite(v barn.View) *siteView {
	return &siteView{
		View: v, herds: map[string]*herdRules{}, users: map[uint32]*v1.User{},
		partitions: sync.OnceValues(func() ([]*v1.Partition, error) { return site.Partitions(v) }),
		policy:     sync.OnceValues(func() (*v1.JobPolicy, error) { return jobPolicy(v) }),
	}
}

func jobPolicy(r barn.Reader) (*v1.JobPolicy, error) {
	settings, err := site.SlurmSettings(r)
	return settings.GetJobs(), err
}

// user is like site.User.
func (v *siteView) user(uid uint32) (u *v1.User, err error) {
	if v.users[uid] == nil {
		v.users[uid], err = site.User(v, uid)
	}
	return v.users[uid], err
}

func (v *siteView) herd(name string) (*herdRules, error) {
	if h := v.herds[name]; h != nil {
		return h, nil
	}
	herd, _, herdErr := identity.ReadHerd(v.View, name)
	mounts, mountsErr := site.Mounts(v, name)
	account, accountErr := site.Account(v, name)
	borrow, licences, err := site.Allowance(v, name)
	if err := cmp.Or(herdErr, mountsErr, accountErr, err); err != nil {
		return nil, err
	}
	v.herds[name] = &herdRules{mounts, account, scheduler.ResourcesOf(herd.Quota()).RaisedBy(borrow), licences}
	return v.herds[name], nil
}

func (s *server) submitFilters(v barn.View) (filter.Rules, error) {
	all, err := site.Filters(v)
	if err != nil {
		return nil, err
	}
	return s.filters.Compile(all)
}

// rewriteRequest applies the site's submit filters and mail settings to a request, and returns a notice for the user.
func (s *server) rewriteRequest(v barn.View, u *v1.User, req *v1.SubmitJobRequest) (string, error) {
	req.Spec.Allocation = req.GetScript().GetKind() == job.KindAllocation
	var err error
	if req.Spec.Herd, err = site.HerdNamed(v, u.Herds, req.Spec.Herd); err != nil {
		return "", err
	}
	rules, rulesErr := s.submitFilters(v)
	notices, filterErr := rules.Rewrite(u, req.Spec)
	mailNotice, err := admitMail(v, u, req.Spec)
	return joinNotices(append(notices, mailNotice)...), cmp.Or(rulesErr, filterErr, err)
}

func joinNotices(notices ...string) string {
	return strings.Join(slices.DeleteFunc(notices, func(text string) bool { return text == "" }), "; ")
}

// checkFilters returns an error if a submit filter rejects a job that has been sized. It also keeps the scheduler from
// dividing the job in a way that a filter rejects.
func (s *server) checkFilters(v barn.View, r *record) error {
	rules, err := s.submitFilters(v)
	if len(rules) == 0 {
		return err
	}
	row := r.row("", job.Pending)
	r.Division, _ = rules.Narrow(row, r.Division)
	return rules.Check(row)
}
