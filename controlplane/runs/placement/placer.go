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
)

// placer is the placement loop: one goroutine that keeps the scheduler's State and Queue
// equal to Barn by its events, and proposes what a pass of the Queue decides. The state
// machine validates each group again, so a State that is behind costs a refused group and
// nothing else.
//
// What it does at an event depends on what the event changed, not on how much waits: it
// remembers of a waiting run no more than its groups and their epochs.
type placer struct {
	cfg *Config
	st  *scheduler.State
	why *waiting   // the Queue, which others read too
	rec *decisions // what is told to st and decided is noted there; nil: it is not
	// awake has sleeping nodes count as ready, in a placer that only tries.
	awake bool

	nodes    map[string]model.NodeState
	members  map[string]model.Member
	draining map[string]bool
	placed   map[string]map[string]model.Placed // node → run/slice
	waits    map[regionKey]uint64               // the epochs of what is in the Queue
	// proposed are the epochs that an accepted entry placed, until an event says so: in between
	// come events from before that entry, to which they still wait.
	proposed map[regionKey]uint64

	now, nextChange int64 // the State's time, and when the policy has to be read and all groups asked again
	policy          *scheduler.Policy
	policyRead      time.Time
	maintained      map[string]string  // nodes in a maintenance window, with its name
	warned          map[string]warning // by run/slice
	stranded        map[string]bool    // pipelines whose dependencies can never hold
}

// regionKey is a region of a run.
type regionKey struct {
	run    string
	region int
}

// Limits of one entry, and of how fast a drain may stop work.
const (
	groupsPerEntry = 64
	slicesPerEntry = 2048
	drainAtOnce    = 4 // regions of a node being moved at a time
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
		if err := p.follow(ctx, w); err != nil {
			return err
		}
	}
}

// follow applies events and places after each batch that may let something be placed. It
// returns nil when the state has to be read again.
func (p *placer) follow(ctx context.Context, w *barn.Watcher) error {
	drain, again := true, false
	for {
		if drain || again || len(p.stranded) > 0 || p.why.due() || !time.Now().Before(p.alarm()) {
			var err error
			if again, err = p.pass(ctx); err != nil {
				p.cfg.Log.Warn("placement failed, trying again", "err", err)
				again = true
			}
		}
		wake := p.alarm()
		if again { // something was refused: look again soon, whatever happens
			wake = time.Now().Add(p.cfg.Retry)
		}
		wctx, cancel := context.WithDeadline(ctx, wake)
		evs, at, err := w.Next(wctx)
		cancel()
		if drain = false; errors.Is(err, context.DeadlineExceeded) && !again { // the alarm; the pass must see what the last one placed
			evs, at, err = w.Poll()
		}
		if err == nil {
			drain, err = p.catchUp(ctx, evs, at, w.Poll)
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

// catchUp applies evs, which lead to the cursor at, and what poll gives after them: all that had
// happened when it began, for a pass on half of that would be refused. What happens meanwhile is
// for the next time: placing must not wait for a moment in which nothing does. drain reports
// whether something may have to be moved off a node.
func (p *placer) catchUp(ctx context.Context, evs []barn.Event, at barn.Cursor, poll func() ([]barn.Event, barn.Cursor, error)) (drain bool, err error) {
	v, err := p.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	for until := v.Cursor(); len(evs) > 0; {
		freed, err := p.apply(ctx, evs)
		if err != nil {
			return false, err
		}
		if drain = drain || freed; !at.Before(until) {
			break
		}
		if evs, at, err = poll(); err != nil {
			return false, err
		}
	}
	return drain, nil
}

// tell changes the State, by no more than a Use or a Release.
func (p *placer) tell(c change) {
	c(p.st)
	if p.rec != nil {
		p.rec.told(c)
	}
}

// free changes the State in a way that may let something fit that did not.
func (p *placer) free(c change) {
	p.tell(c)
	if p.why != nil {
		p.why.freed()
	}
}

// load builds the state from scratch, and with why the queue.
func (p *placer) load(v barn.View) error {
	p.st = scheduler.NewState()
	if p.rec != nil {
		p.rec.told(nil)
	}
	p.nodes, p.members, p.draining = map[string]model.NodeState{}, map[string]model.Member{}, map[string]bool{}
	p.placed, p.stranded = map[string]map[string]model.Placed{}, map[string]bool{}
	p.waits, p.proposed = map[regionKey]uint64{}, map[regionKey]uint64{}
	p.now, p.nextChange, p.policy, p.warned = 0, 0, nil, map[string]warning{}
	members, err := p.cfg.Directory.Nodes(v)
	if err != nil {
		return err
	}
	for _, m := range members {
		p.members[m.Name] = m
	}
	prefixes := []string{"/herds/", model.NodePrefix, model.PlacedPrefix}
	if p.why != nil {
		p.why.reset()
		prefixes = append(prefixes, model.LivePrefix)
	}
	for _, prefix := range prefixes {
		v.Range(prefix, func(key string, val barn.Value) bool {
			if prefix == model.LivePrefix {
				key = model.StatePrefix + strings.TrimPrefix(key, model.LivePrefix)
				val, _ = v.Get(key)
			}
			_, err = p.applyIn(v, barn.Event{Key: key, Value: val})
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return p.advance(v, time.Now())
}

// apply takes over events and reports whether something may have to be moved off a node.
func (p *placer) apply(ctx context.Context, evs []barn.Event) (drain bool, err error) {
	v, err := p.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	for _, e := range evs {
		d, err := p.applyIn(v, e)
		if err != nil {
			return false, err
		}
		drain = drain || d
	}
	return drain, nil
}

// applyIn takes over one changed key and reports whether it may let the next slice be moved
// off a node that is drained.
func (p *placer) applyIn(v barn.View, e barn.Event) (drain bool, err error) {
	switch key := e.Key; {
	case strings.HasPrefix(key, model.PlacedPrefix):
		node, _, _ := model.SplitPlaced(key)
		return p.draining[node] || p.maintained[node] != "", p.applyPlaced(v, e)
	case strings.HasPrefix(key, model.NodePrefix):
		name := strings.TrimPrefix(key, model.NodePrefix)
		var ns model.NodeState
		if !e.Deleted {
			if err := json.Unmarshal(e.Value.Data, &ns); err != nil {
				return false, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
			}
		}
		before, had := p.nodes[name]
		p.nodes[name] = ns
		// A placement moves NextAddress only: nothing that placing could use.
		if before.NextAddress = ns.NextAddress; had && sameJSON(before, ns) {
			return false, nil
		}
		if p.draining[name] = true; !ns.Draining {
			delete(p.draining, name)
		}
		p.setNode(name)
		return ns.Draining, nil
	case strings.HasPrefix(key, "/nodes/"):
		name := strings.TrimPrefix(key, "/nodes/")
		m, ok, err := p.cfg.Directory.Node(v, name)
		if err != nil {
			return false, err
		}
		if p.members[name] = m; !ok {
			delete(p.members, name)
		}
		p.setNode(name)
		return false, nil
	case strings.HasPrefix(key, "/herds/"):
		name := strings.TrimPrefix(key, "/herds/")
		quota, _, err := p.cfg.Directory.Herd(v, name)
		p.free(func(st *scheduler.State) { st.SetHerd(name, quota) })
		return false, err
	case p.cfg.Directory.Policy != nil && strings.HasPrefix(key, p.cfg.Directory.PolicyKeys):
		p.nextChange = 0
	case strings.HasPrefix(key, model.SpecPrefix) && e.Value.Rev != e.Value.Created: // AmendProgram
		k := regionKey{strings.TrimPrefix(key, model.SpecPrefix), 0}
		if epoch, ok := p.waits[k]; ok {
			delete(p.waits, k)
			return false, p.wait(v, k, epoch)
		}
	case strings.HasPrefix(key, model.StatePrefix) && p.why != nil && !e.Deleted: // only a run that has ended is deleted
		var st model.State
		if err := json.Unmarshal(e.Value.Data, &st); err != nil {
			return false, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
		}
		return false, p.applyRun(v, strings.TrimPrefix(key, model.StatePrefix), &st)
	}
	return false, nil
}

// applyRun makes the Queue have the regions of a run that wait.
func (p *placer) applyRun(v barn.View, run string, st *model.State) error {
	if delete(p.stranded, run); st.Stranded && !st.Final() {
		p.stranded[run] = true
	}
	for i, r := range st.Regions {
		k := regionKey{run, i}
		if st.Final() || r.Phase != model.RegionPending {
			delete(p.proposed, k)
			if _, ok := p.waits[k]; ok {
				delete(p.waits, k)
				p.why.remove(run, i)
			}
			continue
		}
		if p.proposed[k] == r.Epoch {
			continue
		}
		delete(p.proposed, k)
		if err := p.wait(v, k, r.Epoch); err != nil {
			return err
		}
	}
	return nil
}

// wait puts a region into the Queue.
func (p *placer) wait(v barn.View, k regionKey, epoch uint64) error {
	_, there := p.waits[k]
	if p.waits[k] = epoch; there {
		return nil
	}
	spec, err := p.cfg.Tables.Spec(v, k.run)
	if err != nil {
		return err
	}
	p.why.add(cmp.Or(spec.Eligible, spec.Submitted).UnixNano(), groupOf(spec, k.region), spec.Independent())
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
		p.free(func(st *scheduler.State) { st.RemoveNode(name) })
		return
	}
	if p.awake && ns.Sleep.Phase != "" {
		ns.State, ns.Sleep = model.NodeReady, model.Sleep{}
	}
	n := scheduler.Node{Name: name, Capacity: ns.Offers(), Labels: ns.AllLabels(name), Excluded: ns.Excluded(), Unlinked: ns.Unlinked()}
	p.free(func(st *scheduler.State) { st.SetNode(n) })
}

func (p *placer) applyPlaced(v barn.View, e barn.Event) error {
	node, run, slice := model.SplitPlaced(e.Key)
	if e.Deleted {
		herd := p.placed[node][run+"/"+slice].Herd
		delete(p.placed[node], run+"/"+slice)
		delete(p.warned, run+"/"+slice)
		p.tell(func(st *scheduler.State) { st.Release(run, slice) })
		if p.why != nil {
			p.why.released(scheduler.Placed{Run: run, Herd: herd, Node: node, Slice: scheduler.Slice{Name: slice}})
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
	if p.placed[node] == nil {
		p.placed[node] = map[string]model.Placed{}
	}
	p.placed[node][run+"/"+slice] = pl
	sl := spec.Slice(slice)
	use := scheduler.Placed{Run: run, Region: pl.Region, Herd: pl.Herd, Node: node, Slice: toPlace(sl), Terms: spec.TermsOf(sl), Started: pl.Started, Leaves: pl.Leaves}
	if use.Slice.Needs = pl.Needs; pl.Leaves > 0 && !pl.Stop {
		p.warned[run+"/"+slice] = warning{regionKey{run, pl.Region}, pl.Epoch, pl.Leaves}
	}
	p.tell(func(st *scheduler.State) { st.Use(use) })
	return nil
}

func toPlace(s *model.SliceSpec) scheduler.Slice {
	return scheduler.Slice{
		Name: s.Name, Needs: s.Needs, Labels: s.NodeLabels(), ColocateWith: s.Colocate,
		Domain: s.Domain, SpreadNode: s.Spread,
	}
}

// groupOf is a region as the scheduler sees it.
func groupOf(spec *model.Spec, region int) scheduler.Group {
	g := scheduler.Group{Run: spec.ID, Region: region, Herd: spec.Herd}
	for i := range spec.Slices {
		if spec.Slices[i].Region == region {
			g.Slices, g.Terms = append(g.Slices, toPlace(&spec.Slices[i])), spec.TermsOf(&spec.Slices[i])
		}
	}
	return g
}
