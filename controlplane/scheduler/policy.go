package scheduler

import (
	"cmp"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
)

// Million is 1 in the fixed-point factors of this package.
const Million = 1_000_000

// Policy is what operators decided about the order and the limits of runs. The zero value places in the order of
// submission, with backfill. A Policy is not changed after SetPolicy.
type Policy struct {
	Weights    Weights
	CPUs       int64                 `json:",omitempty"` // of the cluster, for the size of jobs
	Partitions map[string]Class      `json:",omitempty"`
	QOS        map[string]QOS        `json:",omitempty"`
	Borrow     map[string]Resources  `json:",omitempty"` // by herd: what its jobs may use beyond its quota
	Users      map[string]UserLimits `json:",omitempty"`
	Licences   Named                 `json:",omitempty"`
	// FairShare has the factors of users, by herd and user. The user "" stands for the herd's other users. Other herds have Million.
	FairShare    map[string]map[string]int64 `json:",omitempty"`
	Reservations []Reservation               `json:",omitempty"`
}

// Weights of the parts of a priority, as in Slurm's multifactor plugin.
type Weights struct {
	Age, FairShare, Size, Partition, QOS int64
	MaxAge                               int64 // seconds of waiting after which age counts in full
}

// Class is what a partition or a QOS says about the rank of its jobs.
type Class struct {
	Factor int64 // of its weight, up to Million
	// A job's tier is that of its partition plus that of its QOS. Higher tiers start first, whatever the priorities.
	Tier    int64
	Preempt string // "requeue" or "cancel": higher tiers may end its jobs
	Grace   int64  // seconds between the notice of a preemption and the end
	Closed  bool   // no job starts
}

// QOS is a class of jobs with limits. CPUs count as the jobs' partitions count them. A limit of 0 is none.
type QOS struct {
	Class
	JobsPerUser    int64
	PerUser, Total Resources
}

// UserLimits bound the running jobs of one user, in the way of a QOS.
type UserLimits struct {
	Jobs    int64
	Running Resources
}

// Reservation keeps nodes for the jobs that name it, from Start until End.
type Reservation struct {
	Name        string
	Nodes       []string
	Start, End  int64
	Maintenance bool
}

// Priority is the priority of a waiting group, in its parts.
type Priority struct {
	Tier                                       int64
	Age, FairShare, Size, Partition, QOS, Nice int64
}

// Sum returns the priority within the tier.
func (p Priority) Sum() int64 { return p.Age + p.FairShare + p.Size + p.Partition + p.QOS - p.Nice }

// API converts to the API's message.
func (p Priority) API() *v1.JobPriority {
	return &v1.JobPriority{
		Tier: p.Tier, Priority: max(1, p.Sum()), Age: p.Age, FairShare: p.FairShare, Size: p.Size, Partition: p.Partition, Qos: p.QOS, Nice: p.Nice,
	}
}

// Priority returns the priority of a run that has waited so many seconds.
func (p *Policy) Priority(herd string, t *Terms, waited int64) Priority {
	t = cmp.Or(t, &Terms{})
	weigh := func(weight int64, factor uint64) int64 { return weight * int64(min(factor, Million)) / Million }
	fair, ok := p.FairShare[herd][t.User]
	if !ok {
		fair = cmp.Or(p.FairShare[herd][""], Million)
	}
	w, partition, qos := p.Weights, p.Partitions[t.Partition], p.QOS[t.QOS]
	return Priority{
		Tier: partition.Tier + qos.Tier, Nice: t.Nice,
		Age: weigh(w.Age, share(waited, w.MaxAge)), FairShare: weigh(w.FairShare, uint64(fair)), Size: weigh(w.Size, share(t.CPUs, p.CPUs)),
		Partition: weigh(w.Partition, uint64(partition.Factor)), QOS: weigh(w.QOS, uint64(qos.Factor)),
	}
}

// class returns the tier of a run and how it is preempted. Its QOS overrides its partition.
func (p *Policy) class(t *Terms) Class {
	partition, qos := p.Partitions[t.Partition], p.QOS[t.QOS]
	if t.NoPreempt {
		return Class{Tier: partition.Tier + qos.Tier}
	}
	return Class{Tier: partition.Tier + qos.Tier, Preempt: cmp.Or(qos.Preempt, partition.Preempt), Grace: cmp.Or(qos.Grace, partition.Grace)}
}

func (p *Policy) reservation(name string) *Reservation {
	if i := slices.IndexFunc(p.Reservations, func(r Reservation) bool { return r.Name == name }); i >= 0 {
		return &p.Reservations[i]
	}
	return nil
}

// NextChange returns the first time after now at which a reservation starts or ends, or Never.
func (p *Policy) NextChange(now int64) int64 {
	next := int64(Never)
	for _, r := range p.Reservations {
		for _, t := range [...]int64{r.Start, r.End} {
			if t > now {
				next = min(next, t)
			}
		}
	}
	return next
}

// reservedAgainst returns the reservation that keeps a group which starts at a time off the node, or nil. A pipeline
// can move, so only a reservation that has begun keeps it off.
func (n *node) reservedAgainst(t *Terms, start int64) *Reservation {
	for _, r := range n.reservations {
		switch {
		case r.End <= start:
		case !t.isJob() && r.Start <= start, t.isJob() && t.Reservation != r.Name && t.ends(start) > r.Start:
			return r
		}
	}
	return nil
}

// inReservation reports whether the node is in the reservation that a job names, if it names one.
func (n *node) inReservation(job *Terms) bool {
	return job == nil || job.Reservation == "" || slices.ContainsFunc(n.reservations, func(r *Reservation) bool { return r.Name == job.Reservation })
}
