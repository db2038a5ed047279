package endless

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
)

func timestamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// Committed returns what every replica knows of a stream.
func Committed(s *model.Stream) *apiv1.StreamStatus {
	out := &apiv1.StreamStatus{Id: s.ID, Checkpoint: s.N, Committed: timestamp(s.Time), StateBytes: s.StateBytes(), Stopping: s.Live && s.Stop}
	for _, o := range s.Outputs {
		out.UnpublishedRows += o.Unpublished()
	}
	return out
}

// Ended returns the status of a run that does not have its pipeline's stream.
func Ended(p *model.Progress) *apiv1.StreamStatus {
	return &apiv1.StreamStatus{Id: p.ID, Checkpoint: p.N, Committed: timestamp(p.Time)}
}

// Describe adds what the slices of a live run have said.
func (c *Coordinator) Describe(id string, s *model.Stream, out *apiv1.StreamStatus) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.runs[id]
	if r == nil || r.round == nil {
		return
	}
	for _, p := range r.history {
		out.History = append(out.History, p.StreamPoint)
	}
	out.Behind = fallsBehind(r.history)
	sources, steps := map[string]checkpoint.Source{}, map[string]checkpoint.Step{}
	for _, name := range slices.Sorted(maps.Keys(r.links)) {
		l := r.links[name]
		if l.news.Problem != "" {
			out.Findings = append(out.Findings, fmt.Sprintf("slice %s waits for the store: %s", name, l.news.Problem))
		}
		if l.status == nil {
			continue
		}
		if l.status.Problem != "" {
			out.Findings = append(out.Findings, l.status.Problem)
		}
		for _, x := range l.status.Sources {
			sources[x.Block] = addSource(sources[x.Block], x)
		}
		for _, x := range l.status.Steps {
			steps[x.Block] = addStep(steps[x.Block], x)
		}
	}
	out.Findings = append(out.Findings, r.checkpointFindings(s)...)
	for _, b := range r.plan.Blocks {
		if x, ok := sources[b.Name]; ok {
			split := cmp.Or(x.Slowest, &checkpoint.Split{})
			out.Lag, out.Sources = out.Lag+x.Lag, append(out.Sources, &apiv1.StreamSource{
				Block: b.Name, Lag: x.Lag, Splits: int32(x.Splits), Problem: x.Problem,
				Slowest: split.Name, SlowestTime: timestamp(split.Time), SlowestAtEnd: split.AtEnd,
			})
			if x.Problem != "" {
				out.Findings = append(out.Findings, fmt.Sprintf("source %s cannot be read, and is tried again: %s", b.Name, x.Problem))
			} else if x.Overrun {
				out.Findings = append(out.Findings, fmt.Sprintf("source %s sends rows faster than the run takes them, and its lag may be far above %d", b.Name, x.Lag))
			}
		}
		if x, ok := steps[b.Name]; ok {
			out.Steps = append(out.Steps, &apiv1.StreamStep{Block: b.Name, Watermark: timestamp(x.Watermark), Due: timestamp(x.Due), Keys: x.Keys, Bytes: x.Bytes})
			if !x.Due.IsZero() {
				out.Findings = append(out.Findings, whyOpen(r.plan, x, sources))
			}
		}
	}
}

// slow is how long a checkpoint may take before that is a finding.
const slow = 5 * time.Second

func (r *run) checkpointFindings(s *model.Stream) (all []string) {
	if sink := s.Blocked(); sink != "" {
		all = append(all, fmt.Sprintf("no checkpoint is taken, because %d committed rows wait for sink %s", s.Outputs[sink].Unpublished(), sink))
	}
	if r.limit != "" {
		all = append(all, "the lag grows, and the run gets no more slices: "+r.limit)
	}
	if r.problem != "" {
		all = append(all, fmt.Sprintf("checkpoint %d is not committed: %s", s.N+1, r.problem))
	}
	if missing := r.round.Missing(&s.Stream); !r.cutAt.IsZero() && time.Since(r.cutAt) > slow && len(missing) > 0 {
		all = append(all, fmt.Sprintf("checkpoint %d has waited %s for %s", s.N+1, time.Since(r.cutAt).Round(time.Second), strings.Join(missing, ", ")))
	}
	return all
}

// slower reports whether a split holds time back more than another one.
func slower(a, b *checkpoint.Split) bool {
	if a == nil || b == nil || a.Idle != b.Idle {
		return a != nil && (b == nil || b.Idle)
	}
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(b.Lag, a.Lag)) < 0
}

func addSource(sum, x checkpoint.Source) checkpoint.Source {
	sum.Block, sum.Lag, sum.Splits, sum.Problem = x.Block, sum.Lag+x.Lag, sum.Splits+x.Splits, cmp.Or(sum.Problem, x.Problem)
	if sum.Overrun = sum.Overrun || x.Overrun; slower(x.Slowest, sum.Slowest) {
		sum.Slowest = x.Slowest
	}
	return sum
}

func addStep(sum, x checkpoint.Step) checkpoint.Step {
	if sum.Block == "" || x.Watermark.Before(sum.Watermark) {
		sum.Watermark = x.Watermark
	}
	if sum.Due.IsZero() || !x.Due.IsZero() && x.Due.Before(sum.Due) {
		sum.Due = x.Due
	}
	sum.Block, sum.Keys, sum.Bytes = x.Block, sum.Keys+x.Keys, sum.Bytes+x.Bytes
	return sum
}

func clockOf(p *plan.Plan, source string) *plan.EventTime {
	if flow := p.Find(source).Flow; flow != nil {
		return flow.Clock
	}
	return nil
}

// whyOpen names the split that keeps the oldest window of a step open.
func whyOpen(p *plan.Plan, step checkpoint.Step, sources map[string]checkpoint.Source) string {
	text := fmt.Sprintf("step %s waits for the time %s", step.Block, step.Due.Format(time.RFC3339))
	var slowest checkpoint.Source
	for above, seen := []string{step.Block}, map[string]bool{}; len(above) > 0; above = above[1:] {
		// A source without a time is the right side of a latest join. It holds windows only until it has been at its end.
		if x := sources[above[0]]; slower(x.Slowest, slowest.Slowest) && (clockOf(p, x.Block) != nil || step.Watermark.IsZero() && !x.Slowest.AtEnd) {
			slowest = x
		}
		for _, e := range p.Edges {
			if e.To == above[0] && !seen[e.From] {
				seen[e.From], above = true, append(above, e.From)
			}
		}
	}
	split := slowest.Slowest
	if split == nil {
		return text
	}
	clock := clockOf(p, slowest.Block)
	if text += fmt.Sprintf(": split %s of source %s ", split.Name, slowest.Block); clock == nil {
		return text + "is not at its end yet, and a join with latest=true waits for that"
	}
	if split.Time.IsZero() {
		text += "has had no row"
	} else {
		text += "is at " + split.Time.Format(time.RFC3339)
	}
	if st := p.Find(step.Block).Step; st != nil && st.Timed != nil && st.Timed.Lateness > 0 {
		text += fmt.Sprintf(", must reach %s because of the lateness", step.Due.Add(st.Timed.Lateness).Format(time.RFC3339))
	}
	switch {
	case split.Lag > 0:
		return fmt.Sprintf("%s, and has a lag of %d", text, split.Lag)
	case !split.AtEnd:
		return text + ", and is being read"
	case clock.Idle == 0:
		return text + ", and has no more rows; with idle= in @window, time passes without rows"
	}
	return text + ", and has no more rows"
}
