package lifecycle

import (
	"cmp"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/feature"
)

// A checkpoint references the bundle that wrote it, so that its plan outlives the run.

// bundleOf returns checkpoint.Stream.Plan for the checkpoints of a run.
func bundleOf(r barn.Reader, s *model.Spec) (checkpoint.Blob, error) {
	b, _, err := artifacts.Lookup(r, cmp.Or(s.Stream.UnmarkedBundle, s.BundleDigest))
	return checkpoint.Blob{Digest: b.Digest, Size: b.Size}, err
}

// recordPlan makes the run's bundle that of the checkpoint. The caller must save the blobs.
func recordPlan(tx *barn.Tx, c *checkpoint.Stream, s *model.Spec) (err error) {
	if tx.Has(feature.CheckpointPlans) {
		c.Plan, err = bundleOf(tx, s)
	}
	return err
}

// BundleOfCheckpoint returns the bundle that wrote a stream's last checkpoint, or the zero value if it is unknown. A checkpoint
// from before feature.CheckpointPlans has one for as long as the run that wrote it is the last, and has not been deleted.
func BundleOfCheckpoint(r barn.Reader, stream *model.Stream) (checkpoint.Blob, error) {
	if stream.Plan.Digest != "" || stream.N == 0 {
		return stream.Plan, nil
	}
	last, exists, err := barn.Get[model.Spec](r, model.SpecPrefix+stream.Run)
	if err != nil || !exists || versionOf(&last) != stream.Version {
		return checkpoint.Blob{}, err
	}
	return bundleOf(r, &last)
}

// keepBundle records the BundleOfCheckpoint of a stream before its last run is replaced or deleted.
func keepBundle(tx *barn.Tx, now time.Time, stream *streamRecord) (err error) {
	if !tx.Has(feature.CheckpointPlans) || stream.value.N == 0 || stream.value.Plan.Digest != "" {
		return nil
	}
	if stream.value.Plan, err = BundleOfCheckpoint(tx, &stream.value); err != nil {
		return err
	}
	return stream.save(tx, now, stream.value.Blobs())
}

// keepBundleOfDeleted is keepBundle for the pipeline of a run that is about to be deleted.
func keepBundleOfDeleted(tx *barn.Tx, now time.Time, s *model.Spec) error {
	if s.Stream == nil {
		return nil
	}
	stream, err := openStream(tx, s.Herd, s.Name)
	if err != nil {
		return err
	}
	return keepBundle(tx, now, stream)
}
