package runs

import (
	"context"
	"slices"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// lastRun returns a pipeline's stream and its most recent run. The run is nil if retention has deleted it.
func lastRun(v barn.View, herd, name string) (stream model.Stream, last *model.Spec, err error) {
	stream, found, err := barn.Get[model.Stream](v, model.StreamKey(model.StreamPrefix, herd, name))
	if err != nil || !found {
		return stream, nil, err
	}
	spec, exists, err := barn.Get[model.Spec](v, model.SpecPrefix+stream.Run)
	if err != nil || !exists {
		return stream, nil, err
	}
	return stream, &spec, nil
}

// addReplaced records in s which earlier streams the run replaces. A run replaces the pipeline's stream if it starts
// from scratch instead of resuming. addReplaced rejects a rollback to a stream that has been replaced.
func addReplaced(v barn.View, s *model.Spec, releaseOnly bool) error {
	stream, lastSpec, err := lastRun(v, s.Herd, s.Name)
	if err != nil || s.Stream == nil || stream.ID == "" {
		return err
	}
	var alreadyReplaced []string
	if lastSpec != nil {
		alreadyReplaced = lastSpec.Stream.Replaced
	}
	if s.Stream.Rollback {
		rollback, _, err := barn.Get[checkpoint.Stream](v, model.StreamKey(model.RollbackPrefix, s.Herd, s.Name))
		if err == nil && slices.Contains(alreadyReplaced, rollback.ID) {
			return errs.E(errs.Conflict, "submit run", "--reread dropped the replication slots of the previous checkpoint").WithField("--rollback").
				WithHint("run the earlier version with --reread instead")
		}
		return err
	}
	if stream.N == 0 { // The previous run may have ended before it released the external resources of the streams that it replaced.
		s.Stream.Replaced = slices.Clone(alreadyReplaced)
	}
	if s.Reread {
		s.Stream.Replaced, s.Stream.ReleaseOnly = append(s.Stream.Replaced, stream.ID), releaseOnly
	}
	return nil
}

// abandonedSources returns a warning for each source that was removed from the pipeline but may still hold external
// resources, such as a replication slot. If the check fails, its error is returned as a warning too, because the
// failure must not prevent a pipeline from being replaced.
func (m *Manager) abandonedSources(ctx context.Context, v barn.View, s *model.Spec) []string {
	if s.Stream == nil {
		return nil
	}
	_, last, err := lastRun(v, s.Herd, s.Name)
	if err == nil && (last == nil || last.BundleDigest == s.BundleDigest) {
		return nil
	}
	const op = "compare sources with the previous run"
	var oldPlan, newPlan *plan.Plan
	if err == nil {
		oldPlan, err = m.plan(ctx, op, last.BundleDigest)
	}
	if err == nil {
		newPlan, err = m.plan(ctx, op, s.BundleDigest)
	}
	if err != nil {
		return []string{err.Error()}
	}
	return checkpoint.AbandonedSourceWarnings(checkpoint.ReleasableSources(oldPlan), newPlan)
}

// hasUndeclaredSlot reports whether a source holds a replication slot that its bundle does not declare. Bundles
// built by older releases do not record whether a source holds external resources (connector.Facts.Releases). In
// those releases only PostgreSQL sources held any.
func hasUndeclaredSlot(b plan.Block) bool {
	return b.Kind == plan.KindSource && b.IsStreaming() && plan.Scheme(b.URI) == "postgres"
}

// Release submits a run that releases the external resources of a pipeline's sources, such as replication slots (see
// StreamService.Release). A run is needed because only a slice has a source's secrets and network access. Release
// does nothing if Delete would reject a request to delete the pipeline.
func (m *Manager) Release(ctx context.Context, v barn.View, principal string, req *apiv1.ReleaseStreamRequest) (*apiv1.ReleaseStreamResponse, error) {
	stream, last, err := lastRun(v, req.Herd, req.Name)
	switch {
	case err != nil:
		return nil, err
	case stream.Live && last != nil && last.Stream.ReleaseOnly:
		return &apiv1.ReleaseStreamResponse{Run: stream.Run}, nil
	case stream.ID == "" || stream.Live:
		return &apiv1.ReleaseStreamResponse{}, nil
	case last == nil:
		return &apiv1.ReleaseStreamResponse{Warning: "retention has deleted the pipeline's last run"}, nil
	}
	p, err := m.plan(ctx, "release stream", last.BundleDigest)
	switch {
	case err != nil:
	case checkpoint.HasReleasableSources(p):
		var run *apiv1.Run
		if run, err = m.submit(ctx, principal, &apiv1.SubmitRunRequest{
			RequestId: req.RequestId, Herd: last.Herd, BundleDigest: last.BundleDigest, Params: last.Params, Inputs: inputsOf(last), Terms: termsOfSuccessor(last), Reread: true,
		}, submitOptions{releaseOnly: true}); err == nil {
			return &apiv1.ReleaseStreamResponse{Run: run.Id}, nil
		}
	case slices.ContainsFunc(p.Blocks, hasUndeclaredSlot):
		return &apiv1.ReleaseStreamResponse{Warning: "the pipeline's bundle is too old to drop replication slots"}, nil
	default:
		return &apiv1.ReleaseStreamResponse{}, nil
	}
	if errs.IsTransient(err) {
		return nil, err
	}
	return &apiv1.ReleaseStreamResponse{Warning: err.Error()}, nil
}
