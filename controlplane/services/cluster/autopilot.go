package cluster

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/slicesx"
)

// candidate is a member, and how long it has failed to keep up with the leader.
type candidate struct {
	barn.Member
	away time.Duration
}

// absences measures candidate.away during one leadership. Heartbeats are not enough, because a replica with a hung disk
// responds to them.
type absences struct {
	mu      sync.Mutex
	lastLog uint64 // the leader's, at the previous call
	since   map[string]time.Time
}

func (a *absences) observe(replicas []barn.Replica, now time.Time) (all []candidate) {
	a.mu.Lock()
	defer a.mu.Unlock()
	expected, since := a.lastLog, map[string]time.Time{}
	for _, r := range replicas {
		c := candidate{Member: r.Member}
		if r.Leader {
			a.lastLog = r.LastLog
		} else if !r.Responsive || r.LastLog < expected {
			since[r.ID] = cmp.Or(a.since[r.ID], now)
			c.away = max(now.Sub(since[r.ID]), time.Nanosecond)
		}
		all = append(all, c)
	}
	a.since = since
	return all
}

func (a *absences) of(id string) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(cmp.Or(a.since[id], time.Now()))
}

// nextChange returns the member that should lose or gain its vote next. A dead voter goes first, because until then
// another voter would raise the quorum without tolerating more failures.
func (q quorum) nextChange(all []candidate) (_ barn.Member, ok bool) {
	followers := slicesx.Without(all, func(c candidate) bool { return !c.Voter || c.Leader })
	voters := len(followers) + 1
	spare := slices.IndexFunc(all, func(c candidate) bool { return !c.Voter && c.away == 0 })
	if len(followers) > 0 {
		slices.Reverse(followers) // Among equals, the newest loses its vote.
		weakest := slices.MaxFunc(followers, func(a, b candidate) int { return cmp.Compare(a.away, b.away) })
		if voters > q.maxVoters() || weakest.away >= q.replaceAfter() && (spare >= 0 || voters > minimumVoters) {
			return weakest.Member, true
		}
	}
	if spare >= 0 && voters < q.maxVoters() {
		return all[spare].Member, true
	}
	return barn.Member{}, false
}

const (
	autopilotInterval = 250 * time.Millisecond
	changeTimeout     = 10 * time.Second
)

// runAutopilot gives and takes votes until ctx ends.
func (s *server) runAutopilot(ctx context.Context) error {
	defer s.absences.observe(nil, time.Time{}) // forgets all members
	for tick := time.Tick(s.h.TimeScale.Apply(autopilotInterval)); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
		if err := s.adjustVoters(ctx, s.absences.observe(s.h.Barn.Replicas(), time.Now())); err != nil && ctx.Err() == nil {
			s.h.Log.Warn("cannot change the voters", "err", err)
		}
	}
}

func (s *server) adjustVoters(ctx context.Context, all []candidate) error {
	ctx, cancel := context.WithTimeout(ctx, s.h.TimeScale.Apply(changeTimeout))
	defer cancel()
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	q, _, err := quorumSetting.Get(v, "")
	if err != nil {
		return err
	}
	m, ok := q.nextChange(all)
	switch {
	case !ok:
		return nil
	case !m.Voter:
		s.h.Log.Info("promoting a replica to voter", "replica", m.ID)
		return s.h.Barn.Promote(ctx, m.ID)
	}
	s.h.Log.Warn("taking the vote of a replica that is unavailable or not needed", "replica", m.ID)
	if err := s.h.ProposeAs(barn.Essential(ctx), "cluster", cmdTakeVote, s.memberName(m.ID), "", nil); err != nil {
		return err
	}
	return s.h.Barn.Demote(ctx, m.ID)
}
