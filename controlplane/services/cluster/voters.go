package cluster

import (
	"context"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/replica"
)

// statusTimeout is how long a control node may take to respond before it is considered unreachable. The time scale
// is applied to it.
const statusTimeout = 2 * time.Second

// countMembers sets the status's fields for the voters, and returns the names of the available voters and spares. It
// queries each member, because a new leader assumes that every node is ready. A stale read assumes that too.
func (s *server) countMembers(ctx context.Context, v barn.View, consistency v1.Consistency, out *v1.ClusterStatusResponse) (map[string]bool, error) {
	stale := consistency == v1.Consistency_CONSISTENCY_STALE
	var statuses map[string]*v1.ClusterStatusResponse
	if !stale {
		statuses = s.queryMembers(ctx)
	}
	complete, err := hasAllVoters(s.h.Barn, v)
	ready := map[string]bool{}
	for _, m := range s.h.Barn.Members() {
		name, status := s.memberName(m.ID), statuses[m.ID]
		available := stale || m.ID == s.h.Barn.ID() || status != nil && status.Rebuilding == ""
		ready[name] = available && (m.Voter || complete)
		if m.Voter {
			out.Voters++
		}
		if m.Voter && !available {
			out.VotersAway = append(out.VotersAway, name)
		}
	}
	return ready, err
}

// memberName returns the name of a member's node, or the member's Raft ID if the node was removed.
func (s *server) memberName(id string) string {
	if n, ok := s.h.Peers.ByRaftID(id); ok {
		return n.Name
	}
	return id
}

// queryMembers requests the status of all other control nodes concurrently. It returns the responses by Raft ID, and
// omits unreachable nodes.
func (s *server) queryMembers(ctx context.Context) map[string]*v1.ClusterStatusResponse {
	var ids []string
	for _, m := range s.h.Barn.Members() {
		ids = append(ids, m.ID)
	}
	return s.queryReplicas(ctx, ids)
}

func (s *server) queryReplicas(ctx context.Context, ids []string) map[string]*v1.ClusterStatusResponse {
	var (
		wg  sync.WaitGroup
		mu  sync.Mutex
		out = map[string]*v1.ClusterStatusResponse{}
	)
	for _, id := range ids {
		if id == s.h.Barn.ID() {
			continue
		}
		wg.Go(func() {
			st, err := s.h.Peers.StatusOf(ctx, s.memberName(id), statusTimeout)
			if damage := replica.DamageIn(err); damage != "" {
				st = &v1.ClusterStatusResponse{AnsweredBy: s.memberName(id), Rebuilding: damage}
			} else if err != nil {
				return // unreachable
			}
			mu.Lock()
			defer mu.Unlock()
			out[id] = st
		})
	}
	wg.Wait()
	return out
}
