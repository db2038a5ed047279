package runs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/placement"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/wake"
)

// A coordinator's progress is kept in its node's session, and is written to Barn only with its exit. The number of
// Raft entries therefore does not depend on the number of tasks. An agent reports the progress again in each new
// session, so a new leader needs nothing from its predecessor.

// keepProgress stores the status of a running coordinator in the session. It reports whether the status needs no
// Raft entry.
func (s *session) keepProgress(v barn.View, status *apiv1.SliceStatus) (kept bool, err error) {
	k := keyOf(status)
	if status.Phase == model.SliceExited {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.progress, k)
		return false, nil
	}
	stored, _, err := s.t.m.tables.Slice(v, k.Run, k.Slice)
	if err != nil || stored.Role != slicechan.RoleCoordinator || stored.Epoch != k.Epoch || stored.Node != s.node {
		return false, err
	}
	s.mu.Lock()
	old := s.progress[k]
	s.progress[k] = status
	s.mu.Unlock()
	sameAttempt := func(a, b *apiv1.SliceKey) bool { return a.Slice == b.Slice && a.Epoch == b.Epoch }
	if before, now := old.GetTasks(), status.Tasks; before.GetWant() != now.GetWant() || !slices.Equal(before.GetIdle(), now.GetIdle()) ||
		!slices.EqualFunc(before.GetRelease(), now.GetRelease(), sameAttempt) {
		s.t.placement.DemandChanged()
	}
	s.t.watchers.notify(k.Run)
	return stored.Phase == status.Phase && stored.Detail == status.Detail, nil
}

// progressOf returns the latest status of a running coordinator, or nil if it is not known.
func (m *Manager) progressOf(node string, k lifecycle.AttemptKey) *apiv1.SliceStatus {
	t, err := m.currentTerm("read progress")
	if err != nil {
		return nil
	}
	s := t.session(node)
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress[k]
}

// demandOf implements placement.Config.Demand.
func (m *Manager) demandOf(node string, k lifecycle.AttemptKey) placement.Demand {
	tasks := m.progressOf(node, k).GetTasks()
	released := map[lifecycle.AttemptKey]bool{}
	for _, w := range tasks.GetRelease() {
		released[lifecycle.AttemptKey{Run: k.Run, Slice: w.Slice, Epoch: w.Epoch}] = true
	}
	return placement.Demand{Want: int(tasks.GetWant()), Idle: tasks.GetIdle(), Released: released}
}

// addScaling adds the size and the stages of a resized run to out.
func (m *Manager) addScaling(v barn.View, spec *model.Spec, st *model.State, out *apiv1.Run) error {
	if st.Scaling == nil {
		return nil
	}
	all, err := m.tables.AllSlices(v, spec.ID)
	if err != nil {
		return err
	}
	var tasks *apiv1.TaskReport
	size := st.Scaling.Size
	out.Scaling = &apiv1.RunScaling{InputBytes: st.Scaling.InputBytes, Memory: size.Memory, SingleReason: cmp.Or(size.SingleReason, st.Scaling.Unsplittable), CostlyStep: st.Scaling.CostlyStep}
	for i := range all {
		switch s := &all[i]; {
		case s.Role == slicechan.RoleWorker && s.Active() && s.Phase == model.SliceRunning:
			out.Scaling.Workers++
		case s.Role != slicechan.RoleCoordinator:
		case s.Phase == model.SliceExited:
			tasks = s.Tasks
		default:
			if status := m.progressOf(s.Node, lifecycle.AttemptKey{Run: spec.ID, Slice: s.Name, Epoch: s.Epoch}); status != nil {
				tasks, s.Counts = status.Tasks, fromStatus(status, false).Counts
				out.Counts, out.Scaling.WantedWorkers = toCounts(sumCounts(all)), tasks.GetWant()*int32(len(spec.Scaling.Slices)-len(tasks.GetIdle()))
				if s.Region < len(out.Regions) { // Explain lists no regions
					own := out.Regions[s.Region].Slices
					own[slices.IndexFunc(own, func(x *apiv1.RunSlice) bool { return x.Name == s.Name })].Status.Counts = toCounts(s.Counts)
				}
			}
		}
	}
	out.Scaling.Stages, out.Scaling.Slices = tasks.GetStages(), tasks.GetSlices()
	return nil
}

// attemptOf returns the number of a region's attempt, as users count them.
func attemptOf(spec *model.Spec, st *model.State, region int) uint64 {
	attempt := model.AttemptOf(st.Regions[region].Epoch)
	if attempt > 1 && (isResized(spec, st, region) || hasCheckedSink(spec, st, region)) {
		attempt--
	}
	return attempt
}

// hasCheckedSink reports whether a region is a publisher that has gone on from checking its sink to publishing or
// discarding the output.
func hasCheckedSink(spec *model.Spec, st *model.State, region int) bool {
	at := slices.IndexFunc(spec.Slices, func(sl model.SliceSpec) bool { return sl.Region == region && sl.Publish != "" })
	if at < 0 || st.Stream != nil {
		return false
	}
	discards := st.Final() || st.Abort != nil && st.Abort.IsDiscarding
	return st.HasCommitted() || discards && spec.MayHaveStaged(st, spec.Slices[at].Publish)
}

// isResized reports whether one of a region's earlier epochs ended only to be resized.
func isResized(spec *model.Spec, st *model.State, region int) bool {
	if st.Scaling == nil || spec.ScalingRegion() != region {
		return false
	}
	r := &st.Regions[region]
	return st.Scaling.Size != model.Size{} || r.Phase != model.RegionStopping && model.AttemptOf(r.Epoch) > 1
}

// canGrow reports whether the cluster, if it were idle, could run a worker for one of a run's pools.
func (m *Manager) canGrow(v barn.View, spec *model.Spec) (can bool, err error) {
	if len(spec.Scaling.Pools) == 0 {
		return false, nil
	}
	processes := map[string]int{} // by slice
	v.Range(model.NodePrefix, func(key string, _ barn.Value) bool {
		node := strings.TrimPrefix(key, model.NodePrefix)
		ns, _, nodeErr := m.tables.Node(v, node)
		member, _, memberErr := m.cfg.Directory.Node(v, node)
		if err = errors.Join(nodeErr, memberErr); err != nil || !member.Worker || !scheduler.HasLabel(ns.AllLabels(node), feature.NodeWorkers) {
			return err == nil
		}
		for slice, pool := range spec.Scaling.Pools {
			processes[slice] += spec.ProcessesOn(slice, node, &ns, 2)
			can = can || processes[slice] > 1 && pool.Size != 1
		}
		return !can
	})
	return can, err
}

// scalingOf returns the scaling part of a slice's assignment, or nil if the slice has no role.
func (s *session) scalingOf(v barn.View, spec *model.Spec, p model.Placed) (*apiv1.SliceScaling, error) {
	role := p.Role
	if role == "" {
		return nil, nil
	}
	out := &apiv1.SliceScaling{Role: string(role), TaskBytes: spec.Scaling.TaskBytes}
	if role == slicechan.RoleFirst {
		var err error
		out.CanGrow, err = s.t.m.canGrow(v, spec)
		return out, err
	}
	if role == slicechan.RoleWorker {
		out.Home = spec.HomeOf(p.Region).Name
	}
	if role == slicechan.RoleCoordinator {
		st, err := s.t.m.tables.State(v, spec.ID)
		if err != nil {
			return nil, err
		}
		out.SavesWork = spec.SavesWork(st.Scaling, v.StateVersion())
	}
	all, err := s.t.m.tables.AllSlices(v, spec.ID)
	for _, sl := range all {
		if sl.Role == "" || !sl.Active() {
			continue
		}
		address, err := netip.ParseAddr(sl.Address)
		if err != nil {
			return nil, err
		}
		out.Peers = append(out.Peers, address.AsSlice()...)
		switch {
		case sl.Role == slicechan.RoleHome:
			out.Homes = append(out.Homes, &apiv1.SlicePeer{Slice: sl.Name, Epoch: sl.Epoch, Address: sl.Address})
		case role != slicechan.RoleCoordinator && sl.Role == slicechan.RoleCoordinator:
			out.Coordinator = &apiv1.SlicePeer{Slice: sl.Name, Epoch: sl.Epoch, Address: sl.Address}
		case role == slicechan.RoleCoordinator && sl.Role == slicechan.RoleWorker && sl.Phase == model.SliceRunning:
			out.Workers = append(out.Workers, &apiv1.SlicePeer{Slice: sl.Name, Epoch: sl.Epoch, Address: sl.Address})
		}
	}
	return out, err
}

// workerAnnounceDelay is the pause after announcing a change of workers, for each node that was told. Every node
// of a run receives the addresses of all others, so the changes of a wide run must be coalesced.
const workerAnnounceDelay = time.Millisecond

// workerChanges collects the runs whose workers have changed.
type workerChanges struct {
	ready chan struct{} // capacity 1

	mu sync.Mutex
	// runs maps a run to whether its set of addresses has changed. If not, only its coordinator is affected.
	runs map[string]bool
}

// observe notes a change to the placement or the state of a worker. It also notes the placement of a coordinator,
// whose address the surviving workers must admit.
func (c *workerChanges) observe(e barn.Event) error {
	var run, slice string
	placed := strings.HasPrefix(e.Key, model.PlacedPrefix)
	if placed {
		_, run, slice = model.SplitPlaced(e.Key)
	} else if rest, ok := strings.CutPrefix(e.Key, model.SlicePrefix); ok {
		run, slice, _ = strings.Cut(rest, "/")
	}
	if !strings.HasPrefix(slice, model.WorkerPrefix) {
		if !placed || e.Deleted {
			return nil
		}
		if p, err := barn.DecodeEvent[model.Placed](e); err != nil || p.Role != slicechan.RoleCoordinator {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runs[run] = c.runs[run] || placed
	wake.Up(c.ready)
	return nil
}

// announceWorkers sends new desired states to the nodes of the runs whose workers have changed, until ctx is done.
func (t *term) announceWorkers(ctx context.Context) error {
	for c := &t.workers; ; {
		select {
		case <-c.ready:
		case <-ctx.Done():
			return nil
		}
		c.mu.Lock()
		runs := maps.Clone(c.runs)
		clear(c.runs)
		c.mu.Unlock()
		v, err := t.m.localView(ctx)
		if err != nil {
			return ignoreIfDone(ctx, err)
		}
		told := 0
		for run, addresses := range runs {
			all, err := t.m.tables.AllSlices(v, run)
			if err != nil {
				return err
			}
			for _, sl := range all {
				if s := t.session(sl.Node); s != nil && sl.Active() && (sl.Role == slicechan.RoleCoordinator || addresses && sl.Role != "") {
					s.queueDesired()
					told++
				}
			}
		}
		select {
		case <-time.After(time.Duration(told) * workerAnnounceDelay):
		case <-ctx.Done():
		}
	}
}
