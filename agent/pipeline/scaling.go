package pipeline

import (
	"context"
	"slices"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/wake"
)

// scalingOf returns Spec.Scaling for an assignment.
func scalingOf(assignment *apiv1.SliceAssignment) *slicechan.Scaling {
	if assignment.Scaling == nil {
		return nil
	}
	s := &slicechan.Scaling{Role: workload.RoleOf(assignment), TaskBytes: assignment.Scaling.TaskBytes, Home: assignment.Scaling.Home, CanGrow: assignment.Scaling.CanGrow}
	s.SavesWork = assignment.Scaling.SavesWork
	if workload.SharesTasks(assignment) {
		s.Self = workload.PeerAt(assignment.Key.Slice, assignment.Key.Epoch, assignment.Address)
	}
	if c := assignment.Scaling.Coordinator; c != nil {
		s.Coordinator = workload.PeerAt(c.Slice, c.Epoch, c.Address)
	}
	for _, home := range assignment.Scaling.Homes {
		s.Homes = append(s.Homes, workload.PeerAt(home.Slice, home.Epoch, home.Address))
	}
	return s
}

// coordinatorSlice is the workload of a coordinator. It tells the slice which workers are running.
type coordinatorSlice struct {
	pipelineSlice
	changed chan struct{} // capacity 1; the record's peers may have changed
}

func (c coordinatorSlice) UpdateAssignment(*apiv1.SliceAssignment) { wake.Up(c.changed) }

// StartUpdates implements workload.Workload. The list comes from the record, so that a new agent never sends an
// older list than its predecessor did.
func (c coordinatorSlice) StartUpdates(ctx context.Context, conn *slicechan.Conn) {
	c.node.Go(func() {
		var sent *slicechan.Workers
		for {
			if peers := c.Record().Peers; peers != nil && (sent == nil || !slices.Equal(sent.List, peers.Workers)) {
				sent = &slicechan.Workers{List: peers.Workers}
				if err := conn.Send(slicechan.Down{Workers: sent}); err != nil && !workload.IsSocketClosed(err) {
					c.Log().Warn("failed to send the list of workers", "err", err)
				}
			}
			select {
			case <-c.changed:
			case <-ctx.Done():
				return
			}
		}
	})
}

// workerSlice is the workload of a worker that has outbound connections.
type workerSlice struct {
	pipelineSlice
}

// StartUpdates implements workload.Workload. A worker cannot open connections after the agent that launched it has
// exited. It would fail every task that reads a source, so it is killed, and the leader replaces it.
func (w workerSlice) StartUpdates(context.Context, *slicechan.Conn) {
	if w.Adopted() {
		w.node.Go(func() {
			w.RetryKill(func(ctx context.Context) error {
				return w.Kill(ctx, "the slice lost its connections when the node's agent restarted")
			})
		})
	}
}
