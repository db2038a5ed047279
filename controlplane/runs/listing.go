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
	"github.com/runink/runink/internal/sorted"
)

// listLive stands for all phases that are not final, in a listKey.
const listLive = "live"

// List returns runs in the requested order. herd is the only one whose runs the caller may see, "" for an
// operator.
func (m *Manager) List(ctx context.Context, v barn.View, req *apiv1.ListRunsRequest, herd string) (*apiv1.ListRunsResponse, error) {
	const op = "list runs"
	limit := int(req.Limit)
	if limit == 0 {
		limit = 100
	}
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
	if req.Live && final(req.State) {
		return &apiv1.ListRunsResponse{}, nil
	}
	q := listQuery{listKey: key, search: strings.ToLower(req.Search), owner: req.Owner, order: req.Order, limit: limit}
	if req.Before != "" {
		spec, st, err := m.tables.Run(v, op, req.Before)
		if err != nil {
			return nil, err
		}
		q.after = listed{key: model.NewestKey(spec), herd: spec.Herd, phase: st.Phase, name: spec.Name, took: took(st.Started, st.Ended)}
	}
	ids, v, err := m.listing.page(ctx, m.cfg.Barn, v, q)
	if err != nil {
		return nil, err
	}
	out := &apiv1.ListRunsResponse{}
	for _, id := range ids {
		spec, st, err := m.tables.Run(v, op, id)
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
		out.Runs = append(out.Runs, run)
	}
	return out, nil
}

// listing knows the runs of each herd and phase, newest first, so that a list costs what it shows
// and not what is stored. Each replica derives it from its own tables: it is never stored, and a
// replica that lost track reads them again.
type listing struct {
	mu      sync.Mutex
	watcher *barn.Watcher // of runPrefix; nil: nothing was read yet
	at      uint64        // log index that the rest is as of, exactly
	ahead   []barn.Event  // read from watcher, and not applied: later than at
	runs    map[string]listed
	sets    map[listKey]sorted.Set[string] // keys below newestPrefix
}

// listKey names a set of runs; an empty field stands for any.
type listKey struct{ herd, phase string }

// listed is what the sets need to know of a run. A run is in them when all of it is known.
type listed struct {
	key, herd, phase string
	name, owner      string
	took             time.Duration
}

func (l *listed) sets() []listKey {
	keys := []listKey{{}, {l.herd, ""}, {"", l.phase}, {l.herd, l.phase}}
	if !final(l.phase) {
		keys = append(keys, listKey{"", listLive}, listKey{l.herd, listLive})
	}
	return keys
}

// page returns the ids of the runs that q asks for, and the state in which they are
// what was asked for: v, or a newer one.
func (l *listing) page(ctx context.Context, b *barn.Barn, v barn.View, q listQuery) ([]string, barn.View, error) {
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

// oldest returns up to limit runs that ended, oldest first, and how many there are.
func (l *listing) oldest(ctx context.Context, b *barn.Barn, v barn.View, limit int) (ids []string, all int, _ barn.View, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v, err = l.advance(ctx, b, v); err != nil {
		return nil, 0, v, err
	}
	for _, phase := range []string{model.RunSucceeded, model.RunFailed, model.RunCancelled} {
		if set := l.sets[listKey{"", phase}]; set != nil {
			all += set.Len()
		}
	}
	if set := l.sets[listKey{}]; set != nil {
		set.Reverse(func(key string) bool {
			if id := runOfNewest(key); final(l.runs[id].phase) {
				ids = append(ids, id)
			}
			return len(ids) < limit
		})
	}
	return ids, all, v, nil
}

// keep follows the tables until ctx ends, so that nobody who asks has to wait for much.
func (l *listing) keep(ctx context.Context, b *barn.Barn) error {
	for {
		v, err := b.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		l.mu.Lock()
		_, err = l.advance(ctx, b, v)
		l.mu.Unlock()
		if err != nil {
			return ignoreEnd(ctx, err)
		}
		select {
		case <-time.After(listingEvery):
		case <-ctx.Done():
			return nil
		}
	}
}

// listingEvery is short beside the time in which the events that Barn keeps are replaced.
const listingEvery = time.Second

// advance brings the listing to the state v, or to a newer one where it is ahead of v.
func (l *listing) advance(ctx context.Context, b *barn.Barn, v barn.View) (barn.View, error) {
	if l.watcher == nil {
		return l.read(ctx, b)
	}
	if v.Index() < l.at {
		var err error
		if v, err = b.View(ctx, barn.Stale); err != nil {
			return v, err
		}
	}
	l.at = v.Index() // also if this is cut short: what is applied stays so
	for {
		l.apply(v.Index())
		if len(l.ahead) > 0 || !l.watcher.Cursor().Before(v.Cursor()) {
			return v, nil
		}
		evs, _, err := l.watcher.Poll()
		if errors.Is(err, barn.ErrCompacted) {
			return l.read(ctx, b)
		}
		if err != nil {
			return v, err
		}
		l.ahead = evs
		if len(evs) == 0 && l.watcher.Cursor().Before(v.Cursor()) { // a state is published a moment before its events
			select {
			case <-time.After(time.Millisecond):
			case <-ctx.Done():
				return v, errs.E(errs.Timeout, "list runs", "%w", ctx.Err())
			}
		}
	}
}

// read takes everything from the tables.
func (l *listing) read(ctx context.Context, b *barn.Barn) (barn.View, error) {
	v, err := b.View(ctx, barn.Stale)
	if err != nil {
		return v, err
	}
	w, err := b.Watch(ctx, model.RunPrefix, v.Cursor())
	if errors.Is(err, barn.ErrCompacted) { // a snapshot came in between
		return l.read(ctx, b)
	}
	if err != nil {
		return v, err
	}
	l.watcher, l.at, l.ahead = w, v.Index(), nil
	l.runs, l.sets = map[string]listed{}, map[listKey]sorted.Set[string]{}
	v.Range(model.NewestPrefix, func(key string, herd barn.Value) bool {
		id := runOfNewest(key)
		state, _ := v.Get(model.StatePrefix + id)
		spec, _ := v.Get(model.SpecPrefix + id)
		run := listed{key: key, herd: herdOfNewest(herd)}
		run.readSpec(spec.Data)
		run.readState(state.Data)
		l.put(id, run)
		return true
	})
	return v, nil
}

// apply takes over the events that were read, up to a log index.
func (l *listing) apply(upto uint64) {
	for i, e := range l.ahead {
		if e.Cursor.Index > upto {
			l.ahead = l.ahead[i:]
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
	l.ahead = nil
}

// put replaces what is known of a run.
func (l *listing) put(id string, run listed) {
	was := l.runs[id]
	if was == run {
		return
	}
	if was.key != "" && was.phase != "" {
		for _, k := range was.sets() {
			if set := l.sets[k]; set != nil {
				if set.Delete(was.key); set.Len() == 0 {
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
