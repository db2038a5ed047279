package scheduler

import (
	"cmp"
	"math"
	"slices"
)

// Usage is a user's past use of CPUs, which halves with each half-life.
type Usage struct {
	Seconds  float64 `json:"seconds"` // CPU seconds at the time At
	At       int64   `json:"at"`
	CPUs     int64   `json:"cpus,omitempty"`      // in use by jobs since then
	MilliCPU int64   `json:"milli_cpu,omitempty"` // in use by pipelines since then; from state version 3 on
}

// Advanced returns the usage at a later time. The result has the same bits on every architecture, so replicas may store it.
func (u Usage) Advanced(now, halfLife int64) Usage {
	if now <= u.At {
		return u
	}
	left := halved(float64(now-u.At) / float64(halfLife))
	cpus := float64(u.CPUs) + float64(float64(u.MilliCPU)/1000)
	added := float64(cpus * float64(halfLife) / math.Ln2 * (1 - left))
	return Usage{float64(u.Seconds*left) + added, now, u.CPUs, u.MilliCPU}
}

// halved returns 2 to the power of -x. math.Exp2 differs between architectures in the last bit, and so does a product that
// is not converted before it is added.
func halved(x float64) float64 {
	whole, part := math.Modf(min(x, 2000))
	sum, term := 1.0, 1.0
	for i := 1.0; i < 20; i++ {
		term = float64(term * -part * math.Ln2 / i)
		sum += term
	}
	return math.Ldexp(sum, -int(whole))
}

// Standing is what fair share knows of a user in a herd, or of a whole herd.
type Standing struct {
	Herd, User string
	Shares     int64
	Usage      float64

	// FairTree sets the remaining fields.
	Share, UsageShare float64 // its parts of the shares and the usage on its level
	Factor            int64   // of a user, up to Million
}

// served is lower for those who got less than their share.
func (s *Standing) served() float64 { return s.UsageShare / s.Share }

func normalize(level []*Standing) {
	var shares, usage float64
	for _, s := range level {
		shares, usage = shares+float64(s.Shares), usage+s.Usage
	}
	for _, s := range level {
		s.Share, s.UsageShare = float64(s.Shares)/shares, s.Usage/cmp.Or(usage, 1)
	}
}

// FairTree ranks users as Slurm's algorithm of that name does: all users of a herd that got less of its share come before
// all users of a herd that got more. It completes users, and returns the standings of their herds and the factors for
// Policy.FairShare. Shares must be positive.
func FairTree(users []*Standing, herdShares func(herd string) int64) (herds []*Standing, factors map[string]map[string]int64) {
	byName, members := map[string]*Standing{}, map[string][]*Standing{}
	for _, u := range users {
		if byName[u.Herd] == nil {
			byName[u.Herd] = &Standing{Herd: u.Herd, Shares: herdShares(u.Herd)}
			herds = append(herds, byName[u.Herd])
		}
		byName[u.Herd].Usage += u.Usage
		members[u.Herd] = append(members[u.Herd], u)
	}
	normalize(herds)
	factors = map[string]map[string]int64{}
	for herd, level := range members {
		normalize(level)
		factors[herd] = map[string]int64{}
	}
	order := func(a, b *Standing) int {
		return cmp.Or(cmp.Compare(byName[a.Herd].served(), byName[b.Herd].served()), cmp.Compare(a.served(), b.served()))
	}
	ranked := slices.SortedFunc(slices.Values(users), order)
	for i, u := range ranked {
		if u.Factor = int64(len(ranked)-i) * Million / int64(len(ranked)); i > 0 && order(ranked[i-1], u) == 0 {
			u.Factor = ranked[i-1].Factor
		}
		factors[u.Herd][u.User], factors[u.Herd][""] = u.Factor, max(u.Factor, factors[u.Herd][""])
	}
	return herds, factors
}
