package lifecycle

import (
	"strings"
	"syscall"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicechan"
)

// Preemption is the payload of CmdPreempt.
type Preemption struct {
	Run    string `json:"run"`
	Region int    `json:"region,omitempty"`
	Epoch  uint64 `json:"epoch"`
	Grace  int64  `json:"grace,omitempty"` // seconds
	Cancel bool   `json:"cancel,omitempty"`
	Reason string `json:"why,omitempty"`
}

// BudgetUsedUp ends the Reason of a Preemption that enforces a budget.
const BudgetUsedUp = " is used up"

// preemptionHint returns the next step for the owner of a run that a preemption has ended.
func preemptionHint(tx *barn.Tx, reason string) string {
	if strings.HasSuffix(reason, BudgetUsedUp) && tx.Has(feature.BudgetHints) {
		return "run it again when the budget has been renewed, or ask an operator to raise it"
	}
	return "its QOS cancels preempted runs; run it again, or choose another --qos"
}

// preempt stops a region's attempt to free capacity for another region. If there is a grace period, preempt only
// records the deadline. When the deadline passes, the leader proposes the command again without a grace period.
//
// During the grace period, a batch job is warned with SIGTERM. As in Slurm, the job counts as preempted regardless
// of how it exits. A pipeline keeps running, and keeps its results if it finishes before the deadline.
func (h Hooks) preempt(tx *barn.Tx, m barn.Meta, p Preemption) (none, error) {
	tx.Audit(map[string]string{"run": p.Run, "why": p.Reason})
	a, err := h.openRun(tx, m, "preempt run", p.Run)
	if err != nil {
		return none{}, err
	}
	if a.st.Final() || p.Region >= len(a.st.Regions) {
		return none{}, nil
	}
	r, program := &a.st.Regions[p.Region], a.st.Program
	if r.Epoch != p.Epoch || r.Phase != model.RegionPlaced && r.Phase != model.RegionRunning {
		return none{}, nil
	}
	warned := r.Preempted
	if !warned {
		r.LastReason, r.Preempted, r.Moving = p.Reason, true, !p.Cancel && (program == nil || !program.NoRestart)
	}
	switch {
	case p.Grace == 0:
		err = a.stopRegion(p.Region)
	case !warned:
		err = a.updatePlacements(p.Region, func(pl *model.Placed) { pl.StopAt = m.Time.Unix() + p.Grace })
		if err == nil && program != nil {
			err = Control{h}.Signal(tx, p.Run, slicechan.Signal{Number: int32(syscall.SIGTERM), Script: true, Steps: true})
		}
	}
	if err != nil {
		return none{}, err
	}
	return none{}, a.save()
}
