package placement

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicechan"
)

// placer implements the placement loop. A single goroutine applies Barn's events to the scheduler's State and Queue,
// and proposes the decisions of each pass over the Queue. The state machine validates each group again, so an
// outdated State can only cause a group to be rejected.
//
// The cost of an event depends on what it changed and not on the length of the queue. For a waiting run, the placer
// keeps only its groups and their epochs.
type placer struct {
	budgetsDue bool // the balances have changed since enforceBudgets ran

	cfg       *Config
	st        *scheduler.State
	waiting   *waitQueue   // the Queue, shared with readers in other goroutines
	decisions *decisionLog // records changes to st and decisions; nil disables recording
	// assumeAwake treats sleeping nodes as ready. It is set only for trial placements.
	assumeAwake bool

	nodes    map[string]model.NodeState
	members  map[string]model.Member
	draining map[string]bool
	holders  tableHolders
	placed   map[string]map[string]model.Placed // by node, then by run/slice
	queued   map[regionKey]uint64               // epochs of the regions in the Queue
	// proposed holds the epoch of each region whose placement has been accepted, until the watch delivers the events
	// of that placement. Older events that arrive first still show the region as pending, and must not cause it to
	// be queued again.
	proposed map[regionKey]uint64

	now, nextChange int64 // the State's time, and when the policy must be reloaded and all groups re-evaluated
	policy          *scheduler.Policy
	policyRead      time.Time
	inMaintenance   map[string]string      // name of the active maintenance window, by node
	gracePeriods    map[string]gracePeriod // by run/slice
	stranded        map[string]bool        // runs whose dependencies can never be satisfied

	sizes map[regionKey]model.Size // the resized regions in the Queue
	// leastMemory holds the memory of the smallest size of those regions, as of the last call of enlarge.
	leastMemory map[regionKey]int64
	// resizeDue is set if a resized region has not been evaluated with its current size, so a pass is due at once.
	// shrunk is set if that pass must not enlarge the regions again.
	resizeDue, shrunk bool

	demand       *demandSignal
	coordinators map[string]uint64 // epochs of the coordinators that have not been told to stop, by run/slice
	workers      map[string]bool   // workers that have not been told to stop, by run/slice
	stopping     map[string]bool   // workers that have been told to stop, by run/slice
	unbalanced   bool              // something has changed since the last pass that may affect workers
}

// regionKey identifies a region of a run.
type regionKey struct {
	run    string
	region int
}

// Limits on the size of one entry, and on how fast a drain may stop work.
const (
	groupsPerEntry         = 64
	slicesPerEntry         = 2048
	maxConcurrentEvictions = 4 // regions being moved off one node at a time
)

func (p *placer) run(ctx context.Context) error {
	for {
		v, err := p.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		if err := p.load(v); err != nil {
			return err
		}
		w, err := p.cfg.Barn.Watch(ctx, "/", v.Cursor())
		if err != nil {
			return err
		}
		if err := p.watchLoop(ctx, w); err != nil {
			return err
		}
	}
}

// watchLoop applies events, and runs a pass after each batch that may allow a placement. It returns nil when the
// state must be reloaded.
func (p *placer) watchLoop(ctx context.Context, w *barn.Watcher) error {
	drain, retry := true, false
	for {
		balance := (p.demand.take() || p.unbalanced) && len(p.coordinators)+len(p.workers) > 0
		if drain || retry || balance || len(p.stranded) > 0 || p.resizeDue || p.waiting.due() || !time.Now().Before(p.nextDeadline()) {
			var err error
			if retry, err = p.pass(ctx); err != nil {
				p.cfg.Log.Warn("placement failed; retrying", "err", err)
				retry = true
			}
		}
		wake := p.nextDeadline()
		if p.resizeDue {
			wake = time.Now()
		}
		if retry { // a group was rejected, so retry soon even if no event arrives
			wake = time.Now().Add(p.cfg.Retry)
		}
		wctx, cancel := context.WithDeadline(ctx, wake)
		p.demand.onChange(cancel)
		evs, cursor, err := w.Next(wctx)
		cancel()
		drain = false
		if errors.Is(err, context.DeadlineExceeded) && !retry || errors.Is(err, context.Canceled) { // woken by the timer or a demand; the next pass must see what the previous one placed
			evs, cursor, err = w.Poll()
		}
		if err == nil {
			drain, err = p.catchUp(ctx, evs, cursor, w.Poll)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, barn.ErrCompacted), errors.Is(err, context.DeadlineExceeded):
			return nil
		case err != nil:
			return err
		}
	}
}

// catchUp applies evs, which end at the given cursor. It then polls until it has applied every event that preceded
// the call, because placements computed from an outdated state would be rejected. Events that occur after the call
// began are left for the next call. Otherwise a constant flow of events could delay placement indefinitely. drain
// reports whether slices may have to be evicted from a node.
func (p *placer) catchUp(ctx context.Context, evs []barn.Event, cursor barn.Cursor, poll func() ([]barn.Event, barn.Cursor, error)) (drain bool, err error) {
	v, err := p.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	for until := v.Cursor(); len(evs) > 0; {
		batchDrain, err := p.apply(ctx, evs)
		if err != nil {
			return false, err
		}
		drain = drain || batchDrain
		if !cursor.Before(until) {
			break
		}
		if evs, cursor, err = poll(); err != nil {
			return false, err
		}
	}
	return drain, nil
}

// update applies a change to the State and records it. It does not invalidate the Queue's cached results.
func (p *placer) update(c change) {
	c(p.st)
	p.unbalanced = true
	if p.decisions != nil {
		p.decisions.recordChange(c)
	}
}

// updateAndInvalidate is like update, but also invalidates the Queue's cached results. Use it for a change that may
// allow a waiting group to fit.
func (p *placer) updateAndInvalidate(c change) {
	p.update(c)
	if p.waiting != nil {
		p.waiting.invalidate()
	}
}

// load builds the State from scratch, and also the Queue if the placer has one.
func (p *placer) load(v barn.View) error {
	p.st = scheduler.NewState()
	if p.decisions != nil {
		p.decisions.recordChange(nil)
	}
	p.nodes, p.members, p.draining = map[string]model.NodeState{}, map[string]model.Member{}, map[string]bool{}
	p.placed, p.stranded = map[string]map[string]model.Placed{}, map[string]bool{}
	p.queued, p.proposed = map[regionKey]uint64{}, map[regionKey]uint64{}
	p.workers = map[string]bool{}
	if p.holders == nil { // Barn does not have them, so they outlive a reload.
		p.holders = tableHolders{}
	}
	p.sizes, p.coordinators, p.stopping = map[regionKey]model.Size{}, map[string]uint64{}, map[string]bool{}
	p.now, p.nextChange, p.policy, p.gracePeriods = 0, 0, nil, map[string]gracePeriod{}
	members, err := p.cfg.Directory.Nodes(v)
	if err != nil {
		return err
	}
	for _, m := range members {
		p.members[m.Name] = m
	}
	prefixes := []string{"/herds/", model.NodePrefix, model.PlacedPrefix}
	if p.waiting != nil {
		p.waiting.reset()
		prefixes = append(prefixes, model.LivePrefix)
	}
	for _, prefix := range prefixes {
		v.Range(prefix, func(key string, val barn.Value) bool {
			if prefix == model.LivePrefix {
				key = model.StatePrefix + strings.TrimPrefix(key, model.LivePrefix)
				val, _ = v.Get(key)
			}
			_, err = p.applyEvent(v, barn.Event{Key: key, Value: val})
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return p.advance(v, time.Now())
}

// apply applies events and reports whether slices may have to be evicted from a node.
func (p *placer) apply(ctx context.Context, evs []barn.Event) (drain bool, err error) {
	v, err := p.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	for _, e := range evs {
		d, err := p.applyEvent(v, e)
		if err != nil {
			return false, err
		}
		drain = drain || d
	}
	return drain, nil
}

// applyEvent applies one event and reports whether it may allow the next eviction from a draining node.
func (p *placer) applyEvent(v barn.View, e barn.Event) (drain bool, err error) {
	switch key := e.Key; {
	case strings.HasPrefix(key, model.PlacedPrefix):
		node, _, _ := model.SplitPlaced(key)
		return p.draining[node] || p.inMaintenance[node] != "", p.applyPlaced(v, e)
	case strings.HasPrefix(key, model.NodePrefix):
		name := strings.TrimPrefix(key, model.NodePrefix)
		var ns model.NodeState
		if !e.Deleted {
			if err := json.Unmarshal(e.Value.Data, &ns); err != nil {
				return false, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
			}
		}
		previous, found := p.nodes[name]
		p.nodes[name] = ns
		// A placement changes only NextAddress, which does not affect scheduling.
		previous.NextAddress = ns.NextAddress
		if found && sameJSON(previous, ns) {
			return false, nil
		}
		p.draining[name] = true
		if !ns.IsDraining() {
			delete(p.draining, name)
		}
		p.setNode(name)
		return ns.IsDraining(), nil
	case strings.HasPrefix(key, "/nodes/"):
		name := strings.TrimPrefix(key, "/nodes/")
		m, ok, err := p.cfg.Directory.Node(v, name)
		if err != nil {
			return false, err
		}
		p.members[name] = m
		if !ok {
			delete(p.members, name)
		}
		p.setNode(name)
		return false, nil
	case strings.HasPrefix(key, "/herds/"):
		name := strings.TrimPrefix(key, "/herds/")
		quota, _, err := p.cfg.Directory.Herd(v, name)
		p.updateAndInvalidate(func(st *scheduler.State) { st.SetHerd(name, quota) })
		return false, err
	case p.cfg.Directory.Policy != nil && strings.HasPrefix(key, p.cfg.Directory.PolicyKeys):
		p.nextChange = 0
	case strings.HasPrefix(key, model.SpecPrefix) && e.Value.Rev != e.Value.Created: // updated by AmendProgram
		k := regionKey{strings.TrimPrefix(key, model.SpecPrefix), 0}
		if epoch, ok := p.queued[k]; ok {
			delete(p.queued, k)
			return false, p.enqueue(v, k, epoch)
		}
	case strings.HasPrefix(key, model.StatePrefix) && p.waiting != nil:
		var st model.State
		if e.Deleted { // The run has finished, or it belonged to a waiting job and was withdrawn.
			st = model.State{Phase: model.RunCancelled, Regions: make([]model.RegionState, 1)}
		} else if err := json.Unmarshal(e.Value.Data, &st); err != nil {
			return false, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
		}
		return false, p.applyRun(v, strings.TrimPrefix(key, model.StatePrefix), &st)
	}
	return false, nil
}

// applyRun updates the Queue to contain exactly the run's pending regions.
func (p *placer) applyRun(v barn.View, run string, st *model.State) error {
	delete(p.stranded, run)
	p.unbalanced = p.unbalanced || st.Scaling != nil || len(p.proposed) > 0
	if st.Stranded && !st.Final() {
		p.stranded[run] = true
	}
	for i, r := range st.Regions {
		k := regionKey{run, i}
		if st.Final() || r.Phase != model.RegionPending {
			delete(p.proposed, k)
			if _, ok := p.queued[k]; ok {
				delete(p.queued, k)
				delete(p.sizes, k)
				p.waiting.remove(run, i)
			}
			continue
		}
		if p.proposed[k] == r.Epoch {
			continue
		}
		delete(p.proposed, k)
		if err := p.enqueue(v, k, r.Epoch); err != nil {
			return err
		}
	}
	return nil
}

// enqueue adds a region to the Queue, or updates its epoch if it is already queued.
func (p *placer) enqueue(v barn.View, k regionKey, epoch uint64) error {
	_, queued := p.queued[k]
	p.queued[k] = epoch
	if queued {
		return nil
	}
	spec, err := p.cfg.Tables.Spec(v, k.run)
	if errors.Is(err, errs.NotFound) { // the run has been withdrawn
		delete(p.queued, k)
		p.waiting.remove(k.run, k.region)
		return nil
	} else if err != nil {
		return err
	}
	if epoch > 1 && spec.Scaling != nil && spec.ScalingRegion() == k.region {
		if st, err := p.cfg.Tables.State(v, k.run); err != nil {
			return err
		} else if st.Scaling != nil {
			p.sizes[k], p.resizeDue, p.shrunk = model.Size{}, true, false // the next pass chooses the size
		}
	}
	return p.queue(v, spec, k.region)
}

// queue adds a region to the Queue, or replaces it.
func (p *placer) queue(v barn.View, spec *model.Spec, region int) error {
	g := groupOf(spec, region)
	if err := p.holders.prefer(v, spec, g.Slices); err != nil {
		return err
	}
	p.waiting.add(cmp.Or(spec.Eligible, spec.Submitted).UnixNano(), g, spec.Independent())
	return nil
}

func sameJSON(a, b any) bool {
	x, err1 := json.Marshal(a)
	y, err2 := json.Marshal(b)
	return err1 == nil && err2 == nil && string(x) == string(y)
}

func (p *placer) setNode(name string) {
	ns, known := p.nodes[name]
	m, admitted := p.members[name]
	if !known || !admitted || !m.Worker || ns.Boot == "" {
		p.updateAndInvalidate(func(st *scheduler.State) { st.RemoveNode(name) })
		return
	}
	if p.assumeAwake && ns.Sleep.Phase != "" {
		ns.State, ns.Sleep = model.NodeReady, model.Sleep{}
	}
	n := scheduler.Node{Name: name, Capacity: ns.Allocatable(), Labels: ns.SchedulingLabels(name), Excluded: ns.ExclusionReason(), Unlinked: ns.Unlinked(), Backfill: ns.Rollout.Backfill}
	n.Weight = ns.Weight()
	n.Labels[transportLabel] = transportOf(&ns)
	p.updateAndInvalidate(func(st *scheduler.State) { st.SetNode(n) })
}

func (p *placer) applyPlaced(v barn.View, e barn.Event) error {
	node, run, slice := model.SplitPlaced(e.Key)
	if e.Deleted {
		herd := p.placed[node][run+"/"+slice].Herd
		delete(p.placed[node], run+"/"+slice)
		delete(p.gracePeriods, run+"/"+slice)
		p.trackScaling(run, slice, model.Placed{})
		p.update(func(st *scheduler.State) { st.Release(run, slice) })
		if p.waiting != nil {
			p.waiting.released(scheduler.Placed{Run: run, Herd: herd, Node: node, Slice: scheduler.Slice{Name: slice}})
		}
		return nil
	}
	var pl model.Placed
	if err := json.Unmarshal(e.Value.Data, &pl); err != nil {
		return errs.E(errs.Corrupt, "read table", "%w", err).WithField(e.Key)
	}
	spec, err := p.cfg.Tables.Spec(v, run)
	if err != nil {
		return err
	}
	mapsx.Inner(p.placed, node)[run+"/"+slice] = pl
	sl := spec.Slice(slice)
	if sl == nil { // v is newer than the event, and the job has been requeued with fewer slices
		sl = &model.SliceSpec{Name: slice}
	}
	use := scheduler.Placed{Run: run, Region: pl.Region, Herd: pl.Herd, Node: node, Slice: toSchedulerSlice(sl), Terms: spec.TermsOf(sl), Started: pl.Started, Leaves: pl.StopAt}
	use.Slice.Needs = pl.Needs
	if pl.Suspension != (model.Suspension{}) {
		use.Terms = new(*use.Terms)
		use.Terms.Limit = pl.Suspension.Extend(use.Terms.Limit)
		p.nextChange = 0 // evaluate all waiting runs again
	}
	if pl.Role == slicechan.RoleWorker {
		use = scheduler.AsWorker(use)
	}
	p.trackScaling(run, slice, pl)
	if pl.StopAt > 0 && !pl.Stop {
		p.gracePeriods[run+"/"+slice] = gracePeriod{regionKey{run, pl.Region}, pl.Epoch, pl.StopAt}
	}
	p.update(func(st *scheduler.State) { st.Use(use) })
	return p.holders.record(v, spec, sl, node)
}

func toSchedulerSlice(s *model.SliceSpec) scheduler.Slice {
	return scheduler.Slice{
		Name: s.Name, Needs: s.Needs, Labels: s.NodeLabels(), ColocateWith: s.Colocate,
		Domain: s.Domain, SpreadNode: s.Spread,
	}
}

// groupOf converts a region to a scheduler.Group.
func groupOf(spec *model.Spec, region int) scheduler.Group {
	g := scheduler.Group{Run: spec.ID, Region: region, Herd: spec.Herd, Division: spec.Division}
	for i := range spec.Slices {
		if spec.Slices[i].Region == region {
			g.Slices, g.Terms = append(g.Slices, toSchedulerSlice(&spec.Slices[i])), spec.TermsOf(&spec.Slices[i])
		}
	}
	if !spec.Linked && len(spec.Edges) > 0 && len(g.Slices) > 1 {
		keepOnOneTransport(g.Slices)
	}
	return g
}
