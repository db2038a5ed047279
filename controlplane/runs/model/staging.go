package model

import (
	"slices"
	"time"
)

// Abort is the state of a run that has failed or been cancelled, and still has to discard its staged output. It is
// replaced, never modified.
type Abort struct {
	// Phase, Reason and Hint are how the run will end.
	Phase  string    `json:"phase"`
	Reason string    `json:"reason"`
	Hint   string    `json:"hint,omitempty"`
	Began  time.Time `json:"began"`
	// IsDiscarding is set once the other slices are dead, and the publishers have been queued.
	IsDiscarding bool `json:"discarding,omitempty"`
}

// HasStagedSinks reports whether the run writes to an external system before its commit.
func (s *Spec) HasStagedSinks() bool {
	return slices.ContainsFunc(s.Sinks, func(sink Sink) bool { return sink.Staged })
}

// IsStaged reports whether the named block is a staged sink, whose parts are manifests.
func (s *Spec) IsStaged(block string) bool {
	return slices.ContainsFunc(s.Sinks, func(sink Sink) bool { return sink.Staged && sink.Block == block })
}

// StagingPublishers returns the publishers of the staged sinks.
func (s *Spec) StagingPublishers() (publishers []*SliceSpec) {
	for i := range s.Slices {
		if sl := &s.Slices[i]; sl.Publish != "" && s.IsStaged(sl.Publish) {
			publishers = append(publishers, sl)
		}
	}
	return publishers
}

// HasEnded reports whether the region has no attempt that is running or due.
func (r RegionState) HasEnded() bool {
	return r.Phase == RegionDone || r.Phase == RegionFailed || r.Phase == RegionCancelled
}
