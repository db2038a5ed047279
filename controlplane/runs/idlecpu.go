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

// idleShares divides the unreserved part of a herd's CPU quota among the herd's slices that do not specify cpu=,
// across all nodes. Each of those slices gets its own CPU limit. A single limit on the herd's cgroup would not work,
// for two reasons. First, a cgroup covers only one node. Second, slices without cpu= would take CPU time from the
// slices in the same cgroup that have reserved it.
type idleShares struct {
	mu     sync.Mutex
	herds  map[string]*idleHerd
	placed map[string]idleProcess // by its model.PlacedPrefix key
}

// idleProcess is a process whose slices do not specify cpu=. It gets one share for each of them.
type idleProcess struct {
	herd   string
	slices int64
}

type idleHerd struct {
	slices int64
	nodes  map[string]int // number of their processes on each node
	limit  int64          // per slice, in millicores
}

// limit returns the CPU limit, in millicores, for each of the herd's slices that do not specify cpu=.
func (x *idleShares) limit(r barn.Reader, d model.Directory, herd string) (int64, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if h := x.herds[herd]; h != nil {
		return h.limit, nil
	}
	return idleLimit(r, d, herd, 1) // r already contains the herd's first slice without cpu=, but applyEvents has not seen that slice yet
}

func idleLimit(r barn.Reader, d model.Directory, herd string, count int64) (int64, error) {
	quota, _, err := d.Herd(r, herd)
	if err != nil || quota.MilliCPU == 0 {
		return math.MaxInt64, err
	}
	used, err := model.HerdUsed(r, herd)
	// Round down to tenths of a CPU so that the limit rarely changes when there are many slices. Every change of the
	// limit sends a message to each node that runs one of these slices.
	const tenth = plan.DefaultMilliCPU
	return tenth + max(quota.MilliCPU-used.MilliCPU, 0)/count/tenth*tenth, err
}

// reset rebuilds the shares from the slices that are placed in v.
func (x *idleShares) reset(v barn.View, m *Manager) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.herds, x.placed = map[string]*idleHerd{}, map[string]idleProcess{}
	err := barn.Each(v, model.PlacedPrefix, func(key string, p model.Placed) error { return x.add(v, &m.tables, key, p) })
	if err == nil {
		_, err = x.updateLimits(v, m.cfg.Directory, maps.Keys(x.herds))
	}
	return err
}

func (x *idleShares) add(v barn.View, tables *model.Cache, key string, p model.Placed) error {
	if _, ok := x.placed[key]; ok {
		return nil
	}
	node, run, slice := model.SplitPlaced(key)
	spec, ok, err := tables.Specs.Get(v, model.SpecPrefix+run)
	if !ok || err != nil || p.Program || !spec.Slice(slice).UsesIdle { // the run may be missing from a view that is newer than the event
		return err
	}
	h := x.herds[spec.Herd]
	if h == nil {
		h = &idleHerd{nodes: map[string]int{}}
		x.herds[spec.Herd] = h
	}
	x.placed[key] = idleProcess{spec.Herd, int64(max(len(p.Members), 1))}
	h.slices += x.placed[key].slices
	h.nodes[node]++
	return nil
}

func (x *idleShares) remove(key string) {
	p, ok := x.placed[key]
	if !ok {
		return
	}
	delete(x.placed, key)
	h := x.herds[p.herd]
	node, _, _ := model.SplitPlaced(key)
	if h.nodes[node]--; h.nodes[node] == 0 {
		delete(h.nodes, node)
	}
	if h.slices -= p.slices; h.slices == 0 {
		delete(x.herds, p.herd)
	}
}

// applyEvents updates the shares and returns the nodes on which a limit changed.
func (x *idleShares) applyEvents(v barn.View, m *Manager, events []barn.Event) (nodes []string, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	changed := map[string]bool{} // by herd
	for _, e := range events {
		switch {
		case strings.HasPrefix(e.Key, model.HerdUsedPrefix):
			changed[strings.TrimPrefix(e.Key, model.HerdUsedPrefix)] = true
		case strings.HasPrefix(e.Key, "/herds/"):
			changed[strings.TrimPrefix(e.Key, "/herds/")] = true
		case !strings.HasPrefix(e.Key, model.PlacedPrefix):
		case e.Deleted:
			changed[x.placed[e.Key].herd] = true
			x.remove(e.Key)
		default:
			p, err := barn.DecodeEvent[model.Placed](e)
			if err == nil {
				err = x.add(v, &m.tables, e.Key, p)
			}
			if err != nil {
				return nil, err
			}
			changed[x.placed[e.Key].herd] = true
		}
	}
	return x.updateLimits(v, m.cfg.Directory, maps.Keys(changed))
}

// updateLimits recomputes the limits of the given herds and returns the nodes on which a limit changed.
func (x *idleShares) updateLimits(v barn.View, d model.Directory, herds iter.Seq[string]) (nodes []string, err error) {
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

// updateIdleShares applies events to the idle shares and sends a new desired state to the nodes on which a limit
// changed.
func (t *term) updateIdleShares(ctx context.Context, events []barn.Event) error {
	v, err := t.m.localView(ctx)
	if err != nil {
		return err
	}
	nodes, err := t.idle.applyEvents(v, t.m, events)
	for _, node := range nodes {
		t.refreshSessions(node)
	}
	return err
}
