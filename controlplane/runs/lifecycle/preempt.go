package lifecycle

import (
	"syscall"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/slicechan"
)

// Preemption is the payload of CmdPreempt.
type Preemption struct {
	Run    string `json:"run"`
	Region int    `json:"region,omitempty"`
	Epoch  uint64 `json:"epoch"`
	Grace  int64  `json:"grace,omitempty"` // seconds
	Cancel bool   `json:"cancel,omitempty"`
	Why    string `json:"why,omitempty"`
}

// preempt ends the attempt of a region for the sake of another. With a grace time it only notes when that will be, and the
// leader proposes the command again without one when that time is over. A program is warned by SIGTERM and, as in Slurm,
// counts as preempted however it exits. A pipeline works on, and keeps what it finishes in time.
func (h Hooks) preempt(tx *barn.Tx, m barn.Meta, p Preemption) (none, error) {
	tx.Audit(map[string]string{"run": p.Run, "why": p.Why})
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
		r.Last, r.Preempted, r.Moving = p.Why, true, !p.Cancel && (program == nil || !program.NoRestart)
	}
	switch {
	case p.Grace == 0:
		err = a.stop(p.Region)
	case !warned:
		err = a.changePlaces(p.Region, func(pl *model.Placed) { pl.Leaves = m.Time.Unix() + p.Grace })
		if err == nil && program != nil {
			err = Control{h}.Signal(tx, p.Run, slicechan.Signal{Number: int32(syscall.SIGTERM), Script: true, Steps: true})
		}
	}
	if err != nil {
		return none{}, err
	}
	return none{}, a.save()
}
