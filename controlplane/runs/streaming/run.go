package streaming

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
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// run is the coordinator's state for a live run. It is created when the first slice reports.
type run struct {
	spec     *model.Spec
	plan     *plan.Plan
	attempts map[string]*sliceAttempt // by slice

	epoch       uint64 // of region 0, which contains all slices except listers and publishers
	round       *checkpoint.Round
	cutAt       time.Time // when the checkpoint in progress was ordered
	quality     []quality.Result
	commitError string // why the last commit failed

	checkpoints checkpointLog
	history     []historyPoint // oldest first
	samples     []sample       // from the current epoch, oldest first
	scaleLimit  string         // why the run is not scaled up
}

// sliceAttempt holds the latest message from a slice's current attempt, and the last order sent to it.
type sliceAttempt struct {
	node  *nodeStream
	key   *apiv1.SliceKey
	spec  *model.SliceSpec
	sinks []string // the sinks that the slice publishes

	latest   *apiv1.SliceNews
	status   *checkpoint.Status
	report   *checkpoint.Report
	receipt  *checkpoint.Receipt
	storedAt time.Time // when the oldest blob in the report or receipt was stored

	lastOrder []byte
}

// lineageInterval is how often the lineage of a live run is recorded.
const lineageInterval = time.Hour

// maxAge returns the maximum time between the upload of a blob and the commit of a checkpoint that references it.
func (c *Coordinator) maxAge() time.Duration {
	return c.cfg.TimeScale.Apply(artifacts.TemporaryTTL) / 2
}

// advanceRun sends orders to a run's slices and returns the reports and receipts that are ready to commit, or nil if
// there are none. An error of kind Invalid means that the run cannot continue.
func (c *Coordinator) advanceRun(v barn.View, r *run) (*lifecycle.Checkpoint, error) {
	s, err := c.cfg.Tables.StreamOf(v, r.spec)
	st, stateErr := c.cfg.Tables.State(v, r.spec.ID)
	if err := errors.Join(err, stateErr); err != nil {
		return nil, err
	}
	if s == nil {
		delete(c.runs, r.spec.ID)
		return nil, nil
	}
	r.checkpoints.confirm(s)
	r.dropEndedAttempts(&st)
	r.round.Request(s.ForcedCheckpoint)
	now := time.Now()
	ready := &lifecycle.Checkpoint{Run: r.spec.ID, Epochs: map[int]uint64{}}
	for _, attempt := range mapsx.Sorted(r.attempts) {
		if err := attempt.collect(ready, r.round, s, now.Add(-c.maxAge())); err != nil {
			return nil, err
		}
	}
	if err := c.sendOrders(r, s, now); err != nil {
		return nil, err
	}
	if len(r.round.Missing(&s.Stream)) == 0 {
		ready.Epochs[0], ready.Reports = r.epoch, r.round.Reported(&s.Stream)
		if ready.Recent, r.quality, err = s.Recent.Evaluate(r.plan, now, ready.Reports); err != nil {
			return nil, err
		}
		ready.Quality = r.quality
		r.checkpoints.propose(r.plan, ready.Reports, now.Sub(r.cutAt))
		if now.Sub(s.Lineage) >= c.cfg.TimeScale.Apply(lineageInterval) || changesLineage(s.Progress.Counts, ready.Reports) {
			err = c.addLineage(ready, r, s)
		}
	}
	if err != nil || len(ready.Epochs) == 0 {
		return nil, err
	}
	return ready, nil
}

// dropEndedAttempts discards the attempts that have ended or are stopping. It starts a new round if region 0 is
// stopping or has a new epoch.
func (r *run) dropEndedAttempts(st *model.State) {
	maps.DeleteFunc(r.attempts, func(_ string, l *sliceAttempt) bool {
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

// collect adds a slice's publish receipt to the next Raft entry, or adds its checkpoint report to the current
// checkpoint round. A receipt or report is skipped if its blobs were stored before cutoff, because they may have
// been garbage-collected.
func (l *sliceAttempt) collect(ready *lifecycle.Checkpoint, round *checkpoint.Round, s *model.Stream, cutoff time.Time) error {
	fresh := l.storedAt.After(cutoff)
	if l.status != nil && s.CanReopen(l.status.Refused, l.sinks...) {
		ready.Epochs[l.spec.Region] = l.key.Epoch
		ready.Refusals = append(ready.Refusals, lifecycle.Refusal{Checkpoint: l.status.Refused, Sinks: l.sinks})
		return nil
	}
	if len(l.sinks) > 0 {
		next := s.Stream.Next(l.sinks...)
		if l.receipt == nil || next == nil || !l.receipt.Confirms(next) || !fresh {
			return nil
		}
		ready.Epochs[l.spec.Region] = l.key.Epoch
		var deadLetters []checkpoint.Part
		for _, receipt := range l.receipt.BySink() {
			ready.Receipts = append(ready.Receipts, receipt)
			if receipt.DeadLetters != nil {
				deadLetters = append(deadLetters, *receipt.DeadLetters)
			}
		}
		return l.checkBlobs(s, deadLetters, nil)
	}
	if l.status != nil {
		round.Request(l.status.Requested)
	}
	if l.report == nil || l.report.N != s.N+1 {
		return nil
	}
	l.report.Slice = l.spec.Name
	if !fresh {
		round.Withdraw(l.report)
		return nil
	}
	round.AddReport(l.report)
	return l.checkBlobs(s, l.report.Parts, l.report.Segments)
}

// checkBlobs rejects a blob unless the slice's node has stored it or the stream already references it. Otherwise a
// slice could gain access to another herd's data by reporting its digest.
func (l *sliceAttempt) checkBlobs(s *model.Stream, parts []checkpoint.Part, blobs []checkpoint.Blob) error {
	blobs = slices.Clip(blobs)
	for _, p := range parts {
		blobs = append(blobs, p.Blob)
		if s.Outputs[p.Block] == nil || p.Header < 0 || p.Header > p.Size {
			return errs.E(errs.Invalid, "", "slice %s reported an invalid part for output %q", l.spec.Name, p.Block)
		}
	}
	for _, b := range blobs {
		size, stored := l.latest.Stored[b.Digest]
		if stored && size == b.Size || slices.ContainsFunc(s.Slices, func(saved checkpoint.SliceState) bool { return slices.Contains(saved.Segments, b) }) {
			continue
		}
		return errs.E(errs.Invalid, "", "slice %s reported blob %.80s, which its node has not stored", l.spec.Name, b.Digest)
	}
	return nil
}

func (c *Coordinator) sendOrders(r *run, s *model.Stream, now time.Time) (err error) {
	cut, storeTime := r.round.Cut(&s.Stream, now), r.round.StoreTime(&s.Stream)
	if cut == s.N {
		r.cutAt = time.Time{}
	} else if r.cutAt.Before(s.Time) || r.cutAt.IsZero() {
		r.cutAt = now
	}
	for _, attempt := range r.attempts {
		order := checkpoint.Order{Cut: cut, Committed: s.N, StoreTime: storeTime, Stop: s.Stop, Drain: s.Drain, CatchUp: s.SeeksCorrection(), Finished: s.Finished}
		if sinks := attempt.sinks; len(sinks) > 0 {
			order = checkpoint.Order{Published: s.LastPublished(sinks...), Publish: s.Stream.Next(sinks...), Finished: s.Finished && !s.Unpublished()}
			order.MayRefuse = !s.Finished
		}
		out := &apiv1.SliceOrder{Key: attempt.key, MaxAge: durationpb.New(c.maxAge())}
		if out.Order, err = checkpoint.Encode(&order); err != nil {
			return err
		}
		if bytes.Equal(out.Order, attempt.lastOrder) {
			continue
		}
		attempt.lastOrder = out.Order
		if attempt.latest.WantsStart {
			start := s.Start(nil)
			if s.Progress.N == 0 {
				start.Dropped, start.Replaced, start.ReleaseOnly = r.spec.Stream.Dropped, r.spec.Stream.Replaced, r.spec.Stream.ReleaseOnly
			}
			if out.Start, err = checkpoint.Encode(&start); err != nil {
				return err
			}
		}
		attempt.node.send(out)
	}
	return nil
}

// changesLineage reports whether any block has just read or written its first rows in this run, or has read another
// snapshot of a table.
func changesLineage(before map[string]checkpoint.Count, reports []checkpoint.Report) bool {
	for _, report := range reports {
		for block, n := range report.Counts {
			if old := before[block]; old.In == 0 && n.In > 0 || old.Out == 0 && n.Out > 0 || n.Snapshot != "" && n.Snapshot != old.Snapshot {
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
			progress.AddCount(block, n)
		}
	}
	if len(progress.Counts) > 0 { // Lineage contains only edges that carried rows.
		ready.Lineage, err = c.cfg.Lineage(r.spec, r.plan, progress.Totals())
	}
	return err
}
