package jobs

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/bounded"
)

// querySlots is service.Host.Queries, shared among the users of Slurm's commands.
type querySlots struct{ *bounded.Slots }

// querySlot is one query's handle on querySlots. It is not safe for concurrent use.
type querySlot struct {
	slots querySlots
	user  string
	free  func() // nil if the last wait failed
}

// acquire waits for the caller's turn. If the caller is a node, the turn is that of the user with the given uid, on
// all nodes together. The caller must call release.
func (slots querySlots) acquire(ctx context.Context, uid uint32) (*querySlot, error) {
	caller := service.CallerOf(ctx)
	t := &querySlot{slots: slots, user: caller.QueryKey()}
	if caller.IsNode() {
		t.user = fmt.Sprint("uid ", uid)
	}
	return t, t.acquire(ctx)
}

func (t *querySlot) acquire(ctx context.Context) (err error) {
	t.free, err = t.slots.Take(ctx, t.user)
	return err
}

func (t *querySlot) release() {
	if t.free != nil {
		t.free()
	}
}

// slotStream releases its slot while it sends, so that neither a long listing nor a slow reader blocks other
// queries.
type slotStream struct {
	grpc.ServerStreamingServer[v1.ListJobsResponse]
	slot *querySlot
}

// Send implements grpc.ServerStreamingServer.
func (s slotStream) Send(m *v1.ListJobsResponse) error {
	s.slot.release()
	if err := s.ServerStreamingServer.Send(m); err != nil {
		return err
	}
	return s.slot.acquire(s.Context())
}
