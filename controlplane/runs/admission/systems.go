package admission

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// PinSystems gives the slice of each external step the current version of its system, and keeps the slice on the nodes
// that have the system. Such a run is linked, which already excludes the replicas and agents that would ignore this.
func PinSystems(d model.Directory, r barn.Reader, s *model.Spec, p *plan.Plan) error {
	for i := range p.Slices {
		b := p.ExternalStep(&p.Slices[i])
		if b == nil {
			continue
		}
		x, sl, op := b.Step.External, &s.Slices[i], "step "+b.Name
		if x.System == "" && x.Script == "" && strings.HasPrefix(x.Command[0], "./") { // A static program needs no system.
			continue
		}
		if x.System == "" || d.System == nil || !s.Linked {
			return errs.E(errs.Invalid, op, "in a cluster, the step needs a system (a root file system) that has its program").
				At(formatPos(b.Pos)).WithField("bundle_digest").WithHint(`add @requires(system="NAME"); an operator adds systems with runink system put`)
		}
		version, labels, err := d.System(r, s.Herd, x.System)
		if err != nil {
			return errs.Wrap(op, err)
		}
		sl.System, sl.Labels = version, slices.Concat(sl.Labels, labels)
	}
	return nil
}
