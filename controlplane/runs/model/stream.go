package model

import (
	"strings"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/quality"
)

// Prefixes of the tables of pipelines that follow their sources, from state version 3 on. A key ends with herd and name.
const (
	StreamPrefix   = "/stream/"
	RollbackPrefix = "/rollback/" // the last checkpoint of the version before, a checkpoint.Stream
)

// StreamSpec is the part of a Spec that says how the run goes on from its pipeline's last checkpoint.
type StreamSpec struct {
	Layout   checkpoint.Layout `json:"layout"`
	Dropped  []string          `json:"dropped,omitempty"`
	Replace  bool              `json:"replace,omitempty"`
	Rollback bool              `json:"rollback,omitempty"`
	Accept   bool              `json:"accept,omitempty"`
	// Copies are the slices of each step with a plan.Scaling.
	Copies map[string]int32 `json:"copies,omitempty"`
	// Stored are the outputs whose rows stay in the cluster.
	Stored []string `json:"stored,omitempty"`
	// Found is that of the plan, for the next run.
	Found map[string]plan.Found `json:"found,omitempty"`
	// Replaced and ReleaseOnly are those of checkpoint.Start. They need state version 4.
	Replaced    []string `json:"replaced,omitempty"`
	ReleaseOnly bool     `json:"release_only,omitempty"`
}

// StreamKey is the key of a pipeline in one of those tables.
func StreamKey(prefix, herd, name string) string { return prefix + herd + "/" + name }

// StreamOwner is who refers to the blobs of such a record, as runs do to theirs.
func StreamOwner(key string) string { return "stream" + strings.ReplaceAll(key, "/", "~") }

// Stream is the checkpoints of a pipeline, and the run that takes them.
type Stream struct {
	checkpoint.Stream
	// Run is the pipeline's last run that has begun, and Live says that it is not over. Next waits to take over.
	Run  string `json:"run"`
	Live bool   `json:"live,omitempty"`
	Next string `json:"next,omitempty"`
	// Version names the bundle and the parameters that have made checkpoint N.
	Version string `json:"version,omitempty"`
	// Stop and Drain are as in checkpoint.Order.
	Stop  bool `json:"stop,omitempty"`
	Drain bool `json:"drain,omitempty"`
	// Wanted is a checkpoint that is taken even if nothing has changed.
	Wanted uint64 `json:"wanted,omitempty"`
	Hold   Hold   `json:"hold,omitzero"`

	Progress Progress          `json:"progress,omitzero"`
	Recent   checkpoint.Recent `json:"recent,omitzero"`
	Quality  []quality.Result  `json:"quality,omitempty"`
	Lineage  time.Time         `json:"lineage,omitzero"` // when that of Run was last recorded
}

// Hold keeps the blobs of a stream as they are while somebody rewrites them: the parts of its outputs are not joined, and
// with Commits nothing is committed. A new run, or a commit after its time, deletes the hold, so safety does not depend on clocks.
type Hold struct {
	By      string    `json:"by"`
	Renewed time.Time `json:"renewed"`
	Commits bool      `json:"commits,omitempty"`
}

// HoldFor is how long a stream waits for a holder that has died.
const HoldFor = 30 * time.Second

// Lasts reports whether the hold is in force. A clock that was set back does not prolong it.
func (h Hold) Lasts(now time.Time) bool { return h.By != "" && now.Sub(h.Renewed).Abs() < HoldFor }

// Progress is what one run has committed. It stands in the Stream while the run is live, and then in its State.
type Progress struct {
	ID     string                      `json:"id,omitempty"`
	N      uint64                      `json:"n,omitempty"` // 0 before its first checkpoint
	Time   time.Time                   `json:"time,omitzero"`
	Counts map[string]checkpoint.Count `json:"counts,omitempty"`
}

// Count adds what a block has seen.
func (p *Progress) Count(block string, c checkpoint.Count) {
	if p.Counts == nil {
		p.Counts = map[string]checkpoint.Count{}
	}
	p.Counts[block] = p.Counts[block].Plus(c)
}

// Totals returns the counts as those of a bounded run.
func (p *Progress) Totals() map[string]Count {
	out := make(map[string]Count, len(p.Counts))
	for block, c := range p.Counts {
		out[block] = Count{In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, Why: c.Why, WhyRows: c.WhyRows}
	}
	return out
}

// StreamOf returns the stream that a run has at present, which is for reading only, or nil.
func (d *Cache) StreamOf(r Reader, s *Spec) (*Stream, error) {
	if s.Stream == nil {
		return nil, nil
	}
	stream, ok, err := d.streams.Get(r, StreamKey(StreamPrefix, s.Herd, s.Name))
	if !ok || !stream.Live || stream.Run != s.ID {
		return nil, err
	}
	return stream, nil
}

// Handover returns the stream as the next run will find it: a live run publishes all before it ends. It changes s.
func (s *Stream) Handover() *checkpoint.Stream {
	if s.Live {
		for _, o := range s.Outputs {
			o.Open, o.Queue = nil, nil
		}
	}
	return &s.Stream
}
