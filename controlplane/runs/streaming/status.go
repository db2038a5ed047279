package streaming

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// CommittedStatus returns the part of a stream's status that is stored in Barn and therefore known to every replica.
func CommittedStatus(s *model.Stream) *apiv1.StreamStatus {
	out := &apiv1.StreamStatus{Id: s.ID, Checkpoint: s.N, Committed: apiclient.Timestamp(s.Time), StateBytes: s.StateBytes(), Stopping: s.Live && s.Stop}
	for _, o := range s.Outputs {
		out.UnpublishedRows += o.Unpublished()
	}
	return out
}

// EndedStatus returns the status of a run that does not currently own its pipeline's stream.
func EndedStatus(p *model.Progress) *apiv1.StreamStatus {
	return &apiv1.StreamStatus{Id: p.ID, Checkpoint: p.N, Committed: apiclient.Timestamp(p.Time)}
}

// Describe adds the status reported by a live run's slices to out.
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
	r.checkpoints.confirm(s)
	out.Behind, out.Slices, out.Checkpoints = fallsBehind(r.history), sliceLoads(r.history), r.checkpoints.committed
	sources, steps := map[string]checkpoint.Source{}, map[string]checkpoint.Step{}
	for name, attempt := range mapsx.Sorted(r.attempts) {
		if attempt.latest.Problem != "" {
			out.Findings = append(out.Findings, fmt.Sprintf("slice %s is waiting for the blob store: %s", name, attempt.latest.Problem))
		}
		if attempt.status == nil {
			continue
		}
		if attempt.status.Problem != "" {
			out.Findings = append(out.Findings, attempt.status.Problem)
		}
		for _, x := range attempt.status.Sources {
			sources[x.Block] = addSource(sources[x.Block], x)
		}
		for _, x := range attempt.status.Steps {
			steps[x.Block] = addStep(steps[x.Block], x)
		}
	}
	out.Findings = append(out.Findings, r.checkpointFindings(s)...)
	for _, b := range r.plan.Blocks {
		if x, ok := sources[b.Name]; ok {
			split := cmp.Or(x.Slowest, &checkpoint.Split{})
			out.Lag, out.Sources = out.Lag+x.Lag, append(out.Sources, &apiv1.StreamSource{
				Block: b.Name, Lag: x.Lag, Splits: int32(x.Splits), Problem: x.Problem, Paused: x.Paused,
				Slowest: split.Name, SlowestTime: apiclient.Timestamp(split.Time), SlowestAtEnd: split.AtEnd,
			})
			if x.Problem != "" {
				out.Findings = append(out.Findings, fmt.Sprintf("cannot read source %s; retrying: %s", b.Name, x.Problem))
			} else if x.Overrun {
				out.Findings = append(out.Findings, fmt.Sprintf("source %s sends rows faster than the run can process them; its lag may be far above %d", b.Name, x.Lag))
			}
		}
		if o := s.Outputs[b.Name]; o != nil && b.Connector != nil && b.IsStreaming() && !b.Flow.AtLeastOnce {
			out.Sinks = append(out.Sinks, &apiv1.StreamSink{Block: b.Name, UnpublishedRows: o.Unpublished(), Queued: int32(len(o.Queue)), MaxQueued: checkpoint.MaxQueued})
		}
		if x, ok := steps[b.Name]; ok {
			out.Steps = append(out.Steps, &apiv1.StreamStep{Block: b.Name, Watermark: apiclient.Timestamp(x.Watermark), Due: apiclient.Timestamp(x.Due), Keys: x.Keys, Bytes: x.Bytes})
			if !x.Due.IsZero() {
				out.Findings = append(out.Findings, explainOpenWindow(r.plan, x, sources))
			}
		}
	}
}

// slowCheckpoint is how long a checkpoint may take before it is reported as a finding.
const slowCheckpoint = 5 * time.Second

func (r *run) checkpointFindings(s *model.Stream) (all []string) {
	if sink := s.Blocked(); sink != "" {
		all = append(all, fmt.Sprintf("checkpoints are paused because %d committed rows are waiting for sink %s", s.Outputs[sink].Unpublished(), sink))
	}
	if r.scaleLimit != "" {
		all = append(all, "the lag is growing, but the run is not scaled up: "+r.scaleLimit)
	}
	if r.commitError != "" {
		all = append(all, fmt.Sprintf("cannot commit checkpoint %d: %s", s.N+1, r.commitError))
	}
	if missing := r.round.Missing(&s.Stream); !r.cutAt.IsZero() && time.Since(r.cutAt) > slowCheckpoint && len(missing) > 0 {
		all = append(all, fmt.Sprintf("checkpoint %d has waited %s for %s", s.N+1, time.Since(r.cutAt).Round(time.Second), strings.Join(missing, ", ")))
	}
	return all
}

// slower reports whether split a holds back the watermark more than split b.
func slower(a, b *checkpoint.Split) bool {
	if a == nil || b == nil || a.Idle != b.Idle {
		return a != nil && (b == nil || b.Idle)
	}
	return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(b.Lag, a.Lag)) < 0
}

func addSource(sum, x checkpoint.Source) checkpoint.Source {
	sum.Block, sum.Lag, sum.Splits, sum.Problem = x.Block, sum.Lag+x.Lag, sum.Splits+x.Splits, cmp.Or(sum.Problem, x.Problem)
	sum.Overrun, sum.Paused = sum.Overrun || x.Overrun, sum.Paused || x.Paused
	if slower(x.Slowest, sum.Slowest) {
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

func eventTimeOf(p *plan.Plan, source string) *plan.EventTime {
	if flow := p.Find(source).Flow; flow != nil {
		return flow.EventTime
	}
	return nil
}

// explainOpenWindow describes which split keeps a step's oldest window open.
func explainOpenWindow(p *plan.Plan, step checkpoint.Step, sources map[string]checkpoint.Source) string {
	text := fmt.Sprintf("step %s is waiting for event time %s", step.Block, step.Due.Format(time.RFC3339))
	var slowest checkpoint.Source
	for upstream, seen := []string{step.Block}, map[string]bool{}; len(upstream) > 0; upstream = upstream[1:] {
		// A source without event time is the right side of a latest join. Such a source keeps windows open only
		// until it has read all of its existing data once.
		if x := sources[upstream[0]]; slower(x.Slowest, slowest.Slowest) && (eventTimeOf(p, x.Block) != nil || step.Watermark.IsZero() && !x.Slowest.AtEnd) {
			slowest = x
		}
		for _, e := range p.Edges {
			if e.To == upstream[0] && !seen[e.From] {
				seen[e.From], upstream = true, append(upstream, e.From)
			}
		}
	}
	split := slowest.Slowest
	if split == nil {
		return text
	}
	eventTime := eventTimeOf(p, slowest.Block)
	text += fmt.Sprintf(": split %s of source %s ", split.Name, slowest.Block)
	if eventTime == nil {
		return text + "has not reached its end yet, which a join with latest=true waits for"
	}
	if split.Time.IsZero() {
		text += "has produced no rows"
	} else {
		text += "is at " + split.Time.Format(time.RFC3339)
	}
	if st := p.Find(step.Block).Step; st != nil && st.Timed != nil && st.Timed.Lateness > 0 {
		text += fmt.Sprintf(", must reach %s because of the allowed lateness", step.Due.Add(st.Timed.Lateness).Format(time.RFC3339))
	}
	switch {
	case split.Lag > 0:
		return fmt.Sprintf("%s, and has a lag of %d", text, split.Lag)
	case !split.AtEnd:
		return text + ", and is being read"
	case eventTime.Idle == 0:
		return text + ", and has no more rows; set idle= in @window to advance time without rows"
	}
	return text + ", and has no more rows"
}
