package forgetting

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

// Erasing a subject from a streaming pipeline takes four steps:
//
//  1. The stream takes a checkpoint. Otherwise the rows that exist only in its slices would not be cleaned, and the
//     slices would read those rows from the source again when they restart in step 3.
//  2. Checkpoint commits are put on hold, and the checkpoints are copied without the subject.
//  3. One Raft entry swaps in the new blobs and stops the slices, which then restart from the cleaned checkpoint.
//  4. The outputs are searched while the stream runs. Their parts are not merged until this search is finished.

// waitTimeout is how long a request waits for checkpoints to be taken and for slices to stop.
const waitTimeout = 30 * time.Second

// streamSweep is the part of a sweep that handles one streaming pipeline.
type streamSweep struct {
	*sweep
	name             lifecycle.StreamName
	runID            string // ID of the pipeline's last run
	wantedCheckpoint uint64 // number of the checkpoint requested in step 1

	spec *model.Spec // nil if that run has been deleted
	plan *plan.Plan

	// Findings are buffered here, and are reported and counted only after the swap.
	findings []*v1.ForgetResponse
	counts   map[*int64]int64 // pending increments, by counter field in the record
}

func (w *sweep) searchStreams(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	var all []*streamSweep
	prefix := model.StreamKey(model.StreamPrefix, w.record.Herd, "")
	err = barn.Each(v, prefix, func(key string, current model.Stream) error {
		s := &streamSweep{sweep: w, name: lifecycle.StreamName{Herd: w.record.Herd, Name: strings.TrimPrefix(key, prefix)}, runID: current.Run, counts: map[*int64]int64{}}
		all = append(all, s)
		return w.h.Propose(ctx, lifecycle.CmdWantCheckpoint, s.name, "", &s.wantedCheckpoint)
	})
	requestedAt := time.Now()
	for _, s := range all {
		if err == nil {
			_, err = w.await(ctx, requestedAt, s.published)
		}
		if err == nil {
			err = w.reportFailure(ctx, s.runID, s.withHold(ctx, s.search), "repeat the command, or "+s.deleteHint())
		}
	}
	return err
}

func (s *streamSweep) deleteHint() string {
	return "stop the pipeline and remove its checkpoints with `runink stream delete " + s.name.Name + "`"
}

func (s *streamSweep) key(prefix string) string {
	return model.StreamKey(prefix, s.name.Herd, s.name.Name)
}

// await polls until cond is true or until waitTimeout has elapsed since the given time. It returns the last result
// of cond.
func (w *sweep) await(ctx context.Context, since time.Time, cond func(barn.View) (bool, error)) (bool, error) {
	for ctx.Err() == nil {
		v, err := w.h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return false, err
		}
		if ok, err := cond(v); ok || err != nil || time.Since(since) > w.h.TimeScale.Apply(waitTimeout) {
			return ok, err
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
	return false, ctx.Err()
}

// committed reports whether the last checkpoint covers all rows that were read before the request.
func (s *streamSweep) committed(current *model.Stream) bool {
	return !current.Live || current.Finished || current.Run == s.runID && current.N >= s.wantedCheckpoint
}

// published reports whether step 1 is complete: the checkpoint has been committed and its rows have been published
// to the sinks. Publishing must finish first, because a part cannot be changed while it is being sent to a sink.
func (s *streamSweep) published(v barn.View) (bool, error) {
	current, _, err := barn.Get[model.Stream](v, s.key(model.StreamPrefix))
	stillPublishing := slices.ContainsFunc(slices.Collect(maps.Values(current.Outputs)), func(o *checkpoint.Output) bool {
		return len(o.Queue) > 0 && o.Queue[0].Checkpoint <= s.wantedCheckpoint
	})
	return !current.Live || current.Run != s.runID || s.committed(&current) && !stillPublishing, err
}

// withHold acquires a model.Hold on the stream and renews it while work runs.
func (s *streamSweep) withHold(ctx context.Context, work func(ctx context.Context, holder string) error) error {
	holder := rand.Text()
	hold := func(h lifecycle.HoldRequest) error { // Ignore cancellation, so that an interrupted command still releases its hold.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), model.HoldTimeout)
		defer cancel()
		h.StreamName, h.By = s.name, holder
		return s.h.Propose(ctx, lifecycle.CmdHoldStream, h, "", nil)
	}
	if err := hold(lifecycle.HoldRequest{Begin: true}); err != nil {
		return err
	}
	g, workCtx := errgroup.WithContext(ctx)
	done := make(chan struct{})
	g.Go(func() (err error) {
		for err == nil {
			select {
			case <-time.After(model.HoldTimeout / 4):
				err = hold(lifecycle.HoldRequest{})
			case <-done:
				return nil
			}
		}
		return err
	})
	err := service.CatchPanic(func() error { return work(workCtx, holder) })
	close(done)
	return cmp.Or(g.Wait(), err, hold(lifecycle.HoldRequest{End: true}))
}

// search performs steps 2 to 4.
func (s *streamSweep) search(ctx context.Context, holder string) error {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	current, exists, err := barn.Get[model.Stream](v, s.key(model.StreamPrefix))
	rollback, _, rollbackErr := barn.Get[checkpoint.Stream](v, s.key(model.RollbackPrefix))
	if err := cmp.Or(err, rollbackErr); err != nil || !exists {
		return err
	}
	committed := s.committed(&current)
	if err := s.readRun(ctx, v, current.Run); err != nil {
		return err
	}
	swap := lifecycle.RewriteRequest{StreamName: s.name, By: holder}
	if !committed {
		s.noteRemaining("", "the run did not take a checkpoint in time, so its newest rows were not searched; find the cause with `runink explain "+s.runID+"`, then repeat the command")
	}
	if current.Live {
		// The slices must restart even if the checkpoint does not change, because their buffers and scratch files
		// can contain rows that are not in any checkpoint.
		swap.Restart = committed && !s.dryRun && s.searchesPlan(s.plan)
		s.noteBoundedInputs()
	}
	if err := s.notePlans(ctx, current.Plan, rollback.Plan); err != nil {
		return err
	}
	if swap.Last, err = s.cleanCheckpoint(ctx, &current.Stream, ""); err != nil {
		return err
	}
	if swap.Rollback, err = s.cleanCheckpoint(ctx, &rollback, rollbackSuffix); err != nil {
		return err
	}
	if err := s.swap(ctx, swap); err != nil {
		return err
	}
	return s.reportFailure(ctx, s.runID, s.searchRun(ctx, s.runID, barn.Linearizable), repeatOrDeleteHint)
}

func (s *streamSweep) readRun(ctx context.Context, v barn.View, id string) error {
	spec, _, err := model.ReadRun(v, op, id)
	s.runID = id
	if errs.KindOf(err) == errs.NotFound {
		return nil
	} else if err == nil {
		s.spec = &spec
		s.plan, err = s.runs.MarkedPlan(ctx, v, &spec)
	}
	return err
}

// notePlans reports the bundles that checkpoints keep. They cannot be redacted, because the next run may use them.
func (s *streamSweep) notePlans(ctx context.Context, bundles ...checkpoint.Blob) error {
	for _, blob := range bundles {
		if blob.Digest == "" {
			continue
		}
		b, err := s.searchBundle(ctx, blob.Digest)
		if err != nil {
			return err
		}
		if b.mustReport {
			s.noteRemaining("pipeline "+s.name.Name, "its checkpoint keeps code that has the value; "+s.deleteHint())
		}
	}
	return nil
}

// noteRemaining records a location that may still contain the subject.
func (s *streamSweep) noteRemaining(location, text string) {
	s.complete, s.findings = false, append(s.findings, &v1.ForgetResponse{Run: s.runID, Place: location, Remains: text})
}

// swap performs step 3.
func (s *streamSweep) swap(ctx context.Context, change lifecycle.RewriteRequest) error {
	var stoppingEpochs map[int]uint64
	if err := s.h.Propose(ctx, lifecycle.CmdRewriteStream, change, "", &stoppingEpochs); err != nil {
		return err
	}
	for count, n := range s.counts {
		*count += n
	}
	ended, err := s.await(ctx, time.Now(), func(v barn.View) (bool, error) {
		st, _, err := barn.Get[model.State](v, model.StatePrefix+s.runID)
		for i, r := range st.Regions {
			if r.Phase == model.RegionStopping && (r.Epoch == stoppingEpochs[i] || st.Final()) {
				return false, err
			}
		}
		return true, err
	})
	if !ended {
		s.noteRemaining("", "slices that may hold the person's data in memory have not stopped yet; repeat the command")
	}
	for i := 0; i < len(s.findings) && err == nil; i++ {
		err = s.send(s.findings[i])
	}
	return err
}

func (s *subject) searchesPlan(p *plan.Plan) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(p.Schemas)), s.searchesSchema)
}

func (s *subject) searchesSchema(schema plan.Schema) bool {
	return slices.ContainsFunc(schema.Fields, s.searchesField)
}

// noteBoundedInputs reports the joins and rules that have a bounded input. Such inputs are not part of any
// checkpoint: each new slice reads them again from their source.
func (s *streamSweep) noteBoundedInputs() {
	for _, b := range s.plan.Blocks {
		if b.IsStreaming() && b.Step != nil && slices.ContainsFunc(s.plan.Edges, func(e plan.Edge) bool {
			return e.To == b.Name && !s.plan.Find(e.From).IsStreaming() && s.searchesSchema(s.plan.Schemas[e.Schema])
		}) {
			s.noteRemaining("step "+b.Name, "the step keeps its right-hand input in memory, which cannot be searched; delete the person's data in that "+
				"source, stop the run, repeat the command, and run the pipeline again")
		}
	}
}

// reportExternalSinks reports the external systems that a streaming run writes to. Each sink is reported only once
// for all runs of the pipeline.
func (w *sweep) reportExternalSinks(spec *model.Spec, p *plan.Plan) (err error) {
	for i := 0; i < len(p.Blocks) && spec.Stream != nil && err == nil; i++ {
		b := &p.Blocks[i]
		uri := spec.Stream.Layout.Outputs[b.Name].URI
		schema, _ := p.SchemaOf(b)
		if name := spec.Name + " " + b.Name + " " + uri; b.Kind == plan.KindSink && b.Connector != nil && w.searchesSchema(schema) && !w.reportedSinks[name] {
			w.reportedSinks[name] = true
			err = w.send(&v1.ForgetResponse{Run: spec.ID, Place: uri, Remains: noCopyOf(b)})
		}
	}
	return err
}
