package lifecycle

import (
	"cmp"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// SetSuspension suspends a running program, or resumes a suspended program. With lendCPUs, other runs may use its CPUs
// in the meantime. As in Slurm, the program takes its CPUs back even if they are in use. It calls no hooks.
func (c Control) SetSuspension(tx *barn.Tx, m barn.Meta, run string, to model.Suspension, lendCPUs bool) error {
	a, err := c.h.openRun(tx, m, "suspend or resume run", run)
	if err != nil {
		return err
	}
	spec, specErr := a.tables.Spec(tx, run)
	all, err := a.slicesOf(0)
	if err := cmp.Or(specErr, err); err != nil {
		return err
	}
	suspended := to.Since != 0
	for _, s := range all {
		if s.Phase == model.SliceExited {
			continue
		}
		node, _, nodeErr := a.tables.Node(tx, s.Node)
		before, err := removePlacement(tx, s.Node, run, s.Name)
		if err := cmp.Or(nodeErr, err); err != nil {
			return err
		}
		if suspended && !node.Has(feature.NodeLinks) { // only in stored logs
			return errs.E(errs.Unimplemented, "", "node %s runs an earlier release, which cannot suspend jobs", s.Node).WithHint("upgrade the node")
		}
		p := before
		p.Suspension, p.Needs.MilliCPU, p.LentMilliCPU = to, p.Needs.MilliCPU+p.LentMilliCPU, 0
		if suspended && lendCPUs {
			p.Needs.MilliCPU, p.LentMilliCPU = 0, p.Needs.MilliCPU
		}
		if err := cmp.Or(addPlacement(tx, s.Node, run, s.Name, p), a.stopCharging(s.Name, &before, a.now), model.Charge(tx, a.now, spec, s.Name, &p, 1)); err != nil {
			return err
		}
	}
	sign := int64(1)
	if suspended {
		sign = -1
	}
	a.st.Regions[0].Suspended = suspended
	return cmp.Or(a.countUse(0, sign), barn.Put(tx, model.StatePrefix+run, a.st))
}
