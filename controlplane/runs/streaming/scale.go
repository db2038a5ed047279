package streaming

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicesx"
)

// A step is scaled up when the lag has grown for scaleUpWindow, and scaled down when the run has easily kept up for
// scaleDownWindow.
const (
	sampleInterval  = 10 * time.Second
	scaleUpWindow   = time.Minute
	scaleDownWindow = 15 * time.Minute

	scaleUpSamples   = int(scaleUpWindow/sampleInterval) + 1
	scaleDownSamples = int(scaleDownWindow/sampleInterval) + 1

	// Thresholds for the fraction of time that a slice is busy.
	highUtilization = 0.5
	lowUtilization  = 0.25
)

// sample is a run's load at one point in time.
type sample struct {
	at           time.Time
	lag          int64
	overrun      bool                       // see checkpoint.Source
	blockingSink string                     // a sink that is delaying checkpoints
	busy         map[string][]time.Duration // cumulative busy time of each slice, by autoscaled step
}

// utilization returns, for each slice of a step, the fraction of time that it was busy between two samples.
func utilization(from, to sample, step string) (all []float64) {
	for i, busy := range to.busy[step] {
		all = append(all, float64(busy-from.busy[step][i])/float64(to.at.Sub(from.at)))
	}
	return all
}

// decideScale returns a step to rescale and its new number of slices. If the run is falling behind but more slices
// would not help, limit explains why.
func decideScale(scales map[string]plan.Scaling, history []sample) (step string, copies int, limit string) {
	if len(history) < scaleUpSamples {
		return "", 0, ""
	}
	recent := history[len(history)-scaleUpSamples:]
	first, last := recent[0], recent[scaleUpSamples-1]
	grown := last.lag > first.lag && !slices.ContainsFunc(recent, func(s sample) bool { return s.lag == 0 })
	if grown || mostly(recent, func(s sample) bool { return s.overrun }) {
		return scaleUp(scales, first, last)
	}
	// Do not scale down a run that still has lag. The run is still catching up, even if one of its steps is mostly
	// idle.
	behind := slicesx.Without(history, func(s sample) bool { return s.lag == 0 })
	if len(history) < scaleDownSamples || 2*len(behind) > len(history) || last.lag > 0 {
		return "", 0, ""
	}
	for step, scaling := range mapsx.Sorted(scales) {
		if all := utilization(history[0], last, step); len(all) > scaling.Min && slices.Max(all) < lowUtilization {
			return step, max((len(all)+1)/2, scaling.Min), ""
		}
	}
	return "", 0, ""
}

// mostly reports whether holds is true for at least 80% of the elements.
func mostly[T any](all []T, holds func(T) bool) bool {
	return 5*len(slicesx.Without(all, holds)) <= len(all)
}

func scaleUp(scales map[string]plan.Scaling, first, last sample) (step string, copies int, limit string) {
	var utilizations []float64
	for _, name := range slices.Sorted(maps.Keys(scales)) {
		if stepUtilization := utilization(first, last, name); utilizations == nil || slices.Max(stepUtilization) > slices.Max(utilizations) {
			step, utilizations = name, stepUtilization
		}
	}
	slices.Sort(utilizations)
	switch n := len(utilizations); {
	case last.blockingSink != "":
		limit = "sink " + last.blockingSink + " is the bottleneck"
	case utilizations[n-1] < highUtilization:
		limit = "no step with max= is busy, so the bottleneck is a source, its number of splits, or another step"
	case n > 1 && utilizations[n-2] < utilizations[n-1]/3:
		limit = "one slice of step " + step + " does most of the work, for example because one key has most of the rows"
	case n >= scales[step].Max:
		limit = fmt.Sprintf("step %s has reached max=%d", step, n)
	default:
		return step, min(2*n, scales[step].Max), ""
	}
	return "", 0, limit
}

func (c *Coordinator) autoscale(ctx context.Context) error {
	for {
		if retry.Sleep(ctx, c.cfg.TimeScale.Apply(sampleInterval)) != nil {
			return nil
		}
		v, err := c.cfg.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		for r, copies := range c.scalingDecisions(v) {
			err := c.cfg.Rescale(ctx, r.spec, copies)
			c.mu.Lock()
			r.samples = nil
			if err != nil {
				r.scaleLimit = err.Error()
			}
			c.mu.Unlock()
		}
	}
}

// scalingDecisions samples every run and returns the new slice counts of the runs that should be rescaled.
func (c *Coordinator) scalingDecisions(v barn.View) map[*run]map[string]int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	decisions := map[*run]map[string]int32{}
	for _, r := range c.runs {
		s, err := c.cfg.Tables.StreamOf(v, r.spec) // The commit loop reports any error.
		if err != nil || s == nil {
			continue
		}
		r.recordHistory(s, time.Now())
		c.cfg.Changed(r.spec.ID)
		if len(r.plan.Stream.Scales) == 0 || s.Stop {
			continue
		}
		current, complete := r.sample()
		current.blockingSink = s.Blocked()
		if !complete {
			r.samples = nil
			continue
		}
		r.samples = append(r.samples[max(len(r.samples)+1-scaleDownSamples, 0):], current)
		step, copies, limit := decideScale(r.plan.Stream.Scales, r.samples)
		if len(r.samples) >= scaleUpSamples {
			r.scaleLimit = limit
		}
		if step != "" {
			decisions[r] = map[string]int32{}
			for name, busy := range current.busy {
				decisions[r][name] = int32(len(busy))
			}
			decisions[r][step] = int32(copies)
		}
	}
	return decisions
}

// sample measures the run's load. complete is false until every slice has reported its status.
func (r *run) sample() (s sample, complete bool) {
	s = sample{at: time.Now(), busy: map[string][]time.Duration{}}
	for i := range r.plan.Slices {
		sl := &r.plan.Slices[i]
		if sl.IsAuxiliary() || r.spec.Slice(sl.Name) == nil {
			continue
		}
		l := r.attempts[sl.Name]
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
