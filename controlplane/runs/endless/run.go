package endless

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/quality"
)

// run is a live run of which a slice has spoken.
type run struct {
	spec  *model.Spec
	plan  *plan.Plan
	links map[string]*link // by slice

	epoch   uint64 // of region 0, which has all slices but those that list and publish
	round   *checkpoint.Round
	cutAt   time.Time // when the open checkpoint was ordered
	quality []quality.Result
	problem string // why the last commit has failed

	history []point  // the oldest first
	samples []sample // of this epoch, the oldest first
	limit   string   // why it gets no more slices
}

// link is the present attempt of a slice.
type link struct {
	node *node
	key  *apiv1.SliceKey
	spec *model.SliceSpec

	news    *apiv1.SliceNews
	status  *checkpoint.Status
	report  *checkpoint.Report
	receipt *checkpoint.Receipt
	stored  time.Time // when the oldest blob of those was

	ordered []byte
}

// lineageEvery is how often the lineage of a live run is recorded.
const lineageEvery = time.Hour

// maxAge is how long after it was stored a blob may be committed.
func (c *Coordinator) maxAge() time.Duration { return c.scaled(artifacts.PassingFor) / 2 }

// step sends the orders of a run, and returns what is ready to be committed, or nil. After an error of kind Invalid the run
// cannot go on.
func (c *Coordinator) step(v barn.View, r *run) (*lifecycle.Checkpoint, error) {
	s, err := c.cfg.Tables.StreamOf(v, r.spec)
	st, stateErr := c.cfg.Tables.State(v, r.spec.ID)
	if err := errors.Join(err, stateErr); err != nil {
		return nil, err
	}
	if s == nil {
		delete(c.runs, r.spec.ID)
		return nil, nil
	}
	r.follow(&st)
	r.round.Wants(s.Wanted)
	now := time.Now()
	ready := &lifecycle.Checkpoint{Run: r.spec.ID, Epochs: map[int]uint64{}}
	for _, name := range slices.Sorted(maps.Keys(r.links)) {
		if err := r.links[name].add(ready, r.round, s, now.Add(-c.maxAge())); err != nil {
			return nil, err
		}
	}
	if err := c.order(r, s, now); err != nil {
		return nil, err
	}
	if len(r.round.Missing(&s.Stream)) == 0 {
		ready.Epochs[0], ready.Reports = r.epoch, r.round.Reported(&s.Stream)
		if ready.Recent, r.quality, err = s.Recent.Judge(r.plan, now, ready.Reports); err != nil {
			return nil, err
		}
		ready.Quality = r.quality
		if now.Sub(s.Lineage) >= c.scaled(lineageEvery) || firstRows(s.Progress.Counts, ready.Reports) {
			err = c.addLineage(ready, r, s)
		}
	}
	if err != nil || len(ready.Epochs) == 0 {
		return nil, err
	}
	return ready, nil
}

// follow forgets the attempts that are over.
func (r *run) follow(st *model.State) {
	maps.DeleteFunc(r.links, func(_ string, l *link) bool {
		region := st.Regions[l.spec.Region]
		return l.key.Epoch < region.Epoch || l.key.Epoch == region.Epoch && region.Phase == model.RegionStopping
	})
	if region := st.Regions[0]; region.Epoch == r.epoch && region.Phase != model.RegionStopping {
		return
	}
	var names []string
	for _, sl := range r.spec.Slices {
		if sl.Region == 0 {
			names = append(names, sl.Name)
		}
	}
	r.epoch, r.round, r.cutAt, r.samples = st.Regions[0].Epoch, checkpoint.NewRound(names), time.Time{}, nil
}

// add gives a slice's receipt to the next entry, and its report to the round, unless their blobs may be gone.
func (l *link) add(ready *lifecycle.Checkpoint, round *checkpoint.Round, s *model.Stream, oldest time.Time) error {
	fresh := l.stored.After(oldest)
	if sink := l.spec.Publish; sink != "" {
		next := s.Stream.Next(sink)
		if l.receipt == nil || next == nil || next.Number != l.receipt.Number || !fresh {
			return nil
		}
		l.receipt.Block = sink
		ready.Epochs[l.spec.Region], ready.Receipts = l.key.Epoch, append(ready.Receipts, *l.receipt)
		if l.receipt.Letters == nil {
			return nil
		}
		return l.vouch(s, []checkpoint.Part{*l.receipt.Letters}, nil)
	}
	if l.status != nil {
		round.Wants(l.status.Wants)
	}
	if l.report == nil || l.report.N != s.N+1 {
		return nil
	}
	if l.report.Slice = l.spec.Name; !fresh {
		round.Withdraw(l.report)
		return nil
	}
	round.Take(l.report)
	return l.vouch(s, l.report.Parts, l.report.Segments)
}

// vouch refuses blobs that neither the node has stored nor the stream has. A slice must not gain other herds' content by
// naming its digest.
func (l *link) vouch(s *model.Stream, parts []checkpoint.Part, blobs []checkpoint.Blob) error {
	blobs = slices.Clip(blobs)
	for _, p := range parts {
		if blobs = append(blobs, p.Blob); s.Outputs[p.Block] == nil || p.Header < 0 || p.Header > p.Size {
			return errs.E(errs.Invalid, "", "slice %s reports a part of %q that does not fit the run", l.spec.Name, p.Block)
		}
	}
	for _, b := range blobs {
		size, stored := l.news.Stored[b.Digest]
		if stored && size == b.Size || slices.ContainsFunc(s.Slices, func(saved checkpoint.Saved) bool { return slices.Contains(saved.Segments, b) }) {
			continue
		}
		return errs.E(errs.Invalid, "", "slice %s reports %.80s, which its node has not stored", l.spec.Name, b.Digest)
	}
	return nil
}

func (c *Coordinator) order(r *run, s *model.Stream, now time.Time) (err error) {
	cut, storing := r.round.Cut(&s.Stream, now), r.round.Storing(&s.Stream)
	if cut == s.N {
		r.cutAt = time.Time{}
	} else if r.cutAt.Before(s.Time) || r.cutAt.IsZero() {
		r.cutAt = now
	}
	for _, l := range r.links {
		order := checkpoint.Order{Cut: cut, Committed: s.N, Storing: storing, Stop: s.Stop, Drain: s.Drain, Over: s.Over}
		if sink := l.spec.Publish; sink != "" {
			order = checkpoint.Order{Published: s.Receipted(sink), Publish: s.Stream.Next(sink), Over: s.Over && !s.Unpublished()}
		}
		out := &apiv1.SliceOrder{Key: l.key, MaxAge: durationpb.New(c.maxAge())}
		if out.Order, err = checkpoint.Encode(&order); err != nil {
			return err
		}
		if bytes.Equal(out.Order, l.ordered) {
			continue
		}
		if l.ordered = out.Order; l.news.WantsStart {
			start := s.Start(nil)
			if s.Progress.N == 0 {
				start.Dropped, start.Replaced, start.ReleaseOnly = r.spec.Stream.Dropped, r.spec.Stream.Replaced, r.spec.Stream.ReleaseOnly
			}
			if out.Start, err = checkpoint.Encode(&start); err != nil {
				return err
			}
		}
		l.node.send(out)
	}
	return nil
}

// firstRows reports whether a block takes or puts out its first rows of the run, which adds edges to the lineage.
func firstRows(before map[string]checkpoint.Count, reports []checkpoint.Report) bool {
	for _, report := range reports {
		for block, n := range report.Counts {
			if old := before[block]; old.In == 0 && n.In > 0 || old.Out == 0 && n.Out > 0 {
				return true
			}
		}
	}
	return false
}

func (c *Coordinator) addLineage(ready *lifecycle.Checkpoint, r *run, s *model.Stream) (err error) {
	progress := model.Progress{Counts: maps.Clone(s.Progress.Counts)}
	for _, report := range ready.Reports {
		for block, n := range report.Counts {
			progress.Count(block, n)
		}
	}
	if len(progress.Counts) > 0 { // Lineage has only the edges that rows went along.
		ready.Lineage, err = c.cfg.Lineage(r.spec, r.plan, progress.Totals())
	}
	return err
}
