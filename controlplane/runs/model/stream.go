package model

import (
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// Key prefixes of the tables for streaming pipelines, from state version 3 on. Each key ends with the herd and the
// pipeline's name.
const (
	StreamPrefix   = "/stream/"
	RollbackPrefix = "/rollback/" // a checkpoint.Stream: the last checkpoint of the pipeline's previous version
)

// StreamSpec is the part of a Spec that describes how a streaming run resumes from its pipeline's last checkpoint.
type StreamSpec struct {
	Layout   checkpoint.Layout `json:"layout"`
	Dropped  []string          `json:"dropped,omitempty"`
	Replace  bool              `json:"replace,omitempty"`
	Rollback bool              `json:"rollback,omitempty"`
	Accept   bool              `json:"accept,omitempty"`
	// UnmarkedBundle is the submitted bundle, if the run has a copy with the catalog's PII marks. Checkpoints keep it, so that
	// the next run gets the marks of its own time. It requires feature.CheckpointPlans.
	UnmarkedBundle string `json:"unmarked_bundle,omitempty"`
	// Copies is the number of slices of each step that has a plan.Scaling.
	Copies map[string]int32 `json:"copies,omitempty"`
	// Stored lists the outputs that are stored in the cluster.
	Stored []string `json:"stored,omitempty"`
	// InferredSources is copied from the plan. It holds what the compiler inferred about each source, for use by the
	// next run.
	InferredSources map[string]plan.InferredSource `json:"found,omitempty"`
	// Replaced lists the abandoned streams whose external resources, such as replication slots, the run's sources
	// must release. If ReleaseOnly is set, the sources exit after doing so. Both fields are passed on in
	// checkpoint.Start, and require state version 4.
	Replaced    []string `json:"replaced,omitempty"`
	ReleaseOnly bool     `json:"release_only,omitempty"`
}

// StreamKey returns a pipeline's key under StreamPrefix or RollbackPrefix.
func StreamKey(prefix, herd, name string) string { return prefix + herd + "/" + name }

// StreamOwner returns the owner name for the blob references of a stream or rollback record. The references protect
// the blobs from garbage collection, like a run's references to its blobs.
func StreamOwner(key string) string { return "stream" + strings.ReplaceAll(key, "/", "~") }

// Stream holds a pipeline's checkpoint state and the run that owns it.
type Stream struct {
	checkpoint.Stream
	// Run is the pipeline's most recently started run, and Live is set until it finishes. Next is the run that is
	// waiting to take over.
	Run  string `json:"run"`
	Live bool   `json:"live,omitempty"`
	Next string `json:"next,omitempty"`
	// Version identifies the bundle and parameters that produced checkpoint N.
	Version string `json:"version,omitempty"`
	// Stop and Drain are passed on in checkpoint.Order.
	Stop  bool `json:"stop,omitempty"`
	Drain bool `json:"drain,omitempty"`
	// ForcedCheckpoint is the number of a checkpoint that must be taken even if nothing has changed.
	ForcedCheckpoint uint64 `json:"wanted,omitempty"`
	Hold             Hold   `json:"hold,omitzero"`

	Progress Progress                `json:"progress,omitzero"`
	Recent   checkpoint.RecentCounts `json:"recent,omitzero"`
	Quality  []quality.Result        `json:"quality,omitempty"`
	Lineage  time.Time               `json:"lineage,omitzero"` // when the lineage of Run was last recorded
}

// Hold freezes a stream's blobs while the holder rewrites them. Output parts are not merged during a hold, and if
// Commits is set, checkpoints are not committed either.
//
// The hold is deleted when a new run starts, or when a checkpoint is committed after the hold has expired. The
// holder's rewrite then fails. A wrong clock can therefore end a hold early, but cannot cause a rewrite to overwrite
// newer data.
type Hold struct {
	By      string    `json:"by"`
	Renewed time.Time `json:"renewed"`
	Commits bool      `json:"commits,omitempty"`
}

// HoldTimeout is how long a hold lasts without renewal, and thus how long a stream waits for a holder that has died.
const HoldTimeout = 30 * time.Second

// Active reports whether the hold is in force. Setting the clock back does not extend it.
func (h Hold) Active(now time.Time) bool { return h.By != "" && now.Sub(h.Renewed).Abs() < HoldTimeout }

// Progress is what one run has committed. It is stored in the Stream while the run is live, and in the run's State
// afterwards.
type Progress struct {
	ID     string                      `json:"id,omitempty"`
	N      uint64                      `json:"n,omitempty"` // 0 before the run's first checkpoint
	Time   time.Time                   `json:"time,omitzero"`
	Counts map[string]checkpoint.Count `json:"counts,omitempty"`
}

// AddCount adds c to a block's counters.
func (p *Progress) AddCount(block string, c checkpoint.Count) {
	mapsx.Set(&p.Counts, block, p.Counts[block].Plus(c))
}

// Totals returns the counters in the form that batch runs use.
func (p *Progress) Totals() map[string]Count {
	out := make(map[string]Count, len(p.Counts))
	for block, c := range p.Counts {
		out[block] = Count{In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, TopReason: c.TopReason, TopReasonRows: c.TopReasonRows, Snapshot: c.Snapshot}
	}
	return out
}

// StreamOf returns the stream that a run currently owns, or nil. The caller must not modify it.
func (d *Cache) StreamOf(r barn.Reader, s *Spec) (*Stream, error) {
	if s.Stream == nil {
		return nil, nil
	}
	stream, ok, err := d.streams.Get(r, StreamKey(StreamPrefix, s.Herd, s.Name))
	if !ok || !stream.Live || stream.Run != s.ID {
		return nil, err
	}
	return stream, nil
}

// Handover returns the stream in the state in which the next run will find it. The result has only held parts,
// because the current run publishes all others before it finishes. Handover modifies s.
func (s *Stream) Handover() *checkpoint.Stream {
	if s.Live {
		for _, o := range s.Outputs {
			o.Queue = nil
			if !o.Held() {
				o.Open = nil
			}
		}
	}
	return &s.Stream
}
