package rollouts

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rollout"
)

// observe collects the input of a decision.
func (d *driver) observe(ctx context.Context, v barn.View, r record) (*rollout.Cluster, error) {
	c := &rollout.Cluster{
		Now: time.Now().Unix(), Since: d.since.Unix(), StateVersion: uint32(v.StateVersion()), Leader: d.h.Node, Nodes: map[string]rollout.Node{},
		IdleAt: func(node string) int64 { return d.cachedIdleAt(v, node) },
	}
	if time.Since(d.idleTimesFrom) > time.Minute {
		d.idleTimes, d.idleTimesFrom = map[string]int64{}, time.Now()
	}
	for _, s := range r.Nodes {
		n, err := d.observeNode(ctx, v, s.Name)
		if errors.Is(err, errs.NotFound) {
			continue
		} else if err != nil {
			return nil, err
		}
		c.Nodes[s.Name] = n
	}
	d.observeVoters(c)
	return c, observeOtherRollouts(v, r.Id, c)
}

func (d *driver) observeNode(ctx context.Context, v barn.View, name string) (rollout.Node, error) {
	stored, err := d.runs.NodeByName(v, name)
	if err != nil {
		return rollout.Node{}, err
	}
	n := rollout.Node{Node: stored, Idle: !model.HasPlacedSlices(v, name)}
	if n.State != model.NodeControl {
		n.Program, n.Connected = d.runs.Program(name, n.BootId)
		return n, nil
	}
	own, err := ProgramOf(ctx, d.h, name)
	if err != nil {
		d.h.Log.Debug("a control node does not report its program", "node", name, "err", err)
		n.State = model.NodeLost
	}
	n.Connected = err == nil
	n.Program, n.BootId = own.GetProgram(), own.GetBootId()
	return n, nil
}

// markLog notes the end of the log. A working follower has reached it by the next decision.
func (d *driver) markLog() {
	for _, r := range d.h.Barn.Replicas() {
		d.lastLog = max(d.lastLog, r.LastLog)
	}
}

// observeVoters counts a voter as away until it has caught up, because until then it cannot help to commit an entry.
func (d *driver) observeVoters(c *rollout.Cluster) {
	for _, r := range d.h.Barn.Replicas() {
		if !r.Voter {
			continue
		}
		c.Voters++
		if r.Responsive && r.LastLog >= d.lastLog {
			continue
		}
		name := r.ID
		if n, ok := d.h.Peers.ByRaftID(r.ID); ok {
			name = n.Name
		}
		c.Away = append(c.Away, name)
	}
}

// observeOtherRollouts notes the control nodes that they restart. A node without an agent has no hold that shows this.
func observeOtherRollouts(v barn.View, id uint32, c *rollout.Cluster) error {
	controls, err := identity.ControlNodes(v)
	if err != nil {
		return err
	}
	all, err := records.List(v, "")
	for _, other := range all {
		if !other.Active || other.Id == id {
			continue
		}
		for _, control := range controls {
			s, ok, err := steps.Get(v, other.key()+"/"+control.Name)
			if err != nil {
				return err
			}
			if !ok || !rollout.MayRestart(s) {
				continue
			}
			c.ControlRestarts = true
			if n, shared := c.Nodes[s.Name]; shared {
				n.Rollout = other.Id
			}
		}
	}
	return err
}

// cachedIdleAt only orders the nodes, so an old or missing value does no harm.
func (d *driver) cachedIdleAt(v barn.View, node string) int64 {
	at, ok := d.idleTimes[node]
	if ok {
		return at
	}
	at, err := d.runs.IdleAt(v, node)
	if err != nil {
		d.h.Log.Warn("cannot read the time limits of a node's jobs", "node", node, "err", err)
		at = scheduler.Never
	}
	d.idleTimes[node] = at
	return at
}
