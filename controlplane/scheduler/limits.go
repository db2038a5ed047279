package scheduler

import (
	"fmt"
	"time"
)

// payer names a sum of what is in use: that of a herd, of a QOS, of one user, of one user in a QOS, or (the zero value) of the cluster.
type payer struct{ herd, qos, user string }

type charge struct {
	Resources
	jobs int64
}

// ledger holds what is in use.
type ledger map[payer]charge

// add counts a slice, or with the sign -1 takes it back. first marks one slice of each run.
func (l ledger) add(p *Placed, first bool, sign int64) {
	book := func(who payer, r Resources, jobs int64) {
		c := l[who]
		if sign < 0 {
			r = Resources{}.Minus(r)
		}
		if c = (charge{c.Plus(r), c.jobs + sign*jobs}); c == (charge{}) {
			delete(l, who)
		} else {
			l[who] = c
		}
	}
	needs := p.Slice.Needs
	book(payer{herd: p.Herd}, needs, 0)
	if needs.Named != "" {
		book(payer{}, Resources{Named: needs.Named}, 0)
	}
	if p.Terms == nil {
		return
	}
	jobs := int64(b2i(first))
	if p.Terms.isJob() {
		needs.MilliCPU = jobs * 1000 * p.Terms.CPUs
		if p.Terms.User != "" {
			book(payer{user: p.Terms.User}, needs, jobs)
		}
	}
	if p.Terms.QOS != "" {
		book(payer{qos: p.Terms.QOS}, needs, jobs)
		book(payer{qos: p.Terms.QOS, user: p.Terms.User}, needs, jobs)
	}
}

func (w *work) inUse(who payer) charge {
	a, b := w.st.charged[who], w.charged[who]
	return charge{a.Plus(b.Resources), a.jobs + b.jobs}
}

// borrows reports whether a group would take its herd beyond the quota.
func (w *work) borrows(g *Group) bool {
	quota := w.st.quotas[g.Herd]
	return quota != Resources{} && w.inUse(payer{herd: g.Herd}).Plus(g.needs()).Over(quota) != ""
}

// overLimit returns why a group may not start whatever the nodes have, or nil.
func (w *work) overLimit(g *Group) *Unplaced {
	summary, reasons := w.overQuota(g)
	if reasons == nil && g.Terms.isJob() {
		summary, reasons = w.overJobLimit(g)
	}
	if reasons == nil && g.Terms != nil && g.Terms.QOS != "" {
		summary, reasons = w.overQOS(g)
	}
	if reasons == nil {
		return nil
	}
	return &Unplaced{Run: g.Run, Region: g.Region, Summary: summary, Reasons: reasons, limited: true}
}

func (w *work) overQuota(g *Group) (string, []Reason) {
	quota := w.st.quotas[g.Herd]
	if quota == (Resources{}) {
		return "", nil
	}
	if g.Terms.isJob() {
		quota = quota.Raised(w.st.policy.Borrow[g.Herd])
	}
	rs := beyond(OverQuota, g.needs(), w.inUse(payer{herd: g.Herd}).Resources, quota)
	if rs == nil {
		return "", nil
	}
	return fmt.Sprintf("herd %s: the region needs %s, its quota leaves %s", g.Herd, rs[0].Wanted, rs[0].Available), rs
}

// beyond lists the resources of which a request exceeds what a limit leaves.
func beyond(dimension string, needs, used, limit Resources) (rs []Reason) {
	for name, most := range limit.All() {
		if want, has := needs.Get(name), used.Get(name); most > 0 && has+want > most {
			rs = append(rs, Reason{
				Dimension: dimension, Wanted: name + " " + Amount(name, want),
				Available: fmt.Sprintf("%s of %s", Amount(name, max(0, most-has)), Amount(name, most)),
			})
		}
	}
	return rs
}

func (w *work) overJobLimit(g *Group) (string, []Reason) {
	j, policy, needs := g.Terms, w.st.policy, g.needs()
	if policy.Partitions[j.Partition].Closed {
		return "partition " + j.Partition + " is down", []Reason{{Dimension: Closed, Wanted: j.Partition}}
	}
	if j.Reservation != "" {
		why := []Reason{{Dimension: NotBegun, Wanted: j.Reservation}}
		if r := policy.reservation(j.Reservation); r == nil || r.End <= w.st.now {
			return "reservation " + j.Reservation + " has ended", why
		} else if r.Start > w.st.now {
			return "reservation " + j.Reservation + " begins at " + stamp(r.Start), why
		}
	}
	if needs.Named != "" {
		all := Resources{Named: policy.Licences}
		free := all.Minus(w.inUse(payer{}).Resources)
		if name := needs.LackingLicence(free); name != "" {
			r := Reason{Dimension: OverLicences, Wanted: fmt.Sprint(name, " ", needs.Get(name)), Available: fmt.Sprint(max(0, free.Get(name)), " of ", all.Get(name))}
			return fmt.Sprintf("the job needs %s, and %s are free", r.Wanted, r.Available), []Reason{r}
		}
	}
	needs.MilliCPU = 1000 * j.CPUs
	if own, limited := policy.Users[j.User]; limited {
		used := w.inUse(payer{user: j.User})
		if own.Jobs > 0 && used.jobs >= own.Jobs {
			return fmt.Sprintf("user %s may run %d jobs at once, and runs %d", j.User, own.Jobs, used.jobs),
				[]Reason{{Dimension: OverOwnJobs, Wanted: "jobs 1", Available: fmt.Sprint("0 of ", own.Jobs)}}
		}
		if rs := beyond(OverOwnUse, needs, used.Resources, own.Running); rs != nil {
			return fmt.Sprintf("the job needs %s, and the limit of user %s leaves %s", rs[0].Wanted, j.User, rs[0].Available), rs
		}
	}
	return "", nil
}

func (w *work) overQOS(g *Group) (string, []Reason) {
	t, needs := g.Terms, g.needs()
	if t.isJob() {
		needs.MilliCPU = 1000 * t.CPUs
	}
	qos, user := w.st.policy.QOS[t.QOS], w.inUse(payer{qos: t.QOS, user: t.User})
	if qos.JobsPerUser > 0 && user.jobs >= qos.JobsPerUser && !w.hasPlace(g) {
		return fmt.Sprintf("QOS %s lets each user run %d jobs at once, and %s runs %d", t.QOS, qos.JobsPerUser, t.User, user.jobs),
			[]Reason{{Dimension: OverUserJobs, Wanted: "jobs 1", Available: fmt.Sprint("0 of ", qos.JobsPerUser)}}
	}
	if rs := beyond(OverUserUse, needs, user.Resources, qos.PerUser); rs != nil {
		return fmt.Sprintf("%s needs %s, and QOS %s leaves %s to %s", t.noun(), rs[0].Wanted, t.QOS, rs[0].Available, t.User), rs
	}
	if rs := beyond(OverQOSUse, needs, w.inUse(payer{qos: t.QOS}).Resources, qos.Total); rs != nil {
		return fmt.Sprintf("%s needs %s, and QOS %s leaves %s", t.noun(), rs[0].Wanted, t.QOS, rs[0].Available), rs
	}
	return "", nil
}

func stamp(t int64) string {
	if t == Never {
		return "an unknown time"
	}
	return time.Unix(t, 0).UTC().Format(time.RFC3339)
}
