package workload

import (
	"fmt"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// Exit reasons on the wire (agent.proto, SliceExit).
const (
	ExitSuccess = "success"
	ExitCode    = "exit"
	ExitPids    = "pids_limit"
	ExitFailed  = "failed"
)

// ExitReason returns the wire form of a reason, or "" if the reason is unknown.
func ExitReason(r keeper.Reason) string { return exitReasons[r] }

var exitReasons = map[keeper.Reason]string{
	keeper.ReasonExited:    ExitCode,
	keeper.ReasonSignal:    "signal",
	keeper.ReasonOOM:       "oom",
	keeper.ReasonTimeLimit: "time_limit",
	keeper.ReasonKilled:    "killed",
	keeper.ReasonFenced:    "fenced",
	keeper.ReasonLost:      "lost",
	keeper.ReasonFailed:    "launch_failed",
}

// ClassifyExit converts the keeper's exit to its wire form. A slice succeeds only if it exits with status 0 after an
// acknowledged Done. Status 0 without a Done means that the bundle exited prematurely.
func ClassifyExit(e *keeper.Exit, done *slicechan.Done, fail *slicechan.Fail) *apiv1.SliceExit {
	x := &apiv1.SliceExit{Reason: exitReasons[e.Reason], Code: int32(e.Code), Signal: int32(e.Signal), Message: e.Detail}
	if x.Reason == "" {
		x.Reason = string(e.Reason)
	}
	// If the slice reported a failure and was then killed before it could exit, report the failure and not the kill.
	// This happens when a neighbouring slice notices the failure and its report reaches the leader first.
	failed := e.Reason == keeper.ReasonKilled && fail != nil && !slicechan.IsPeerFailure(fail.Kind)
	switch {
	case e.Reason == keeper.ReasonExited && e.Code == 0 && done != nil:
		x.Reason = ExitSuccess
		if r := done.Resize; r != nil {
			x.Resize = &apiv1.Resize{InputBytes: r.InputBytes, Unsplittable: r.Unsplittable, CostlyStep: r.CostlyStep}
		}
	case e.Reason == keeper.ReasonExited && e.Code == 0 && fail == nil:
		x.Message = "the bundle exited with status 0 before it reported its result"
	case (failed || e.Reason == keeper.ReasonExited || e.Reason == keeper.ReasonSignal) && e.PidsDenied > 0:
		x.Reason = ExitPids
		x.Message = fmt.Sprintf("the process and thread limit prevented %d of them from starting", e.PidsDenied)
	case failed:
		x.Reason = ExitFailed
	}
	if fail != nil && x.Reason != ExitSuccess {
		x.Message, x.Hint, x.Block, x.Kind = fail.Message, fail.Hint, fail.Block, fail.Kind
	}
	return x
}

// UsageOf converts the keeper's measurements to their wire form.
func UsageOf(u keeper.Usage) *apiv1.Usage {
	return &apiv1.Usage{UserMicros: max(0, u.CPU-u.System).Microseconds(), SystemMicros: u.System.Microseconds(), PeakMemory: u.MemoryPeak}
}
