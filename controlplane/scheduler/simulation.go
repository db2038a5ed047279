package scheduler

import (
	"slices"
	"strconv"

	"github.com/runink/runink/internal/sorted"
)

// Simulation moves a State and a Queue through time, with the passes that a leader would make. It owns both.
type Simulation struct {
	// Started is told of each group that gets its place, and returns when it really ends, which may be Never.
	Started func(g *Group, now int64) (end int64)
	// Ended is told of each run that ends; optional. Both functions may add to the Queue and set the policy.
	Ended func(p *Placed, now int64)

	st     *State
	q      *Queue
	ending sorted.Map[int64, []string] // runs, by the time of their ends
}

func (s *Simulation) endAt(at int64, run string) {
	runs, _ := s.ending.Get(at)
	s.ending.Set(at, append(runs, run))
}

// NewSimulation begins at the State's time. The jobs that are placed end at their time limits.
func NewSimulation(st *State, q *Queue) *Simulation {
	s := &Simulation{st: st, q: q, ending: sorted.NewMap[int64, []string]()}
	st.planned.Scan(func(e ends) bool {
		s.endAt(max(e.at, st.now+1), e.Run)
		return true
	})
	return s
}

// Step makes a pass at the present time. Then it moves on to the next time at which something ends or a reservation changes,
// but no further than until, and releases what has ended by then. It reports whether that time is before until.
func (s *Simulation) Step(until int64) bool {
	for s.q.Due() {
		s.pass()
	}
	change := s.st.policy.NextChange(s.st.now)
	now := min(until, change)
	if first, _, ok := s.ending.Min(); ok {
		now = min(now, first)
	}
	if now == Never {
		return false
	}
	if s.st.SetTime(now); now == change {
		s.q.Freed()
	}
	runs, _ := s.ending.Delete(now)
	for _, run := range runs {
		s.release(run)
	}
	return now < until
}

func (s *Simulation) pass() {
	asked, placed, _ := s.q.Pass(s.st)
	for _, p := range s.q.Preemptions() {
		s.endAt(s.st.now+max(1, p.Grace), p.Run)
	}
	for i := range asked {
		g := &asked[i]
		if len(placed) == 0 || placed[0].Run != g.Run || placed[0].Region != g.Region {
			continue
		}
		for k, a := range placed[0].Assign {
			s.st.Use(Placed{Run: g.Run, Herd: g.Herd, Node: a.Node, Slice: g.Slices[k], Terms: g.Terms, Region: g.Region, Started: s.st.now})
		}
		placed = placed[1:]
		s.endAt(max(s.st.now, s.Started(g, s.st.now)), g.Run)
	}
}

func (s *Simulation) release(run string) {
	for i, p := range slices.Backward(s.st.runs[run]) {
		s.st.Release(run, p.Slice.Name)
		if s.q.Released(p.Placed); i == 0 && s.Ended != nil {
			s.Ended(&p.Placed, s.st.now)
		}
	}
}

// Followers are groups like a waiting one that wait right behind it, outside the Queue.
type Followers struct {
	Count int
	Names []string // under which Forecast returns their starts; optional
}

// forecastBudget bounds a Forecast, in lines looked at and groups placed. It is about a second of work.
const forecastBudget = 300_000

// Forecast returns when the waiting runs start, if all jobs use their whole time limits and nothing else is submitted. A run
// is left out if it waits for something without a time limit, or starts too far ahead to find out. more has the followers of
// runs. Forecast uses up st and q.
func Forecast(st *State, q *Queue, more map[string]Followers) map[string]int64 {
	starts, budget := map[string]int64{}, forecastBudget
	type origin struct {
		at    int64
		run   string
		added int // followers of the run so far
	}
	origins := map[string]origin{}
	for run := range more {
		for _, w := range q.runs[run] {
			origins[run] = origin{w.at, run, 0}
		}
	}
	s := NewSimulation(st, q)
	s.Started = func(g *Group, now int64) int64 {
		budget--
		o := origins[g.Run]
		followers := more[o.run]
		if o.added == 0 {
			starts[g.Run] = now
		} else if o.added <= len(followers.Names) {
			starts[followers.Names[o.added-1]] = now
		}
		if delete(origins, g.Run); o.added < followers.Count && budget > 0 {
			next := *g
			o.added++
			next.Run, next.Before = o.run+"+"+strconv.Itoa(o.added), nil
			origins[next.Run] = o
			q.Add(o.at, next, true)
		}
		return g.Terms.ends(now)
	}
	for q.Len() > 0 && budget > 0 && s.Step(Never) {
		budget -= len(q.shapes)
	}
	return starts
}
