package lifecycle

import (
	"strings"

	"github.com/runink/runink/controlplane/runs/model"
)

// Measured is what was measured of a traced run, or of one attempt of one of its slices, when it ended. It is
// complete in itself, so it may outlive the run's record.
type Measured struct {
	Trace    model.Trace `json:"trace"`
	RunID    string      `json:"run_id"`
	Pipeline string      `json:"pipeline"`
	Herd     string      `json:"herd"`
	Ended    model.Nanos `json:"ended"`           // when the leader recorded the end
	Outcome  string      `json:"outcome"`         // the run's phase, or the reason of the attempt's exit
	Error    string      `json:"error,omitempty"` // why it failed

	// Exactly one of these is set.
	Run     *MeasuredRun     `json:"run,omitempty"`
	Attempt *MeasuredAttempt `json:"attempt,omitempty"`
}

// MeasuredRun has the times of a run, by the leader's clock.
type MeasuredRun struct {
	Owner      string      `json:"owner"`
	Submitted  model.Nanos `json:"submitted"`
	Unplaced   model.Nanos `json:"unplaced,omitempty"` // since when a region was still waiting for a node at the end
	Committing model.Nanos `json:"committing,omitempty"`
	Committed  model.Nanos `json:"committed,omitempty"`
	Publishes  bool        `json:"publishes,omitempty"` // it has sinks that are published after the commit
}

// MeasuredAttempt has the times of an attempt.
type MeasuredAttempt struct {
	Slice       string `json:"slice"`
	Epoch       uint64 `json:"epoch"`
	Node        string `json:"node"`
	Publishes   bool   `json:"publishes,omitempty"` // it ran after the commit
	FailedBlock string `json:"failed_block,omitempty"`
	model.AttemptTimes
}

// traceRun reports a run that has just become final.
func (a *attempts) traceRun() error {
	return a.trace(func(spec *model.Spec, m *Measured) {
		run := &MeasuredRun{Owner: spec.Owner, Submitted: model.NanosOf(spec.Submitted), Committing: a.st.Committing, Committed: a.st.Committed}
		for i := range spec.Slices {
			run.Publishes = run.Publishes || spec.Slices[i].Publish != ""
		}
		for _, r := range a.st.Regions {
			if since := r.QueuedAt(spec); r.Phase == model.RegionPending && (run.Unplaced == 0 || since < run.Unplaced) {
				run.Unplaced = since
			}
		}
		m.Run, m.Outcome = run, a.st.Phase
		if a.st.Phase == model.RunFailed {
			m.Error = a.st.Reason
		}
	})
}

// traceAttempt reports an attempt that has just exited, and removes its times from s.
func (a *attempts) traceAttempt(name string, s *model.SliceState) error {
	if s.Times == nil {
		return nil
	}
	times := *s.Times
	s.Times = nil
	return a.trace(func(_ *model.Spec, m *Measured) {
		m.Attempt = &MeasuredAttempt{Slice: name, Epoch: s.Epoch, Node: s.Node, Publishes: a.st.Committed != 0, FailedBlock: s.Exit.Block, AttemptTimes: times}
		if m.Outcome = s.Exit.Reason; m.Outcome != model.ExitSuccess && m.Outcome != model.ExitKilled {
			m.Error = describe(s.Exit)
		}
	})
}

// maxTracedError bounds Measured.Error, in bytes.
const maxTracedError = 1024

func (a *attempts) trace(fill func(*model.Spec, *Measured)) error {
	if !a.st.Traced || a.hooks.Measured == nil {
		return nil
	}
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	m := &Measured{Trace: *spec.Trace, RunID: spec.ID, Pipeline: spec.Name, Herd: spec.Herd, Ended: model.NanosOf(a.now)}
	fill(spec, m)
	m.Error = strings.ToValidUTF8(m.Error[:min(len(m.Error), maxTracedError)], "")
	return a.hooks.Measured(a.tx, m)
}
