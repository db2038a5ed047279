package lifecycle

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicechan"
)

// WorkerChange is the payload of CmdWorkers. It stops workers of a run, and adds workers for one attempt of its
// coordinator.
type WorkerChange struct {
	Run   string       `json:"run"`
	Epoch uint64       `json:"epoch"` // the coordinator's
	Home  string       `json:"home"`  // the slice of the plan that new workers belong to
	Stop  []WorkerStop `json:"stop,omitempty"`
	Add   []string     `json:"add,omitempty"` // nodes
}

// WorkerStop identifies an attempt of a worker, and the reason to stop it.
type WorkerStop struct {
	Slice  string `json:"slice"`
	Epoch  uint64 `json:"epoch"`
	Reason string `json:"why"` // model.StopReleased, StopFailed or StopReclaimed
}

// changeWorkers applies a WorkerChange. The result has the reason why each node in p.Add was rejected, or "".
func (h Hooks) changeWorkers(tx *barn.Tx, m barn.Meta, p WorkerChange) (PlacementResult, error) {
	tx.Audit(map[string]string{"run": p.Run, "stops": fmt.Sprint(len(p.Stop)), "adds": fmt.Sprint(len(p.Add))})
	res := PlacementResult{Refused: make([]string, len(p.Add))}
	spec, st, err := h.tables.Run(tx, "change workers", p.Run)
	if err != nil || st.Scaling == nil {
		return res, err
	}
	coordinator, _, err := h.tables.Slice(tx, p.Run, spec.Scaling.Coordinator())
	if err != nil {
		return res, err
	}
	isRunning := coordinator.Role == slicechan.RoleCoordinator && coordinator.Epoch == p.Epoch && st.Regions[coordinator.Region].Phase == model.RegionRunning
	if !isRunning {
		if st.Final() || !tx.Has(feature.SavedWork) {
			return res, nil // its workers are already stopped
		}
		p.Add = nil
	}
	a := h.attemptsOf(tx, m.Time, p.Run, st)
	for _, stop := range p.Stop {
		s, _, err := h.tables.Slice(tx, p.Run, stop.Slice)
		if err == nil && s.Role == slicechan.RoleWorker && s.Epoch == stop.Epoch {
			err = a.stopWorker(model.NamedSlice{Name: stop.Slice, SliceState: s}, stop.Reason)
		}
		if err != nil {
			return res, err
		}
	}
	if err := a.addWorkers(spec.Resized(st.Scaling.Size), p.Home, p.Add, res.Refused); err != nil {
		return res, err
	}
	return res, a.save()
}

// addWorkers places a worker on each node that can take it. A new worker reuses the lowest number that is free and
// belongs to its home.
func (a *runAttempts) addWorkers(spec *model.Spec, home string, nodes, refused []string) error {
	all, err := a.tables.AllSlices(a.tx, a.run)
	if err != nil {
		return err
	}
	taken, workers := map[string]bool{}, map[int]model.NamedSlice{} // workers is keyed by number
	for _, s := range all {
		if s.Role == slicechan.RoleWorker && spec.HomeOf(s.Region).Name == home {
			workers[s.Region-spec.Regions+1] = s
		}
		taken[s.Node] = taken[s.Node] || spec.KeepsWorkersAway(&s, home)
	}
	var times *model.AttemptTimes
	if a.st.Traced {
		times = &model.AttemptTimes{Queued: model.NanosOf(a.now), Placed: model.NanosOf(a.now)}
	}
	free, step := slices.Index(spec.Scaling.Slices, home)+1, len(spec.Scaling.Slices)
	for i, node := range nodes {
		for workers[free].Name != "" && workers[free].Phase != model.SliceExited {
			free += step
		}
		if taken[node] || free < 1 || free > slicechan.MaxWorkers {
			refused[i] = "the run has a slice on node " + node + ", or has too many workers"
			continue
		}
		sl := spec.Slice(model.WorkerName(free))
		g := &PlacedGroup{Run: a.run, Region: sl.Region, Epoch: a.st.EpochAfter(workers[free].Epoch), Assign: []scheduler.Assignment{{Slice: sl.Name, Node: node}}}
		if refused[i], err = a.hooks.checkFit(a.tx, spec, g, map[string]scheduler.Resources{}); err != nil {
			return err
		} else if refused[i] != "" {
			continue
		}
		if previous, ok := workers[free]; ok {
			if err := barn.Put(a.tx, model.SliceKey(a.run, sl.Name), previous.NextAttempt(g.Epoch)); err != nil {
				return err
			}
		}
		if _, err := a.hooks.placeSlice(a.tx, a.now, spec, g, g.Assign[0], nil, times); err != nil {
			return err
		}
		if err := a.countUse(sl.Region, 1); err != nil {
			return err
		}
		taken[node] = !spec.CanShareNode(home, home)
		free += step
	}
	return nil
}

// roleOf returns the role of a slice that is being placed, or "" if it has none.
func roleOf(spec *model.Spec, g *PlacedGroup, slice string) slicechan.Role {
	switch {
	case spec.IsWorker(slice):
		return slicechan.RoleWorker
	case !spec.Scales(slice):
		return ""
	case g.Size == nil:
		return slicechan.RoleFirst
	case g.Size.SingleReason != "":
		return ""
	case slice == spec.Scaling.Coordinator():
		return slicechan.RoleCoordinator
	}
	return slicechan.RoleHome
}

func (a *runAttempts) stopWorker(w model.NamedSlice, reason string) error {
	if !w.Active() {
		return nil
	}
	if w.Stop = reason; reason == model.StopFailed {
		a.countWorkerFailure(w.Node)
	}
	key := model.PlacedKey(w.Node, a.run, w.Name)
	p, _, err := barn.Get[model.Placed](a.tx, key)
	if err != nil {
		return err
	}
	p.Stop, p.StopAt = true, a.now.Unix()
	return cmp.Or(barn.Put(a.tx, key, p), barn.Put(a.tx, model.SliceKey(a.run, w.Name), w.SliceState))
}

// workerExited replaces updateRegion for a worker that has exited.
func (a *runAttempts) workerExited(s *model.SliceState) error {
	if s.Stop == "" && classifyExit(s.Exit) != exitInfrastructure {
		a.countWorkerFailure(s.Node)
	}
	return a.countUse(s.Region, -1)
}

func (a *runAttempts) countWorkerFailure(node string) {
	scaling := *a.st.Scaling
	scaling.Failures = map[string]int{}
	maps.Copy(scaling.Failures, a.st.Scaling.Failures)
	scaling.Failures[node]++
	a.st.Scaling = &scaling
}

// recordResize records a slice's request to be resized, and returns the exit to store. Only a first attempt may make
// the request.
func (a *runAttempts) recordResize(s *model.SliceState, exit model.Exit, resize *slicechan.Resize) model.Exit {
	if s.Role != slicechan.RoleFirst {
		return model.Exit{Reason: "failed", Kind: "invalid", Message: "the slice asked to be resized, which only a run's first attempt may do", Usage: exit.Usage}
	}
	other := cmp.Or(a.st.Scaling, &model.Scaling{}) // another slice may have asked too
	a.st.Scaling = &model.Scaling{InputBytes: max(other.InputBytes, resize.InputBytes), Unsplittable: resize.Unsplittable, CostlyStep: resize.CostlyStep}
	if r := &a.st.Regions[s.Region]; !r.Moving && !r.Preempted {
		r.LastReason = ""
	}
	return exit
}

// awaitsResize reports whether a region's attempt has ended with a request to be resized.
func (a *runAttempts) awaitsResize(all []model.NamedSlice) bool {
	return a.st.Scaling != nil && slices.ContainsFunc(all, func(s model.NamedSlice) bool { return s.Role == slicechan.RoleFirst })
}

// ranOutOfSpace reports whether a slice failed for lack of memory or disk space.
func ranOutOfSpace(s *model.SliceState) bool {
	return s.Exit != nil && (s.Exit.Reason == "oom" || s.Exit.Kind == errs.Exhausted.String())
}

// recordExhaustion gives the next attempt of a resized run more memory, if a slice or a worker has run out of space.
// A node without a disk keeps its shuffle files in memory.
func (a *runAttempts) recordExhaustion(s *model.SliceState) error {
	if a.st.Scaling == nil || s.Role == slicechan.RoleFirst || !ranOutOfSpace(s) || !a.tx.Has(feature.MemoryRetries) {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	if s.Role == slicechan.RoleWorker || s.Region == spec.ScalingRegion() {
		scaling := *a.st.Scaling
		scaling.Exhausted = scaling.Size.Memory
		a.st.Scaling = &scaling
	}
	return nil
}

// retryUndivided makes the next attempt run without tasks, if a divided attempt has run out of space under release 0.4.
// The logs of that release are replayed so, and more memory gives its diskless nodes no more room for shuffle files.
func (a *runAttempts) retryUndivided(cause *model.NamedSlice) (retried bool, _ error) {
	if cause == nil || cause.Role != slicechan.RoleCoordinator && cause.Role != slicechan.RoleHome || !ranOutOfSpace(&cause.SliceState) {
		return false, nil
	}
	if a.tx.Has(feature.MemoryRetries) {
		if node, ok, err := a.tables.Node(a.tx, cause.Node); err != nil || !ok || node.Has(feature.NodePlanVersion5) {
			return false, err
		}
	}
	a.st.Scaling = &model.Scaling{InputBytes: a.st.Scaling.InputBytes, Unsplittable: "its tasks ran out of memory or disk space"}
	return true, nil
}
