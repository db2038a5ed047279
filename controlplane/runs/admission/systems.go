package admission

import (
	"errors"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

// PinSystems gives the slice of each external step the current version of its system, and keeps the slice on the nodes
// that have the system. Such a run is linked, which already excludes the replicas and agents that would ignore this.
//
// onHost is true in a development cluster. A step there uses the machine's own programs, unless it can have its system.
func PinSystems(d model.Directory, r barn.Reader, s *model.Spec, p *plan.Plan, onHost bool) error {
	for i := range p.Slices {
		b := p.ExternalStep(&p.Slices[i])
		if b == nil {
			continue
		}
		x, sl, op := b.Step.External, &s.Slices[i], "step "+b.Name
		if !x.NeedsSystem() {
			continue
		}
		if onHost {
			if ok, err := canMount(d, r, x.System, s.Herd); err != nil {
				return errs.Wrap(op, err)
			} else if !ok {
				continue
			}
		}
		if x.System == "" || d.System == nil || !s.Linked {
			return errs.E(errs.Invalid, op, "in a cluster, the step needs a system (a root file system) that has its program").
				At(b.Pos.Place()).WithField("bundle_digest").WithHint(`add @requires(system="NAME"); an operator adds systems with runink system put`)
		}
		version, labels, err := d.System(r, s.Herd, x.System)
		if err != nil {
			return errs.Wrap(op, err)
		}
		sl.System, sl.Labels = version, slices.Concat(sl.Labels, labels)
	}
	return nil
}

// canMount reports whether a system exists, and a node can mount systems.
func canMount(d model.Directory, r barn.Reader, system, herd string) (bool, error) {
	if system == "" || d.System == nil {
		return false, nil
	}
	if _, _, err := d.System(r, herd, system); errors.Is(err, errs.NotFound) {
		return false, nil
	}
	nodes, err := barn.List[model.NodeState](r, model.NodePrefix)
	return slices.ContainsFunc(nodes, func(n model.NodeState) bool { return n.AgentLabels[feature.NodeSystems] != "" }), err
}

// addPackages records the input that holds the Python packages of a step. in is nil if the request has none.
func addPackages(s *model.Spec, step *plan.Block, in *apiv1.RunInput) error {
	want := step.Packages()
	if in.GetDigest() != want.Digest {
		return errs.E(errs.Invalid, "submit run", "step %s needs its packages, which are the archive %s", step.Name, want.Digest).
			WithField("inputs."+step.Name).WithHint("submit the pipeline with `runink run`, which uploads %s", want.Dir)
	}
	s.Packages = append(s.Packages, model.Input{Block: step.Name, Digest: want.Digest, Size: want.Size, File: in.File})
	return nil
}
