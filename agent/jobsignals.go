package agent

import (
	"context"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
)

// wantSignals notes the signals that the leader has for a job. The newest list replaces one that was not sent yet.
func (t *batchJob) wantSignals(wanted []*apiv1.ProgramSignal) {
	if len(wanted) == 0 {
		return
	}
	var list []slicechan.Signal
	for _, s := range wanted {
		list = append(list, slicechan.Signal{Seq: s.Seq, Number: s.Number, Script: s.Script, Steps: s.Steps})
	}
	for {
		select {
		case t.signals <- list:
			return
		case <-t.signals:
		}
	}
}

// sendSignals passes signals on to a job's first process until ctx ends. That process ignores those it has seen.
func (t *batchJob) sendSignals(ctx context.Context, conn *slicechan.Conn) {
	for {
		select {
		case <-ctx.Done():
			return
		case list := <-t.signals:
			if err := conn.Send(slicechan.Down{Signals: list}); err != nil && !hungUp(err) {
				t.log.Warn("signals not sent", "err", err)
			}
		}
	}
}
