package site

import (
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
)

// negligibleUsage is the past usage, in CPU seconds, below which usage is treated as zero.
const negligibleUsage = 0.01

// Standings returns the fair-share standing of each herd and of each user within a herd, and the resulting factors.
// Pipeline owners who are not batch job users are included with one share each, until their usage has decayed below
// negligibleUsage.
func Standings(r barn.Reader, s *v1.Site, now time.Time) (herds, users []*scheduler.Standing, factors map[string]map[string]int64, err error) {
	byKey := map[string]*scheduler.Standing{}
	for _, u := range s.Users {
		for _, herd := range u.Herds {
			users = append(users, &scheduler.Standing{Herd: herd, User: u.Name, Shares: max(1, u.Shares)})
			byKey[model.UsePrefix+herd+"/"+u.Name] = users[len(users)-1]
		}
	}
	err = barn.Each(r, model.UsePrefix, func(key string, used scheduler.Usage) error {
		used = used.AdvancedTo(now.Unix(), s.Priority.HalfLifeSeconds)
		herd, name, _ := strings.Cut(strings.TrimPrefix(key, model.UsePrefix), "/")
		if user := byKey[ownerOfUsage(key)]; user != nil {
			user.Usage += used.Seconds
		} else if isPrincipal := strings.Contains(name, ":"); isPrincipal && (used.MilliCPU > 0 || used.Seconds >= negligibleUsage) {
			users = append(users, &scheduler.Standing{Herd: herd, User: name, Shares: 1, Usage: used.Seconds})
		}
		return nil
	})
	if err != nil {
		return nil, nil, nil, err
	}
	shares := map[string]int64{}
	for _, a := range s.Accounts {
		shares[a.Name] = a.Shares
	}
	herds, factors = scheduler.FairTree(users, func(herd string) int64 { return max(1, shares[herd]) })
	return herds, users, factors, nil
}

// Policy builds the scheduler's policy from the site configuration and past usage.
func Policy(r barn.Reader, now time.Time) (*scheduler.Policy, error) {
	s, err := Read(r)
	if err != nil {
		return nil, err
	}
	p := &scheduler.Policy{
		Weights: SchedulerWeights(s.Priority), Users: map[string]scheduler.UserLimits{}, AllPartitions: true,
		Partitions: map[string]scheduler.Class{}, QOS: map[string]scheduler.QOS{}, Borrow: map[string]scheduler.Resources{},
	}
	partitionClass, qosClass := classConverter(s.Partitions), classConverter(s.Qos)
	for _, x := range s.Partitions {
		c := partitionClass(x)
		c.Closed = x.Down
		p.Partitions[x.Name] = c
	}
	for _, x := range s.Qos {
		p.QOS[x.Name] = scheduler.QOS{
			Class: qosClass(x), JobsPerUser: x.MaxJobsPerUser, PerUser: scheduler.ResourcesOf(x.MaxPerUser), Total: scheduler.ResourcesOf(x.MaxTotal),
			OverridesPartition: x.Rules.GetOverridesPartition(),
		}
	}
	for _, u := range s.Users {
		if u.Limits != nil {
			p.Users[u.Name] = scheduler.UserLimits{Jobs: u.Limits.Jobs, Running: scheduler.ResourcesOf(u.Limits.Running)}
		}
	}
	for _, a := range s.Accounts {
		if borrow := scheduler.ResourcesOf(a.Borrow); borrow != (scheduler.Resources{}) {
			p.Borrow[a.Name] = borrow
		}
	}
	for _, x := range s.Reservations {
		if x.End > now.Unix() {
			p.Reservations = append(p.Reservations, scheduler.Reservation{Name: x.Name, Nodes: x.Nodes, Start: x.Start, End: x.End, Maintenance: x.Maintenance})
		}
	}
	if _, p.Licences, err = Allowance(r, ""); err != nil {
		return nil, err
	}
	if p.Budgets, err = balances(r, now); err != nil {
		return nil, err
	}
	_, _, p.FairShare, err = Standings(r, s, now)
	return p, err
}

// classConverter returns a function that converts the class of a partition or QOS to a scheduler.Class. Priorities
// are scaled relative to the highest priority in items.
func classConverter[T interface{ GetClass() *v1.JobClass }](items []T) func(T) scheduler.Class {
	highest := int64(1)
	for _, x := range items {
		highest = max(highest, x.GetClass().GetPriority())
	}
	return func(x T) scheduler.Class {
		c := x.GetClass()
		return scheduler.Class{Factor: c.GetPriority() * scheduler.Million / highest, Tier: c.GetTier(), Preempt: c.GetPreempt(), Grace: c.GetGraceSeconds()}
	}
}
