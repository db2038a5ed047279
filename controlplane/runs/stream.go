package runs

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/streaming"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

func (t *term) newCoordinator() *streaming.Coordinator {
	m := t.m
	return streaming.New(streaming.Config{
		Barn: m.cfg.Barn, Tables: &m.tables, Blobs: m.cfg.Blobs, Plan: m.Plan, Changed: t.watchers.notify, TimeScale: m.cfg.TimeScale, Log: m.log,
		Propose: m.proposeAsLeader, Rescale: m.rescale,
		Lineage: func(spec *model.Spec, p *plan.Plan, counts map[string]model.Count) (json.RawMessage, error) {
			if m.cfg.Lineage == nil {
				return nil, nil
			}
			return m.cfg.Lineage(Outcome{Spec: *spec, Plan: p, Counts: counts, Ended: time.Now()})
		},
	})
}

// Attend serves a node's checkpoint stream. It receives checkpoint reports from the node's slices of streaming runs,
// and sends the coordinator's orders to those slices.
func (m *Manager) Attend(call grpc.BidiStreamingServer[apiv1.SliceNews, apiv1.SliceOrder], node string) error {
	t, err := m.currentTerm("attend")
	if err != nil {
		return err
	}
	return t.coordinator.Attend(t.ctx, call, node)
}

// Stop asks a streaming run to take a final checkpoint and finish.
func (m *Manager) Stop(ctx context.Context, principal string, req *apiv1.StopStreamRequest) (*apiv1.Run, error) {
	if err := m.propose(ctx, principal, lifecycle.CmdStopStream, req.RequestId, true, lifecycle.StopRequest{Run: req.Id, Drain: req.Drain}, nil); err != nil {
		return nil, err
	}
	if t, err := m.currentTerm("stop run"); err == nil {
		t.coordinator.MarkDirty(req.Id)
	}
	v, err := m.localView(ctx)
	if err != nil {
		return nil, err
	}
	return m.get(v, req.Id)
}

// addStream adds a streaming run's progress to out. summaryOnly omits the details, for lists.
func (m *Manager) addStream(v barn.View, spec *model.Spec, st *model.State, out *apiv1.Run, summaryOnly bool) error {
	if st.Stream == nil {
		return nil
	}
	s, err := m.tables.StreamOf(v, spec)
	progress := st.Stream
	out.Stream = streaming.EndedStatus(progress)
	if s != nil {
		progress, out.Stream, out.Quality = &s.Progress, streaming.CommittedStatus(s), QualityOf(s.Quality)
		if t, err := m.currentTerm("read run"); err == nil {
			t.coordinator.Describe(spec.ID, s, out.Stream)
		}
	}
	if summaryOnly {
		out.Stream.Sources, out.Stream.Steps, out.Stream.History = nil, nil, nil
		out.Stream.Checkpoints, out.Stream.Sinks, out.Stream.Slices = nil, nil, nil
	} else {
		out.Counts = toCounts(progress.Totals())
	}
	return err
}

// termsOfSuccessor returns the scheduling options for a run that the cluster submits to continue a stream. It has no
// dependencies, because the runs that they name may have been deleted.
func termsOfSuccessor(old *model.Spec) *apiv1.RunTerms {
	terms := termsOf(old)
	if terms != nil {
		terms.Dependencies, terms.AnyDependency = nil, false
	}
	return terms
}

// rescale replaces a run with a new run that has the given slice counts, provided that the cluster has capacity for
// the additional slices. The new run is submitted on behalf of the old run's owner.
func (m *Manager) rescale(ctx context.Context, old *model.Spec, copies map[string]int32) error {
	v, err := m.localView(ctx)
	if err != nil {
		return err
	}
	req := &apiv1.SubmitRunRequest{
		RequestId: rand.Text(), Herd: old.Herd, BundleDigest: old.BundleDigest, Params: old.Params, Inputs: inputsOf(old),
		Terms: termsOfSuccessor(old), Stream: &apiv1.StreamChange{Replace: true},
	}
	p, err := m.Plan(ctx, old.BundleDigest)
	if err != nil {
		return err
	}
	added, err := m.specOf(v, old.Owner, req, p, submitOptions{copies: copies})
	if err != nil {
		return err
	}
	added.Slices = slices.DeleteFunc(added.Slices, func(sl model.SliceSpec) bool { return old.Slice(sl.Name) != nil })
	added.Edges, added.Regions = nil, 1
	if len(added.Slices) > 0 {
		trial, err := m.dryRun(v, old.Owner, added)
		if err != nil {
			return err
		}
		if trial.Reason != "" {
			return errs.E(errs.Exhausted, "", "not enough capacity: %s", trial.Reason)
		}
	}
	_, err = m.submit(ctx, old.Owner, req, submitOptions{copies: copies})
	return err
}

// EachStreamingRun calls fn for each live streaming run.
func (m *Manager) EachStreamingRun(v barn.View, fn func(*model.Spec, *apiv1.StreamStatus)) error {
	return barn.Each(v, model.StreamPrefix, func(_ string, s model.Stream) error {
		if !s.Live {
			return nil
		}
		spec, st, err := m.tables.Run(v, "read stream", s.Run)
		var run apiv1.Run
		if err == nil {
			err = m.addStream(v, spec, &st, &run, false)
		}
		if err == nil {
			fn(spec, run.Stream)
		}
		return err
	})
}
