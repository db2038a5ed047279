package lifecycle

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
)

// record is a row of the stream or rollback table, opened for modification.
type record[T any] struct {
	key, herd string
	value     T
	found     bool
	blobs     map[string]int64 // sizes of the blobs that the stored row references, by digest
}

type (
	streamRecord   = record[model.Stream]
	rollbackRecord = record[checkpoint.Stream]
)

func openStream(r barn.Reader, herd, name string) (s *streamRecord, err error) {
	s = &streamRecord{key: model.StreamKey(model.StreamPrefix, herd, name), herd: herd}
	s.value, s.found, err = barn.Get[model.Stream](r, s.key)
	s.blobs = s.value.Blobs()
	return s, err
}

func openRollback(r barn.Reader, herd, name string) (s *rollbackRecord, err error) {
	s = &rollbackRecord{key: model.StreamKey(model.RollbackPrefix, herd, name), herd: herd}
	s.value, s.found, err = barn.Get[checkpoint.Stream](r, s.key)
	s.blobs = s.value.Blobs()
	return s, err
}

// save writes the record and makes it reference exactly the given blobs. Blobs that it no longer references are
// garbage-collected unless they have other references.
func (r *record[T]) save(tx *barn.Tx, now time.Time, blobs map[string]int64) error {
	owner := model.StreamOwner(r.key)
	for digest, blob := range mapsx.Sorted(blobs) {
		if _, referenced := r.blobs[digest]; !referenced {
			if err := artifacts.Adopt(tx, now, digest, blob, r.herd, owner); err != nil {
				return err
			}
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(r.blobs)) {
		if _, stillNeeded := blobs[digest]; !stillNeeded {
			artifacts.Unref(tx, digest, owner)
			if err := artifacts.Drop(tx, digest); err != nil {
				return err
			}
		}
	}
	r.blobs = blobs
	return barn.Put(tx, r.key, r.value)
}

func (r *record[T]) delete(tx *barn.Tx) error {
	if !r.found {
		return nil
	}
	defer deleteState(tx, r.key)
	return r.save(tx, time.Time{}, nil)
}

func versionOf(s *model.Spec) string {
	return fmt.Sprintf("%.12x", sha256.Sum256(fmt.Appendf(nil, "%s %q", s.BundleDigest, s.Params)))
}

// AdmitChange checks that a run that is about to be proposed can resume from its pipeline's checkpoint (see
// checkpoint.Stream.CheckRun), and returns the warnings. It removes the column names from s.Stream.Dropped, because
// replicas of earlier releases accept only block names there.
func AdmitChange(r barn.Reader, s *model.Spec) (warnings []string, err error) {
	if s.Stream == nil {
		return nil, nil
	}
	stream, err := openStream(r, s.Herd, s.Name)
	if err != nil {
		return nil, err
	}
	start, err := startCheckpoint(r, s, stream.value.Handover())
	if err != nil {
		return nil, err
	}
	s.Stream.Dropped, warnings, err = start.CheckRun(s.Stream.Layout, s.Stream.Dropped)
	return warnings, err
}

// CheckResume rejects a run that cannot resume from the current state of its pipeline's stream.
func CheckResume(r barn.Reader, s *model.Spec) error {
	const op = "submit run"
	if s.Stream == nil {
		return nil
	}
	if _, err := streamState(s).check(r, s, s.Identity); err != nil {
		return err
	}
	stream, err := openStream(r, s.Herd, s.Name)
	switch current := &stream.value; {
	case err != nil:
		return err
	case current.Next != "":
		return errs.E(errs.Conflict, op, "run %s is about to take over pipeline %s", current.Next, s.Name).WithHint("wait for it, or stop it with `runink stop %s`", current.Next)
	case current.Live && !s.Stream.Replace:
		return errs.E(errs.Conflict, op, "pipeline %s is already running as run %s", s.Name, current.Run).WithHint("add --replace to replace that run")
	}
	start, err := startCheckpoint(r, s, stream.value.Handover())
	if err != nil {
		return err
	}
	return start.CheckCompatible(s.Stream.Layout, s.Stream.Dropped)
}

// startCheckpoint returns the checkpoint that a run resumes from. Its ID is empty if the run starts from scratch.
func startCheckpoint(r barn.Reader, s *model.Spec, current *checkpoint.Stream) (checkpoint.Stream, error) {
	if s.Reread {
		return checkpoint.Stream{}, nil
	}
	if !s.Stream.Rollback {
		return *current, nil
	}
	rollback, err := openRollback(r, s.Herd, s.Name)
	if err == nil && !rollback.found {
		err = errs.E(errs.NotFound, "submit run", "pipeline %s has no checkpoint from an earlier version", s.Name).WithField("--rollback").WithHint("remove --rollback")
	}
	if rollback.value.ID == current.ID { // Keep the numbering, because sinks remember which checkpoint numbers they have written.
		rollback.value.N, rollback.value.Outputs = current.N, current.Outputs
	}
	return rollback.value, err
}

// attachStream makes a newly recorded run the owner of its pipeline's stream. If another run still owns the stream,
// attachStream stops that run and makes the new run wait.
func (h Hooks) attachStream(tx *barn.Tx, m barn.Meta, s *model.Spec) error {
	a, err := h.openAttempts(tx, m.Time, s.ID)
	stream, streamErr := openStream(tx, s.Herd, s.Name)
	if err := cmp.Or(err, streamErr); err != nil {
		return err
	}
	a.st.Stream = &(model.Progress{})
	if !stream.value.Live {
		return cmp.Or(a.acquireStream(stream), a.save())
	}
	for i := range a.st.Regions {
		a.st.Regions[i].Phase = model.RegionWaiting
	}
	old := stream.value.Run
	a.st.Reason, stream.value.Next = "waiting for the final checkpoint of run "+old, s.ID
	if err := cmp.Or(a.save(), stream.save(tx, m.Time, stream.blobs)); err != nil {
		return err
	}
	_, err = h.stopStream(tx, m, StopRequest{Run: old})
	return err
}

// acquireStream makes the run the owner of the stream and lets it start. The caller must save the run.
func (a *runAttempts) acquireStream(stream *streamRecord) error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	if err := keepBundle(a.tx, a.now, stream); err != nil {
		return err
	}
	old := stream.value
	start, err := startCheckpoint(a.tx, spec, &old.Stream)
	if err == nil {
		err = start.CheckCompatible(spec.Stream.Layout, spec.Stream.Dropped)
	}
	if err != nil {
		return a.endRun(model.RunFailed, err.Error(), errs.HintOf(err))
	}
	if start.ID == "" {
		start.ID = fmt.Sprintf("%.8x", sha256.Sum256([]byte(a.run))) // Hashed, because run IDs share their leading characters.
	}
	// --reread discards the current checkpoint at this point, so save the checkpoint now for a rollback. Without
	// --reread, the run's first commit saves it.
	if spec.Reread && old.N > 0 {
		if err := keepForRollback(a.tx, a.now, spec, old.Stream); err != nil {
			return err
		}
	}
	if spec.Reread && !spec.Stream.ReleaseOnly { // A run that only releases resources reads no rows, and would empty the sinks.
		start.Rereading = a.tx.Has(feature.ReplacedSinks)
	}
	if spec.Stream.Rollback { // The version changes below, and not at the first commit.
		if err := recordPlan(a.tx, &start, spec); err != nil {
			return err
		}
	}
	if err := streamState(spec).record(a.tx, spec); err != nil {
		return err
	}
	start.Adopt(spec.Stream.Layout, spec.Stream.Dropped)
	stream.value = model.Stream{Stream: start, Run: a.run, Live: true, Version: old.Version, Recent: old.Recent, Progress: model.Progress{ID: start.ID}}
	if spec.Reread || spec.Stream.Rollback {
		stream.value.Version, stream.value.Recent = versionOf(spec), checkpoint.RecentCounts{}
	}
	if spec.Stream.Accept {
		stream.value.Recent = checkpoint.RecentCounts{Accepted: a.now}
	}
	a.st.Reason = ""
	for i := range a.st.Regions {
		a.st.Regions[i].Phase = model.RegionWaiting
	}
	if err := a.unblockRegions(); err != nil {
		return err
	}
	return stream.save(a.tx, a.now, stream.value.Blobs())
}

func keepForRollback(tx *barn.Tx, now time.Time, spec *model.Spec, s checkpoint.Stream) error {
	rollback, err := openRollback(tx, spec.Herd, spec.Name)
	if err != nil {
		return err
	}
	rollback.value = s
	return rollback.save(tx, now, s.Blobs())
}

// releaseStream is called when a run has finished. It copies the run's committed progress from the stream into st,
// and starts the run that is waiting for the stream, if any.
func (h Hooks) releaseStream(tx *barn.Tx, now time.Time, run string, st *model.State) error {
	if st.Stream == nil {
		return nil
	}
	spec, err := h.tables.Spec(tx, run)
	if err != nil {
		return err
	}
	stream, err := openStream(tx, spec.Herd, spec.Name)
	s := &stream.value
	if err != nil || s.Next != run && (s.Run != run || !s.Live) {
		return err
	}
	nextRun := s.Next
	s.Next = ""
	if nextRun != run {
		st.Stream, s.Live = new(s.Progress), false
		if st.Quality == nil {
			st.Quality = s.Quality
		}
		if st.Phase == model.RunSucceeded && s.Stop {
			st.Reason = fmt.Sprintf("stopped at checkpoint %d", s.N)
		}
		if st.Phase == model.RunSucceeded && nextRun != "" {
			st.Reason += "; run " + nextRun + " takes over"
		}
	}
	if err := stream.save(tx, now, stream.blobs); err != nil || nextRun == "" || nextRun == run {
		return err
	}
	a, err := h.openAttempts(tx, now, nextRun)
	if err != nil {
		return err
	}
	return cmp.Or(a.acquireStream(stream), a.save())
}

// StopRequest is the payload of CmdStopStream.
type StopRequest struct {
	Run   string `json:"run"`
	Drain bool   `json:"drain,omitempty"`
}

func (h Hooks) stopStream(tx *barn.Tx, m barn.Meta, p StopRequest) (none, error) {
	const op = "stop run"
	spec, st, err := model.ReadRun(tx, op, p.Run)
	switch {
	case err != nil:
		return none{}, err
	case spec.Stream == nil:
		return none{}, errs.E(errs.Invalid, op, "run %s is not a streaming run", p.Run).WithField("id").WithHint("cancel it instead")
	case st.Phase == model.RunSucceeded:
		return none{}, nil
	case st.Phase == model.RunPending || st.Final():
		return h.cancel(tx, m, Cancellation{Run: p.Run})
	}
	tx.Audit(map[string]string{"stops": p.Run})
	stream, err := openStream(tx, spec.Herd, spec.Name)
	if err != nil {
		return none{}, err
	}
	if s := &stream.value; s.Stop && p.Drain && !s.Drain {
		return none{}, errs.E(errs.Conflict, op, "run %s is already stopping without closing its windows", p.Run).WithHint("run the pipeline again, and stop that run with --drain")
	}
	stream.value.Stop, stream.value.Drain = true, stream.value.Drain || p.Drain
	return none{}, stream.save(tx, m.Time, stream.blobs)
}

// StreamName is the payload of CmdDeleteStream.
type StreamName struct {
	Herd string `json:"herd"`
	Name string `json:"name"`
}

func deleteStream(tx *barn.Tx, _ barn.Meta, p StreamName) (none, error) {
	const op = "delete stream"
	tx.Audit(map[string]string{"herd": p.Herd, "pipeline": p.Name})
	stream, err := openStream(tx, p.Herd, p.Name)
	rollback, rollbackErr := openRollback(tx, p.Herd, p.Name)
	switch err := cmp.Or(err, rollbackErr); {
	case err != nil:
		return none{}, err
	case !stream.found:
		return none{}, errs.E(errs.NotFound, op, "pipeline %q of herd %s has no checkpoints", p.Name, p.Herd).WithField("name").WithHint("list the pipelines that have checkpoints with `runink stream list`")
	case stream.value.Live:
		return none{}, errs.E(errs.Conflict, op, "the pipeline's run %s has not finished", stream.value.Run).WithHint("stop it first with `runink stop %s`", stream.value.Run)
	}
	return none{}, cmp.Or(stream.delete(tx), rollback.delete(tx))
}

// DeleteStreams deletes all streams of a herd. The herd must have no live runs.
func DeleteStreams(tx *barn.Tx, herd string) (err error) {
	for _, name := range slices.Collect(barn.Names(tx, model.StreamKey(model.StreamPrefix, herd, ""))) {
		stream, streamErr := openStream(tx, herd, name)
		rollback, rollbackErr := openRollback(tx, herd, name)
		err = cmp.Or(err, streamErr, rollbackErr, stream.delete(tx), rollback.delete(tx))
	}
	return err
}

// stableAfter is how long an attempt of a streaming run must last before earlier failures no longer count towards
// MaxRetries.
const stableAfter = 10 * time.Minute

// resetRetriesIfStable resets the retry count if a streaming run's failed attempt lasted at least stableAfter. It is
// called before that failure is counted.
func (a *runAttempts) resetRetriesIfStable(r *model.RegionState, cause *model.NamedSlice) {
	if a.st.Stream != nil && !cause.Started.IsZero() && cause.Ended.Sub(cause.Started) >= stableAfter {
		r.Retries = 0
	}
}
