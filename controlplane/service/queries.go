package service

import (
	"context"
	"runtime"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/internal/bounded"
)

// NewQuerySlots returns the value for Host.Queries, which limits running queries to half the number of CPUs. The Go
// scheduler has no priorities, so without the limit a heartbeat response would wait behind all queries. A few hundred
// squeue loops would then make every node lose its lease.
//
// One user may hold or queue for half of the slots, and the user's further queries wait outside that queue. Users
// therefore take turns, however many queries each of them sends.
func NewQuerySlots() *bounded.Slots {
	cpus := runtime.GOMAXPROCS(0)
	return bounded.NewSlots(max(1, cpus/2), max(1, cpus/4))
}

// QueryKey returns the name under which the caller waits for Host.Queries.
func (p Caller) QueryKey() string {
	if p.User != nil {
		return p.String()
	}
	return p.LimitKey()
}

// QueryNodes returns all nodes, once it is the caller's turn. Control nodes do not wait, because they take a slow
// response for a failure.
func (h *Host) QueryNodes(ctx context.Context, m *runs.Manager, v barn.View) ([]*v1.Node, error) {
	if caller := CallerOf(ctx); caller.Role != Control {
		release, err := h.Queries.Take(ctx, caller.QueryKey())
		if err != nil {
			return nil, err
		}
		defer release()
	}
	return m.Nodes(v)
}
