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
	"github.com/runink/runink/controlplane/runs/endless"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

func (t *term) newCoordinator() *endless.Coordinator {
	m := t.m
	return endless.New(endless.Config{
		Barn: m.cfg.Barn, Tables: &m.tables, Blobs: m.cfg.Blobs, Plan: m.Plan, Changed: t.watchers.tell, TimeScale: m.cfg.TimeScale, Log: m.log,
		Propose: m.proposeOwn, Rescale: m.rescale,
		Lineage: func(spec *model.Spec, p *plan.Plan, counts map[string]model.Count) (json.RawMessage, error) {
			if m.cfg.Lineage == nil {
				return nil, nil
			}
			return m.cfg.Lineage(Outcome{Spec: *spec, Plan: p, Counts: counts, Ended: time.Now()})
		},
	})
}

// Attend serves the slices of endless runs on a node.
func (m *Manager) Attend(call grpc.BidiStreamingServer[apiv1.SliceNews, apiv1.SliceOrder], node string) error {
	t, err := m.leading("attend")
	if err != nil {
		return err
	}
	return t.endless.Attend(t.ctx, call, node)
}

// Stop has an endless run take its last checkpoint.
func (m *Manager) Stop(ctx context.Context, principal string, req *apiv1.StopStreamRequest) (*apiv1.Run, error) {
	if err := m.propose(ctx, principal, lifecycle.CmdStopStream, req.RequestId, true, lifecycle.Stopping{Run: req.Id, Drain: req.Drain}, nil); err != nil {
		return nil, err
	}
	if t, err := m.leading("stop run"); err == nil {
		t.endless.Touch(req.Id)
	}
	v, err := m.stale(ctx)
	if err != nil {
		return nil, err
	}
	return m.get(v, req.Id)
}

// addStream adds how far an endless run is. slim is for lists.
func (m *Manager) addStream(v barn.View, spec *model.Spec, st *model.State, out *apiv1.Run, slim bool) error {
	if st.Stream == nil {
		return nil
	}
	s, err := m.tables.StreamOf(v, spec)
	progress := st.Stream
	if out.Stream = endless.Ended(progress); s != nil {
		progress, out.Stream, out.Quality = &s.Progress, endless.Committed(s), QualityOf(s.Quality)
		if t, err := m.leading("read run"); err == nil {
			t.endless.Describe(spec.ID, s, out.Stream)
		}
	}
	if slim {
		out.Stream.Sources, out.Stream.Steps, out.Stream.History = nil, nil, nil
	} else {
		out.Counts = toCounts(progress.Totals())
	}
	return err
}

// rescale has a run taken over by one with other numbers of slices, in its owner's name, if the cluster has room for that.
func (m *Manager) rescale(ctx context.Context, old *model.Spec, copies map[string]int32) error {
	v, err := m.stale(ctx)
	if err != nil {
		return err
	}
	req := &apiv1.SubmitRunRequest{
		RequestId: rand.Text(), Herd: old.Herd, BundleDigest: old.BundleDigest, Params: old.Params, Inputs: inputsOf(old),
		Terms: termsOf(old), Stream: &apiv1.StreamChange{Replace: true},
	}
	added, err := m.specOf(ctx, v, old.Owner, req, variation{copies: copies})
	if err != nil {
		return err
	}
	added.Slices = slices.DeleteFunc(added.Slices, func(sl model.SliceSpec) bool { return old.Slice(sl.Name) != nil })
	if added.Edges, added.Regions = nil, 1; len(added.Slices) > 0 {
		paper, err := m.onPaper(v, old.Owner, added)
		if err != nil {
			return err
		}
		if paper.Reason != "" {
			return errs.E(errs.Exhausted, "", "there is no room for them: %s", paper.Reason)
		}
	}
	_, err = m.submit(ctx, old.Owner, req, variation{copies: copies})
	return err
}

// Streams calls fn with each live run that never ends.
func (m *Manager) Streams(v barn.View, fn func(*model.Spec, *apiv1.StreamStatus)) error {
	return model.Each(v, model.StreamPrefix, func(_ string, s model.Stream) error {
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
