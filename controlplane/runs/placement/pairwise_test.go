package placement

import (
	"testing"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/feature"
)

// Each node has room for one of the region's two slices.
func TestPairwiseRegionStaysOnOneRelease(t *testing.T) {
	for name, tt := range map[string]struct {
		upgraded []bool
		linked   bool
		domain   string
		want     int // placed regions
	}{
		"old nodes":                     {upgraded: []bool{false, true, false}, want: 1},
		"upgraded nodes":                {upgraded: []bool{true, false, true}, want: 1},
		"one of each":                   {upgraded: []bool{true, false}},
		"one of each, with links":       {upgraded: []bool{true, false}, linked: true, want: 1},
		"old nodes, with a domain":      {upgraded: []bool{false, false}, domain: "rack"},
		"upgraded nodes, with a domain": {upgraded: []bool{true, true}, domain: "rack", want: 1},
	} {
		t.Run(name, func(t *testing.T) {
			needs := scheduler.Resources{MilliCPU: 1000}
			st := scheduler.NewState()
			st.SetHerd("h", scheduler.Resources{})
			for i, upgraded := range tt.upgraded {
				ns := &model.NodeState{AgentLabels: map[string]string{"rack": "r1"}}
				if upgraded {
					ns.AgentLabels[feature.NodePlanVersion6] = "true"
				}
				node := string(rune('a' + i))
				labels := ns.SchedulingLabels(node)
				labels[transportLabel] = transportOf(ns)
				st.SetNode(scheduler.Node{Name: node, Capacity: needs, Labels: labels})
			}
			spec := &model.Spec{
				ID: "r", Herd: "h", Linked: tt.linked, Edges: []model.EdgeSpec{{From: "read", To: "sum"}},
				Slices: []model.SliceSpec{{Name: "read", Needs: needs, Domain: tt.domain}, {Name: "sum", Needs: needs}},
			}
			if placed, unplaced := scheduler.Place(st, []scheduler.Group{groupOf(spec, 0)}); len(placed) != tt.want {
				t.Errorf("placed %v, and not %v", placed, unplaced)
			}
		})
	}
}
