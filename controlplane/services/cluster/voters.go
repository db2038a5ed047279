package cluster

import (
	"context"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// awayAfter is how long a control node may take to answer before it is called away, before the time scale.
const awayAfter = 2 * time.Second

// votersAway names the other voters that do not answer. They are asked, because Raft's configuration has a voter that
// is off as well, and a new leader takes every node for ready until its lease has passed.
func (s *server) votersAway(ctx context.Context) []string {
	said := s.askMembers(ctx)
	var out []string
	for _, m := range s.h.Barn.Members() {
		if m.Voter && m.ID != s.h.Barn.ID() && said[m.ID] == nil {
			out = append(out, s.memberName(m.ID))
		}
	}
	return out
}

// memberName is the name of a member's node, or its id if the node was removed.
func (s *server) memberName(id string) string {
	if n, ok := s.h.Peers.ByRaftID(id); ok {
		return n.Name
	}
	return id
}

// askMembers asks the other control nodes how they are, all at once. The answers are by Raft id; those who are away have
// none.
func (s *server) askMembers(ctx context.Context) map[string]*v1.ClusterStatusResponse {
	var (
		wg  sync.WaitGroup
		mu  sync.Mutex
		out = map[string]*v1.ClusterStatusResponse{}
	)
	for _, m := range s.h.Barn.Members() {
		if m.ID == s.h.Barn.ID() {
			continue
		}
		wg.Go(func() {
			st, err := s.h.Peers.StatusOf(ctx, s.memberName(m.ID), awayAfter)
			if err != nil {
				return // it is away
			}
			mu.Lock()
			defer mu.Unlock()
			out[m.ID] = st
		})
	}
	wg.Wait()
	return out
}
