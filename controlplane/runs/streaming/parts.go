package streaming

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// An output that is stored in the cluster gains a part at every checkpoint. Parts are merged to keep their number
// low. Parts from different days are never merged, because retention can only delete a part as a whole.
const (
	mergeInterval  = 10 * time.Second
	mergeThreshold = 16
	maxMergedBytes = 256 << 20
	secondsPerDay  = 24 * 60 * 60
)

func (c *Coordinator) mergeLoop(ctx context.Context) error {
	var cutoff retention.Cutoff
	for {
		if retry.Sleep(ctx, c.cfg.TimeScale.Apply(mergeInterval)) != nil {
			return nil
		}
		c.mu.Lock()
		all := slices.Collect(maps.Values(c.runs))
		c.mu.Unlock()
		for _, r := range all {
			if err := c.mergeOutputs(ctx, r.spec, &cutoff); err != nil && ctx.Err() == nil && !errors.Is(err, errs.Conflict) {
				c.cfg.Log.Warn("cannot merge output parts", "run", r.spec.ID, "err", err)
			}
		}
	}
}

func (c *Coordinator) mergeOutputs(ctx context.Context, spec *model.Spec, cutoff *retention.Cutoff) error {
	v, err := c.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	st, err := c.cfg.Tables.State(v, spec.ID)
	if err != nil || len(st.Outputs) == 0 || st.Final() {
		return err
	}
	settings, settingsErr := retention.Read(v)
	keepsParts, err := retention.KeepsOnlyCopies(v)
	err = cmp.Or(settingsErr, err)
	expiry, byAge := cutoff.At(time.Now(), settings.RunAge())
	for i := 0; i < len(st.Outputs) && err == nil; i++ {
		parts := st.Outputs[i].Parts
		j := lifecycle.JoinPartsRequest{Run: spec.ID, Block: st.Outputs[i].Block}
		for byAge && !keepsParts && len(j.Old) < len(parts) && parts[len(j.Old)].Added < expiry.Unix() {
			j.Old = parts[:len(j.Old)+1]
		}
		if len(j.Old) == 0 {
			if j.At, j.Old = partsToJoin(parts); len(j.Old) == 0 {
				continue
			}
			j.New = make([]model.Part, 1)
			j.New[0], err = c.join(ctx, spec.Herd, j.Old)
		}
		if err == nil {
			err = c.cfg.Propose(ctx, lifecycle.CmdJoinParts, false, j, nil)
		}
	}
	return err
}

// partsToJoin returns the newest range of adjacent parts that is worth merging, and its start index. Parts from a
// past day are always worth merging. A part from the current day is merged only once the parts after it add up to
// half its size. This rule ensures that each row is copied only a few times.
func partsToJoin(parts []model.Part) (start int, selected []model.Part) {
	for end := len(parts); end > 0; end = start {
		today := parts[end-1].Added/secondsPerDay == parts[len(parts)-1].Added/secondsPerDay
		size := parts[end-1].Bytes
		for start = end - 1; start > 0; start-- {
			p := parts[start-1]
			if p.Added/secondsPerDay != parts[start].Added/secondsPerDay || size+p.Bytes > maxMergedBytes || today && p.Bytes > max(2*size, 1<<20) {
				break
			}
			size += p.Bytes
		}
		if end-start >= mergeThreshold || end-start > 1 && (!today || size > maxMergedBytes/2) {
			return start, parts[start:end]
		}
	}
	return 0, nil
}

// join concatenates parts and stores them as one blob. It reads the parts twice, because the digest must be known
// before the upload.
func (c *Coordinator) join(ctx context.Context, herd string, parts []model.Part) (model.Part, error) {
	merged := parts[0]
	for _, p := range parts[1:] {
		merged.Rows, merged.Bytes, merged.Added = merged.Rows+p.Rows, merged.Bytes+p.Bytes-p.Header, p.Added
	}
	sum := sha256.New()
	if err := c.copyParts(ctx, sum, parts); err != nil {
		return merged, err
	}
	merged.Digest = blobdir.Digest(sum)
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(c.copyParts(ctx, w, parts)) }()
	chunk := make([]byte, min(merged.Bytes+1, artifacts.ChunkSize))
	_, err := c.cfg.Blobs.UploadTemporary(ctx, herd, merged.Digest, merged.Bytes, func() ([]byte, error) {
		n, err := r.Read(chunk)
		return chunk[:n], err
	})
	return merged, err
}

func (c *Coordinator) copyParts(ctx context.Context, w io.Writer, parts []model.Part) error {
	for i, p := range parts {
		r, err := c.cfg.Blobs.Open(ctx, p.Digest)
		if err != nil {
			return err
		}
		if i > 0 {
			_, err = io.CopyN(io.Discard, r, p.Header)
		}
		if err == nil {
			_, err = io.Copy(w, r)
		}
		if err = errors.Join(err, r.Close()); err != nil {
			return err
		}
	}
	return nil
}
