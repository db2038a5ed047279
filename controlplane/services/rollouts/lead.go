package rollouts

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rollout"
)

const (
	busyInterval = time.Second      // between decisions while a rollout runs
	idleInterval = 15 * time.Second // otherwise
	// restFactor limits the share of a CPU that the decisions for thousands of nodes take.
	restFactor = 4
	// With these limits, an entry stays below barn.MaxEntry.
	stepsPerEntry = 250
	maxDetail     = 500
)

// driver runs the rollouts during one leadership.
type driver struct {
	*server
	since   time.Time
	sent    map[string]time.Time // recent orders, by ID
	senders sync.WaitGroup

	lastLog uint64 // see markLog

	idleTimes     map[string]int64 // caches idleAt
	idleTimesFrom time.Time
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error {
	d := &driver{server: s, since: time.Now(), sent: map[string]time.Time{}}
	defer d.senders.Wait()
	for pause := busyInterval; ; {
		d.markLog()
		select {
		case <-time.After(pause):
		case <-s.changed:
		case <-ctx.Done():
			return nil
		}
		began := time.Now()
		interval, err := d.advanceAll(ctx)
		if err != nil && ctx.Err() == nil {
			s.h.Log.Warn("cannot advance the rollouts; retrying", "err", err)
		}
		pause = min(idleInterval, max(interval, restFactor*time.Since(began)))
	}
}

// advanceAll returns when to decide again.
func (d *driver) advanceAll(ctx context.Context) (interval time.Duration, err error) {
	v, err := d.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return idleInterval, err
	}
	all, err := records.List(v, "")
	interval = idleInterval
	for _, r := range all {
		if r.State == rollout.Running {
			interval = busyInterval
		}
		if r.Active {
			err = errors.Join(err, d.advance(ctx, r.Id))
		}
	}
	return interval, err
}

func (d *driver) advance(ctx context.Context, id uint32) error {
	v, err := d.h.Barn.View(ctx, barn.Linearizable) // a deposed leader must not repeat its orders
	if err != nil {
		return err
	}
	r, err := load(v, id)
	if err != nil {
		return err
	}
	c, err := d.observe(ctx, v, r)
	if err != nil {
		return err
	}
	before := r.State
	changes := rollout.Decide(r.Rollout, c)
	if len(changes) > 0 || r.State != before {
		if err := d.store(ctx, r, before, changes); errors.Is(err, errs.Conflict) {
			return nil // an operator or the scheduler came first, which the next decision sees
		} else if err != nil {
			return err
		}
	}
	return d.sendOrders(ctx, r, c)
}

// store records a decision. The rollout keeps its former state until the last entry.
func (d *driver) store(ctx context.Context, r record, formerState string, changes []*rollout.Step) error {
	for _, s := range changes {
		s.Detail = s.Detail[:min(len(s.Detail), maxDetail)]
	}
	propose := func(state string, batch []*rollout.Step) error {
		return d.h.ProposeAs(barn.Essential(ctx), service.ClusterPrincipal, cmdAdvance, progress{r.Id, r.Revision, state, batch}, "", nil)
	}
	for ; len(changes) > stepsPerEntry; changes = changes[stepsPerEntry:] {
		if err := propose(formerState, changes[:stepsPerEntry]); err != nil {
			return err
		}
		r.Revision++
	}
	return propose(r.State, changes)
}

func (d *driver) sendOrders(ctx context.Context, r record, c *rollout.Cluster) error {
	maps.DeleteFunc(d.sent, func(_ string, at time.Time) bool { return time.Since(at) > rollout.ResendDelay })
	for _, s := range r.Nodes {
		order := rollout.DueOrder(r.Rollout, s, c)
		if order == nil || !d.sent[order.Id].IsZero() {
			continue
		}
		d.sent[order.Id] = time.Now()
		if c.MustHandOver(s.Name) { // the next leader sends the order
			return d.h.Barn.TransferLeadership(ctx, "")
		}
		d.senders.Go(func() {
			if err := d.send(ctx, r.Principal, c.Nodes[s.Name].Node, order); err != nil && ctx.Err() == nil {
				d.h.Log.Warn("cannot tell a node to restart; retrying", "node", s.Name, "err", err)
			}
		})
	}
	return nil
}

func (d *driver) send(ctx context.Context, principal string, n *v1.Node, order *v1.ReplaceProgram) error {
	if order.Release != "" { // the audit log shows who upgraded each node
		audit := lifecycle.UpgradeRequest{Node: n.Name, Release: order.Release}
		if err := d.h.ProposeAs(ctx, principal, lifecycle.CmdNodeUpgrade, audit, order.Id, nil); err != nil {
			return err
		}
	}
	if n.State != model.NodeControl {
		return d.runs.Restart(n.Name, order)
	}
	if n.Name == d.h.Node {
		_, err := d.ReplaceOwnProgram(ctx, order)
		return err
	}
	peer, err := d.h.Peers.Conn(n.Name)
	if err != nil {
		return err
	}
	_, err = v1.NewRolloutServiceClient(peer).ReplaceOwnProgram(ctx, order)
	return err
}
