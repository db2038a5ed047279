package admission

import (
	"slices"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

// addLinks records which slices may share a process. s.Edges must be complete.
func addLinks(s *model.Spec, p *plan.Plan) {
	groups := p.ProcessGroups()
	s.Linked = !p.Pairwise() && (len(s.Edges) > 0 || slices.Max(groups) > 0 || p.HasSinkGroups())
	for i := 0; i < len(s.Slices) && s.Linked; i++ {
		sl := &s.Slices[i]
		sl.Group = groups[i]
		if n := p.Slices[i].Copy; n > 0 {
			sl.CopyOf = p.Slices[i-n].Name
		}
	}
}

// largestProcesses returns the needs of each process that the run would have if all of its slices shared a node and
// a process had no limit on its members.
func largestProcesses(s *model.Spec) (all []*model.SliceSpec) {
	members := map[int][]string{}
	for i := range s.Slices {
		sl := &s.Slices[i]
		members[sl.Group] = append(members[sl.Group], sl.Name)
	}
	for i := range s.Slices {
		switch sl := &s.Slices[i]; {
		case sl.Group == 0:
			all = append(all, sl)
		case members[sl.Group][0] == sl.Name:
			all = append(all, s.Process(sl.Name, members[sl.Group]))
		}
	}
	return all
}
