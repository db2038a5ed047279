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
)

// A stream is searched in these steps:
//
//  1. It takes a checkpoint. Otherwise the rows that only its slices have would be read again in step 3.
//  2. Its commits are held, and its checkpoints are copied without the subject.
//  3. One entry swaps the blobs and ends the slices. They begin again at the copy.
//  4. Its outputs are searched while it runs. Until then their parts are not joined.

// patience is how long a request waits for checkpoints, and for slices to end.
const patience = 30 * time.Second

// stream is the search of one pipeline.
type stream struct {
	*sweep
	name   lifecycle.StreamName
	id     string // of its last run
	wanted uint64 // the checkpoint of step 1

	spec *model.Spec // nil if that run is deleted
	plan *plan.Plan

	// What was found counts only after the swap.
	found  []*v1.ForgetResponse
	counts map[*int64]int64 // by the field of the record
}

func (w *sweep) streams(ctx context.Context) error {
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	var all []*stream
	prefix := model.StreamKey(model.StreamPrefix, w.record.Herd, "")
	err = model.Each(v, prefix, func(key string, now model.Stream) error {
		s := &stream{sweep: w, name: lifecycle.StreamName{Herd: w.record.Herd, Name: strings.TrimPrefix(key, prefix)}, id: now.Run, counts: map[*int64]int64{}}
		all = append(all, s)
		return w.h.Propose(ctx, lifecycle.CmdWantCheckpoint, s.name, "", &s.wanted)
	})
	asked := time.Now()
	for _, s := range all {
		if err == nil {
			_, err = w.await(ctx, asked, s.published)
		}
		if err == nil {
			err = w.goOn(ctx, s.id, s.holding(ctx, s.search), "repeat the command, or "+s.howToDelete())
		}
	}
	return err
}

func (s *stream) howToDelete() string {
	return "stop the pipeline and remove its checkpoints with `runink stream delete " + s.name.Name + "`"
}

func (s *stream) key(prefix string) string { return model.StreamKey(prefix, s.name.Herd, s.name.Name) }

// await reports whether something has come true before the patience since some time is over.
func (w *sweep) await(ctx context.Context, since time.Time, holds func(barn.View) (bool, error)) (bool, error) {
	for ctx.Err() == nil {
		v, err := w.h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return false, err
		}
		if ok, err := holds(v); ok || err != nil || time.Since(since) > w.h.Scaled(patience) {
			return ok, err
		}
		service.Wait(ctx, 100*time.Millisecond)
	}
	return false, ctx.Err()
}

// committed reports whether the last checkpoint has all that was read before the request.
func (s *stream) committed(now *model.Stream) bool {
	return !now.Live || now.Over || now.Run == s.id && now.N >= s.wanted
}

// published reports whether step 1 is over. It includes the sinks, because what a sink is being offered cannot be changed.
func (s *stream) published(v barn.View) (bool, error) {
	now, _, err := model.Get[model.Stream](v, s.key(model.StreamPrefix))
	offers := slices.ContainsFunc(slices.Collect(maps.Values(now.Outputs)), func(o *checkpoint.Output) bool {
		return len(o.Queue) > 0 && o.Queue[0].Checkpoint <= s.wanted
	})
	return !now.Live || now.Run != s.id || s.committed(&now) && !offers, err
}

// holding keeps a model.Hold while work runs.
func (s *stream) holding(ctx context.Context, work func(ctx context.Context, holder string) error) error {
	holder := rand.Text()
	hold := func(h lifecycle.Holding) error { // A command that is interrupted ends its hold too.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), model.HoldFor)
		defer cancel()
		h.StreamName, h.By = s.name, holder
		return s.h.Propose(ctx, lifecycle.CmdHoldStream, h, "", nil)
	}
	if err := hold(lifecycle.Holding{Begin: true}); err != nil {
		return err
	}
	g, working := errgroup.WithContext(ctx)
	done := make(chan struct{})
	g.Go(func() (err error) {
		for err == nil {
			select {
			case <-time.After(model.HoldFor / 4):
				err = hold(lifecycle.Holding{})
			case <-done:
				return nil
			}
		}
		return err
	})
	err := service.Guard(func() error { return work(working, holder) })
	close(done)
	return cmp.Or(g.Wait(), err, hold(lifecycle.Holding{End: true}))
}

// search is steps 2 to 4.
func (s *stream) search(ctx context.Context, holder string) error {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	now, exists, err := model.Get[model.Stream](v, s.key(model.StreamPrefix))
	back, _, backErr := model.Get[checkpoint.Stream](v, s.key(model.RollbackPrefix))
	if err := cmp.Or(err, backErr); err != nil || !exists {
		return err
	}
	committed := s.committed(&now)
	if err := s.readRun(ctx, v, now.Run); err != nil {
		return err
	}
	swap := lifecycle.Rewriting{StreamName: s.name, By: holder}
	if !committed {
		s.keeps("", "the run has taken no checkpoint in time, so its newest rows were not searched; `runink explain "+s.id+"` says why; repeat the command")
	}
	if now.Live {
		// Buffers and scratch files have rows that no checkpoint has.
		swap.Restart = committed && !s.dry && slices.ContainsFunc(slices.Collect(maps.Values(s.plan.Schemas)), s.searchesIn)
		s.nameTables()
	}
	if swap.Last, err = s.clean(ctx, &now.Stream, ""); err != nil {
		return err
	}
	if swap.Rollback, err = s.clean(ctx, &back, forRollback); err != nil {
		return err
	}
	if err := s.swap(ctx, swap); err != nil {
		return err
	}
	return s.goOn(ctx, s.id, s.run(ctx, s.id, barn.Linearizable), repeatOrDelete)
}

func (s *stream) readRun(ctx context.Context, v barn.View, id string) error {
	spec, _, err := model.ReadRun(v, op, id)
	if s.id = id; errs.KindOf(err) == errs.NotFound {
		return nil
	} else if err == nil {
		s.spec = &spec
		s.plan, err = s.runs.Plan(ctx, spec.BundleDigest)
	}
	return err
}

// keeps notes a place that may still have the subject.
func (s *stream) keeps(place, text string) {
	s.whole, s.found = false, append(s.found, &v1.ForgetResponse{Run: s.id, Place: place, Remains: text})
}

// swap is step 3.
func (s *stream) swap(ctx context.Context, change lifecycle.Rewriting) error {
	var ending map[int]uint64
	if err := s.h.Propose(ctx, lifecycle.CmdRewriteStream, change, "", &ending); err != nil {
		return err
	}
	for count, n := range s.counts {
		*count += n
	}
	ended, err := s.await(ctx, time.Now(), func(v barn.View) (bool, error) {
		st, _, err := model.Get[model.State](v, model.StatePrefix+s.id)
		for i, r := range st.Regions {
			if r.Phase == model.RegionStopping && (r.Epoch == ending[i] || st.Final()) {
				return false, err
			}
		}
		return true, err
	})
	if !ended {
		s.keeps("", "slices that may have the person in memory have not ended yet; repeat the command")
	}
	for i := 0; i < len(s.found) && err == nil; i++ {
		err = s.send(s.found[i])
	}
	return err
}

func (s *subject) searchesIn(schema plan.Schema) bool {
	return slices.ContainsFunc(schema.Fields, s.searches)
}

// nameTables reports the inputs of joins and rules that end, which no checkpoint has. Each new slice reads them from their source.
func (s *stream) nameTables() {
	for _, b := range s.plan.Blocks {
		if b.Endless() && b.Step != nil && slices.ContainsFunc(s.plan.Edges, func(e plan.Edge) bool {
			return e.To == b.Name && !s.plan.Find(e.From).Endless() && s.searchesIn(s.plan.Schemas[e.Schema])
		}) {
			s.keeps("step "+b.Name, "it has its right side in memory, which cannot be searched; "+
				"delete the person in that source, stop the run, repeat the command, and run the pipeline again")
		}
	}
}

// namePublished names the other systems that an endless run writes to, once for all runs of its pipeline.
func (w *sweep) namePublished(spec *model.Spec, p *plan.Plan) (err error) {
	for i := 0; i < len(p.Blocks) && spec.Stream != nil && err == nil; i++ {
		b := &p.Blocks[i]
		uri := spec.Stream.Layout.Outputs[b.Name].URI
		schema, _ := p.SchemaOf(b)
		if name := spec.Name + " " + b.Name + " " + uri; b.Kind == plan.KindSink && b.Outside != nil && w.searchesIn(schema) && !w.named[name] {
			w.named[name] = true
			err = w.send(&v1.ForgetResponse{Run: spec.ID, Place: uri, Remains: "the cluster has no copy of what sink " + b.Name + " has published; look for the person in that system"})
		}
	}
	return err
}
