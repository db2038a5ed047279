package scheduler

import (
	"fmt"
	"time"
)

// usageKey identifies a usage total: that of a herd, a QOS, a user, or a user within a QOS. The zero value
// identifies the cluster-wide total.
type usageKey struct {
	herd, qos, user string
	pledge          bool // the total is a pledge to a budget
}

type charge struct {
	Resources
	jobs   int64
	pledge pledge
}

// ledger tracks the resources and job counts in use.
type ledger map[usageKey]charge

// add charges a slice if sign is 1, and refunds it if sign is -1. countsAsJob must be true for exactly one slice per
// run, so that the run counts as one job.
func (l ledger) add(p *Placed, countsAsJob bool, sign int64) {
	apply := func(key usageKey, r Resources, jobs int64) {
		c := l[key]
		if sign < 0 {
			r = Resources{}.Minus(r)
		}
		c = charge{Resources: c.Plus(r), jobs: c.jobs + sign*jobs}
		if c == (charge{}) {
			delete(l, key)
		} else {
			l[key] = c
		}
	}
	needs := p.Slice.Needs
	apply(usageKey{herd: p.Herd}, needs, 0)
	if needs.Named != "" {
		apply(usageKey{}, Resources{Named: needs.Named}, 0)
	}
	if p.Terms == nil {
		return
	}
	l.addPledge(p, sign)
	jobs := int64(b2i(countsAsJob))
	if p.Terms.isJob() {
		needs.MilliCPU = jobs * 1000 * p.Terms.CPUs
		if p.Terms.User != "" {
			apply(usageKey{user: p.Terms.User}, needs, jobs)
		}
	}
	for _, qos := range [...]string{p.Terms.QOS, p.Terms.PartitionQOS} {
		if qos != "" {
			apply(usageKey{qos: qos}, needs, jobs)
			apply(usageKey{qos: qos, user: p.Terms.User}, needs, jobs)
		}
	}
}

func (w *workingState) inUse(key usageKey) charge {
	a, b := w.st.charged[key], w.charged[key]
	return charge{Resources: a.Plus(b.Resources), jobs: a.jobs + b.jobs}
}

// borrows reports whether placing g would take its herd over its quota.
func (w *workingState) borrows(g *Group) bool {
	quota := w.st.quotas[g.Herd]
	return quota != Resources{} && w.inUse(usageKey{herd: g.Herd}).Plus(g.needs()).FirstOverLimit(quota) != ""
}

// overLimit returns the quota or limit that blocks g regardless of node capacity, or nil if there is none.
func (w *workingState) overLimit(g *Group) *Unplaced {
	summary, reasons := w.overQuota(g)
	if reasons == nil && g.Terms.isJob() {
		summary, reasons = w.overJobLimit(g)
	}
	if reasons == nil && g.Terms != nil && (g.Terms.QOS != "" || g.Terms.PartitionQOS != "") {
		summary, reasons = w.overQOS(g)
	}
	if reasons == nil {
		summary, reasons = w.overBudget(g)
	}
	if reasons == nil {
		return nil
	}
	return &Unplaced{Run: g.Run, Region: g.Region, Summary: summary, Reasons: reasons, limited: true}
}

func (w *workingState) overQuota(g *Group) (string, []Reason) {
	quota := w.st.quotas[g.Herd]
	if quota == (Resources{}) {
		return "", nil
	}
	if g.Terms.isJob() {
		quota = quota.RaisedBy(w.st.policy.Borrow[g.Herd])
	}
	rs := exceededLimits(OverQuota, g.needs(), w.inUse(usageKey{herd: g.Herd}).Resources, quota)
	if rs == nil {
		return "", nil
	}
	return fmt.Sprintf("herd %s: the region needs %s, its quota leaves %s", g.Herd, rs[0].Wanted, rs[0].Available), rs
}

// exceededLimits returns a Reason for each resource for which used plus needs exceeds limit.
func exceededLimits(dimension string, needs, used, limit Resources) (rs []Reason) {
	for name, allowed := range limit.All() {
		if want, inUse := needs.Get(name), used.Get(name); allowed > 0 && inUse+want > allowed {
			rs = append(rs, Reason{
				Dimension: dimension, Wanted: name + " " + FormatAmount(name, want),
				Available: fmt.Sprintf("%s of %s", FormatAmount(name, max(0, allowed-inUse)), FormatAmount(name, allowed)),
			})
		}
	}
	return rs
}

func (w *workingState) overJobLimit(g *Group) (string, []Reason) {
	j, policy, needs := g.Terms, w.st.policy, g.needs()
	if policy.IsDeleted(j.Partition) {
		return "partition " + j.Partition + " has been deleted", []Reason{{Dimension: PartitionDeleted, Wanted: j.Partition}}
	}
	if policy.Partitions[j.Partition].Closed {
		return "partition " + j.Partition + " is down", []Reason{{Dimension: PartitionClosed, Wanted: j.Partition}}
	}
	if j.Reservation != "" {
		reasons := []Reason{{Dimension: ReservationInactive, Wanted: j.Reservation}}
		if r := policy.reservation(j.Reservation); r == nil || r.End <= w.st.now {
			return "reservation " + j.Reservation + " has ended", reasons
		} else if r.Start > w.st.now {
			return "reservation " + j.Reservation + " begins at " + formatTime(r.Start), reasons
		}
	}
	if needs.Named != "" {
		licences := Resources{Named: policy.Licences}
		free := licences.Minus(w.inUse(usageKey{}).Resources)
		if name := needs.FirstLicenceShortfall(free); name != "" {
			r := Reason{Dimension: OverLicences, Wanted: fmt.Sprint(name, " ", needs.Get(name)), Available: fmt.Sprint(max(0, free.Get(name)), " of ", licences.Get(name))}
			return fmt.Sprintf("the job needs %s, and %s are free", r.Wanted, r.Available), []Reason{r}
		}
	}
	needs.MilliCPU = 1000 * j.CPUs
	if userLimits, limited := policy.Users[j.User]; limited {
		used := w.inUse(usageKey{user: j.User})
		if userLimits.Jobs > 0 && used.jobs >= userLimits.Jobs {
			return fmt.Sprintf("user %s may run %d jobs at once, and runs %d", j.User, userLimits.Jobs, used.jobs),
				[]Reason{{Dimension: OverUserJobLimit, Wanted: "jobs 1", Available: fmt.Sprint("0 of ", userLimits.Jobs)}}
		}
		if rs := exceededLimits(OverUserUsageLimit, needs, used.Resources, userLimits.Running); rs != nil {
			return fmt.Sprintf("the job needs %s, and the limit of user %s leaves %s", rs[0].Wanted, j.User, rs[0].Available), rs
		}
	}
	return "", nil
}

// overQOS checks the limits of g's own QOS and of its partition's. Where both set the same limit, only one counts.
func (w *workingState) overQOS(g *Group) (string, []Reason) {
	first, second := g.Terms.PartitionQOS, g.Terms.QOS
	all := w.st.policy.QOS
	if first == "" {
		return w.overLimitsOf(g, second, all[second])
	}
	if all[second].OverridesPartition {
		first, second = second, first
	}
	if summary, reasons := w.overLimitsOf(g, first, all[first]); reasons != nil {
		return summary, reasons
	}
	return w.overLimitsOf(g, second, all[second].without(all[first]))
}

func (w *workingState) overLimitsOf(g *Group, name string, qos QOS) (string, []Reason) {
	t, needs := g.Terms, g.needs()
	if t.isJob() {
		needs.MilliCPU = 1000 * t.CPUs
	}
	user := w.inUse(usageKey{qos: name, user: t.User})
	if qos.JobsPerUser > 0 && user.jobs >= qos.JobsPerUser && !w.runIsPlaced(g) {
		return fmt.Sprintf("QOS %s lets each user run %d jobs at once, and %s runs %d", name, qos.JobsPerUser, t.User, user.jobs),
			[]Reason{{Dimension: OverQOSUserJobs, Wanted: "jobs 1", Available: fmt.Sprint("0 of ", qos.JobsPerUser)}}
	}
	if rs := exceededLimits(OverQOSUserUsage, needs, user.Resources, qos.PerUser); rs != nil {
		return fmt.Sprintf("%s needs %s, and QOS %s leaves %s to %s", t.noun(), rs[0].Wanted, name, rs[0].Available, t.User), rs
	}
	if rs := exceededLimits(OverQOSUsage, needs, w.inUse(usageKey{qos: name}).Resources, qos.Total); rs != nil {
		return fmt.Sprintf("%s needs %s, and QOS %s leaves %s", t.noun(), rs[0].Wanted, name, rs[0].Available), rs
	}
	return "", nil
}

func formatTime(t int64) string {
	if t == Never {
		return "an unknown time"
	}
	return time.Unix(t, 0).UTC().Format(time.RFC3339)
}
