package runs

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
)

const (
	// maxClockSkew is how far a node's clock may differ from the leader's before the difference is reported. A
	// heartbeat's network delay counts as part of the difference.
	maxClockSkew = 5 * time.Second
	// clockReportTTL is how long a node's clock report remains valid, before TimeScale is applied.
	clockReportTTL = 2 * time.Minute
	// clockSyncInterval is how often the leader takes the time from other nodes while its own clock is not known to
	// be correct. TimeScale is applied to this value.
	clockSyncInterval = 10 * time.Second
)

// nodeClocks holds the latest clock report from each node. It is safe for concurrent use.
type nodeClocks struct {
	mu      sync.Mutex
	reports map[string]clockReport
}

type clockReport struct {
	ahead     time.Duration // offset from the leader's clock
	confirmed bool          // the node's clock is known to be correct
	at        time.Duration // when the report arrived, on the leader's monotonic clock
}

// RecordClock records a node's current time and whether its clock is known to be correct. It does nothing unless this
// replica is the leader.
func (m *Manager) RecordClock(node string, nodeTime time.Time, confirmed bool) {
	t, err := m.currentTerm("record clock")
	if err != nil {
		return // safe to drop, because the node also reports to the next leader
	}
	t.clocks.mu.Lock()
	defer t.clocks.mu.Unlock()
	mapsx.Set(&t.clocks.reports, node, clockReport{ahead: time.Until(nodeTime), confirmed: confirmed, at: m.cfg.Clock.Now()})
}

// clockAhead returns how far a node's clock is ahead of this replica's; the value is negative if it is behind. It
// returns nil if the skew is within maxClockSkew or unknown.
func (m *Manager) clockAhead(node string) *durationpb.Duration {
	t, err := m.currentTerm("compare clocks")
	if err != nil {
		return nil
	}
	t.clocks.mu.Lock()
	defer t.clocks.mu.Unlock()
	report, ok := t.clocks.reports[node]
	if !ok || report.ahead.Abs() <= maxClockSkew || m.cfg.Clock.Now()-report.at > m.cfg.TimeScale.Apply(clockReportTTL) {
		return nil
	}
	return durationpb.New(report.ahead)
}

// syncClock periodically takes the time from other nodes until the leader's own clock is confirmed, that is, known
// to be correct. It uses only nodes whose clocks are confirmed. This is needed because a replica can start with a
// wrong clock and become the leader before anything corrects the clock.
//
// syncClock uses the median, so with three or more reports no single node can shift the result. Control nodes are
// preferred, and only their reports mark the leader's clock as confirmed. The confirmation matters for later
// leaders: if a later leader starts with a wrong clock, it can take the time only from a node whose clock is
// confirmed.
func (t *term) syncClock(ctx context.Context) error {
	for {
		select {
		case <-t.m.cfg.Clock.After(t.m.cfg.TimeScale.Apply(clockSyncInterval)):
		case <-ctx.Done():
			return nil
		}
		if t.m.cfg.ClusterTime == nil || t.m.cfg.ClockConfirmed() {
			continue
		}
		controlNodes, err := t.controlNodes(ctx)
		if err != nil {
			t.m.log.Warn("cannot take the time from other nodes", "err", err)
			continue
		}
		ahead, ok := t.confirmedClockOffset(controlNodes)
		fromControlNodes := ok
		if !ok {
			ahead, ok = t.confirmedClockOffset(nil)
		}
		if ok {
			t.m.cfg.ClusterTime(nodeclock.Reading{Time: time.Now().Add(ahead), Boot: nodeclock.Machine{}.Boot(), Uncertainty: maxClockSkew, Confirmed: fromControlNodes})
		}
	}
}

// controlNodes returns the set of control node names. The map is never nil.
func (t *term) controlNodes(ctx context.Context) (map[string]bool, error) {
	v, err := t.m.localView(ctx)
	if err != nil {
		return nil, err
	}
	all, err := t.m.cfg.Directory.Nodes(v)
	if err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for _, n := range all {
		if nodecfg.Role(n.Role).Control() {
			names[n.Name] = true
		}
	}
	return names, nil
}

// confirmedClockOffset returns the median offset of the confirmed clocks of the given nodes. A nil set means all
// nodes.
func (t *term) confirmedClockOffset(nodes map[string]bool) (ahead time.Duration, ok bool) {
	return t.medianClockOffset(func(node string, report clockReport) bool { return report.confirmed && (nodes == nil || nodes[node]) })
}

// aheadOfCluster returns how far this replica's clock is ahead of the median of the other nodes' clocks. It returns
// 0 if the clock is not ahead or there are no reports.
func (m *Manager) aheadOfCluster() time.Duration {
	t, err := m.currentTerm("compare clocks")
	if err != nil {
		return 0
	}
	ahead, _ := t.medianClockOffset(func(string, clockReport) bool { return true })
	return max(0, -ahead)
}

// medianClockOffset returns how far the median of the other nodes' clocks is ahead of this replica's. It considers
// only recent reports for which include returns true.
func (t *term) medianClockOffset(include func(node string, report clockReport) bool) (ahead time.Duration, ok bool) {
	now := t.m.cfg.Clock.Now()
	t.clocks.mu.Lock()
	defer t.clocks.mu.Unlock()
	var all []time.Duration
	for node, report := range t.clocks.reports {
		if node != t.m.cfg.Node && now-report.at <= t.m.cfg.TimeScale.Apply(clockReportTTL) && include(node, report) {
			all = append(all, report.ahead)
		}
	}
	if len(all) == 0 {
		return 0, false
	}
	slices.Sort(all)
	return all[(len(all)-1)/2], true
}
