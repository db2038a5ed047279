package endless

import (
	"cmp"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
)

// The leader keeps a point of each run for each sample, so far back.
const (
	historyPoints = quietSamples
	behindFor     = 5 * time.Minute
	behindPoints  = int(behindFor / sampleEvery)
)

type point struct {
	*apiv1.StreamPoint
	stuck   bool // it cannot read, publish or store
	overrun bool // as in checkpoint.Source
}

func (r *run) note(s *model.Stream, now time.Time) {
	p := point{StreamPoint: &apiv1.StreamPoint{Time: timestamp(now), StateBytes: s.StateBytes()}, stuck: r.problem != ""}
	if s.N > 0 {
		p.CheckpointAgeSeconds = max(now.Sub(s.Time).Seconds(), 0)
	}
	for _, l := range r.links {
		if p.stuck = p.stuck || l.news.Problem != ""; l.status == nil {
			continue
		}
		p.stuck = p.stuck || l.status.Problem != ""
		for _, source := range l.status.Sources {
			p.Lag, p.stuck, p.overrun = p.Lag+source.Lag, p.stuck || source.Problem != "", p.overrun || source.Overrun
		}
	}
	r.history = append(r.history[max(len(r.history)+1-historyPoints, 0):], p)
}

// fallsBehind reports whether a run has been stuck or overrun for behindFor, or has more lag in all of its last fifth than in any of
// its first.
func fallsBehind(history []point) bool {
	if len(history) < behindPoints {
		return false
	}
	const fifth = behindPoints / 5
	last, byLag := history[len(history)-behindPoints:], func(a, b point) int { return cmp.Compare(a.Lag, b.Lag) }
	before := slices.MaxFunc(last[:fifth], byLag).Lag
	return !slices.ContainsFunc(last, func(p point) bool { return !p.stuck }) || mostly(last, func(p point) bool { return p.overrun }) ||
		before > 0 && slices.MinFunc(last[len(last)-fifth:], byLag).Lag > before
}
