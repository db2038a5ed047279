package cluster

import (
	"context"
	"errors"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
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
	complete, err := hasAllVoters(s.h.Barn, v)
	if err != nil {
		return nil, err
	}
	for _, m := range ms {
		m.Spare = complete && !m.Voter
	}
	if req.GetHealth() {
		if err := s.addHealth(ctx, ms); err != nil {
			return nil, err
		}
	}
	return &v1.ListMembersResponse{Members: ms}, nil
}

// addHealth queries every member's status and fills in its health. The leader reads its own applied index first, so
// that entries applied during the queries are not counted as lag.
func (s *server) addHealth(ctx context.Context, ms []*v1.Member) error {
	self, err := s.Status(ctx, &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	if err != nil {
		return err
	}
	statuses := s.queryMembers(ctx)
	statuses[s.h.Barn.ID()] = self
	for _, m := range ms {
		if st := statuses[m.GetRaftId()]; st != nil {
			m.Health = &v1.MemberHealth{
				Behind: max(int64(self.GetApplied())-int64(st.GetApplied()), 0), Version: st.GetVersion(), CertificateEnds: st.GetCertificateEnds(),
				Rebuilding: st.GetRebuilding(),
			}
		}
	}
	return nil
}

// Announce implements ClusterService.
func (s *server) Announce(ctx context.Context, req *v1.AnnounceRequest) (*v1.AnnounceResponse, error) {
	if caller := service.CallerOf(ctx).Name; caller != req.Location.Node {
		return nil, errs.E(errs.Denied, "announce", "%s cannot announce the address of %s", caller, req.Location.Node).WithField("location.node")
	}
	if err := s.h.Peers.Learn(ctx, req.Location); err != nil {
		return nil, err
	}
	return &v1.AnnounceResponse{Location: s.h.Location(), Members: s.h.Peers.ControlAddresses()}, nil
}

// RemoveMember implements ClusterService. It only records the removal; the leader's membership loop then updates the
// Raft group.
func (s *server) RemoveMember(ctx context.Context, req *v1.RemoveMemberRequest) (*v1.RemoveMemberResponse, error) {
	return &v1.RemoveMemberResponse{}, s.h.Propose(ctx, identity.CmdMemberRemove, identity.NodeRemove{Name: req.GetNode()}, req.GetRequestId(), nil)
}

func (s *server) raftIDOf(ctx context.Context, op, node string) (string, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return "", err
	}
	n, ok, err := identity.ReadNode(v, node)
	if err == nil && (!ok || !n.Member()) {
		err = errs.E(errs.NotFound, op, "control node %q not found", node).WithField("node").WithHint("list the control nodes with `runink cluster members`")
	}
	return n.RaftID, err
}

// RebuildMember implements ClusterService.
func (s *server) RebuildMember(ctx context.Context, req *v1.RebuildMemberRequest) (*v1.RebuildMemberResponse, error) {
	id, err := s.raftIDOf(ctx, "rebuild replica", req.Node)
	if err != nil {
		return nil, err
	}
	return &v1.RebuildMemberResponse{}, s.h.Barn.Rebuild(ctx, id, service.CallerOf(ctx).String(), req.RequestId)
}

// TransferLeadership implements ClusterService.
func (s *server) TransferLeadership(ctx context.Context, req *v1.TransferLeadershipRequest) (*v1.TransferLeadershipResponse, error) {
	const op = "transfer leadership"
	h := s.h
	self := h.Barn.ID()
	id := ""
	if req.GetNode() != "" {
		var err error
		if id, err = s.raftIDOf(ctx, op, req.Node); err != nil {
			return nil, err
		}
	} else if len(h.Barn.Members()) == 1 {
		return nil, errs.E(errs.Conflict, op, "the cluster has no other control node").WithHint("add one with `runink token create --role control`")
	}
	// If a request is retried after it succeeded, the retry reaches the new leader, which must not transfer
	// leadership again. This node is the new leader in two cases: it is the requested target, or no target was given
	// and another node handled the original request.
	var original identity.Leadership
	if err := h.Propose(ctx, identity.CmdLeadership, identity.Leadership{From: self, To: req.GetNode()}, req.GetRequestId(), &original); err != nil {
		return nil, err
	}
	if id == self || id == "" && original.From != self {
		return &v1.TransferLeadershipResponse{}, nil
	}
	return &v1.TransferLeadershipResponse{}, h.Barn.TransferLeadership(ctx, id)
}

// syncMembers keeps the Raft group in sync with the admitted control nodes. It reconciles whenever a control
// node changes, and also periodically, to retry failed steps.
func (s *server) syncMembers(ctx context.Context) error {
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
			s.h.Log.Warn("failed to reconcile Raft membership", "err", err)
		}
		wctx, cancel := context.WithTimeout(ctx, s.h.TimeScale.Apply(2*time.Second))
		err = awaitControlChange(wctx, w)
		cancel()
		if err != nil && wctx.Err() == nil && !errors.Is(err, barn.ErrCompacted) {
			return err
		}
	}
	return nil
}

// awaitControlChange waits until a control node's record changes or a node is removed. It ignores workers that join,
// because each reconciliation scans all nodes.
func awaitControlChange(ctx context.Context, w *barn.Watcher) error {
	for ctx.Err() == nil {
		events, _, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for _, e := range events {
			if n, err := barn.DecodeEvent[identity.Node](e); err != nil || e.Deleted || n.Control() {
				return err
			}
		}
	}
	return ctx.Err()
}

// reconcileMembers makes one reconciliation pass. runAutopilot then decides which members vote.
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
		// This node was removed, so it must not make membership decisions. It hands over leadership unless no other
		// control node exists.
		if len(want) == 0 {
			return errs.E(errs.Conflict, "reconcile members", "no control node is admitted, including this one")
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
	var joinedErr error
	for id, n := range want {
		addr := replica.RaftAddresses(n)[0]
		m, ok := have[id]
		if !ok || m.Addr != addr && id != self {
			s.h.Log.Info("adding a replica to the Raft group", "replica", id, "address", addr, "known", ok)
			joinedErr = errors.Join(joinedErr, b.AddNonvoter(ctx, id, addr))
		}
	}
	return joinedErr
}
