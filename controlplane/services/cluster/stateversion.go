package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
)

// olderNodes are the control nodes that keep the state version from rising, for whoever asks for the
// cluster's status.
type olderNodes struct {
	mu    sync.Mutex
	names []string
}

func (o *olderNodes) set(names []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.names = names
}

func (o *olderNodes) get() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.names
}

// keepStateVersion raises the cluster's state version when every control node understands the next one.
func (s *server) keepStateVersion(ctx context.Context) error {
	defer s.older.set(nil)
	for ctx.Err() == nil {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		if v.StateVersion() >= s.h.StateVersion {
			s.older.set(nil)
			<-ctx.Done() // it never falls
			return nil
		}
		to, older, err := s.understoodByAll(ctx, v)
		if err != nil {
			return err
		}
		s.older.set(older)
		if to > v.StateVersion() {
			s.h.Log.Info("every control node understands the next state version", "version", to)
			if err := s.h.Barn.Raise(ctx, to); err != nil {
				return err
			}
			continue
		}
		service.Wait(ctx, s.h.Scaled(2*time.Second))
	}
	return nil
}

// newest is the state version that this replica agrees to. On trial that is the present one, because the former release would
// refuse a newer state.
func (s *server) newest(v barn.View) uint16 {
	if s.h.OnTrial != nil && s.h.OnTrial() {
		return min(v.StateVersion(), s.h.StateVersion)
	}
	return s.h.StateVersion
}

// understoodByAll is the newest state version that every control node understands, and who does not
// understand this replica's. One that does not answer counts as one of the first release: nobody knows
// which it will be when it comes back.
func (s *server) understoodByAll(ctx context.Context, v barn.View) (uint16, []string, error) {
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return 0, nil, err
	}
	names := s.h.Peers.Members()
	for _, n := range nodes {
		if n.Member() && !slices.Contains(names, n.Name) { // it has joined, and is no member yet
			names = append(names, n.Name)
		}
	}
	all := s.newest(v)
	var older []string
	if all < s.h.StateVersion {
		older = append(older, s.h.Node)
	}
	for _, name := range names {
		if name == s.h.Node {
			continue
		}
		newest := s.understood(ctx, name)
		if newest < s.h.StateVersion {
			older = append(older, name)
		}
		all = min(all, newest)
	}
	return all, older, nil
}

func (s *server) understood(ctx context.Context, node string) uint16 {
	st, err := s.h.Peers.StatusOf(ctx, node, 5*time.Second)
	if err != nil {
		s.h.Log.Debug("a control node does not say which state version it understands", "node", node, "err", err)
		return 1
	}
	return uint16(max(st.GetNewestStateVersion(), 1))
}
