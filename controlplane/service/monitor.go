package service

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
)

const (
	checkTimeout   = 4 * time.Second
	replicaTimeout = checkTimeout + time.Second
	// recentWait is less than the time for which an agent waits for its server's metrics.
	recentWait = time.Second
	// recentAge is how long Recent reuses a result.
	recentAge = 3 * time.Second
)

// Monitor runs the health checks of all services. It stores nothing in Barn, so it works without a leader and on full
// disks. All methods except Add are safe for concurrent use.
type Monitor struct {
	h       *Host
	checks  []Check
	refresh chan chan struct{} // Run closes the inner channel when it has updated recent
	recent  atomic.Pointer[v1.HealthReport]
}

// NewMonitor returns the value for Host.Health.
func NewMonitor(h *Host) *Monitor { return &Monitor{h: h, refresh: make(chan chan struct{})} }

// Add registers a service's checks. It must not be called once the replica is serving.
func (m *Monitor) Add(c Checker) { m.checks = append(m.checks, c.Checks()...) }

// Replica runs this replica's checks.
func (m *Monitor) Replica(ctx context.Context) *v1.HealthReport {
	if !m.h.Barn.IsLeader() {
		return m.runChecks(ctx, OnEachReplica)
	}
	report := m.runChecks(ctx, OnEachReplica, OnLeader)
	report.Leader = m.h.Node
	return report
}

// Cluster runs the checks of all control nodes that respond.
//
// Errors: Unimplemented if the leader's release has no checks.
func (m *Monitor) Cluster(ctx context.Context) (*v1.HealthReport, error) {
	peers := slices.DeleteFunc(m.h.Peers.Members(), func(node string) bool { return node == m.h.Node })
	reports := make([]*v1.HealthReport, len(peers))
	var g errgroup.Group
	for i, node := range peers {
		g.Go(func() (err error) {
			reports[i], err = m.askPeer(ctx, node)
			return err
		})
	}
	own := m.Replica(ctx)
	if err := g.Wait(); err != nil {
		return nil, err
	}
	report := health.Merge(append(reports, own)...)
	if report.Leader == "" {
		report = health.Merge(report, m.runChecks(ctx, WithoutLeader))
	}
	return report, ctx.Err()
}

// askPeer returns no report for a node that does not respond, because the checks of the control plane cover that.
func (m *Monitor) askPeer(ctx context.Context, node string) (report *v1.HealthReport, _ error) {
	ctx, cancel := context.WithTimeout(ctx, m.h.TimeScale.Apply(replicaTimeout))
	defer cancel()
	conn, err := m.h.Peers.Conn(node)
	if err == nil {
		report, err = v1.NewHealthServiceClient(conn).CheckReplica(ctx, &v1.CheckHealthRequest{})
	}
	if err != nil {
		m.h.Log.Debug("a control node did not report its health", "node", node, "err", err)
	}
	return report, nil
}

func (m *Monitor) runChecks(ctx context.Context, scopes ...CheckScope) *v1.HealthReport {
	ctx, cancel := context.WithTimeout(ctx, m.h.TimeScale.Apply(checkTimeout))
	defer cancel()
	reports := make([]*v1.HealthReport, len(m.checks))
	var wg sync.WaitGroup
	for i, c := range m.checks {
		if slices.Contains(scopes, c.Scope) {
			wg.Go(func() { reports[i] = m.runCheck(ctx, c) })
		}
	}
	wg.Wait()
	return health.Merge(reports...)
}

func (m *Monitor) runCheck(ctx context.Context, c Check) *v1.HealthReport {
	var problems []*v1.HealthProblem
	err := CatchPanic(func() error {
		v, err := m.h.Barn.View(ctx, barn.Stale)
		if err == nil {
			problems, err = c.Run(ctx, v)
		}
		return err
	})
	if err != nil {
		problems = append(problems, m.h.ProblemOf("the check failed on "+m.h.Node, err))
	}
	for _, p := range problems {
		p.Check = cmp.Or(p.Check, c.Name)
	}
	return &v1.HealthReport{Checks: []string{c.Name}, Problems: problems}
}

// ProblemOf returns a critical problem of this node for an error whose repair is not known.
func (h *Host) ProblemOf(what string, err error) *v1.HealthProblem {
	advice := "read the node's console, or the log in its support archive"
	if hint := errs.HintOf(err); hint != "" {
		advice = hint + "; for details, " + advice
	}
	return &v1.HealthProblem{
		Severity: health.Critical, Node: h.Node, Reason: strings.ToValidUTF8(what+": "+err.Error(), "?"),
		Advice: advice, Command: "runink node support " + h.Node,
	}
}

// Recent is like Cluster, for frequent callers that cannot wait. If the checks have just run, or take more than a
// second, it returns their previous result. The result is shared, and is nil if there is none.
func (m *Monitor) Recent(ctx context.Context) *v1.HealthReport {
	ctx, cancel := context.WithTimeout(ctx, m.h.TimeScale.Apply(recentWait))
	defer cancel()
	done := make(chan struct{})
	select {
	case m.refresh <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
	return m.recent.Load()
}

// Run serves Recent until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	var checked time.Time
	for {
		select {
		case done := <-m.refresh:
			if time.Since(checked) >= m.h.TimeScale.Apply(recentAge) {
				report, err := m.Cluster(ctx)
				if err != nil {
					m.h.Log.Debug("cannot check the cluster's health", "err", err)
				}
				m.recent.Store(report)
				checked = time.Now()
			}
			close(done)
		case <-ctx.Done():
			return
		}
	}
}
