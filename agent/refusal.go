package agent

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/keeper"
)

const (
	// refusalDelay is longer than any heartbeat interval. The leader must learn that the node is unhealthy before it
	// places a refused slice again, or it would choose the same node.
	refusalDelay = 8 * time.Second
	// diskFaultTime is how long a node is unhealthy after it could not store an assignment or a download.
	diskFaultTime = time.Minute
)

// diskFault is a failed write to the state disk.
type diskFault struct {
	err error
	at  time.Time
}

// refuse returns a slice that the node could not record, and so has not launched. It uses only memory. The session
// continues, because the slices that are running depend on its lease.
func (a *Agent) refuse(key *apiv1.SliceKey, cause error) {
	id := idOf(key)
	err := fmt.Errorf("cannot write to the state disk: %w", cause)
	a.cfg.Log.Error("refusing slice", "slice", id, "err", err)
	a.diskFault.Store(&diskFault{err, time.Now()})
	a.reporter.put(id, &apiv1.SliceStatus{Run: key.Run, Slice: key.Slice, Epoch: key.Epoch, Phase: "preparing", Detail: err.Error()})
	a.wg.Go(func() {
		if retry.Sleep(a.runCtx, a.cfg.TimeScale.Apply(refusalDelay)) != nil {
			return
		}
		a.reporter.put(id, &apiv1.SliceStatus{
			Run: key.Run, Slice: key.Slice, Epoch: key.Epoch, Phase: "exited", Ended: timestamppb.Now(), Silent: true,
			Exit: &apiv1.SliceExit{Reason: workload.ExitReason(keeper.ReasonLost), Code: -1, Message: err.Error()},
		})
	})
}

// checkDisk returns an error if the state disk cannot take new slices.
func (a *Agent) checkDisk() error {
	space, err := statedisk.Stat(a.cfg.Dir)
	if err != nil {
		return err
	}
	if space.Full() {
		return fmt.Errorf("the disk of %s is full", a.cfg.Dir)
	}
	for _, fault := range []*diskFault{a.diskFault.Load(), a.blobs.diskFault.Load()} {
		if fault != nil && time.Since(fault.at) < a.cfg.TimeScale.Apply(diskFaultTime) {
			return fault.err
		}
	}
	return nil
}
