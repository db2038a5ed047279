package streaming

import (
	"cmp"
	"slices"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// The leader keeps historyPoints history points per run, one per sample. fallsBehind examines the last behindWindow
// of them.
const (
	historyPoints = scaleDownSamples
	behindWindow  = 5 * time.Minute
	behindPoints  = int(behindWindow / sampleInterval)
)

type historyPoint struct {
	*apiv1.StreamPoint
	stuck   bool                     // the run cannot read, publish or store
	overrun bool                     // see checkpoint.Source
	busy    map[string]time.Duration // checkpoint.Status.Busy, by slice
}

func (r *run) recordHistory(s *model.Stream, now time.Time) {
	p := historyPoint{StreamPoint: &apiv1.StreamPoint{Time: apiclient.Timestamp(now), StateBytes: s.StateBytes()}, stuck: r.commitError != ""}
	if s.N > 0 {
		p.CheckpointAgeSeconds = max(now.Sub(s.Time).Seconds(), 0)
	}
	p.Backpressure, p.busy = s.Blocked() != "", map[string]time.Duration{}
	for name, l := range r.attempts {
		p.stuck = p.stuck || l.latest.Problem != ""
		if l.status == nil {
			continue
		}
		p.stuck = p.stuck || l.status.Problem != ""
		if l.status.Busy > 0 { // Publishers do not report it, and bundles of release 0.3 do so only if they autoscale.
			p.busy[name] = l.status.Busy
		}
		for _, source := range l.status.Sources {
			p.Backpressure = p.Backpressure || source.Paused
			p.Lag, p.stuck, p.overrun = p.Lag+source.Lag, p.stuck || source.Problem != "", p.overrun || source.Overrun
		}
	}
	r.history = append(r.history[max(len(r.history)+1-historyPoints, 0):], p)
}

// fallsBehind reports whether a run failed to keep up during the last behindWindow. This is the case if any of the
// following is true:
//   - The run was unable to read, publish or store throughout the window.
//   - Most of the time, a source had more rows queued than its reported lag (see checkpoint.Source.Overrun).
//   - The lag grew: its minimum in the last fifth of the window exceeds its maximum in the first fifth.
func fallsBehind(history []historyPoint) bool {
	if len(history) < behindPoints {
		return false
	}
	const fifth = behindPoints / 5
	window, byLag := history[len(history)-behindPoints:], func(a, b historyPoint) int { return cmp.Compare(a.Lag, b.Lag) }
	earlyMaxLag := slices.MaxFunc(window[:fifth], byLag).Lag
	return !slices.ContainsFunc(window, func(p historyPoint) bool { return !p.stuck }) || mostly(window, func(p historyPoint) bool { return p.overrun }) ||
		earlyMaxLag > 0 && slices.MinFunc(window[len(window)-fifth:], byLag).Lag > earlyMaxLag
}

// sliceLoads returns how busy the slices were between the last two points. It omits a slice that has restarted.
func sliceLoads(history []historyPoint) (loads []*apiv1.StreamSlice) {
	if len(history) < 2 {
		return nil
	}
	from, to := history[len(history)-2], history[len(history)-1]
	elapsed := max(to.Time.AsTime().Sub(from.Time.AsTime()), 1)
	for name, busy := range mapsx.Sorted(to.busy) {
		if before, ok := from.busy[name]; ok && before <= busy {
			loads = append(loads, &apiv1.StreamSlice{Name: name, Busy: min(float64(busy-before)/float64(elapsed), 1)})
		}
	}
	return loads
}

const loggedCheckpoints = 20

// checkpointLog holds the most recent checkpoints of a run.
type checkpointLog struct {
	committed []*apiv1.StreamCheckpoint // newest first; replaced on each change, because responses share it
	proposed  *apiv1.StreamCheckpoint
}

// propose notes a checkpoint whose reports are complete.
func (l *checkpointLog) propose(p *plan.Plan, reports []checkpoint.Report, took time.Duration) {
	c := &apiv1.StreamCheckpoint{Seconds: took.Seconds()}
	for _, report := range reports {
		c.Number, c.StoreSeconds = report.N, max(c.StoreSeconds, report.StoreTime.Seconds())
		for i := range p.Blocks {
			switch b := &p.Blocks[i]; b.Kind {
			case plan.KindSource:
				c.RowsRead += report.Counts[b.Name].In
			case plan.KindSink:
				c.RowsWritten += report.Counts[b.Name].Out
			}
		}
	}
	l.proposed = c
}

// confirm logs the proposed checkpoint if the stream has committed it.
func (l *checkpointLog) confirm(s *model.Stream) {
	if c := l.proposed; c != nil && c.Number == s.N {
		c.Committed, c.StateBytes = apiclient.Timestamp(s.Time), s.StateBytes()
		kept := l.committed[:min(len(l.committed), loggedCheckpoints-1)]
		l.committed, l.proposed = append([]*apiv1.StreamCheckpoint{c}, kept...), nil
	}
}
