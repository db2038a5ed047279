package scheduler

import (
	"cmp"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
)

// Million represents 1.0 in this package's fixed-point factors.
const Million = 1_000_000

// Policy contains the operator's rules for ordering and limiting runs. The zero value places runs in submission
// order, with backfill. A Policy must not be modified after it is passed to SetPolicy.
type Policy struct {
	Weights    Weights
	CPUs       int64                 `json:",omitempty"` // cluster total, for the job size factor
	Partitions map[string]Class      `json:",omitempty"`
	QOS        map[string]QOS        `json:",omitempty"`
	Borrow     map[string]Resources  `json:",omitempty"` // by herd: how far its jobs may exceed its quota
	Users      map[string]UserLimits `json:",omitempty"`
	Licences   Named                 `json:",omitempty"`
	Budgets    Budgets               `json:",omitzero"`
	// FairShare contains the fair-share factors by herd and user. The user "" is the default for a herd's unlisted
	// users. Unlisted herds have the factor Million.
	FairShare    map[string]map[string]int64 `json:",omitempty"`
	Reservations []Reservation               `json:",omitempty"`
	// AllPartitions is set if Partitions is complete, so that a job in any other partition must not start.
	AllPartitions bool `json:",omitempty"`
}

// IsDeleted reports whether a job's partition no longer exists. Pipelines have the partition "".
func (p *Policy) IsDeleted(partition string) bool {
	_, exists := p.Partitions[partition]
	return !exists && partition != "" && p.AllPartitions
}

// Weights are the weights of the priority components, as in Slurm's multifactor plugin.
type Weights struct {
	Age, FairShare, Size, Partition, QOS int64
	MaxAge                               int64 // seconds of waiting at which the age component reaches its maximum
}

// Class contains the priority and preemption settings of a partition or a QOS.
type Class struct {
	Factor int64 // fraction of the weight, at most Million
	// A job's tier is the sum of its partition's tier and its QOS's tier. Higher tiers start first, regardless of
	// priority.
	Tier    int64
	Preempt string // "requeue" or "cancel" if higher tiers may preempt its jobs
	Grace   int64  // seconds between the preemption warning and termination
	Closed  bool   // no jobs may start
}

// QOS (quality of service) is a class of jobs with limits. CPUs are counted according to each job's partition. A
// limit of 0 means unlimited.
type QOS struct {
	Class
	JobsPerUser    int64
	PerUser, Total Resources
	// OverridesPartition is set if the limits replace the same limits of a partition's QOS, instead of the reverse.
	OverridesPartition bool `json:",omitempty"`
}

// without returns the limits of q that first does not set.
func (q QOS) without(first QOS) QOS {
	if first.JobsPerUser > 0 {
		q.JobsPerUser = 0
	}
	q.PerUser, q.Total = q.PerUser.Without(first.PerUser), q.Total.Without(first.Total)
	return q
}

// UserLimits limits one user's running jobs, in the same way as a QOS.
type UserLimits struct {
	Jobs    int64
	Running Resources
}

// Reservation reserves nodes from Start until End for the jobs that request it by name.
type Reservation struct {
	Name        string
	Nodes       []string
	Start, End  int64
	Maintenance bool
}

// Priority is a waiting group's priority, broken down into components.
type Priority struct {
	Tier                                       int64
	Age, FairShare, Size, Partition, QOS, Nice int64
}

// Sum returns the priority within the tier.
func (p Priority) Sum() int64 { return p.Age + p.FairShare + p.Size + p.Partition + p.QOS - p.Nice }

// API converts p to its API message.
func (p Priority) API() *v1.JobPriority {
	return &v1.JobPriority{
		Tier: p.Tier, Priority: max(1, p.Sum()), Age: p.Age, FairShare: p.FairShare, Size: p.Size, Partition: p.Partition, Qos: p.QOS, Nice: p.Nice,
	}
}

// Priority returns the priority of a run that has waited for the given number of seconds.
func (p *Policy) Priority(herd string, t *Terms, waited int64) Priority {
	t = cmp.Or(t, &Terms{})
	fair, ok := p.FairShare[herd][t.User]
	if !ok {
		fair = cmp.Or(p.FairShare[herd][""], Million)
	}
	w, partition, qos := p.Weights, p.Partitions[t.Partition], p.QOS[t.QOS]
	return Priority{
		Tier: partition.Tier + qos.Tier, Nice: t.Nice,
		Age: p.AgePriority(waited), FairShare: weigh(w.FairShare, uint64(fair)), Size: weigh(w.Size, share(t.CPUs, p.CPUs)),
		Partition: weigh(w.Partition, uint64(partition.Factor)), QOS: weigh(w.QOS, uint64(qos.Factor)),
	}
}

// AgePriority returns the only component of Priority that depends on the time waited.
func (p *Policy) AgePriority(waited int64) int64 {
	return weigh(p.Weights.Age, share(waited, p.Weights.MaxAge))
}

func weigh(weight int64, factor uint64) int64 { return weight * int64(min(factor, Million)) / Million }

// class returns a run's tier and preemption settings. The QOS's preemption settings override the partition's.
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

// conflictingReservation returns the reservation that prevents a group from starting on n at time start, or nil. A
// pipeline conflicts only with a reservation that has already begun, because the pipeline can be moved to other
// nodes when a later reservation begins.
func (n *node) conflictingReservation(t *Terms, start int64) *Reservation {
	for _, r := range n.reservations {
		switch {
		case r.End <= start:
		case !t.isJob() && r.Start <= start, t.isJob() && t.Reservation != r.Name && t.endTime(start) > r.Start:
			return r
		}
	}
	return nil
}

// inReservation reports whether n belongs to the reservation that job requests. It returns true if job does not
// request a reservation.
func (n *node) inReservation(job *Terms) bool {
	return job == nil || job.Reservation == "" || slices.ContainsFunc(n.reservations, func(r *Reservation) bool { return r.Name == job.Reservation })
}
