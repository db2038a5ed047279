package placement

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicechan"
)

// Demand is what a coordinator has last asked for; see slicechan.Tasks.
type Demand struct {
	Want     int
	Idle     []string
	Released map[lifecycle.AttemptKey]bool
}

// demandSignal interrupts the placer's wait for events when a coordinator's demand changes.
type demandSignal struct {
	mu        sync.Mutex
	changed   bool
	interrupt func()
}

func (d *demandSignal) raise() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed = true
	if d.interrupt != nil {
		d.interrupt()
	}
}

// onChange arranges for interrupt to be called as soon as there is a change that take has not returned.
func (d *demandSignal) onChange(interrupt func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.interrupt = interrupt
	if d.changed {
		interrupt()
	}
}

func (d *demandSignal) take() (changed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed, d.changed = d.changed, false
	return changed
}

// trackScaling keeps coordinators, workers and stopping up to date with a placement. pl is the zero value if it was deleted.
func (p *placer) trackScaling(run, slice string, pl model.Placed) {
	key := run + "/" + slice
	delete(p.coordinators, key)
	delete(p.stopping, key)
	delete(p.workers, key)
	switch {
	case pl.Role == slicechan.RoleCoordinator && !pl.Stop:
		p.coordinators[key] = pl.Epoch
	case pl.Role == slicechan.RoleWorker && pl.Stop:
		p.stopping[key] = true
	case pl.Role == slicechan.RoleWorker:
		p.workers[key] = true
	}
}

// dividedRuns returns the runs that have a coordinator, or workers that wait for the next one.
func (p *placer) dividedRuns() map[string]bool {
	runs := map[string]bool{}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(p.coordinators)), maps.Keys(p.workers)) {
		run, _, _ := strings.Cut(key, "/")
		runs[run] = true
	}
	return runs
}

// balance returns the changes to make to the workers of all runs. It returns none if the placer has not yet
// seen its own earlier decisions. Their events then cause another pass.
func (p *placer) balance(v barn.View) ([]lifecycle.WorkerChange, error) {
	if len(p.coordinators)+len(p.workers) == 0 || len(p.proposed) > 0 {
		return nil, nil
	}
	var changes []lifecycle.WorkerChange
	var pools []*scheduler.Pool
	var stopping []scheduler.Placed
	for _, key := range slices.Sorted(maps.Keys(p.stopping)) {
		run, slice, _ := strings.Cut(key, "/")
		stopping = append(stopping, scheduler.Placed{Run: run, Slice: scheduler.Slice{Name: slice}})
	}
	for _, run := range slices.Sorted(maps.Keys(p.dividedRuns())) {
		spec, err := p.cfg.Tables.Spec(v, run)
		if errors.Is(err, errs.NotFound) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		slice := spec.Scaling.Coordinator()
		for _, home := range spec.Scaling.Slices {
			change := lifecycle.WorkerChange{Run: run, Epoch: p.coordinators[run+"/"+slice], Home: home}
			pool, err := p.poolOf(v, slice, &change)
			if pool == nil {
				return nil, err
			}
			for _, stop := range change.Stop {
				stopping = append(stopping, scheduler.Placed{Run: run, Slice: scheduler.Slice{Name: stop.Slice}})
			}
			changes, pools = append(changes, change), append(pools, pool)
		}
	}
	p.waiting.balance(p.st, pools, stopping)
	for i, pool := range pools {
		changes[i].Add = pool.Add
		for _, name := range pool.Stop {
			w, _, err := p.cfg.Tables.Slice(v, pool.Run, name)
			if err != nil {
				return nil, err
			}
			changes[i].Stop = append(changes[i].Stop, lifecycle.WorkerStop{Slice: name, Epoch: w.Epoch, Reason: model.StopReclaimed})
		}
	}
	return slices.DeleteFunc(changes, func(c lifecycle.WorkerChange) bool { return len(c.Add)+len(c.Stop) == 0 }), nil
}

// poolOf describes the workers of change.Home to the scheduler, and adds those that are released or drained to
// change.Stop. It returns nil if v has changes to the run's slices that the placer has not seen. change.Epoch is 0
// if the run has no coordinator. Its workers then only give way to others, including that coordinator.
func (p *placer) poolOf(v barn.View, slice string, change *lifecycle.WorkerChange) (*scheduler.Pool, error) {
	spec, st, runErr := p.cfg.Tables.Run(v, "balance workers", change.Run)
	coordinator, _, sliceErr := p.cfg.Tables.Slice(v, change.Run, slice)
	home, _, homeErr := p.cfg.Tables.Slice(v, change.Run, change.Home)
	all, allErr := p.cfg.Tables.AllSlices(v, change.Run)
	workers, err := p.cfg.Tables.Workers(v, change.Run)
	if err := errors.Join(runErr, sliceErr, homeErr, allErr, err); err != nil {
		return nil, err
	}
	var demand Demand
	if change.Epoch != 0 {
		if coordinator.Epoch != change.Epoch || st.Regions[coordinator.Region].Phase == model.RegionStopping || !coordinator.Active() {
			return nil, nil
		}
		demand = p.cfg.Demand(coordinator.Node, lifecycle.AttemptKey{Run: change.Run, Slice: slice, Epoch: change.Epoch})
	}
	want := demand.Want
	if slices.Contains(demand.Idle, change.Home) {
		want = 0
	}
	if size := spec.Scaling.Pools[change.Home].Size; size > 0 {
		want = min(want, size-1)
	}
	pool := &scheduler.Pool{
		Run: spec.ID, Herd: spec.Herd, Terms: spec.Terms, Slice: toSchedulerSlice(spec.Resized(st.Scaling.Size).Slice(change.Home)),
		Avoid: map[string]bool{}, Near: home.Node, SharesNodes: spec.CanShareNode(change.Home, change.Home),
	}
	if pool.Slice.Prefer, err = p.holders.nodesFor(v, spec, spec.Slice(change.Home)); err != nil {
		return nil, err
	}
	if d := pool.Slice.Domain; d != "" {
		ns := p.nodes[home.Node]
		pool.Slice.Labels = append(slices.Clip(pool.Slice.Labels), d+"="+ns.AllLabels(home.Node)[d])
	}
	if spec.Scaling.UsesNodeEngine { // The engines of two releases may divide a step in different ways.
		sameRelease := feature.NodePlanVersion6
		if ns := p.nodes[coordinator.Node]; !ns.Has(sameRelease) {
			sameRelease = "!" + sameRelease
		}
		pool.Slice.Labels = append(slices.Clip(pool.Slice.Labels), sameRelease)
	}
	for i := range all {
		if spec.KeepsWorkersAway(&all[i], change.Home) {
			pool.Avoid[all[i].Node] = true
		}
	}
	for node, failures := range st.Scaling.Failures {
		pool.Avoid[node] = pool.Avoid[node] || failures >= model.MaxWorkerFailures
	}
	alive := 0
	for _, w := range workers {
		if w.Phase == model.SliceExited || spec.HomeOf(w.Region).Name != change.Home {
			continue
		}
		if pl := p.placed[w.Node][spec.ID+"/"+w.Name]; pl.Epoch != w.Epoch || pl.Stop == w.Active() {
			return nil, nil
		}
		alive++
		switch {
		case !w.Active():
		case demand.Released[lifecycle.AttemptKey{Run: spec.ID, Slice: w.Name, Epoch: w.Epoch}]:
			change.Stop = append(change.Stop, lifecycle.WorkerStop{Slice: w.Name, Epoch: w.Epoch, Reason: model.StopReleased})
		case p.draining[w.Node]:
			change.Stop = append(change.Stop, lifecycle.WorkerStop{Slice: w.Name, Epoch: w.Epoch, Reason: model.StopReclaimed})
		default:
			pool.Workers = append(pool.Workers, w.Name)
		}
	}
	pool.Want = min(want, slicechan.MaxWorkers/len(spec.Scaling.Slices)-(alive-len(pool.Workers)))
	if st.Regions[coordinator.Region].Phase != model.RegionRunning { // the entry that starts it causes another pass
		pool.Want = 0
	}
	if len(pool.Workers) < want {
		markUnreachable(change.Stop)
	}
	return pool, nil
}

// markUnreachable marks released workers as failed, because the coordinator wants them replaced. This limits how often a
// worker that the coordinator cannot reach is started again on the same node.
func markUnreachable(stops []lifecycle.WorkerStop) {
	for i := range stops {
		if stops[i].Reason == model.StopReleased {
			stops[i].Reason = model.StopFailed
		}
	}
}

// changeWorkers proposes the changes. refused is true if a worker was rejected.
func (p *placer) changeWorkers(ctx context.Context, changes []lifecycle.WorkerChange) (refused bool, err error) {
	for _, change := range changes {
		var res lifecycle.PlacementResult
		if err := p.cfg.Propose(ctx, lifecycle.CmdWorkers, len(change.Stop) > 0, change, &res); err != nil {
			return refused, err
		}
		if i := slices.IndexFunc(res.Refused, func(reason string) bool { return reason != "" }); i >= 0 {
			refused = true
			p.cfg.Log.Info("worker rejected", "run", change.Run, "why", res.Refused[i])
		}
	}
	return refused, nil
}
