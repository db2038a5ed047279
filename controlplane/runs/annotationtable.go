package runs

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// HerdOfAnnotationReader returns the herd whose annotations a node may fetch for a run.
//
// Errors: Denied unless the run is unfinished, and the node has a slice of it that reads plan.AnnotationsTable.
func (m *Manager) HerdOfAnnotationReader(r barn.Reader, node, run string) (string, error) {
	placed, err := placedOn(r, node, run)
	if err != nil {
		return "", err
	}
	if _, isLive := r.Get(model.LivePrefix + run); isLive && len(placed) > 0 {
		spec, err := m.tables.Spec(r, run)
		if err != nil {
			return "", err
		}
		for _, name := range placed {
			if sl := spec.Slice(name); sl != nil && len(spec.AnnotationSources(sl)) > 0 {
				return spec.Herd, nil
			}
		}
	}
	return "", errs.E(errs.Denied, "read annotations", "node %s has no slice of run %.40q that reads them", node, run)
}
