package model

import (
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/plan"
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

// IsStaged reports whether the named block is a staged sink, whose parts are manifests.
func (s *Spec) IsStaged(block string) bool {
	return slices.ContainsFunc(s.Sinks, func(sink Sink) bool { return sink.Staged && sink.Block == block })
}

// KeepsCopy reports whether the named block is a sink with plan.Staging.KeepsCopy.
func (s *Spec) KeepsCopy(block string) bool {
	return slices.ContainsFunc(s.Sinks, func(sink Sink) bool { return sink.KeepsCopy && sink.Block == block })
}

// MayHaveStaged reports whether a run may write a sink to its external system before the commit. Only tasks do that
// for a sink that keeps a copy.
func (s *Spec) MayHaveStaged(st *State, block string) bool {
	return s.IsStaged(block) || s.KeepsCopy(block) && st.Scaling != nil
}

// StagingPublishers returns the publishers of the sinks that the run may have staged.
func (s *Spec) StagingPublishers(st *State) (publishers []*SliceSpec) {
	for i := range s.Slices {
		if sl := &s.Slices[i]; sl.Publish != "" && s.MayHaveStaged(st, sl.Publish) {
			publishers = append(publishers, sl)
		}
	}
	return publishers
}

// ManifestOutputs returns the outputs that a slice has in addition to its sinks, if it runs as tasks.
func (s *Spec) ManifestOutputs(sl *SliceSpec) (outputs []string) {
	for _, block := range sl.Sinks {
		if s.KeepsCopy(block) {
			outputs = append(outputs, plan.ManifestOutput(block))
		}
	}
	return outputs
}

// Manifest returns the part that lists what tasks have staged for a sink that keeps a copy. The part has no bytes if the
// sink must be published from the copy.
func (d *Cache) Manifest(r barn.Reader, spec *Spec, block string) (Part, error) {
	at := slices.IndexFunc(spec.Slices, func(sl SliceSpec) bool { return slices.Contains(sl.Sinks, block) })
	if at < 0 || !spec.KeepsCopy(block) {
		return Part{}, nil
	}
	s, _, err := d.Slice(r, spec.ID, spec.Slices[at].Name)
	if i := slices.IndexFunc(s.Parts, func(p Part) bool { return p.Block == plan.ManifestOutput(block) }); i >= 0 {
		return s.Parts[i], err
	}
	return Part{}, err
}

// HasEnded reports whether the region has no attempt that is running or due.
func (r RegionState) HasEnded() bool {
	return r.Phase == RegionDone || r.Phase == RegionFailed || r.Phase == RegionCancelled
}
