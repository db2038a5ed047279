package ui

import (
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
)

// placementAdvice returns the next step for a run that cannot be placed, with one sentence for each kind of
// obstacle.
func placementAdvice(herd string, reasons []*v1.PlacementReason) string {
	var steps []string
	for _, r := range reasons {
		step := "Ask an operator to add or repair a node; the Nodes page shows the state of each node."
		switch r.GetDimension() {
		case "quota":
			step = "Wait for other runs in the herd to finish, or ask an operator to raise its quota with `runink herd put " + herd + "`."
		case "cpu", "memory", "disk":
			step = "Wait for other runs to finish, lower `@requires` in the pipeline, or ask an operator for a larger node."
		case "label", "affinity", "domain":
			step = "Check the labels in `@requires` and `@affinity`, or ask an operator to set them with `runink node label`."
		case "spread", "colocate":
			step = "Relax `@affinity` in the pipeline, or ask an operator for more nodes."
		case "wireguard":
			step = "Ask an operator to enable WireGuard on the nodes, or change `@requires` and `@affinity` so that all slices fit on one node."
		case "rebooting":
			step = "Wait until the nodes have restarted."
		case "cordoned", "draining":
			step = "Ask an operator to return a drained node to service with `runink node resume NODE`."
		}
		steps = slicesx.AppendNew(steps, step)
	}
	return strings.Join(steps, " ")
}
