package jobs

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

// This file decides who may use a partition, and with which QOS. The checks run whenever a job is sized: at
// submission, on an update and before a move. They are in Slurm's order, so that the same one fails first.

// defaultQOS is the name of the QOS of a job whose account has none.
const defaultQOS = "normal"

// jobQOS holds the QOS whose limits apply to a job. Each may be nil.
type jobQOS struct{ own, partition *v1.QOS }

// checkAccess rejects a job that may not use a partition, and returns the job's QOS.
func (r *record) checkAccess(v *siteView, p *v1.Partition, account *v1.JobAccount) (q jobQOS, err error) {
	if p.Rules.GetClosed() && p.Name != r.queuedIn {
		return q, errs.E(errs.Denied, partitionClosed, "partition %s accepts no new jobs", p.Name).WithHint("choose another partition")
	}
	u, err := v.user(r.UID)
	if errors.Is(err, errs.Denied) { // An operator may still update the job of a user who has been removed.
		u = &v1.User{Name: r.User}
	} else if err != nil {
		return q, err
	}
	name := cmp.Or(account.GetNames().GetSlurm(), r.Spec.Herd)
	association, allowed := site.AssociationOf(u, r.Spec.Herd, p.Name)
	if !allowed {
		return q, errs.E(errs.Denied, invalidAccount, "user %s may not use account %s in partition %s", r.User, name, p.Name).WithHint("choose another partition or account")
	}
	if len(association.GetQos()) > 0 {
		account = &v1.JobAccount{Qos: association.Qos}
	}
	if q.own, err = site.QOSOfAccount(v, account, name, r.Spec.Qos); err != nil {
		return q, errs.Wrap(invalidQOS, err)
	}
	if err := cmp.Or(checkQOS(p, cmp.Or(q.own.GetName(), defaultQOS)), r.checkSubmitter(v, p, u), checkHerd(v, p, r.Spec.Herd, name)); err != nil {
		return q, err
	}
	if name := p.Rules.GetQos(); name != "" && name != q.own.GetName() {
		q.partition, err = site.QOS(v, name)
	}
	return q, err
}

func (r *record) checkSubmitter(v *siteView, p *v1.Partition, u *v1.User) error {
	rules := p.Rules
	isMember, err := site.AdmitsGroups(v, p, u)
	switch {
	case rules == nil || err != nil:
		return err
	case rules.RootOnly:
		return errs.E(errs.Denied, accessDenied, "partition %s is not open to users", p.Name).WithHint("choose another partition")
	case rules.RequiresReservation && r.Spec.Reservation == "":
		return errs.E(errs.Denied, accessDenied, "partition %s requires a reservation", p.Name).WithHint("add --reservation, or choose another partition")
	case !isMember:
		return errs.E(errs.Denied, groupNotPermitted, "partition %s is only for the groups %s", p.Name, strings.Join(rules.AllowGroups, ", ")).WithHint("choose another partition")
	case len(rules.SubmitHosts) > 0 && !slices.Contains(rules.SubmitHosts, r.SubmitHost):
		return errs.E(errs.Denied, accessDenied, "partition %s accepts no jobs from this host", p.Name).WithHint("submit the job on %s", rules.SubmitHosts[0])
	}
	return nil
}

func checkHerd(r barn.Reader, p *v1.Partition, herd, account string) error {
	if site.AdmitsHerd(p, herd) {
		return nil
	}
	refusal := errs.E(errs.Denied, invalidAccount, "account %s may not use partition %s", account, p.Name)
	if len(p.Herds) == 0 {
		return refusal.WithHint("choose another partition or account")
	}
	admitted, err := listAccounts(r, p.Herds)
	return cmp.Or[error](err, refusal.WithHint("choose another partition, or one of the accounts %s", admitted))
}

func checkQOS(p *v1.Partition, name string) error {
	if allowed := p.Rules.GetAllowQos(); len(allowed) > 0 && !slices.Contains(allowed, name) {
		return errs.E(errs.Denied, invalidQOS, "partition %s does not allow QOS %s", p.Name, name).WithHint("use --qos with one of: %s", strings.Join(allowed, ", "))
	}
	if slices.Contains(p.Rules.GetDenyQos(), name) {
		return errs.E(errs.Denied, invalidQOS, "partition %s does not allow QOS %s", p.Name, name).WithHint("choose another --qos or partition")
	}
	return nil
}

// byPrecedence returns both QOS. The second one has only the limits that the first does not set.
func (q jobQOS) byPrecedence() [2]*v1.QOS {
	first, second := q.partition, q.own
	if first == nil || second == nil {
		return [2]*v1.QOS{cmp.Or(first, second)}
	}
	if second.Rules.GetOverridesPartition() {
		first, second = second, first
	}
	without := func(limit, set *v1.Resources) *v1.Resources {
		return scheduler.ResourcesOf(limit).Without(scheduler.ResourcesOf(set)).API()
	}
	rest := &v1.QOS{
		Name: second.Name, MaxPerUser: without(second.MaxPerUser, first.MaxPerUser), MaxTotal: without(second.MaxTotal, first.MaxTotal),
		Rules: &v1.QOSRules{MaxPerJob: without(second.Rules.GetMaxPerJob(), first.Rules.GetMaxPerJob())},
	}
	if first.MaxTimeSeconds == 0 {
		rest.MaxTimeSeconds = second.MaxTimeSeconds
	}
	return [2]*v1.QOS{first, rest}
}

// limitingTime returns the QOS whose time limit counts, or nil.
func (q jobQOS) limitingTime() *v1.QOS {
	for _, qos := range q.byPrecedence() {
		if qos.GetMaxTimeSeconds() > 0 {
			return qos
		}
	}
	return nil
}

// checkLimits rejects a job that exceeds a limit even when nothing else is running.
func (q jobQOS) checkLimits(needs scheduler.Resources) error {
	for _, qos := range q.byPrecedence() {
		if err := admission.CheckQOSLimits(qos, "the job", needs); err != nil {
			return err
		}
		if name := needs.FirstOverLimit(scheduler.ResourcesOf(qos.GetRules().GetMaxPerJob())); name != "" {
			return errs.E(errs.Exhausted, "", "the job needs more %s than QOS %s allows for one job", name, qos.Name).WithHint("request less, or choose another --qos")
		}
	}
	return nil
}

// markHidden marks the partitions that sinfo omits for the caller.
func markHidden(r barn.Reader, who caller, all []*v1.PartitionNodes) error {
	if who.user == nil && !who.guest {
		return nil
	}
	for _, x := range all {
		isMember, err := site.AdmitsGroups(r, x.Partition, cmp.Or(who.user, &v1.User{}))
		if err != nil {
			return err
		}
		x.Hidden = x.Partition.Rules.GetHidden() || !isMember && !who.guest // A guest's groups are unknown.
	}
	return nil
}
