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
)

// record is a row of a table of streams, opened for a change.
type record[T any] struct {
	key, herd string
	value     T
	found     bool
	blobs     map[string]int64 // that it refers to
}

type (
	streamRecord   = record[model.Stream]
	rollbackRecord = record[checkpoint.Stream]
)

func openStream(r model.Reader, herd, name string) (s *streamRecord, err error) {
	s = &streamRecord{key: model.StreamKey(model.StreamPrefix, herd, name), herd: herd}
	s.value, s.found, err = model.Get[model.Stream](r, s.key)
	s.blobs = s.value.Blobs()
	return s, err
}

func openRollback(r model.Reader, herd, name string) (s *rollbackRecord, err error) {
	s = &rollbackRecord{key: model.StreamKey(model.RollbackPrefix, herd, name), herd: herd}
	s.value, s.found, err = model.Get[checkpoint.Stream](r, s.key)
	s.blobs = s.value.Blobs()
	return s, err
}

// save writes the record, which needs these blobs from now on. The others are collected unless somebody else refers to them.
func (r *record[T]) save(tx *barn.Tx, now time.Time, blobs map[string]int64) error {
	owner := model.StreamOwner(r.key)
	for _, digest := range slices.Sorted(maps.Keys(blobs)) {
		if _, has := r.blobs[digest]; !has {
			if err := artifacts.Adopt(tx, now, digest, blobs[digest], r.herd, owner); err != nil {
				return err
			}
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(r.blobs)) {
		if _, needs := blobs[digest]; !needs {
			artifacts.Unref(tx, digest, owner)
			if err := artifacts.Drop(tx, digest); err != nil {
				return err
			}
		}
	}
	r.blobs = blobs
	return model.Put(tx, r.key, r.value)
}

func (r *record[T]) delete(tx *barn.Tx) error {
	if !r.found {
		return nil
	}
	defer tx.Delete(r.key)
	return r.save(tx, time.Time{}, nil)
}

func versionOf(s *model.Spec) string {
	return fmt.Sprintf("%.12x", sha256.Sum256(fmt.Appendf(nil, "%s %q", s.BundleDigest, s.Params)))
}

// AdmitChange applies checkpoint.Stream.Admits to a run that is about to be proposed, and returns its warnings. It leaves only
// blocks in the run's Dropped, because replicas of earlier releases know no columns there.
func AdmitChange(r model.Reader, s *model.Spec) (warnings []string, err error) {
	if s.Stream == nil {
		return nil, nil
	}
	stream, err := openStream(r, s.Herd, s.Name)
	if err != nil {
		return nil, err
	}
	from, err := startOf(r, s, stream.value.Handover())
	if err != nil {
		return nil, err
	}
	s.Stream.Dropped, warnings, err = from.Admits(s.Stream.Layout, s.Stream.Dropped)
	return warnings, err
}

// MayFollow refuses a run that could not go on from its pipeline's stream as that is now.
func MayFollow(r model.Reader, s *model.Spec) error {
	const op = "submit run"
	if s.Stream == nil {
		return nil
	}
	stream, err := openStream(r, s.Herd, s.Name)
	switch now := &stream.value; {
	case err != nil:
		return err
	case now.Next != "":
		return errs.E(errs.Conflict, op, "run %s is about to take over pipeline %s", now.Next, s.Name).WithHint("wait for it, or end it: runink stop %s", now.Next)
	case now.Live && !s.Stream.Replace:
		return errs.E(errs.Conflict, op, "pipeline %s runs already, as %s", s.Name, now.Run).WithHint("add --replace to take over from it")
	}
	from, err := startOf(r, s, stream.value.Handover())
	if err != nil {
		return err
	}
	return from.Allows(s.Stream.Layout, s.Stream.Dropped)
}

// startOf returns the checkpoint from which a run goes on. Its ID is empty for a fresh start.
func startOf(r model.Reader, s *model.Spec, now *checkpoint.Stream) (checkpoint.Stream, error) {
	if s.Reread {
		return checkpoint.Stream{}, nil
	}
	if !s.Stream.Rollback {
		return *now, nil
	}
	back, err := openRollback(r, s.Herd, s.Name)
	if err == nil && !back.found {
		err = errs.E(errs.NotFound, "submit run", "pipeline %s has no checkpoint of an earlier version", s.Name).WithField("--rollback").WithHint("leave it out")
	}
	if back.value.ID == now.ID { // Sinks know the numbers that they have had.
		back.value.N, back.value.Outputs = now.N, now.Outputs
	}
	return back.value, err
}

// follow gives a run that was just recorded its pipeline's stream, or has it wait for that.
func (h Hooks) follow(tx *barn.Tx, m barn.Meta, s *model.Spec) error {
	a, err := h.openAttempts(tx, m.Time, s.ID)
	stream, streamErr := openStream(tx, s.Herd, s.Name)
	if err := cmp.Or(err, streamErr); err != nil {
		return err
	}
	if a.st.Stream = &(model.Progress{}); !stream.value.Live {
		return cmp.Or(a.takeStream(stream), a.save())
	}
	for i := range a.st.Regions {
		a.st.Regions[i].Phase = model.RegionWaiting
	}
	old := stream.value.Run
	a.st.Reason, stream.value.Next = "it waits for the last checkpoint of run "+old, s.ID
	if err := cmp.Or(a.save(), stream.save(tx, m.Time, stream.blobs)); err != nil {
		return err
	}
	_, err = h.stopStream(tx, m, Stopping{Run: old})
	return err
}

// takeStream lets the run begin. The caller saves it.
func (a *attempts) takeStream(stream *streamRecord) error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	old := stream.value
	from, err := startOf(a.tx, spec, &old.Stream)
	if err == nil {
		err = from.Allows(spec.Stream.Layout, spec.Stream.Dropped)
	}
	if err != nil {
		return a.end(model.RunFailed, err.Error(), errs.HintOf(err))
	}
	if from.ID == "" {
		from.ID = fmt.Sprintf("%.8x", sha256.Sum256([]byte(a.run))) // The ids of runs begin alike.
	}
	// The checkpoint that is given up here stays for a rollback. Otherwise the run's first commit gives it up.
	if spec.Reread && old.N > 0 {
		if err := keepForRollback(a.tx, a.now, spec, old.Stream); err != nil {
			return err
		}
	}
	from.Adopt(spec.Stream.Layout, spec.Stream.Dropped)
	stream.value = model.Stream{Stream: from, Run: a.run, Live: true, Version: old.Version, Recent: old.Recent, Progress: model.Progress{ID: from.ID}}
	if spec.Reread || spec.Stream.Rollback {
		stream.value.Version, stream.value.Recent = versionOf(spec), checkpoint.Recent{}
	}
	if spec.Stream.Accept {
		stream.value.Recent = checkpoint.Recent{Accepted: a.now}
	}
	a.st.Reason = ""
	for i := range a.st.Regions {
		a.st.Regions[i].Phase = model.RegionWaiting
	}
	if err := a.proceed(); err != nil {
		return err
	}
	return stream.save(a.tx, a.now, stream.value.Blobs())
}

func keepForRollback(tx *barn.Tx, now time.Time, spec *model.Spec, s checkpoint.Stream) error {
	back, err := openRollback(tx, spec.Herd, spec.Name)
	if err != nil {
		return err
	}
	back.value = s
	return back.save(tx, now, s.Blobs())
}

// leaveStream is called for a run that has ended. It moves what the run has committed into its state, and lets the run
// begin that waits for the stream.
func (h Hooks) leaveStream(tx *barn.Tx, now time.Time, run string, st *model.State) error {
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
	next := s.Next
	if s.Next = ""; next != run {
		if st.Stream, s.Live = new(s.Progress), false; st.Quality == nil {
			st.Quality = s.Quality
		}
		if st.Phase == model.RunSucceeded && s.Stop {
			st.Reason = fmt.Sprintf("stopped at checkpoint %d", s.N)
		}
		if st.Phase == model.RunSucceeded && next != "" {
			st.Reason += "; run " + next + " takes over"
		}
	}
	if err := stream.save(tx, now, stream.blobs); err != nil || next == "" || next == run {
		return err
	}
	a, err := h.openAttempts(tx, now, next)
	if err != nil {
		return err
	}
	return cmp.Or(a.takeStream(stream), a.save())
}

// Stopping is the payload of CmdStopStream.
type Stopping struct {
	Run   string `json:"run"`
	Drain bool   `json:"drain,omitempty"`
}

func (h Hooks) stopStream(tx *barn.Tx, m barn.Meta, p Stopping) (none, error) {
	const op = "stop run"
	spec, st, err := model.ReadRun(tx, op, p.Run)
	switch {
	case err != nil:
		return none{}, err
	case spec.Stream == nil:
		return none{}, errs.E(errs.Invalid, op, "run %s takes no checkpoints", p.Run).WithField("id").WithHint("cancel it")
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
		return none{}, errs.E(errs.Conflict, op, "run %s is stopping already, and keeps its windows open", p.Run).WithHint("run the pipeline again, and stop that run with --drain")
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
	back, backErr := openRollback(tx, p.Herd, p.Name)
	switch err := cmp.Or(err, backErr); {
	case err != nil:
		return none{}, err
	case !stream.found:
		return none{}, errs.E(errs.NotFound, op, "pipeline %q of herd %s has no checkpoints", p.Name, p.Herd).WithField("name").WithHint("`runink stream list` shows those that have")
	case stream.value.Live:
		return none{}, errs.E(errs.Conflict, op, "run %s of it is not over", stream.value.Run).WithHint("runink stop %s", stream.value.Run)
	}
	return none{}, cmp.Or(stream.delete(tx), back.delete(tx))
}

// DeleteStreams deletes those of a herd that has no live run.
func DeleteStreams(tx *barn.Tx, herd string) (err error) {
	prefix := model.StreamKey(model.StreamPrefix, herd, "")
	var names []string
	tx.Range(prefix, func(key string, _ barn.Value) bool {
		names = append(names, key[len(prefix):])
		return true
	})
	for _, name := range names {
		stream, streamErr := openStream(tx, herd, name)
		back, backErr := openRollback(tx, herd, name)
		err = cmp.Or(err, streamErr, backErr, stream.delete(tx), back.delete(tx))
	}
	return err
}

// steady is how long an attempt of an endless run must have lived for the failures before it not to count.
const steady = 10 * time.Minute

// forgive is called before the failure of such an attempt is counted.
func (a *attempts) forgive(r *model.RegionState, cause *model.NamedSlice) {
	if a.st.Stream != nil && !cause.Started.IsZero() && cause.Ended.Sub(cause.Started) >= steady {
		r.Retries = 0
	}
}
