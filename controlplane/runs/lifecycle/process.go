package lifecycle

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/mapsx"
)

// processesOf combines the slices of a placement into processes. It returns the members of each process that has
// several, by the name of every one of them. See model.Spec.Linked.
func processesOf(spec *model.Spec, g *PlacedGroup) map[string][]string {
	if !spec.Linked {
		return nil
	}
	byNode, processes := map[string]map[string]bool{}, map[string][]string{}
	for _, as := range g.Assign {
		mapsx.Inner(byNode, as.Node)[as.Slice] = true
	}
	for _, onNode := range byNode {
		for _, members := range spec.Processes(onNode) {
			for i := 0; i < len(members) && len(members) > 1; i++ {
				processes[members[i]] = members
			}
		}
	}
	return processes
}

// placeMember records that a slice runs in the process of another slice.
func (h Hooks) placeMember(tx *barn.Tx, run, name, node, host string) error {
	s, _, err := h.tables.Slice(tx, run, name)
	if err != nil {
		return err
	}
	s.Phase, s.Node, s.Host, s.EmptyLog = model.SliceAssigned, node, host, true
	return barn.Put(tx, model.SliceKey(run, name), s)
}
