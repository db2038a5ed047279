package jobs

import (
	"cmp"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
)

// pastUse is what fair share counts, by herd and user.
const pastUse service.Table[scheduler.Usage] = "/job/fair/"

// occupy records that the job's user has more or fewer CPUs from now on.
func (r *record) occupy(tx *barn.Tx, now time.Time, cpus int64) error {
	at := r.Spec.Herd + "/" + r.User
	weights, weightsErr := site.Weights(tx)
	u, _, err := pastUse.Get(tx, at)
	u = u.Advanced(now.Unix(), weights.HalfLifeSeconds)
	u.CPUs += cpus
	return cmp.Or(weightsErr, err, pastUse.Put(tx, at, u))
}

// standings returns the standing of each user in each of the user's herds and of those herds, and the factors.
func standings(r service.Reader, s *v1.Site, now time.Time) (herds, users []*scheduler.Standing, factors map[string]map[string]int64, err error) {
	for _, u := range s.Users {
		for _, herd := range u.Herds {
			used, _, err := pastUse.Get(r, herd+"/"+u.Name)
			if err != nil {
				return nil, nil, nil, err
			}
			users = append(users, &scheduler.Standing{
				Herd: herd, User: u.Name, Shares: max(1, u.Shares), Usage: used.Advanced(now.Unix(), s.Priority.HalfLifeSeconds).Seconds,
			})
		}
	}
	shares := map[string]int64{}
	for _, a := range s.Accounts {
		shares[a.Name] = a.Shares
	}
	herds, factors = scheduler.FairTree(users, func(herd string) int64 { return max(1, shares[herd]) })
	return herds, users, factors, nil
}

// Policy translates the operators' records and the past use into the scheduler's rules.
func Policy(r service.Reader, now time.Time) (*scheduler.Policy, error) {
	s, err := site.Read(r)
	if err != nil {
		return nil, err
	}
	p := &scheduler.Policy{
		Weights: site.ForScheduler(s.Priority), Users: map[string]scheduler.UserLimits{},
		Partitions: map[string]scheduler.Class{}, QOS: map[string]scheduler.QOS{}, Borrow: map[string]scheduler.Resources{},
	}
	partitionClass, qosClass := classes(s.Partitions), classes(s.Qos)
	for _, x := range s.Partitions {
		c := partitionClass(x)
		c.Closed = x.Down
		p.Partitions[x.Name] = c
	}
	for _, x := range s.Qos {
		p.QOS[x.Name] = scheduler.QOS{
			Class: qosClass(x), JobsPerUser: x.MaxJobsPerUser, PerUser: scheduler.ResourcesOf(x.MaxPerUser), Total: scheduler.ResourcesOf(x.MaxTotal),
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
	if _, p.Licences, err = site.Allowance(r, ""); err != nil {
		return nil, err
	}
	_, _, p.FairShare, err = standings(r, s, now)
	return p, err
}

// classes returns a function that translates the class of one of all partitions, or of one of all QOS.
func classes[T interface{ GetClass() *v1.JobClass }](all []T) func(T) scheduler.Class {
	highest := int64(1)
	for _, x := range all {
		highest = max(highest, x.GetClass().GetPriority())
	}
	return func(x T) scheduler.Class {
		c := x.GetClass()
		return scheduler.Class{Factor: c.GetPriority() * scheduler.Million / highest, Tier: c.GetTier(), Preempt: c.GetPreempt(), Grace: c.GetGraceSeconds()}
	}
}

// forScheduler returns what the policy needs to know of the job.
func (r *record) forScheduler() *scheduler.Terms {
	s := r.Spec
	return &scheduler.Terms{
		User: r.User, Partition: s.Partition, QOS: s.Qos, Reservation: s.Reservation, CPUs: int64(r.CPUs), Limit: s.TimeLimitSeconds, Nice: int64(s.Nice),
	}
}
