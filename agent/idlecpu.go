package agent

import (
	"context"
	"errors"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// Each thread of the engine holds chunks of rows, so idle processors must not make a slice exceed its memory or its processes.
const (
	memoryPerIdleCPU = 128 << 20
	mostIdleCPUs     = 32
)

// engineCPU is how many thousandths of a processor the slice's program starts threads for.
func engineCPU(as *apiv1.SliceAssignment) int64 {
	return max(as.GetLimits().GetMilliCpu(), min(as.IdleMilliCpu, 1000*min(engineMemory(as)/memoryPerIdleCPU, mostIdleCPUs)))
}

// wantIdleCPU notes the slice's newest limit, which replaces one that the keeper was not told yet.
func (t *attempt) wantIdleCPU(as *apiv1.SliceAssignment) {
	for t.idleCPU != nil {
		select {
		case t.idleCPU <- max(as.IdleMilliCpu, as.GetLimits().GetMilliCpu()):
			return
		case <-t.idleCPU:
		}
	}
}

// followIdleCPU tells the keeper each new limit of a running slice, until the returned function is called. A slice is
// launched with its reservation as its limit, and keeps it under a keeper of an earlier release.
func (t *attempt) followIdleCPU(ctx context.Context) (stop func()) {
	if t.idleCPU == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for told := int64(0); ; {
			select {
			case <-ctx.Done():
				return
			case milli := <-t.idleCPU:
				if milli == told {
					continue
				}
				err := t.a.askKeeper(ctx, "limit the CPU", func() error { return t.a.cfg.Keeper.SetCPU(ctx, t.id, milli) })
				switch {
				case err == nil:
					told = milli
				case errors.Is(err, errs.Unimplemented):
					t.log.Info("the slice uses no idle processors, because the keeper is of an earlier release")
					return
				case ctx.Err() == nil:
					t.log.Warn("the limit of the CPU was not changed", "err", err)
				}
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}
