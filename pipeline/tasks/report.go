package tasks

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/internal/slicechan"
)

// maxReportText limits the texts of a stage, so that a report fits in one packet.
const maxReportText = 200

// Report returns the progress of the run and the workers that it wants. It may be called at any time.
func (c *Coordinator) Report() *slicechan.Tasks {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := &slicechan.Tasks{}
	r.Want, r.Idle = c.wanted()
	for _, p := range c.latestList() {
		if m := c.members[p]; m != nil && m.gone {
			r.Release = append(r.Release, Peer{Slice: p.Slice, Epoch: p.Epoch})
		}
	}
	running, outages := map[*stage]int{}, map[*stage]string{}
	for _, m := range c.usable {
		for a := range m.attempts {
			if !a.abandoned {
				running[a.stage]++
				outages[a.stage] = max(outages[a.stage], a.task().outage.cause) // the same one in each report
			}
		}
	}
	for _, s := range c.stages[max(len(c.stages)-slicechan.MaxStages, 0):] {
		x := s.report
		x.Number, x.Name, x.Choice = s.number+1, shorten(s.name), shorten(s.choice)
		if cause := outages[s]; cause != "" {
			x.Choice = shorten("waits: " + cause)
		}
		x.Tasks, x.Done, x.Running = len(s.tasks), len(s.tasks)-s.remaining, running[s]
		x.StartMillis, x.MeanTaskMicros = s.began.Sub(c.began).Milliseconds(), (s.busy / time.Duration(max(s.timed, 1))).Microseconds()
		if !s.ended.IsZero() {
			x.EndMillis = max(s.ended.Sub(c.began).Milliseconds(), 1)
		}
		r.Stages = append(r.Stages, x)
	}
	for _, w := range c.work {
		r.Slices = append(r.Slices, *w)
	}
	slices.SortFunc(r.Slices, func(a, b slicechan.SliceWork) int {
		return cmp.Or(cmp.Compare(b.BusyMicros, a.BusyMicros), cmp.Compare(a.Slice, b.Slice))
	})
	r.Slices = r.Slices[:min(len(r.Slices), slicechan.MaxStages)]
	return r
}

func shorten(text string) string {
	if runes := []rune(text); len(runes) > maxReportText {
		return string(runes[:maxReportText-1]) + "…"
	}
	return text
}
