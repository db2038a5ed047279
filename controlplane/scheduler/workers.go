package scheduler

import (
	"cmp"
	"slices"
)

// Workers are optional slices of running pipelines. They never wait in the Queue. They get the capacity that no
// waiting group can use, and lose it as soon as a waiting group can.

// AsWorker returns p as the State must record a worker: as a slice that can leave at any moment. Backfill then does
// not wait for the worker, and preemption counts its capacity before it chooses any victim.
func AsWorker(p Placed) Placed {
	p.Terms, p.Leaves = workerTerms(p.Terms), max(p.Started, 1)
	return p
}

func workerTerms(run *Terms) *Terms {
	t := *cmp.Or(run, &Terms{Pipeline: true})
	t.Limit, t.NoPreempt = 1, true
	return &t
}

// Pool describes the workers of one run.
type Pool struct {
	Run, Herd string
	Terms     *Terms // the run's
	Slice     Slice  // the requirements of a worker
	// Workers names the placed workers that the run still uses. The last ones are stopped first.
	Workers []string
	Want    int             // the pool grows to this number of workers, but does not shrink to it
	Avoid   map[string]bool // nodes that must not get a new worker
	Near    string          // new workers prefer the switches above this node
	// SharesNodes lets one call of Balance add several workers to a node.
	SharesNodes bool

	// Balance sets the remaining fields.
	Add  []string // nodes that get a new worker
	Stop []string // workers that must give up their resources
}

// pool is a Pool during one call to Balance.
type pool struct {
	*Pool
	group      Group // one worker
	tier       int64
	kept       []Placed
	candidates []*node // nodes that grow will try next
}

func (p *pool) size() int { return len(p.kept) + len(p.Add) }

// Balance decides which workers to stop and where to add workers. stopping lists the workers of all runs that have
// been told to stop, by Run and Slice.Name. Call it before Pass. It leaves st and q as it found them.
//
// Workers are stopped if a waiting group needs their capacity or quota, or if a limit no longer allows them. The
// remaining capacity goes to the pools of the highest tier first, and equally to the pools within a tier.
func (q *Queue) Balance(st *State, all []*Pool, stopping []Placed) {
	var pools []*pool
	for _, p := range all {
		g := Group{Run: p.Run, Herd: p.Herd, Slices: []Slice{p.Slice}, Terms: workerTerms(p.Terms)}
		pools = append(pools, &pool{Pool: p, group: g, tier: st.policy.class(g.Terms).Tier})
	}
	slices.SortFunc(pools, func(a, b *pool) int { return cmp.Or(cmp.Compare(b.tier, a.tier), cmp.Compare(a.Run, b.Run)) })

	var removed []Placed
	remove := func(run, slice string) []Placed {
		i := slices.IndexFunc(st.runs[run], func(p *slot) bool { return p.Slice.Name == slice })
		if i < 0 {
			return nil
		}
		removed = append(removed, st.runs[run][i].Placed)
		st.Release(run, slice)
		return removed[len(removed)-1:]
	}
	defer func() {
		for _, p := range removed {
			st.Use(p)
		}
	}()
	for _, p := range stopping {
		remove(p.Run, p.Slice.Name)
	}
	leaving := slices.Clone(removed)

	// A group that fits beside the workers must not displace any, so those groups are placed first.
	w := newWorkingState(st)
	starts := q.project(w, nil)
	w.close()
	workers := map[*pool][]Placed{}
	for _, p := range pools {
		for _, name := range p.Workers {
			workers[p] = append(workers[p], remove(p.Run, name)...)
		}
	}
	w = newWorkingState(st)
	defer w.close()
	q.project(w, starts)

	takeTurns(pools, func(p *pool) bool {
		if len(workers[p]) == 0 {
			return false
		}
		worker := workers[p][0]
		workers[p] = workers[p][1:]
		if n := st.nodes[worker.Node]; n == nil || w.fitsWorker(p, n) {
			p.kept = append(p.kept, worker)
			w.chargeWorker(&worker, 1)
		} else {
			p.Stop, leaving = append(p.Stop, worker.Slice.Name), append(leaving, worker)
		}
		return true
	})
	for i := range leaving {
		w.chargeWorker(&leaving[i], 1)
	}
	w.grow(pools)
	if len(leaving) == 0 { // otherwise, the capacity that is about to become free may be enough
		w.even(pools)
	}
}

// start is a waiting group and the nodes on which it would start.
type start struct {
	*waitingGroup
	at layout
}

// project places the waiting groups in w, after the groups in placed. It returns the groups that fit.
func (q *Queue) project(w *workingState, placed []start) (starts []start) {
	done := map[*waitingGroup]bool{}
	for _, s := range placed {
		w.accept(&s.group, s.at)
		done[s.waitingGroup] = true
	}
	k := q.newWalk(w, q.pipelines)
	for g := k.next(); g != nil; g = k.next() {
		if !done[g] {
			found, u := w.place(&g.group, placeOptions{quiet: true})
			if u != nil {
				k.failed(g, u, w.plan(&g.group))
				continue
			}
			w.accept(&g.group, found)
			starts = append(starts, start{g, found})
		}
		k.placed(g)
	}
	return starts
}

// takeTurns calls step for each pool until it returns false. The next turn always goes to the smallest pool of the
// highest tier.
func takeTurns(pools []*pool, step func(*pool) bool) {
	for pools = slices.Clone(pools); len(pools) > 0; {
		next := slices.MinFunc(pools, func(a, b *pool) int { return cmp.Or(cmp.Compare(b.tier, a.tier), a.size()-b.size()) })
		if !step(next) {
			pools = slices.DeleteFunc(pools, func(p *pool) bool { return p == next })
		}
	}
}

func (w *workingState) fitsWorker(p *pool, n *node) bool {
	_, blocked := w.capacityObstacle(n, p.group.Terms, p.Slice.Needs, Resources{}, false)
	return !blocked && w.overLimit(&p.group) == nil
}

// chargeWorker charges a worker to its node and its limits if sign is 1, and refunds it if sign is -1.
func (w *workingState) chargeWorker(p *Placed, sign int64) {
	w.charged.add(p, false, sign)
	if n := w.st.nodes[p.Node]; n != nil && sign > 0 {
		w.draftOf(n).used = w.draftOf(n).used.Plus(p.Slice.Needs)
	} else if n != nil {
		w.draftOf(n).used = w.draftOf(n).used.Minus(p.Slice.Needs)
	}
}

// grow adds workers to the pools that want more, on the preferred, the closest and then the least loaded nodes.
func (w *workingState) grow(pools []*pool) {
	for _, p := range pools {
		if p.size() >= p.Want {
			continue
		}
		p.candidates = slices.DeleteFunc(slices.Clone(w.index.nodes), func(n *node) bool { return !w.suitsWorker(p, n) })
		home := w.st.nodes[p.Near]
		isRemote := func(n *node) int { return b2i(!slices.Contains(p.Slice.Prefer, n.Name)) }
		slices.SortStableFunc(p.candidates, func(a, b *node) int {
			return cmp.Or(isRemote(a)-isRemote(b), a.distanceTo(home)-b.distanceTo(home),
				cmp.Compare(dominantShare(w.draftOf(a).used, a.Capacity), dominantShare(w.draftOf(b).used, b.Capacity)))
		})
	}
	takeTurns(pools, func(p *pool) bool {
		if p.size() >= p.Want || len(p.candidates) == 0 {
			return false
		}
		n := p.candidates[0]
		if p.candidates = p.candidates[1:]; w.fitsWorker(p, n) {
			p.Add = append(p.Add, n.Name)
			w.chargeWorker(&Placed{Herd: p.Herd, Node: n.Name, Slice: p.Slice, Terms: p.group.Terms}, 1)
			if p.SharesNodes {
				p.candidates = append(p.candidates, n)
			}
		}
		return true
	})
}

// even stops one worker if that lets a pool grow that has a better claim to the capacity: a pool of a higher tier,
// or of the same tier with at least two workers fewer. A later call to Balance gives the capacity to that pool.
func (w *workingState) even(pools []*pool) {
	largest := slices.Clone(pools)
	slices.SortStableFunc(largest, func(a, b *pool) int { return cmp.Or(cmp.Compare(a.tier, b.tier), b.size()-a.size()) })
	for _, p := range slices.Backward(largest) {
		if p.size() >= p.Want {
			continue
		}
		onlyLimited := slices.ContainsFunc(w.index.nodes, func(n *node) bool { return w.suitsWorker(p, n) })
		for _, rich := range largest {
			if rich.tier > p.tier || rich.tier == p.tier && rich.size() < p.size()+2 {
				break
			}
			for _, worker := range slices.Backward(rich.kept) {
				w.chargeWorker(&worker, -1)
				n := w.st.nodes[worker.Node]
				helps := (onlyLimited || n != nil && w.suitsWorker(p, n)) && w.overLimit(&p.group) == nil
				w.chargeWorker(&worker, 1)
				if helps {
					rich.Stop = append(rich.Stop, worker.Slice.Name)
					return
				}
			}
		}
	}
}

// suitsWorker reports whether n could take a new worker of p, regardless of quotas and limits.
func (w *workingState) suitsWorker(p *pool, n *node) bool {
	_, unsuitable := staticObstacle(n, p.Slice.Labels)
	_, full := w.capacityObstacle(n, p.group.Terms, p.Slice.Needs, Resources{}, false)
	return !unsuitable && !full && !p.Avoid[n.Name] && (p.SharesNodes || !slices.Contains(p.Add, n.Name))
}
