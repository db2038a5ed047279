package runs

import (
	"cmp"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

// Nanos is a time in nanoseconds since the Unix epoch. 0 means that the time was not measured.
type Nanos int64

func nanos(t time.Time) Nanos {
	if t.IsZero() {
		return 0
	}
	return Nanos(t.UnixNano())
}

// stamp returns the time to store for an event of the run: now if the run is traced, else 0.
func (s *State) stamp(now time.Time) Nanos {
	if !s.Traced {
		return 0
	}
	return nanos(now)
}

// Measured is what was measured of a traced run, or of one attempt of one of its slices, when it ended. It is
// complete in itself, so it may outlive the run's record.
type Measured struct {
	Trace    Trace  `json:"trace"`
	RunID    string `json:"run_id"`
	Pipeline string `json:"pipeline"`
	Herd     string `json:"herd"`
	Ended    Nanos  `json:"ended"`           // when the leader recorded the end
	Outcome  string `json:"outcome"`         // the run's phase, or the reason of the attempt's exit
	Error    string `json:"error,omitempty"` // why it failed

	// Exactly one of these is set.
	Run     *MeasuredRun     `json:"run,omitempty"`
	Attempt *MeasuredAttempt `json:"attempt,omitempty"`
}

// MeasuredRun has the times of a run, by the leader's clock.
type MeasuredRun struct {
	Owner      string `json:"owner"`
	Submitted  Nanos  `json:"submitted"`
	Unplaced   Nanos  `json:"unplaced,omitempty"` // since when a region was still waiting for a node at the end
	Committing Nanos  `json:"committing,omitempty"`
	Committed  Nanos  `json:"committed,omitempty"`
	Publishes  bool   `json:"publishes,omitempty"` // it has sinks that are published after the commit
}

// MeasuredAttempt has the times of an attempt.
type MeasuredAttempt struct {
	Slice       string `json:"slice"`
	Epoch       uint64 `json:"epoch"`
	Node        string `json:"node"`
	Publishes   bool   `json:"publishes,omitempty"` // it ran after the commit
	FailedBlock string `json:"failed_block,omitempty"`
	AttemptTimes
}

// AttemptTimes are kept for an attempt of a traced run until the attempt ends.
type AttemptTimes struct {
	Queued Nanos `json:"queued,omitempty"` // by the leader's clock
	Placed Nanos `json:"placed,omitempty"` // by the leader's clock
	NodeTimes
}

// NodeTimes are the times that an attempt's node reports, by the node's clock.
type NodeTimes struct {
	Fetching Nanos                 `json:"fetching,omitempty"`
	Fetched  Nanos                 `json:"fetched,omitempty"`
	Started  Nanos                 `json:"started,omitempty"`
	FirstRow Nanos                 `json:"first_row,omitempty"`
	Exited   Nanos                 `json:"exited,omitempty"`
	Stored   Nanos                 `json:"stored,omitempty"`
	Blocks   map[string]BlockTimes `json:"blocks,omitempty"`
}

// BlockTimes say when a block worked, and on how many rows.
type BlockTimes struct {
	Began    Nanos `json:"began"`
	Ended    Nanos `json:"ended"`
	In       int64 `json:"in,omitempty"`
	Out      int64 `json:"out,omitempty"`
	Rejected int64 `json:"rejected,omitempty"`
}

func nodeTimesOf(s *apiv1.SliceStatus) *NodeTimes {
	t := s.GetTimes()
	out := &NodeTimes{
		Fetching: Nanos(t.GetFetching()), Fetched: Nanos(t.GetFetched()), FirstRow: Nanos(t.GetFirstRow()), Stored: Nanos(t.GetStored()),
		Started: cmp.Or(nanos(fromTime(s.Started)), Nanos(t.GetLaunched())), Exited: nanos(fromTime(s.Ended)), Blocks: map[string]BlockTimes{},
	}
	for name, b := range t.GetBlocks() {
		c := s.Counts[name]
		block := BlockTimes{Began: Nanos(b.GetBegan()), Ended: Nanos(b.GetEnded()), In: c.GetIn(), Out: c.GetOut()}
		for _, rows := range c.GetRejected() {
			block.Rejected += rows
		}
		out.Blocks[name] = block
	}
	return out
}

// with returns the times after a newer report. An agent that was restarted has forgotten the earlier times.
func (t AttemptTimes) with(n NodeTimes) *AttemptTimes {
	n.Fetching, n.Fetched = cmp.Or(n.Fetching, t.Fetching), cmp.Or(n.Fetched, t.Fetched)
	n.Started, n.FirstRow = cmp.Or(n.Started, t.Started), cmp.Or(n.FirstRow, t.FirstRow)
	if len(n.Blocks) == 0 {
		n.Blocks = t.Blocks
	}
	t.NodeTimes = n
	return &t
}

// queued returns since when a pending region of a traced run has been waiting for a node.
func (r *RegionState) queued(s *Spec) Nanos { return cmp.Or(r.Queued, nanos(s.Submitted)) }

// traceRun reports a run that has just become final.
func (a *attempts) traceRun() error {
	return a.trace(func(spec *Spec, m *Measured) {
		run := &MeasuredRun{Owner: spec.Owner, Submitted: nanos(spec.Submitted), Committing: a.st.Committing, Committed: a.st.Committed}
		for i := range spec.Slices {
			run.Publishes = run.Publishes || spec.Slices[i].Publish != ""
		}
		for _, r := range a.st.Regions {
			if since := r.queued(spec); r.Phase == RegionPending && (run.Unplaced == 0 || since < run.Unplaced) {
				run.Unplaced = since
			}
		}
		m.Run, m.Outcome = run, a.st.Phase
		if a.st.Phase == RunFailed {
			m.Error = a.st.Reason
		}
	})
}

// traceAttempt reports an attempt that has just exited, and removes its times from s.
func (a *attempts) traceAttempt(name string, s *SliceState) error {
	if s.Times == nil {
		return nil
	}
	times := *s.Times
	s.Times = nil
	return a.trace(func(_ *Spec, m *Measured) {
		m.Attempt = &MeasuredAttempt{Slice: name, Epoch: s.Epoch, Node: s.Node, Publishes: a.st.Committed != 0, FailedBlock: s.Exit.Block, AttemptTimes: times}
		if m.Outcome = s.Exit.Reason; m.Outcome != ExitSuccess && m.Outcome != ExitKilled {
			m.Error = describe(s.Exit)
		}
	})
}

// maxTracedError bounds Measured.Error, in bytes.
const maxTracedError = 1024

func (a *attempts) trace(fill func(*Spec, *Measured)) error {
	if !a.st.Traced || a.measured == nil {
		return nil
	}
	spec, err := a.tables.spec(a.tx, a.run)
	if err != nil {
		return err
	}
	m := &Measured{Trace: *spec.Trace, RunID: spec.ID, Pipeline: spec.Name, Herd: spec.Herd, Ended: nanos(a.now)}
	fill(spec, m)
	m.Error = strings.ToValidUTF8(m.Error[:min(len(m.Error), maxTracedError)], "")
	return a.measured(a.tx, m)
}
