package jobs

import (
	"context"
	"runtime"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
)

// turns bounds the queries that compute at once, to half of the processors. Go's scheduler has no priorities, so the answer to a
// heartbeat would wait behind all of them, and a few hundred loops of squeue would cost every node its lease.
type turns chan struct{}

func newTurns() turns { return make(turns, max(1, runtime.GOMAXPROCS(0)/2)) }

// turn is one query's use of turns. It is for one goroutine.
type turn struct {
	of   turns
	held bool
}

// take waits for a turn, behind the queries that came earlier. The caller calls leave.
func (all turns) take(ctx context.Context) (*turn, error) {
	t := &turn{of: all}
	return t, t.resume(ctx)
}

func (t *turn) resume(ctx context.Context) error {
	select {
	case t.of <- struct{}{}:
		t.held = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *turn) leave() {
	if t.held {
		t.held = false
		<-t.of
	}
}

// turnStream gives its turn up while it sends, so that neither a long listing nor a slow reader holds up the others.
type turnStream struct {
	grpc.ServerStreamingServer[v1.ListJobsResponse]
	turn *turn
}

// Send implements grpc.ServerStreamingServer.
func (s turnStream) Send(m *v1.ListJobsResponse) error {
	s.turn.leave()
	if err := s.ServerStreamingServer.Send(m); err != nil {
		return err
	}
	return s.turn.resume(s.Context())
}
