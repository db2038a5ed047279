package model

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
)

// ScalingSpec marks a batch run that can be resized, and then divided among a coordinator and workers. Package
// slicechan describes the roles.
//
// Workers are not part of the Spec, and have no RegionState. A worker has only a SliceState and, while it is alive, a
// Placed. It is created by the entry that places it, so it is never pending and the run never waits for it.
type ScalingSpec struct {
	// Slices lists the plan's slices that are not auxiliary. They form one region, and the first is the coordinator.
	Slices    []string `json:"slices"`
	TaskBytes int64    `json:"task_bytes,omitempty"`
	// FixedMemory lists the slices whose memory must not change.
	FixedMemory []string `json:"fixed_memory,omitempty"`
	// Pools has an entry for each slice that may need workers although its input is small.
	Pools map[string]Pool `json:"pools,omitempty"`
	// UsesNodeEngine is set if the bundle has no binary, so each process has the release of its node.
	UsesNodeEngine bool `json:"uses_node_engine,omitempty"`
}

// Pool holds the fields of plan.Pool that affect placement.
type Pool struct {
	Size        int  `json:"size,omitempty"`
	SharesNodes bool `json:"shares_nodes,omitempty"`
}

// Coordinator returns the name of the slice that becomes the coordinator.
func (s *ScalingSpec) Coordinator() string { return s.Slices[0] }

// Scaling is the state of a run whose first attempt has asked to be resized. It is replaced, never modified.
type Scaling struct {
	InputBytes   int64  `json:"input_bytes"`
	Unsplittable string `json:"unsplittable,omitempty"`
	CostlyStep   string `json:"costly_step,omitempty"` // see slicechan.Resize
	Size         Size   `json:"size,omitzero"`         // of the most recently placed attempt
	// Exhausted is the Size.Memory of the latest attempt that ran out of memory or disk space, or 0.
	Exhausted int64 `json:"exhausted,omitempty"`
	// Failures counts the failed workers of that attempt, by node.
	Failures map[string]int `json:"failures,omitempty"`
}

// MaxWorkerFailures is the number of failed workers after which a node gets no more workers of the same coordinator.
const MaxWorkerFailures = 3

// Size is the form of a resized attempt. The leader chooses it for each placement.
type Size struct {
	Memory int64 `json:"memory"` // the least that each slice and worker gets, unless its memory is fixed
	// SingleReason is why the attempt is not divided into tasks. It is empty for a coordinator.
	SingleReason string `json:"single,omitempty"`
}

// Scales reports whether the named slice can be resized.
func (s *Spec) Scales(slice string) bool {
	return s.Scaling != nil && slices.Contains(s.Scaling.Slices, slice)
}

// ScalingRegion returns the region that can be resized. Scaling must not be nil.
func (s *Spec) ScalingRegion() int { return s.Slice(s.Scaling.Coordinator()).Region }

// SavesWork reports whether the workers of a resized run may outlive their coordinator. They do not after the run has
// exhausted its space, because it then needs larger workers, and cannot afford copies. Nor do they if the place of a
// worker depends on that of its home, because the next attempt is placed without regard to them.
func (s *Spec) SavesWork(scaling *Scaling, stateVersion uint16) bool {
	constrainsWorkers := func(name string) bool { return s.Slice(name).Spread || s.Slice(name).Domain != "" }
	return feature.SavedWork.In(stateVersion) && scaling.Exhausted == 0 && !slices.ContainsFunc(s.Scaling.Slices, constrainsWorkers)
}

// OriginalMemory returns the largest Size.Memory that changes no slice.
func (s *Spec) OriginalMemory() int64 {
	memory := int64(math.MaxInt64)
	for _, name := range s.Scaling.Slices {
		memory = min(memory, s.Slice(name).Needs.Memory)
	}
	return memory
}

// Resized returns a copy of s in which the slices that scale have the given size.
func (s *Spec) Resized(size Size) *Spec {
	resized := *s
	resized.Slices = slices.Clone(s.Slices)
	for _, name := range s.Scaling.Slices {
		sl := resized.Slice(name)
		if !slices.Contains(s.Scaling.FixedMemory, name) {
			if size.SingleReason == "" { // Only tasks run the connectors of the sinks that keep a copy.
				sl.Needs.Memory += int64(len(s.ManifestOutputs(sl))) * plan.ConnectorMemory
			}
			sl.Needs.Memory = max(sl.Needs.Memory, size.Memory)
		}
		if size.SingleReason == "" {
			sl.Labels = append(slices.Clip(sl.Labels), feature.NodeWorkers)
		}
	}
	return &resized
}

// CanShareNode reports whether a process of one slice that scales may run on the same node as a process of another, or
// of the same slice.
func (s *Spec) CanShareNode(a, b string) bool {
	if s.Slice(a).Spread || s.Slice(b).Spread {
		return false
	}
	return a != b || s.Scaling.Pools[a].SharesNodes
}

// KeepsWorkersAway reports whether a slice of the run prevents new workers of home from running on its node.
func (s *Spec) KeepsWorkersAway(other *NamedSlice, home string) bool {
	if other.Role == slicechan.RoleWorker {
		return other.Phase != SliceExited && !s.CanShareNode(s.HomeOf(other.Region).Name, home)
	}
	return s.Scales(other.Name) && !s.CanShareNode(other.Name, home)
}

// ProcessesOn returns the number of processes of a slice that scales which an idle node could run, up to limit.
func (s *Spec) ProcessesOn(slice, node string, ns *NodeState, limit int) (n int) {
	sl, labels := s.Slice(slice), ns.AllLabels(node)
	lacks := func(label string) bool { return !scheduler.HasLabel(labels, label) }
	if ns.IsDraining() || ns.State == NodeLost || slices.ContainsFunc(sl.NodeLabels(), lacks) {
		return 0
	}
	if !s.CanShareNode(slice, slice) {
		limit = 1
	}
	for needs := sl.Needs; n < limit && needs.FirstShortfall(ns.Allocatable()) == ""; needs = needs.Plus(sl.Needs) {
		n++
	}
	return n
}

// WorkerPrefix begins the name of every worker. The worker's number follows it.
const WorkerPrefix = "worker-"

// WorkerName returns the name of a worker. Numbers start at 1.
func WorkerName(number int) string { return WorkerPrefix + strconv.Itoa(number) }

// IsWorker reports whether the named slice is a worker.
func (s *Spec) IsWorker(slice string) bool {
	return s.Scaling != nil && strings.HasPrefix(slice, WorkerPrefix)
}

// HomeOf returns the slice of the plan that a worker belongs to, given the worker's region. The slices take turns in
// the workers' numbers.
func (s *Spec) HomeOf(region int) *SliceSpec {
	return s.Slice(s.Scaling.Slices[(region-s.Regions)%len(s.Scaling.Slices)])
}

// worker derives a worker from its home. It returns nil if the name is not a worker's.
func (s *Spec) worker(name string) *SliceSpec {
	number, err := strconv.Atoi(strings.TrimPrefix(name, WorkerPrefix))
	if !s.IsWorker(name) || err != nil || number < 1 {
		return nil
	}
	w := *s.HomeOf(s.Regions + number - 1)
	w.Name, w.Region, w.Sinks = name, s.Regions+number-1, nil
	return &w
}

// Workers returns the most recent attempt of each of a run's workers, in the order of their numbers.
func (d *Cache) Workers(r barn.Reader, run string) ([]NamedSlice, error) {
	all, err := d.AllSlices(r, run)
	all = slices.DeleteFunc(all, func(s NamedSlice) bool { return s.Role != slicechan.RoleWorker })
	slices.SortFunc(all, func(a, b NamedSlice) int { return a.Region - b.Region })
	return all, err
}

// Active reports whether a worker or a coordinator is placed and has not been told to stop.
func (s *SliceState) Active() bool { return s.Node != "" && s.Phase != SliceExited && s.Stop == "" }

// Reasons for stopping a worker.
const (
	StopReleased  = "released"  // its coordinator no longer needs it, or has ended
	StopFailed    = "failed"    // its coordinator gave up on it and wants a replacement
	StopReclaimed = "reclaimed" // other work, a quota or a drain needs its resources
)
