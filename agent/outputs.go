package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/agent/statedisk"
	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// storeOutputs verifies each output part of a successful slice against the slice's report, and uploads the part to a
// majority of the control nodes or to the S3 store. The exit must not be reported before the uploads finish, because
// a commit may only reference parts that exist. The outputs of a failed or dropped slice are discarded, except for its dead letters.
func (t *attempt) storeOutputs(ctx context.Context, assignment *apiv1.SliceAssignment) error {
	t.mu.Lock()
	done, fail, exit, stored, dropped := t.rec.Done, t.rec.Fail, t.rec.Exit, t.rec.Stored, t.rec.Dropped
	t.mu.Unlock()
	if !stored && done == nil && fail != nil && len(fail.DeadLetters) > 0 {
		if err := t.storeDeadLetters(assignment, fail.DeadLetters); err != nil { // The slice's own error must be reported.
			t.log.Warn("failed to store the rows that the failed slice has rejected", "err", err)
		}
		return t.a.runCtx.Err()
	}
	if stored || dropped != "" || done == nil || done.Resize != nil || exit.Reason != keeper.ReasonExited || exit.Code != 0 {
		return nil
	}
	expected := map[string]int{}
	for i, b := range assignment.Outputs {
		expected[b] = i
	}
	for _, p := range done.Parts {
		if p.Held && slices.Contains(t.streamable, p.Block) { // The control plane checks it.
			delete(expected, p.Block)
			continue
		}
		output, ok := expected[p.Block]
		if !ok {
			return errs.E(errs.Corrupt, "store outputs", "the slice reported a part for %q, which is not one of its outputs", p.Block)
		}
		delete(expected, p.Block)
		t.Report("running", "storing output "+p.Block)
		if err := t.upload(ctx, assignment.Herd, output, p); err != nil {
			return err
		}
	}
	for b := range expected {
		return errs.E(errs.Corrupt, "store outputs", "the slice reported no part for output %q", b)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Stored = true
	if len(done.Parts) > 0 {
		t.times.stored.mark()
	}
	if err := t.save(); err != nil {
		t.log.Warn("failed to save attempt record; keeping staging files until the leader has recorded the exit", "err", err)
	}
	return nil
}

// deadLetterTimeout is how long the upload of dead letters may delay the report of a failure.
const deadLetterTimeout = 2 * time.Minute

// storeDeadLetters uploads the rejected rows of a failed slice. Dropping the attempt does not cancel it, because the
// leader stops the whole region as soon as a neighbouring slice reports the failure.
func (t *attempt) storeDeadLetters(assignment *apiv1.SliceAssignment, parts []slicechan.Part) error {
	ctx, cancel := context.WithTimeout(t.a.runCtx, deadLetterTimeout)
	defer cancel()
	for _, p := range parts {
		output := slices.Index(assignment.Outputs, p.Block)
		if output < 0 {
			return errs.E(errs.Corrupt, "store outputs", "the slice has no output %q", p.Block)
		}
		if err := t.upload(ctx, assignment.Herd, output, p); err != nil {
			return err
		}
	}
	return t.Update(func(r *workload.Record) { r.Stored = true })
}

// removeStaging removes the staging files of the slice's outputs, which are no longer needed. It keeps them if
// saving the Stored flag failed, because a new agent would then have to upload them again.
func (t *attempt) removeStaging(assignment *apiv1.SliceAssignment) {
	t.mu.Lock()
	stillNeeded := t.rec.Stored && !t.saved.Stored
	t.mu.Unlock()
	if stillNeeded {
		return
	}
	for i := range assignment.Outputs {
		if err := statedisk.IgnoreNotExist(os.Remove(workload.StagingPath(t.dir, i))); err != nil {
			t.log.Warn("failed to remove staging file; it remains until the leader has recorded the exit", "err", err)
		}
	}
}

func (t *attempt) upload(ctx context.Context, herd string, output int, p slicechan.Part) error {
	f, err := os.Open(workload.StagingPath(t.dir, output))
	if err != nil {
		return err
	}
	defer f.Close()
	h := sha256.New()
	n, err := io.Copy(h, f)
	if err != nil {
		return err
	}
	if got := blobdir.Digest(h); got != p.Digest || n != p.Bytes {
		return errs.E(errs.Corrupt, "store output "+p.Block, "the slice reported %d bytes with digest %s, but its file has %d bytes with digest %s", p.Bytes, p.Digest, n, got)
	}
	// Skip the upload if the control plane recently had the blob. The control plane checks that it still has the
	// blob when it records the exit (see package runs). If the blob has been garbage-collected by then, this attempt
	// fails. Only the first epoch skips the upload, so the next attempt cannot fail in the same way.
	_, _, epoch := t.Key()
	if epoch == 1 && t.a.knownBlobs.has(herd, p.Digest) {
		return nil
	}
	u := &partUpload{attempt: t, herd: herd, part: p}
	return u.retry(ctx, func(ctx context.Context) error { return u.send(ctx, f) })
}

// partUpload is the upload of one part.
type partUpload struct {
	*attempt
	herd string
	part slicechan.Part
	// Stat and Upload may reach different replicas. If a replica does not have the start of the blob, it returns
	// Conflict, and the retry sends the whole blob.
	fromStart bool
}

func (u *partUpload) retry(ctx context.Context, try func(context.Context) error) error {
	err := u.retryVisibly(ctx, "store output "+u.part.Block, "storing output "+u.part.Block, try)
	if err == nil {
		u.a.knownBlobs.add(u.herd, u.part.Digest)
	}
	return err
}

// retryVisibly is like Node.Retry. Retries may go on for a long time, so it shows their cause in the slice's status.
func (t *attempt) retryVisibly(ctx context.Context, op, activity string, try func(context.Context) error) error {
	hasStalled := false
	err := t.a.node.Retry(ctx, t.log, op, func(ctx context.Context) error {
		err := try(ctx)
		if err != nil && ctx.Err() == nil {
			stall := activity + ": " + workload.WithHint(err)
			hasStalled = true
			t.setStall(stall)
			t.Report("running", stall)
		}
		return err
	})
	if hasStalled {
		t.setStall("")
	}
	return err
}

func (t *attempt) setStall(text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stall = text
}

// send uploads what the store lacks of the part. It reads content only forwards. The caller must verify the content.
func (u *partUpload) send(ctx context.Context, content io.ReaderAt) error {
	api, p := apiv1.NewArtifactServiceClient(u.a.cfg.API), u.part
	st, err := api.Stat(ctx, &apiv1.StatBlobRequest{Digest: p.Digest, Herd: u.herd})
	if err != nil || st.Complete {
		return err
	}
	if st.Direct {
		if done, err := u.a.blobs.putObject(ctx, content, &apiv1.DirectBlobRequest{Digest: p.Digest, Size: p.Bytes, Herd: u.herd}); done || err != nil {
			return err
		}
	}
	offset := min(st.Uploaded, p.Bytes)
	if u.fromStart {
		offset = 0
	}
	_, err = uploadBlob(ctx, api, content, &apiv1.UploadBlobRequest{Digest: p.Digest, Size: p.Bytes, Offset: offset, Herd: u.herd})
	u.fromStart = errs.IsAny(err, errs.Conflict, errs.Corrupt)
	if errors.Is(err, errs.Corrupt) { // The replica's partial upload is corrupt. Retry.
		return errs.E(errs.Unavailable, "", "%w", err)
	}
	return err
}

// knownBlobTTL is how long the agent assumes that the control plane still has a blob. It is much shorter than the
// minimum age for garbage collection.
const knownBlobTTL = time.Minute

// maxKnownBlobs limits the size of knownBlobs.
const maxKnownBlobs = 4096

// knownBlobs remembers which blobs the control plane recently had for each herd. Identical outputs are common,
// especially the empty dead-letter output of a slice that rejected no rows.
type knownBlobs struct {
	mu     sync.Mutex
	seenAt map[[2]string]time.Time // keyed by herd and digest
}

func (s *knownBlobs) has(herd, digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	seenAt, ok := s.seenAt[[2]string{herd, digest}]
	return ok && time.Since(seenAt) < knownBlobTTL
}

func (s *knownBlobs) add(herd, digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seenAt == nil || len(s.seenAt) >= maxKnownBlobs {
		s.seenAt = map[[2]string]time.Time{}
	}
	s.seenAt[[2]string{herd, digest}] = time.Now()
}
