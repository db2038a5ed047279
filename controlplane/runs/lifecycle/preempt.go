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
	Epoch  uint64 `json:"epoch"`
	Grace  int64  `json:"grace,omitempty"` // seconds
	Cancel bool   `json:"cancel,omitempty"`
	Why    string `json:"why,omitempty"`
}

// preempt ends the attempt of a program for the sake of another. With a grace time it only warns the program by SIGTERM, and
// the leader proposes the command again without one when that time is over. As in Slurm, an attempt that was warned counts
// as preempted however it exits.
func (h Hooks) preempt(tx *barn.Tx, m barn.Meta, p Preemption) (none, error) {
	tx.Audit(map[string]string{"run": p.Run, "why": p.Why})
	a, err := h.openRun(tx, m, "preempt run", p.Run)
	if err != nil {
		return none{}, err
	}
	r := &a.st.Regions[0]
	if a.st.Final() || a.st.Program == nil || r.Epoch != p.Epoch || r.Phase != model.RegionPlaced && r.Phase != model.RegionRunning {
		return none{}, nil
	}
	warned := r.Preempted
	if !warned {
		r.Last, r.Preempted, r.Moving = p.Why, true, !p.Cancel && !a.st.Program.NoRestart
	}
	switch {
	case p.Grace == 0:
		err = a.stop(0)
	case !warned:
		err = a.changePlaces(0, func(pl *model.Placed) { pl.Leaves = m.Time.Unix() + p.Grace })
		if err == nil {
			err = Control{h}.Signal(tx, p.Run, slicechan.Signal{Number: int32(syscall.SIGTERM), Script: true, Steps: true})
		}
	}
	if err != nil {
		return none{}, err
	}
	return none{}, a.save()
}
