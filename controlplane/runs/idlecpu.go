package runs

import (
	"context"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

// idleShares divides the part of a herd's quota that nothing reserves among the herd's slices that state no cpu=, on all
// nodes. A limit for the herd's cgroup would not do: it holds on one node only, and under it those slices would take
// processor time from slices that have reserved it.
type idleShares struct {
	mu    sync.Mutex
	herds map[string]*idleHerd
	of    map[string]string // the herds of the slices, by their keys below model.PlacedPrefix
}

type idleHerd struct {
	slices int64
	nodes  map[string]int // how many of them each node has
	limit  int64          // of each
}

// limit returns how many thousandths of a processor each such slice of a herd may use.
func (x *idleShares) limit(r model.Reader, d model.Directory, herd string) (int64, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if h := x.herds[herd]; h != nil {
		return h.limit, nil
	}
	return idleLimit(r, d, herd, 1) // r has the herd's first slice, and follow has not seen it yet
}

func idleLimit(r model.Reader, d model.Directory, herd string, count int64) (int64, error) {
	quota, _, err := d.Herd(r, herd)
	if err != nil || quota.MilliCPU == 0 {
		return math.MaxInt64, err
	}
	used, err := model.HerdUsed(r, herd)
	// In whole tenths the limit of many slices seldom changes, and each change is a message to all their nodes.
	const tenth = plan.DefaultMilliCPU
	return tenth + max(quota.MilliCPU-used.MilliCPU, 0)/count/tenth*tenth, err
}

// reset counts the slices that are placed in a view.
func (x *idleShares) reset(v barn.View, m *Manager) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.herds, x.of = map[string]*idleHerd{}, map[string]string{}
	err := model.Each(v, model.PlacedPrefix, func(key string, _ model.Placed) error { return x.add(v, &m.tables, key) })
	if err == nil {
		_, err = x.divide(v, m.cfg.Directory, maps.Keys(x.herds))
	}
	return err
}

func (x *idleShares) add(v barn.View, tables *model.Cache, key string) error {
	if x.of[key] != "" {
		return nil
	}
	node, run, slice := model.SplitPlaced(key)
	spec, ok, err := tables.Specs.Get(v, model.SpecPrefix+run)
	if !ok || err != nil || !spec.Slice(slice).UsesIdle { // a view that is newer than the event may lack the run
		return err
	}
	h := x.herds[spec.Herd]
	if h == nil {
		h = &idleHerd{nodes: map[string]int{}}
		x.herds[spec.Herd] = h
	}
	x.of[key] = spec.Herd
	h.slices++
	h.nodes[node]++
	return nil
}

func (x *idleShares) remove(key string) {
	herd, ok := x.of[key]
	if !ok {
		return
	}
	delete(x.of, key)
	h := x.herds[herd]
	node, _, _ := model.SplitPlaced(key)
	if h.nodes[node]--; h.nodes[node] == 0 {
		delete(h.nodes, node)
	}
	if h.slices--; h.slices == 0 {
		delete(x.herds, herd)
	}
}

// follow takes over changes, and returns the nodes on which a limit has changed.
func (x *idleShares) follow(v barn.View, m *Manager, events []barn.Event) (nodes []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed := map[string]bool{} // herds
	for _, e := range events {
		switch {
		case strings.HasPrefix(e.Key, model.HerdUsedPrefix):
			changed[strings.TrimPrefix(e.Key, model.HerdUsedPrefix)] = true
		case strings.HasPrefix(e.Key, "/herds/"):
			changed[strings.TrimPrefix(e.Key, "/herds/")] = true
		case !strings.HasPrefix(e.Key, model.PlacedPrefix):
		case e.Deleted:
			changed[x.of[e.Key]] = true
			x.remove(e.Key)
		default:
			if err := x.add(v, &m.tables, e.Key); err != nil {
				return nil, err
			}
			changed[x.of[e.Key]] = true
		}
	}
	return x.divide(v, m.cfg.Directory, maps.Keys(changed))
}

// divide sets the limits of herds, and returns the nodes on which one has changed.
func (x *idleShares) divide(v barn.View, d model.Directory, herds iter.Seq[string]) (nodes []string, err error) {
	for name := range herds {
		h := x.herds[name]
		if h == nil {
			continue
		}
		before := h.limit
		if h.limit, err = idleLimit(v, d, name, h.slices); err != nil {
			return nil, err
		}
		if h.limit != before {
			nodes = slices.AppendSeq(nodes, maps.Keys(h.nodes))
		}
	}
	return nodes, nil
}

// shareIdle refreshes the nodes of slices whose limit has changed.
func (t *term) shareIdle(ctx context.Context, events []barn.Event) error {
	v, err := t.m.stale(ctx)
	if err != nil {
		return err
	}
	nodes, err := t.idle.follow(v, t.m, events)
	for _, node := range nodes {
		t.touchSessions(node)
	}
	return err
}
