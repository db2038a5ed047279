package runs

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/sorted"
)

// listLive is a special value for the phase of a listKey. It matches every run that has not finished.
const listLive = "live"

// JobFilter reports whether a caller may see the runs of an owner's batch jobs in a herd.
type JobFilter func(herd, owner string) bool

// NoJobs is the JobFilter that leaves only the runs of pipelines.
func NoJobs(_, _ string) bool { return false }

// IsShown reports whether a run exists, and either belongs to a pipeline or passes showsJob.
func (m *Manager) IsShown(r barn.Reader, id string, showsJob JobFilter) (bool, error) {
	s, ok, err := m.tables.Specs.Get(r, model.SpecPrefix+id)
	if err != nil || !ok {
		return false, err
	}
	return s.Program == nil || showsJob(s.Herd, s.Owner), nil
}

// List returns runs in the requested order. herd restricts the result to the herd that the caller may see; it is ""
// for an operator.
func (m *Manager) List(ctx context.Context, v barn.View, req *apiv1.ListRunsRequest, herd string, showsJob JobFilter) (*apiv1.ListRunsResponse, error) {
	const op = "list runs"
	limit := cmp.Or(int(req.Limit), 100)
	key := listKey{herd: herd, phase: req.State}
	switch {
	case herd != "" && req.Herd != "" && req.Herd != herd:
		return &apiv1.ListRunsResponse{}, nil
	case herd == "":
		key.herd = req.Herd
	}
	if req.Live && req.State == "" {
		key.phase = listLive
	}
	if req.Live && isFinal(req.State) {
		return &apiv1.ListRunsResponse{}, nil
	}
	q := listQuery{listKey: key, search: strings.ToLower(req.Search), owner: req.Owner, order: req.Order, limit: limit}
	q.foldArrays, q.showsJob = req.FoldArrays, showsJob
	if req.WithoutJobs {
		q.showsJob = NoJobs
	}
	if req.Before != "" {
		spec, st, err := m.tables.Run(v, op, req.Before)
		if err != nil {
			return nil, err
		}
		q.after = indexEntry{key: model.NewestKey(spec), herd: spec.Herd, phase: st.Phase, name: spec.Name, duration: runDuration(st.Started, st.Ended)}
	}
	ids, v, err := m.index.page(ctx, m.cfg.Barn, v, q)
	if err != nil {
		return nil, err
	}
	page, err := m.summaries(v, ids)
	if err != nil {
		return nil, err
	}
	if req.FoldArrays {
		m.index.countArrayRuns(page)
	}
	return &apiv1.ListRunsResponse{Runs: page}, nil
}

// summaries returns runs without the details that lists omit.
func (m *Manager) summaries(v barn.View, ids []string) (out []*apiv1.Run, _ error) {
	for _, id := range ids {
		spec, st, err := m.tables.Run(v, "list runs", id)
		if err != nil {
			return nil, err
		}
		val, _ := v.Get(model.StatePrefix + id)
		run, err := toRun(&m.tables, v, spec, &st, val.Rev, true)
		if err != nil {
			return nil, err
		}
		m.addReason(run)
		if err := m.addStream(v, spec, &st, run, true); err != nil {
			return nil, err
		}
		out = append(out, run)
	}
	return out, nil
}

// runIndex indexes runs by herd and phase, newest first, so that the cost of a list depends on the size of the
// result and not on the number of stored runs. Each replica derives the index from its own tables. It is never
// persisted, and a replica that misses events rebuilds it.
type runIndex struct {
	mu      sync.Mutex
	watcher *barn.Watcher // on model.RunPrefix; nil until the index is first built
	applied uint64        // the exact log index that runs and sets reflect
	pending []barn.Event  // read from watcher but not applied, because they are newer than applied
	runs    map[string]indexEntry
	sets    map[listKey]sorted.Set[string] // each set contains keys under model.NewestPrefix
}

// listKey identifies a set of runs. An empty field matches any value.
type listKey struct{ herd, phase string }

// indexEntry holds the indexed fields of a run. The run is added to the index's sets only when both its key and its
// phase are known.
type indexEntry struct {
	key, herd, phase string
	name, owner      string
	duration         time.Duration
	job              bool   // the run belongs to a batch job
	array            uint64 // the ID of that job's array, or 0
}

func (l *indexEntry) sets() []listKey {
	keys := []listKey{{}, {l.herd, ""}, {"", l.phase}, {l.herd, l.phase}}
	if !isFinal(l.phase) {
		keys = append(keys, listKey{"", listLive}, listKey{l.herd, listLive})
	}
	return keys
}

// page returns the IDs of the runs that match q. It also returns the view of Barn that the result is based on, which
// is v or a newer view.
func (l *runIndex) page(ctx context.Context, b *barn.Barn, v barn.View, q listQuery) ([]string, barn.View, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, err := l.advance(ctx, b, v)
	if err != nil {
		return nil, v, err
	}
	var ids []string
	for _, run := range l.find(q) {
		ids = append(ids, runOfNewest(run.key))
	}
	return ids, v, nil
}

// finished returns the finished runs, oldest first.
func (l *runIndex) finished(ctx context.Context, b *barn.Barn, v barn.View) (ids []string, _ barn.View, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v, err = l.advance(ctx, b, v); err != nil {
		return nil, v, err
	}
	if set := l.sets[listKey{}]; set != nil {
		set.Reverse(func(key string) bool {
			if id := runOfNewest(key); isFinal(l.runs[id].phase) {
				ids = append(ids, id)
			}
			return true
		})
	}
	return ids, v, nil
}

// run refreshes the index periodically until ctx is done, so that a list request has only a few new events to apply.
func (l *runIndex) run(ctx context.Context, b *barn.Barn) error {
	for {
		v, err := b.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		l.mu.Lock()
		_, err = l.advance(ctx, b, v)
		l.mu.Unlock()
		if err != nil {
			return ignoreIfDone(ctx, err)
		}
		if retry.Sleep(ctx, indexRefreshInterval) != nil {
			return nil
		}
	}
}

// indexRefreshInterval is how often the index is refreshed. It is much shorter than the time for which Barn retains
// events, so that the index does not miss any.
const indexRefreshInterval = time.Second

// advance updates the index to match v, or a newer view if the index is already ahead of v. It returns the view that
// the index reflects.
func (l *runIndex) advance(ctx context.Context, b *barn.Barn, v barn.View) (barn.View, error) {
	if l.watcher == nil {
		return l.rebuild(ctx, b)
	}
	if v.Index() < l.applied {
		var err error
		if v, err = b.View(ctx, barn.Stale); err != nil {
			return v, err
		}
	}
	l.applied = v.Index() // set first, because events stay applied even if this call is interrupted
	for {
		l.apply(v.Index())
		if len(l.pending) > 0 || !l.watcher.Cursor().Before(v.Cursor()) {
			return v, nil
		}
		evs, _, err := l.watcher.Poll()
		if errors.Is(err, barn.ErrCompacted) {
			return l.rebuild(ctx, b)
		}
		if err != nil {
			return v, err
		}
		l.pending = evs
		if len(evs) == 0 && l.watcher.Cursor().Before(v.Cursor()) { // Barn publishes a view slightly before its events
			if retry.Sleep(ctx, time.Millisecond) != nil {
				return v, errs.E(errs.Timeout, "list runs", "%w", ctx.Err())
			}
		}
	}
}

// rebuild builds the index from scratch from the tables.
func (l *runIndex) rebuild(ctx context.Context, b *barn.Barn) (barn.View, error) {
	v, err := b.View(ctx, barn.Stale)
	if err != nil {
		return v, err
	}
	w, err := b.Watch(ctx, model.RunPrefix, v.Cursor())
	if errors.Is(err, barn.ErrCompacted) { // a snapshot was installed in the meantime
		return l.rebuild(ctx, b)
	}
	if err != nil {
		return v, err
	}
	l.watcher, l.applied, l.pending = w, v.Index(), nil
	l.runs, l.sets = map[string]indexEntry{}, map[listKey]sorted.Set[string]{}
	for key, herd := range barn.Scan(v, model.NewestPrefix) {
		id := runOfNewest(key)
		state, _ := v.Get(model.StatePrefix + id)
		spec, _ := v.Get(model.SpecPrefix + id)
		run := indexEntry{key: key, herd: herdOfNewest(herd)}
		run.readSpec(spec.Data)
		run.readState(state.Data)
		l.put(id, run)
	}
	return v, nil
}

// apply applies the pending events up to and including the given log index.
func (l *runIndex) apply(upto uint64) {
	for i, e := range l.pending {
		if e.Cursor.Index > upto {
			l.pending = l.pending[i:]
			return
		}
		if strings.HasPrefix(e.Key, model.NewestPrefix) {
			id := runOfNewest(e.Key)
			run := l.runs[id]
			run.key, run.herd = e.Key, herdOfNewest(e.Value)
			if e.Deleted {
				run.key = ""
			}
			l.put(id, run)
		} else if id, ok := strings.CutPrefix(e.Key, model.StatePrefix); ok {
			run := l.runs[id]
			run.readState(e.Value.Data)
			l.put(id, run)
		} else if id, ok := strings.CutPrefix(e.Key, model.SpecPrefix); ok {
			run := l.runs[id]
			run.readSpec(e.Value.Data)
			l.put(id, run)
		}
	}
	l.pending = nil
}

// put replaces a run's entry and updates the sets.
func (l *runIndex) put(id string, run indexEntry) {
	old := l.runs[id]
	if old == run {
		return
	}
	if old.key != "" && old.phase != "" {
		for _, k := range old.sets() {
			if set := l.sets[k]; set != nil {
				set.Delete(old.key)
				if set.Len() == 0 {
					delete(l.sets, k)
				}
			}
		}
	}
	if run.key == "" && run.phase == "" && run.name == "" && run.owner == "" {
		delete(l.runs, id)
		return
	}
	l.runs[id] = run
	if run.key == "" || run.phase == "" {
		return
	}
	for _, k := range run.sets() {
		if l.sets[k] == nil {
			l.sets[k] = sorted.NewSet(cmp.Less[string])
		}
		l.sets[k].Set(run.key)
	}
}

func runOfNewest(key string) string { return key[strings.LastIndexByte(key, '/')+1:] }

func herdOfNewest(v barn.Value) string { return strings.Trim(string(v.Data), `"`) }
