package upgrade

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/rollout"
)

// upgradeReason begins the reason of each drain by this command. A later invocation recognises it, and resumes the node.
const upgradeReason = "runink node upgrade"

// drive does the leader's part of a rollout, with the calls that releases 0.2 to 0.4 have.
func (u *nodeUpgrade) drive(ctx context.Context, r *v1.Rollout) error {
	sent := map[string]time.Time{}
	_, err := follow(ctx, r, u.Progress, func() (*v1.Rollout, error) { return r, u.advance(ctx, r, sent) })
	if err == nil || ctx.Err() != nil {
		return err
	}
	r.State = rollout.Cancelled // nobody continues the rollout, so release the nodes that still drain
	if releaseErr := u.advance(ctx, r, sent); releaseErr != nil {
		return errors.Join(err, releaseErr)
	}
	return err
}

func (u *nodeUpgrade) advance(ctx context.Context, r *v1.Rollout, sent map[string]time.Time) error {
	c, err := u.observe(ctx, r)
	if err != nil {
		return err
	}
	rollout.Decide(r, c)
	for _, s := range r.Nodes { // resume nodes before draining others, so that pipelines have somewhere to go
		if n := c.Nodes[s.Name]; !rollout.IsHeld(s) && n.GetProgram().GetUpgrading() == "" {
			if err := u.endOwnDrain(ctx, n.Node); err != nil {
				return err
			}
		}
	}
	for _, s := range r.Nodes {
		order := rollout.DueOrder(r, s, c)
		switch {
		case s.Phase == rollout.Draining && !c.Nodes[s.Name].Cordoned:
			_, err = u.nodes.Drain(ctx, &v1.DrainNodeRequest{Name: s.Name, Reason: upgradeReason + " to " + u.target.name()})
		case order == nil || time.Since(sent[order.Id]) < rollout.ResendDelay:
		case c.MustHandOver(s.Name):
			_, err = u.cluster.TransferLeadership(ctx, &v1.TransferLeadershipRequest{})
		default:
			sent[order.Id] = time.Now()
			_, err = u.nodes.Upgrade(ctx, &v1.UpgradeNodeRequest{RequestId: order.Id, Name: s.Name, Release: order.Release})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (u *nodeUpgrade) observe(ctx context.Context, r *v1.Rollout) (*rollout.Cluster, error) {
	st, err := u.cluster.Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	list, err := u.nodes.List(ctx, &v1.ListNodesRequest{})
	c := &rollout.Cluster{
		Now: time.Now().Unix(), StateVersion: st.StateVersion, Leader: st.Leader, Voters: int(st.Voters), Away: st.VotersAway, Nodes: map[string]rollout.Node{},
	}
	steps := stepsByNode(r)
	for _, n := range list.GetNodes() {
		idle := proto.Size(n.Allocated) == 0 && n.State != "draining"
		mayGetWork := steps[n.Name].GetPhase() == rollout.Draining && !n.Cordoned
		c.Nodes[n.Name] = rollout.Node{Node: n, Connected: n.Program != nil, Idle: idle && !mayGetWork}
	}
	return c, err
}

func (u *nodeUpgrade) endOwnDrain(ctx context.Context, n *v1.Node) error {
	if !n.GetCordoned() || !strings.HasPrefix(n.DrainReason, upgradeReason) {
		return nil
	}
	_, err := u.nodes.Resume(ctx, &v1.ResumeNodeRequest{Name: n.Name})
	return err
}
