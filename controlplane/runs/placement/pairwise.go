package placement

import (
	"slices"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/feature"
)

// transportLabel says how a node's engine connects the slices of plan versions 1 to 3. Release 0.5 opens a connection
// for each edge. Later releases convert the run to links (see package migrate), and the two cannot talk to each other.
// Only the scheduler sees the label.
const transportLabel = "engine transport"

func transportOf(ns *model.NodeState) string {
	if ns.Has(feature.NodePlanVersion6) {
		return "links"
	}
	return "pairwise"
}

// keepOnOneTransport keeps the slices of a region that is not model.Spec.Linked on nodes of one release.
func keepOnOneTransport(region []scheduler.Slice) {
	hasDomain := slices.ContainsFunc(region, func(sl scheduler.Slice) bool { return sl.Domain != "" })
	for i := range region {
		if sl := &region[i]; hasDomain { // A slice has only one domain, so the region waits for upgraded nodes.
			sl.Labels = append(slices.Clip(sl.Labels), feature.NodePlanVersion6)
		} else {
			sl.Domain = transportLabel
		}
	}
}
