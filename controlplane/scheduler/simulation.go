package scheduler

import (
	"context"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/sorted"
)

// Simulation advances a State and a Queue through time, running the passes that a leader would run. It takes
// ownership of both.
type Simulation struct {
	// Started is called for each group that is placed. It returns the group's actual end time, which may be Never.
	Started func(g *Group, now int64) (end int64)
	// Ended, if not nil, is called for each run that ends. Both callbacks may add to the Queue and set the policy.
	Ended func(p *Placed, now int64)

	st     *State
	q      *Queue
	ending sorted.Map[int64, []string] // runs by end time
}

func (s *Simulation) endAt(at int64, run string) {
	runs, _ := s.ending.Get(at)
	s.ending.Set(at, append(runs, run))
}

// NewSimulation returns a Simulation that starts at the State's time. Jobs that are already placed end at their time
// limits.
func NewSimulation(st *State, q *Queue) *Simulation {
	s := &Simulation{st: st, q: q, ending: sorted.NewMap[int64, []string]()}
	st.byEndTime.Scan(func(e endEntry) bool {
		s.endAt(max(e.at, st.now+1), e.Run)
		return true
	})
	return s
}

// Step runs the scheduler at the current time. It then advances the clock to the next run end or reservation change,
// but not beyond until, and releases the runs that have ended. It reports whether the new time is before until.
func (s *Simulation) Step(until int64) bool {
	for s.q.Due() {
		s.pass()
	}
	change := min(s.st.policy.NextChange(s.st.now), s.q.NextChange())
	now := min(until, change)
	if first, _, ok := s.ending.Min(); ok {
		now = min(now, first)
	}
	if now == Never {
		return false
	}
	s.st.SetTime(now)
	if now == change {
		s.q.Invalidate()
	}
	runs, _ := s.ending.Delete(now)
	for _, run := range runs {
		s.release(run)
	}
	return now < until
}

func (s *Simulation) pass() {
	evaluated, placed, _ := s.q.Pass(s.st)
	for _, p := range s.q.Preemptions() {
		s.endAt(s.st.now+max(1, p.Grace), p.Run)
	}
	for i := range evaluated {
		g := &evaluated[i]
		if len(placed) == 0 || placed[0].Run != g.Run || placed[0].Region != g.Region {
			continue
		}
		actual := g.divided(placed[0].Tasks)
		for k, a := range placed[0].Assign {
			s.st.Use(Placed{Run: g.Run, Herd: g.Herd, Node: a.Node, Slice: actual.Slices[k], Terms: actual.Terms, Region: g.Region, Started: s.st.now})
		}
		placed = placed[1:]
		s.endAt(max(s.st.now, s.Started(g, s.st.now)), g.Run)
	}
}

func (s *Simulation) release(run string) {
	for i, p := range slices.Backward(s.st.runs[run]) {
		s.st.Release(run, p.Slice.Name)
		s.q.Released(p.Placed)
		if i == 0 && s.Ended != nil {
			s.Ended(&p.Placed, s.st.now)
		}
	}
}

// Followers describes groups that are identical to a waiting group and wait directly behind it, outside the Queue.
type Followers struct {
	Count int
	Names []string // optional keys under which Forecast returns their start times
}

// Forecast returns the expected start time of each waiting run, assuming that all jobs use their full time limits
// and nothing else is submitted. A run is omitted if it waits for work that has no time limit, or if its start
// has not been reached when ctx is done. followersByRun contains the followers of the waiting runs.
//
// Forecast modifies st and q, and the caller must not use them afterwards.
func Forecast(ctx context.Context, st *State, q *Queue, followersByRun map[string]Followers) map[string]int64 {
	starts := map[string]int64{}
	type origin struct {
		at    int64
		run   string
		added int // number of the run's followers added so far
	}
	origins := map[string]origin{}
	for run := range followersByRun {
		for _, w := range q.runs[run] {
			origins[run] = origin{w.since, run, 0}
		}
	}
	s := NewSimulation(st, q)
	s.Started = func(g *Group, now int64) int64 {
		o := origins[g.Run]
		followers := followersByRun[o.run]
		if o.added == 0 {
			starts[g.Run] = now
		} else if o.added <= len(followers.Names) {
			starts[followers.Names[o.added-1]] = now
		}
		delete(origins, g.Run)
		if o.added < followers.Count {
			follower := *g
			o.added++
			follower.Run, follower.Before = o.run+"+"+strconv.Itoa(o.added), nil
			origins[follower.Run] = o
			q.Add(o.at, follower, true)
		}
		return g.Terms.endTime(now)
	}
	for more := true; more && q.Len() > 0; {
		more = s.Step(Never) && ctx.Err() == nil
	}
	return starts
}
