package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/retry"
)

// olderNodes lists the control nodes that prevent the state version from being raised. The cluster status reports
// them.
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

// raiseStateVersion raises the cluster's state version as soon as every control node supports a newer one.
func (s *server) raiseStateVersion(ctx context.Context) error {
	defer s.outdatedNodes.set(nil)
	for ctx.Err() == nil {
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		if v.StateVersion() >= s.h.StateVersion {
			s.outdatedNodes.set(nil)
			<-ctx.Done() // the state version never decreases
			return nil
		}
		support, err := CommonStateVersion(ctx, s.h, v, s.h.StateVersion)
		if err != nil {
			return err
		}
		s.outdatedNodes.set(support.Outdated)
		if support.Version > v.StateVersion() {
			s.h.Log.Info("raising the state version, which all control nodes support", "version", support.Version)
			if err := s.h.Barn.RaiseStateVersion(ctx, support.Version); err != nil {
				return err
			}
			continue
		}
		retry.Sleep(ctx, s.h.TimeScale.Apply(2*time.Second))
	}
	return nil
}

// maxStateVersion returns the highest state version that this replica accepts. While the node runs a new release on
// trial, it accepts nothing above the current state version, because the previous release would reject a newer state
// after a rollback.
func maxStateVersion(h *service.Host, v barn.View) uint16 {
	if h.OnTrial != nil && h.OnTrial() {
		return min(v.StateVersion(), h.StateVersion)
	}
	return h.StateVersion
}

// Support describes which state versions the control nodes support.
type Support struct {
	Version  uint16   // the highest that all of them support
	Outdated []string // the nodes that do not support the wanted version, or do not respond
	Older    []string // those among them that respond, other than this node
}

// CommonStateVersion asks all control nodes. A node that does not respond is assumed to support only the current
// version, because the release that it will run when it returns is unknown.
func CommonStateVersion(ctx context.Context, h *service.Host, v barn.View, wanted uint16) (Support, error) {
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return Support{}, err
	}
	names := h.Peers.Members()
	for _, n := range nodes {
		if n.Member() && !slices.Contains(names, n.Name) { // joined, but not yet in the Raft group
			names = append(names, n.Name)
		}
	}
	support := Support{Version: maxStateVersion(h, v)}
	if support.Version < wanted {
		support.Outdated = append(support.Outdated, h.Node)
	}
	for _, name := range names {
		if name == h.Node {
			continue
		}
		newest := v.StateVersion()
		st, err := h.Peers.StatusOf(ctx, name, 5*time.Second)
		if err != nil {
			h.Log.Debug("cannot get a control node's supported state version", "node", name, "err", err)
		} else {
			newest = uint16(st.GetNewestStateVersion())
		}
		support.Version = min(support.Version, newest)
		if newest >= wanted {
			continue
		}
		support.Outdated = append(support.Outdated, name)
		if err == nil {
			support.Older = append(support.Older, name)
		}
	}
	return support, nil
}
