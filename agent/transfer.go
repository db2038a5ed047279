package agent

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// uploadPiece is the size of one message of an upload; artifact.proto allows 1 MiB.
const uploadPiece = 256 << 10

// fetch downloads a blob that the slice needs, going on where it broke off.
func (t *attempt) fetch(ctx context.Context, digest string, offset int64, w io.Writer) error {
	full := func(err error) { t.report("preparing", withHint(err)) } // it is tried again for as long as that takes
	return t.a.fetch(ctx, t.log, &apiv1.DownloadBlobRequest{Digest: digest, Offset: offset, Run: t.runID()}, w, full)
}

// fetch downloads a blob from the offset of the request on, going on where it broke off. full hears
// each time that w does not take it, or that the S3 store does not give it.
func (a *Agent) fetch(ctx context.Context, log *slog.Logger, req *apiv1.DownloadBlobRequest, w io.Writer, full func(error)) error {
	to := &download{req: req, w: w, full: full}
	return a.retry(ctx, log, "fetch blob", func(ctx context.Context) error {
		req.Direct = true
		get, err := a.receive(ctx, to)
		if err != nil || get == nil {
			return err
		}
		if err := a.getObject(ctx, get, to); !errors.Is(err, errs.NotFound) {
			return err
		}
		req.Direct = false // A control node may have it still, and else says what is missing.
		_, err = a.receive(ctx, to)
		return err
	})
}

// download writes the bytes of a blob, and keeps the offset of its request up to date.
type download struct {
	req  *apiv1.DownloadBlobRequest
	w    io.Writer
	full func(error)
}

func (d *download) Write(p []byte) (int, error) {
	n, err := d.w.Write(p)
	d.req.Offset += int64(n)
	if err != nil {
		err = errs.E(errs.Exhausted, "", "write to the cache: %w", err)
		d.full(err)
	}
	return n, err
}

// receive downloads from a control node, unless that answers with a request for the S3 store.
func (a *Agent) receive(ctx context.Context, to *download) (*apiv1.SignedRequest, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := apiv1.NewArtifactServiceClient(a.cfg.API).Download(ctx, to.req)
	if err != nil {
		return nil, err
	}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil || m.Get != nil {
			return m.GetGet(), err
		}
		if _, err := to.Write(m.Data); err != nil {
			return nil, err
		}
	}
}

func (t *attempt) runID() string {
	run, _, _ := t.key()
	return run
}

// store checks each part of a successful slice against what it said, and puts it on a
// majority of control nodes or into the S3 store. Only then may the exit be reported: a commit refers to parts
// that exist. The outputs of an unsuccessful or unwanted slice are garbage.
func (t *attempt) store(ctx context.Context, as *apiv1.SliceAssignment) error {
	t.mu.Lock()
	done, exit, stored, dropped := t.rec.Done, t.rec.Exit, t.rec.Stored, t.rec.Dropped
	t.mu.Unlock()
	if stored || dropped != "" || done == nil || exit.Reason != keeper.ReasonExited || exit.Code != 0 {
		return nil
	}
	expected := map[string]int{}
	for i, b := range as.Outputs {
		expected[b] = i
	}
	for _, p := range done.Parts {
		output, ok := expected[p.Block]
		if !ok {
			return errs.E(errs.Corrupt, "store outputs", "the slice reports a part of %q, which is not its output", p.Block)
		}
		delete(expected, p.Block)
		t.report("running", "storing output "+p.Block)
		if err := t.upload(ctx, as.Herd, output, p); err != nil {
			return err
		}
	}
	for b := range expected {
		return errs.E(errs.Corrupt, "store outputs", "the slice reports no part of its output %q", b)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rec.Stored = true
	if len(done.Parts) > 0 {
		t.times.stored.mark()
	}
	if err := t.save(); err != nil {
		t.log.Warn("staging files are kept until the leader has recorded the exit", "err", err)
	}
	return nil
}

// dropStaging removes the files of the slice's outputs, which nobody reads any more. Where a new agent
// would have to store them once more, because the record does not say that they are, they stay.
func (t *attempt) dropStaging(as *apiv1.SliceAssignment) {
	t.mu.Lock()
	again := t.rec.Stored && !t.saved.Stored
	t.mu.Unlock()
	if again {
		return
	}
	for i, block := range as.Outputs {
		names := []string{t.staging(i)}
		if plan.CheckName(block) == nil {
			names = append(names, t.formerStaging(block))
		}
		for _, name := range names {
			if err := there(os.Remove(name)); err != nil {
				t.log.Warn("a staging file is left until the leader has recorded the exit", "err", err)
			}
		}
	}
}

func (t *attempt) upload(ctx context.Context, herd string, output int, p slicechan.Part) error {
	f, err := t.staged(output, p.Block)
	if err != nil {
		return err
	}
	defer f.Close()
	h := sha256.New()
	n, err := io.Copy(h, f)
	if err != nil {
		return err
	}
	if got := "sha256:" + hex.EncodeToString(h.Sum(nil)); got != p.Digest || n != p.Bytes {
		return errs.E(errs.Corrupt, "store output "+p.Block, "the slice reported %d bytes of %s, its file has %d of %s", p.Bytes, p.Digest, n, got)
	}
	// The control plane looks once more when it records the exit (runs, withParts): a blob that
	// was collected meanwhile costs this attempt, and the next one asks.
	_, _, epoch := t.key()
	if epoch == 1 && t.a.held.has(herd, p.Digest) {
		return nil
	}
	// Stat and Upload may reach different replicas: one that misses the beginning says
	// Conflict, and gets the whole.
	whole := false
	if err := t.a.retry(ctx, t.log, "store output "+p.Block, func(ctx context.Context) (err error) {
		defer func() {
			if err != nil && ctx.Err() == nil { // It may be tried again for a long time.
				t.report("running", "storing output "+p.Block+": "+withHint(err))
			}
		}()
		api := apiv1.NewArtifactServiceClient(t.a.cfg.API)
		st, err := api.Stat(ctx, &apiv1.StatBlobRequest{Digest: p.Digest, Herd: herd})
		if err != nil {
			return err
		}
		if st.Complete {
			return nil
		}
		if st.Direct {
			if done, err := t.a.putObject(ctx, f, &apiv1.DirectBlobRequest{Digest: p.Digest, Size: p.Bytes, Herd: herd}); done || err != nil {
				return err
			}
		}
		offset := min(st.Uploaded, p.Bytes)
		if whole {
			offset = 0
		}
		_, err = uploadBlob(ctx, api, f, &apiv1.UploadBlobRequest{Digest: p.Digest, Size: p.Bytes, Offset: offset, Herd: herd})
		whole = errors.Is(err, errs.Conflict) || errors.Is(err, errs.Corrupt)
		if errors.Is(err, errs.Corrupt) {
			// Our bytes are right, see above: what had arrived earlier was damaged there.
			err = errs.E(errs.Unavailable, "", "%w", err)
		}
		return err
	}); err != nil {
		return err
	}
	t.a.held.add(herd, p.Digest)
	return nil
}

// putPassing stores a blob of a checkpoint durably, without an entry in Barn. It is removed after
// artifacts.PassingFor unless a checkpoint adopts it. full hears of each refusal for want of room or
// quota, and of a store that is away. It is tried again after both.
func (a *Agent) putPassing(ctx context.Context, log *slog.Logger, herd string, f *os.File, digest string, size int64, full func(error)) error {
	return a.retry(ctx, log, "store blob of a checkpoint", func(ctx context.Context) error {
		err := a.pass(ctx, f, &apiv1.DirectBlobRequest{Digest: digest, Size: size, Herd: herd, Passing: true})
		if errors.Is(err, errs.Exhausted) || errors.Is(err, errs.Unavailable) {
			full(err)
		}
		return err
	})
}

// pass is one try of putPassing. It goes the way that the last blob went, so that it need not ask.
func (a *Agent) pass(ctx context.Context, f *os.File, blob *apiv1.DirectBlobRequest) error {
	if a.objects.used.Load() {
		if done, err := a.putObject(ctx, f, blob); done || err != nil {
			return err
		}
	}
	resp, err := uploadBlob(ctx, apiv1.NewArtifactServiceClient(a.cfg.API), f, &apiv1.UploadBlobRequest{Digest: blob.Digest, Size: blob.Size, Herd: blob.Herd, Passing: true})
	if err == nil {
		a.objects.used.Store(resp.Direct)
	}
	return err
}

// withHint is the text of an error with its next step, for a status.
func withHint(err error) string {
	if hint := errs.HintOf(err); hint != "" {
		return err.Error() + "; " + hint
	}
	return err.Error()
}

// heldFor is how long a blob that the control plane held is taken to be held still. It is
// short beside the age below which nothing is collected.
const heldFor = time.Minute

// maxHeld bounds how many are remembered.
const maxHeld = 4096

// heldBlobs remembers which blobs the control plane was seen to hold for a herd. Equal outputs
// are common, and the empty one, of a slice that rejected nothing, is the rule.
type heldBlobs struct {
	mu sync.Mutex
	at map[[2]string]time.Time // by herd and digest
}

func (s *heldBlobs) has(herd, digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.at[[2]string{herd, digest}]
	return ok && time.Since(at) < heldFor
}

func (s *heldBlobs) add(herd, digest string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at == nil || len(s.at) >= maxHeld {
		s.at = map[[2]string]time.Time{}
	}
	s.at[[2]string{herd, digest}] = time.Now()
}

// uploadBlob sends f from head.Offset on and waits for the answer.
func uploadBlob(ctx context.Context, api apiv1.ArtifactServiceClient, f *os.File, head *apiv1.UploadBlobRequest) (*apiv1.UploadBlobResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := api.Upload(ctx)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, min(head.Size+1, uploadPiece))
	r := io.NewSectionReader(f, head.Offset, head.Size-head.Offset)
	m := head
	for {
		n, err := io.ReadFull(r, buf)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, err
		}
		m.Data = buf[:n]
		// A failed Send hides its cause; CloseAndRecv returns it.
		if n > 0 || m == head {
			if serr := stream.Send(m); serr != nil {
				break
			}
		}
		if err != nil {
			break
		}
		m = &apiv1.UploadBlobRequest{}
	}
	return stream.CloseAndRecv()
}
