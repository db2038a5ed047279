package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

// caller identifies who made a request: a user (whose request a node forwards), an operator, or a guest. Root on a
// submit host counts as an operator of the queue, because root can act as any user anyway.
type caller struct {
	user         *v1.User // nil for an operator or a guest
	guest        bool     // an unregistered user on a submit host, who has read-only access
	principal    string
	node         string            // the node that has forwarded a user's request
	policy       *v1.JobPolicy     // decides what a user or a guest sees of other users
	adminOf      []string          // the herds in which an API reader sees private jobs
	formerJobIDs map[string]uint64 // for each of the user's herds, the highest job ID that the user may not see; see formerJobs
}

func callerForUser(v barn.View, u *v1.User) (who caller, err error) {
	who = caller{user: u, principal: site.PrincipalOf(u.Name), formerJobIDs: map[string]uint64{}}
	for _, herd := range u.Herds {
		if who.formerJobIDs[herd], _, err = formerJobs.Get(v, herd); err != nil {
			return caller{}, err
		}
	}
	who.policy, err = jobPolicy(v)
	return who, err
}

// viewAndCallerOrGuest is like viewAndCaller, but also accepts guests. It is for read-only calls.
func (s *server) viewAndCallerOrGuest(ctx context.Context, uid uint32) (barn.View, caller, error) {
	v, who, err := s.viewAndCaller(ctx, uid)
	if errors.Is(err, errs.Denied) && service.CallerOf(ctx).IsNode() {
		if submitHost, labelErr := isSubmitHost(v, service.CallerOf(ctx).Node()); submitHost || labelErr != nil {
			policy, policyErr := jobPolicy(v)
			return v, caller{guest: true, policy: policy}, cmp.Or(labelErr, policyErr)
		}
	}
	return v, who, err
}

// viewAndReader lets a caller with a role in some herds read the jobs of those herds. Such a caller needs no User
// record. If jobs are private, only a herd's admin sees those of others. The function others identifies nodes and operators.
func (s *server) viewAndReader(ctx context.Context, uid uint32, others func(context.Context, uint32) (barn.View, caller, error)) (barn.View, caller, error) {
	c := service.CallerOf(ctx)
	if c.IsNode() || c.IsOperator() {
		return others(ctx, uid)
	}
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return v, caller{}, err
	}
	who, err := callerForUser(v, &v1.User{Herds: c.Herds()})
	if err != nil || !who.policy.GetPrivateJobs() {
		return v, who, err
	}
	viewer, err := site.JobViewerOf(v, c)
	who.user.Name, who.adminOf = viewer.User, viewer.AdminOf
	return v, who, err
}

func isSubmitHost(v barn.View, node string) (bool, error) {
	labels, err := model.Labels(v, node)
	return labels[model.LabelSubmit] == "true", err
}

// viewAndCaller returns a linearizable view of the state and identifies the caller. A submit host may act for any
// user. Any other node may act only for users who have a job on that node, so that jobs can submit jobs. A
// caller that is neither a node nor an operator acts as the user of its login.
func (s *server) viewAndCaller(ctx context.Context, uid uint32) (barn.View, caller, error) {
	c := service.CallerOf(ctx)
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil || c.IsOperator() {
		return v, caller{principal: c.String()}, err
	}
	if !c.IsNode() {
		who, err := callerFromLogin(v, c)
		return v, who, err
	}
	who, err := s.callerFromNode(v, c.Node(), uid)
	return v, who, err
}

func (s *server) callerFromNode(v barn.View, node string, uid uint32) (caller, error) {
	submitHost, err := isSubmitHost(v, node)
	if err != nil || submitHost && uid == 0 {
		return caller{principal: site.PrincipalOf("root@" + node)}, err
	}
	u, err := site.User(v, uid)
	if err != nil {
		return caller{}, err
	}
	who, err := callerForUser(v, u)
	who.node = node
	if err != nil || submitHost {
		return who, err
	}
	if hasJob, err := s.runs.HasRunOf(v, node, who.principal); err != nil || hasJob {
		return who, err
	}
	return caller{}, errs.E(errs.Denied, "", "node %s is not a submit host", node).
		WithHint("ask an operator to run: runink node label %s %s=true", node, model.LabelSubmit)
}

// Vouch implements JobService. It returns an error unless the node in the request may act for the user with the
// given uid.
func (s *server) Vouch(ctx context.Context, req *v1.VouchRequest) (*v1.VouchResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err == nil {
		_, err = s.callerFromNode(v, req.GetNode(), req.GetUid())
	}
	return &v1.VouchResponse{}, err
}

func (c caller) canSeeHerd(herd string) bool {
	return c.user == nil || slices.Contains(c.user.Herds, herd)
}

func (c caller) canSeeJob(herd string, id uint64) bool {
	return c.canSeeHerd(herd) && id > c.formerJobIDs[herd]
}

// canSeeJobsOf reports whether JobPolicy lets the caller see a user's jobs in a herd that the caller can see.
func (c caller) canSeeJobsOf(herd, user string) bool {
	return site.JobViewer{Private: c.policy.GetPrivateJobs(), User: c.user.GetName(), AdminOf: c.adminOf}.SeesJobsOf(herd, user)
}

// canSeeUsageOf is like canSeeJobsOf, for fair share and budgets. user is empty for the usage of a whole herd.
func (c caller) canSeeUsageOf(user string) bool {
	return !c.policy.GetPrivateUsage() || user == c.user.GetName() || user == "" && !c.guest
}

// find is like findAny, but reports jobs that the caller may not see as not found.
func (c caller) find(v barn.View, id uint64) (*record, error) {
	r, err := findAny(v, id)
	if err == nil && (!c.canSeeJob(r.Spec.Herd, r.ID) || !c.canSeeJobsOf(r.Spec.Herd, r.User)) {
		return nil, errJobNotFound(id)
	}
	return r, err
}

// ownedBy reports whether u owns the job. It compares both name and uid, because an operator may reassign either to
// another person.
func (r *record) ownedBy(u *v1.User) bool { return u.GetName() == r.User && u.GetUid() == r.UID }

// usersRule returns the access rule for calls that act as a user.
func usersRule() service.Rule {
	return service.Rule{Allow: append(service.NodeRoles(), service.AtLeast(service.Runner)...), Herd: service.InHandler}
}

// viewAndUser is like viewAndCaller, for calls that run code. An operator also acts as the user of its login.
func (s *server) viewAndUser(ctx context.Context, uid uint32) (barn.View, caller, error) {
	v, who, err := s.viewAndCaller(ctx, uid)
	if errors.Is(err, site.ErrNotAUser) {
		err = errs.Wrap(invalidAccount, err)
	}
	if err != nil || who.user != nil {
		return v, who, err
	}
	c := service.CallerOf(ctx)
	if c.Node() != "" {
		_, err := site.User(v, uid) // Only root on a submit host gets here. site.User returns the error that rejects root.
		return v, caller{}, err
	}
	who, err = callerFromLogin(v, c)
	return v, who, err
}

// callerFromLogin returns the user that an operator has linked to the caller's login. That user is restricted to the
// herds in which the caller may run work.
func callerFromLogin(v barn.View, c service.Caller) (caller, error) {
	u, err := site.UserOfLogin(v, c.String())
	if err != nil {
		return caller{}, err
	}
	u = proto.CloneOf(u)
	if u.Herds = slices.DeleteFunc(u.Herds, func(herd string) bool { return !c.InHerd(herd) }); len(u.Herds) == 0 {
		return caller{}, errs.E(errs.Denied, "", "%s may not run work in any herd of user %s", c, u.Name).
			WithHint("ask an operator for the runner role in one of those herds")
	}
	return callerForUser(v, u)
}
