package endless

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/plan"
)

// A step gets more slices when the lag has grown for growFor, and fewer when the run has kept up with ease for quietFor.
const (
	sampleEvery = 10 * time.Second
	growFor     = time.Minute
	quietFor    = 15 * time.Minute

	growSamples  = int(growFor/sampleEvery) + 1
	quietSamples = int(quietFor/sampleEvery) + 1

	// Shares of its time in which a slice works.
	busyShare = 0.5
	easyShare = 0.25
)

// sample is the load of a run at one time.
type sample struct {
	at      time.Time
	lag     int64
	overrun bool                       // as in checkpoint.Source
	blocked string                     // a sink that holds checkpoints up
	busy    map[string][]time.Duration // by step with a Scaling: of each of its slices, since they began
}

// shares returns how busy each slice of a step was between two samples.
func shares(from, to sample, step string) (all []float64) {
	for i, busy := range to.busy[step] {
		all = append(all, float64(busy-from.busy[step][i])/float64(to.at.Sub(from.at)))
	}
	return all
}

// decide returns a step and the number of slices that it is to have, or says why more of them would not help.
func decide(scales map[string]plan.Scaling, history []sample) (step string, copies int, limit string) {
	if len(history) < growSamples {
		return "", 0, ""
	}
	recent := history[len(history)-growSamples:]
	first, last := recent[0], recent[growSamples-1]
	grown := last.lag > first.lag && !slices.ContainsFunc(recent, func(s sample) bool { return s.lag == 0 })
	if grown || mostly(recent, func(s sample) bool { return s.overrun }) {
		return grow(scales, first, last)
	}
	// A run that catches up has lag, however little a step works.
	behind := slices.DeleteFunc(slices.Clone(history), func(s sample) bool { return s.lag == 0 })
	if len(history) < quietSamples || 2*len(behind) > len(history) || last.lag > 0 {
		return "", 0, ""
	}
	for _, step := range slices.Sorted(maps.Keys(scales)) {
		if all := shares(history[0], last, step); len(all) > scales[step].Least && slices.Max(all) < easyShare {
			return step, max((len(all)+1)/2, scales[step].Least), ""
		}
	}
	return "", 0, ""
}

// mostly reports whether something holds of at least four in five.
func mostly[T any](all []T, holds func(T) bool) bool {
	return 5*len(slices.DeleteFunc(slices.Clone(all), holds)) <= len(all)
}

func grow(scales map[string]plan.Scaling, first, last sample) (step string, copies int, limit string) {
	var all []float64
	for _, name := range slices.Sorted(maps.Keys(scales)) {
		if its := shares(first, last, name); all == nil || slices.Max(its) > slices.Max(all) {
			step, all = name, its
		}
	}
	slices.Sort(all)
	switch n := len(all); {
	case last.blocked != "":
		limit = "sink " + last.blocked + " is the limit"
	case all[n-1] < busyShare:
		limit = "no step with max= is busy, so the limit is a source, the number of its splits, or another step"
	case n > 1 && all[n-2] < all[n-1]/3:
		limit = "one slice of step " + step + " does most of its work, as with a key that has most of the rows"
	case n >= scales[step].Most:
		limit = fmt.Sprintf("step %s has its max=%d", step, n)
	default:
		return step, min(2*n, scales[step].Most), ""
	}
	return "", 0, limit
}

func (c *Coordinator) scale(ctx context.Context) error {
	for {
		select {
		case <-time.After(c.scaled(sampleEvery)):
		case <-ctx.Done():
			return nil
		}
		v, err := c.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		for r, copies := range c.wanted(v) {
			err := c.cfg.Rescale(ctx, r.spec, copies)
			c.mu.Lock()
			if r.samples = nil; err != nil {
				r.limit = err.Error()
			}
			c.mu.Unlock()
		}
	}
}

// wanted takes a sample of each run, and returns those that are to go on with other numbers of slices.
func (c *Coordinator) wanted(v barn.View) map[*run]map[string]int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[*run]map[string]int32{}
	for _, r := range c.runs {
		s, err := c.cfg.Tables.StreamOf(v, r.spec) // The loop that commits reports an error.
		if err != nil || s == nil {
			continue
		}
		r.note(s, time.Now())
		if c.cfg.Changed(r.spec.ID); len(r.plan.Stream.Scales) == 0 || s.Stop {
			continue
		}
		now, whole := r.sample()
		if now.blocked = s.Blocked(); !whole {
			r.samples = nil
			continue
		}
		r.samples = append(r.samples[max(len(r.samples)+1-quietSamples, 0):], now)
		step, copies, limit := decide(r.plan.Stream.Scales, r.samples)
		if len(r.samples) >= growSamples {
			r.limit = limit
		}
		if step != "" {
			all[r] = map[string]int32{}
			for name, busy := range now.busy {
				all[r][name] = int32(len(busy))
			}
			all[r][step] = int32(copies)
		}
	}
	return all
}

// sample is not whole before each slice has spoken.
func (r *run) sample() (s sample, whole bool) {
	s = sample{at: time.Now(), busy: map[string][]time.Duration{}}
	for i := range r.plan.Slices {
		sl := &r.plan.Slices[i]
		if sl.Apart() || r.spec.Slice(sl.Name) == nil {
			continue
		}
		l := r.links[sl.Name]
		if l == nil || l.status == nil {
			return s, false
		}
		for _, source := range l.status.Sources {
			s.lag, s.overrun = s.lag+source.Lag, s.overrun || source.Overrun
		}
		if step := r.plan.ScaledBy(sl); step != "" {
			s.busy[step] = append(s.busy[step], l.status.Busy)
		}
	}
	return s, true
}
