package agent

import (
	"context"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// setIdleCPU queues the slice's latest CPU limit, replacing any limit that has not been sent to the keeper yet.
func (t *attempt) setIdleCPU(assignment *apiv1.SliceAssignment) {
	for t.idleCPU != nil {
		select {
		case t.idleCPU <- max(assignment.IdleMilliCpu, assignment.GetLimits().GetMilliCpu()):
			return
		case <-t.idleCPU:
		}
	}
}

// followIdleCPU sends each new CPU limit of a running slice to the keeper until stop is called. A slice's initial
// limit is its CPU reservation.
func (t *attempt) followIdleCPU(ctx context.Context) (stop func()) {
	if t.idleCPU == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for applied := int64(0); ; {
			select {
			case <-ctx.Done():
				return
			case milli := <-t.idleCPU:
				if milli == applied {
					continue
				}
				err := t.a.retryKeeper(ctx, "set CPU limit", func() error { return t.a.cfg.Keeper.SetCPU(ctx, t.id, milli) })
				switch {
				case err == nil:
					applied = milli
				case ctx.Err() == nil:
					t.log.Warn("failed to change the CPU limit", "err", err)
				}
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}
