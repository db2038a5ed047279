package model

import (
	"slices"

	"github.com/runink/runink/internal/plan"
)

// The scheduler places each slice of a Spec.Linked run by itself, so copies spread over the nodes as far as they fit. The entry
// that records the placement then combines the slices of each node that have the same SliceSpec.Group into one
// process. The first of them is the host, and gives the process its name. Only the host has a Placed, an address, a
// log and an exit. The SliceState of any other member just names its node and its host.

// Limits on one process. A node starts another process for the slices that exceed them.
const (
	// MaxMembers leaves each member 32 of a process's 4,096 descriptors, for its state segments and its connector.
	MaxMembers = 128
	// maxMemberFiles leaves half of the descriptors that a process can inherit for its links.
	maxMemberFiles = plan.MaxSliceFiles / 2
)

// Processes divides the slices that one placement puts on one node into processes, and returns the members of each.
// The order of the result depends only on the spec.
func (s *Spec) Processes(onNode map[string]bool) (processes [][]string) {
	type filling struct{ at, files int }
	byGroup := map[int]*filling{}
	for i := range s.Slices {
		sl := &s.Slices[i]
		if !onNode[sl.Name] {
			continue
		}
		p, files := byGroup[sl.Group], len(sl.Sinks)
		if s.Stream == nil || len(sl.Listed)+len(s.Inputs) > 0 {
			files += len(sl.Sources)
		}
		if sl.Group == 0 || p == nil || len(processes[p.at]) == MaxMembers || p.files+files > maxMemberFiles {
			p = &filling{at: len(processes)}
			byGroup[sl.Group], processes = p, append(processes, nil)
		}
		processes[p.at], p.files = append(processes[p.at], sl.Name), p.files+files
	}
	return processes
}

// Process returns what the process of a placed slice needs: the slice itself, or the sum of the members in
// Placed.Members. Sinks is that of the host, because each member writes its own parts.
func (s *Spec) Process(host string, members []string) *SliceSpec {
	if len(members) == 0 {
		return s.Slice(host)
	}
	sum := *s.Slice(host)
	for _, name := range members[1:] {
		sl := s.Slice(name)
		sum.Needs = sum.Needs.Plus(sl.Needs)
		sum.Sources, sum.Listed = union(sum.Sources, sl.Sources), union(sum.Listed, sl.Listed)
		sum.Egress = union(sum.Egress, sl.Egress)
		for _, x := range sl.Secrets {
			if !slices.ContainsFunc(sum.Secrets, func(y SecretUse) bool { y.Place = x.Place; return x == y }) {
				sum.Secrets = append(slices.Clip(sum.Secrets), x)
			}
		}
	}
	return &sum
}

// union appends the elements of b that a lacks, without modifying a.
func union(a, b []string) []string {
	for _, x := range b {
		if !slices.Contains(a, x) {
			a = append(slices.Clip(a), x)
		}
	}
	return a
}

// Hosts returns the slices that are not members of another slice's process. It reuses the memory of all.
func Hosts(all []NamedSlice) []NamedSlice {
	return slices.DeleteFunc(all, func(s NamedSlice) bool { return s.Host != "" })
}

// MembersByHost returns the names of the slices that run in the process of another slice, by that slice's name.
func MembersByHost(all []NamedSlice) map[string][]string {
	members := map[string][]string{}
	for i := range all {
		if s := &all[i]; s.Host != "" {
			members[s.Host] = append(members[s.Host], s.Name)
		}
	}
	return members
}
