package cluster

import (
	"context"
	"errors"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/internal/errs"
)

// ListMembers implements ClusterService.
func (s *server) ListMembers(ctx context.Context, req *v1.ListMembersRequest) (*v1.ListMembersResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	ms, err := replica.Members(v, s.h.Barn)
	if err != nil {
		return nil, err
	}
	if req.GetHealth() {
		if err := s.addHealth(ctx, ms); err != nil {
			return nil, err
		}
	}
	return &v1.ListMembersResponse{Members: ms}, nil
}

// addHealth asks all members how they are. The leader looks at itself first: what it applies meanwhile is no lag.
func (s *server) addHealth(ctx context.Context, ms []*v1.Member) error {
	self, err := s.Status(ctx, &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	if err != nil {
		return err
	}
	said := s.askMembers(ctx)
	said[s.h.Barn.ID()] = self
	for _, m := range ms {
		if st := said[m.GetRaftId()]; st != nil {
			m.Health = &v1.MemberHealth{
				Behind: max(int64(self.GetApplied())-int64(st.GetApplied()), 0), Version: st.GetVersion(), CertificateEnds: st.GetCertificateEnds(),
			}
		}
	}
	return nil
}

// RemoveMember implements ClusterService. The leader's membership loop does the rest.
func (s *server) RemoveMember(ctx context.Context, req *v1.RemoveMemberRequest) (*v1.RemoveMemberResponse, error) {
	if err := s.h.Propose(ctx, identity.CmdMemberRemove, identity.NodeRemove{Name: req.GetNode()}, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return &v1.RemoveMemberResponse{}, nil
}

// TransferLeadership implements ClusterService.
func (s *server) TransferLeadership(ctx context.Context, req *v1.TransferLeadershipRequest) (*v1.TransferLeadershipResponse, error) {
	const op = "transfer leadership"
	h := s.h
	self := h.Barn.ID()
	id := ""
	if req.GetNode() != "" {
		v, err := h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return nil, err
		}
		n, ok, err := identity.ReadNode(v, req.GetNode())
		if err != nil {
			return nil, err
		}
		if !ok || !n.Member() {
			return nil, errs.E(errs.NotFound, op, "there is no control node %q", req.GetNode()).WithField("node").WithHint("`runink cluster members` shows them")
		}
		id = n.RaftID
	} else if len(h.Barn.Members()) == 1 {
		return nil, errs.E(errs.Conflict, op, "the cluster has no other control node").WithHint("add one with `runink token create --role control`")
	}
	// A request that is repeated after it succeeded is answered by the leader it made, which
	// must not hand the leadership on: it is the one that was asked for, or, where any was, not
	// the one that was asked.
	var from identity.Leadership
	if err := h.Propose(ctx, identity.CmdLeadership, identity.Leadership{From: self, To: req.GetNode()}, req.GetRequestId(), &from); err != nil {
		return nil, err
	}
	if id == self || id == "" && from.From != self {
		return &v1.TransferLeadershipResponse{}, nil
	}
	if err := h.Barn.TransferLeadership(ctx, id); err != nil {
		return nil, err
	}
	return &v1.TransferLeadershipResponse{}, nil
}

// keepMembers keeps the Raft group equal to the admitted control nodes: it looks whenever
// a node's record changes, and now and then, since a step may have failed.
func (s *server) keepMembers(ctx context.Context) error {
	for ctx.Err() == nil {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		w, err := s.h.Barn.Watch(ctx, "/nodes/", v.Cursor())
		if err != nil {
			return err
		}
		if err := s.reconcileMembers(ctx, v); err != nil {
			s.h.Log.Warn("the Raft group is not as it should be yet", "err", err)
		}
		wctx, cancel := context.WithTimeout(ctx, s.h.Scaled(2*time.Second))
		_, _, err = w.Next(wctx)
		cancel()
		if err != nil && wctx.Err() == nil && !errors.Is(err, barn.ErrCompacted) {
			return err
		}
	}
	return nil
}

// reconcileMembers makes one pass. Members whose node is gone leave first: while a dead one
// counts, an addition raises the majority without adding anybody to it.
func (s *server) reconcileMembers(ctx context.Context, v barn.View) error {
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return err
	}
	want := map[string]identity.Node{}
	for _, n := range nodes {
		if n.Member() && len(n.Addresses) > 0 {
			want[n.RaftID] = n
		}
	}
	b := s.h.Barn
	self := b.ID()
	if _, ok := want[self]; !ok {
		// This node was removed, and must not decide who else is. Unless it is alone.
		if len(want) == 0 {
			return errs.E(errs.Conflict, "keep members", "no control node is admitted, not even this one")
		}
		return b.TransferLeadership(ctx, "")
	}
	have := map[string]barn.Member{}
	for _, m := range b.Members() {
		if _, ok := want[m.ID]; ok {
			have[m.ID] = m
			continue
		}
		s.h.Log.Info("removing a replica from the Raft group", "replica", m.ID)
		if err := b.RemoveMember(ctx, m.ID); err != nil {
			return err
		}
	}
	var all error
	for id, n := range want {
		addr := replica.RaftAddresses(n)[0]
		m, ok := have[id]
		if !ok || m.Addr != addr && id != self {
			s.h.Log.Info("adding a replica to the Raft group", "replica", id, "address", addr, "known", ok)
			if err := b.AddNonvoter(ctx, id, addr); err != nil {
				all = errors.Join(all, err)
				continue
			}
		}
		if !ok || !m.Voter {
			pctx, cancel := context.WithTimeout(ctx, s.h.Scaled(10*time.Second))
			err := b.Promote(pctx, id)
			cancel()
			if err != nil {
				all = errors.Join(all, err)
				continue
			}
			s.h.Log.Info("a replica has a vote", "replica", id)
		}
	}
	return all
}
