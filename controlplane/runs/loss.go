package runs

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/fence"
)

// maxConcurrentLosses is how many losses are proposed at a time, so that they share disk writes. A node cannot
// reconnect until its loss is recorded, and after a power cut all leases expire together.
const maxConcurrentLosses = 64

// expireLeases periodically marks nodes whose lease has expired as lost, and gives up their jobs when the jobs' outage
// timeouts have passed.
func (t *term) expireLeases(ctx context.Context) error {
	clock, lease := t.m.cfg.Clock, t.m.cfg.Timing.Lease
	tick := max(lease/50, time.Millisecond)
	for lastCheck := time.Now(); ; {
		select {
		case <-clock.After(tick):
		case <-ctx.Done():
			return nil
		}
		now := clock.Now()
		// A leader that was paused or blocked could not receive heartbeats, so silence says nothing.
		if stalled := time.Since(lastCheck); stalled > lease/2 {
			t.m.log.Warn("the leader was stalled, so it extends all leases", "for", stalled)
			t.leases.extendAll(stalled, now)
		}
		lastCheck = time.Now()
		var g errgroup.Group
		g.SetLimit(maxConcurrentLosses)
		for _, expired := range t.leases.expire(now) {
			t.endSession(expired.node, errs.E(errs.Fenced, "keep session", "node %s was silent for %s and is considered lost", expired.node, expired.silentFor.Round(time.Millisecond)))
			g.Go(func() error { return errs.Wrap("node "+expired.node, t.recordSilence(ctx, expired)) })
		}
		if err := g.Wait(); err != nil {
			t.m.log.Warn("cannot record node as lost; retrying", "err", err)
		}
	}
}

// recordSilence records in Barn what follows from a node's silence so far. Until it succeeds, the lease table keeps
// reporting the node as expired and rejects its sessions.
func (t *term) recordSilence(ctx context.Context, expired expiredLease) error {
	v, ns, err := t.markLost(ctx, expired)
	if err != nil {
		return err
	}
	now, timing := t.m.cfg.Clock.Now(), t.m.cfg.Timing
	expected := ns.Boot == "" || ns.Draining || ns.Rollout.ID != 0 && !model.HasPlacedSlices(v, expired.node) || ns.Sleep.Phase != ""
	if !expected && !expired.wasLost && t.massLoss.add(expired.node, t.leases.count(), now) {
		t.m.log.Error("many nodes were lost together, so their jobs are requeued slowly; check the network", "nodes", t.massLoss.size())
	}
	var dueSeconds int64
	nextGrace := fence.Never
	if err := barn.Each(v, model.PlacedPrefix+expired.node+"/", func(_ string, p model.Placed) error {
		if grace := timing.withDrift(p.Outage.Grace(timing.Lease)); grace > expired.overdue {
			nextGrace = min(nextGrace, grace)
		} else {
			dueSeconds = max(dueSeconds, p.Outage.Seconds)
		}
		return nil
	}); err != nil {
		return err
	}
	switch {
	case dueSeconds == 0:
	case !expected && !t.massLoss.mayRequeue(expired.node, now):
		nextGrace = expired.overdue + timing.Lease/2
	default:
		t.m.log.Warn("giving up the jobs of a lost node", "node", expired.node, "silent", expired.silentFor)
		if err := t.m.propose(ctx, lifecycle.Principal, lifecycle.CmdJobsLost, "", true, lifecycle.JobsLoss{Node: expired.node, Seconds: dueSeconds}, nil); err != nil {
			return err
		}
	}
	if nextGrace == fence.Never {
		t.leases.remove(expired.node)
	} else {
		t.leases.awaitJobs(expired.node, nextGrace)
	}
	return nil
}

// markLost records the loss of a node, which moves its pipelines. It returns a view in which the node is lost or absent.
func (t *term) markLost(ctx context.Context, expired expiredLease) (barn.View, model.NodeState, error) {
	v, ns, err := t.readNode(ctx, expired.node)
	if err != nil || ns.State == "" || ns.State == model.NodeLost {
		return v, ns, err
	}
	// Use the boot ID recorded in Barn. The lease may have a newer boot ID, if the node rebooted and the entry for its
	// new session was lost. In that case the reboot proves that the recorded boot has ended too.
	t.m.log.Warn("node lost", "node", expired.node, "silent", expired.silentFor)
	loss := lifecycle.NodeLoss{Node: expired.node, Boot: ns.Boot, Reason: "no heartbeat before its lease expired"}
	if err := t.m.propose(ctx, lifecycle.Principal, lifecycle.CmdNodeLost, "", true, loss, nil); err != nil {
		return v, ns, err
	}
	v, ns, err = t.readNode(ctx, expired.node)
	if err == nil && ns.State != model.NodeLost {
		err = errs.E(errs.Conflict, "mark node lost", "a session from another boot was recorded in the meantime")
	}
	return v, ns, err
}

// readNode returns a view and the node's state in it, which is zero if the node has none.
func (t *term) readNode(ctx context.Context, node string) (barn.View, model.NodeState, error) {
	v, err := t.m.localView(ctx)
	if err != nil {
		return v, model.NodeState{}, err
	}
	ns, _, err := barn.Get[model.NodeState](v, model.NodePrefix+node)
	return v, ns, err
}

// DeclareDown drains a lost node, and gives up its jobs without waiting for their outage timeouts.
func (m *Manager) DeclareDown(ctx context.Context, principal, requestID, node, reason string) (*apiv1.Node, error) {
	drain := lifecycle.DrainRequest{Node: node, Drain: true, Reason: reason, Down: true}
	if err := m.propose(ctx, principal, lifecycle.CmdNodeDrain, requestID, false, drain, nil); err != nil {
		return nil, err
	}
	return m.reloadNode(ctx, node)
}

// reportedUntil implements placement.Config.ReportedUntil. A node sends its delayed reports within a lease.
func (m *Manager) reportedUntil(node string, placed, until time.Time) bool {
	t, err := m.currentTerm("find session")
	if err != nil {
		return false
	}
	s := t.session(node)
	return s != nil && (placed.Unix() >= s.opened.Unix() || until.Sub(s.opened) >= s.t.leases.currentTiming().Lease)
}
