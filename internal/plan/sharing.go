package plan

import (
	"fmt"
	"slices"
)

// ProcessGroups returns a number for each slice. Slices of one region that have the same number, other than 0, run in
// one process if they are placed on the same node. A slice with the number 0 always has a process of its own.
//
// Slices share processes in streaming plans and in plans that exchange rows between copies. In other plans, the
// blocks that could share a process are already fused into one slice.
func (p *Plan) ProcessGroups() []int {
	if p.Pairwise() || p.Stream == nil && !p.exchangesBetweenCopies() {
		return make([]int, len(p.Slices))
	}
	return p.groupByDemands()
}

func (p *Plan) groupByDemands() []int {
	colocated := map[string]bool{}
	for i := range p.Slices {
		for _, name := range p.Slices[i].Affinity.ColocateWith {
			colocated[name], colocated[p.Slices[i].Name] = true, true
		}
	}
	groups, first := make([]int, len(p.Slices)), map[string]int{}
	for i := range p.Slices {
		sl := &p.Slices[i]
		demands := p.demands(sl)
		// The scheduler finds a colocated slice of another region by the name of its process.
		if demands == "" || colocated[sl.Name] && p.Stream == nil {
			continue
		}
		key := fmt.Sprint(sl.Region, " ", demands)
		if at, ok := first[key]; ok {
			groups[at], groups[i] = at+1, at+1
		} else {
			first[key] = i
		}
	}
	return groups
}

// demands returns a text that is equal for the slices that may share a process, or "" if sl must not share one. The
// conditions are those under which the compiler fuses adjacent blocks, so sharing weakens no isolation that a
// pipeline has asked for.
func (p *Plan) demands(sl *Slice) string {
	if sl.IsAuxiliary() || sl.Requires.GPUs > 0 || sl.Affinity.SpreadNode || p.ExternalStep(sl) != nil {
		return ""
	}
	var egress []string
	hardCPULimit := sl.Requires.MilliCPU > 0
	for _, name := range sl.Blocks {
		b := p.Find(name)
		if b.Metrics != nil { // each copy listens on the same port
			return ""
		}
		if len(b.Audiences) > 0 || b.UsesLLM() { // a token or a budget belongs to one step
			return "copies of " + name
		}
		egress, hardCPULimit = append(egress, b.Egress...), hardCPULimit || b.Requires.MilliCPU > 0
	}
	slices.Sort(egress)
	var secrets []Secret
	for _, x := range sl.Secrets {
		if p.Native || !x.Auth { // a connector's secret matters only if a Go step could read it from memory
			secrets = append(secrets, x.withoutPos())
		}
	}
	return fmt.Sprintf("%#v %t %q %q %q %#v %q", sl.Requires, hardCPULimit, sl.Affinity.Label, sl.Affinity.Domain, slices.Compact(egress), secrets, p.ConnectorAudiences(sl))
}
