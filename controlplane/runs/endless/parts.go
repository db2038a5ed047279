package endless

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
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
	"github.com/runink/runink/internal/errs"
)

// An output that stays in the cluster gets a part at each checkpoint. They are joined so that there are few, but not across
// days, because retention deletes whole parts.
const (
	tidyEvery  = 10 * time.Second
	fewParts   = 16
	largePart  = 256 << 20
	secondsDay = 24 * 60 * 60
)

func (c *Coordinator) tidy(ctx context.Context) error {
	var cutoff retention.Cutoff
	for {
		select {
		case <-time.After(c.scaled(tidyEvery)):
		case <-ctx.Done():
			return nil
		}
		c.mu.Lock()
		all := slices.Collect(maps.Values(c.runs))
		c.mu.Unlock()
		for _, r := range all {
			if err := c.tidyRun(ctx, r.spec, &cutoff); err != nil && ctx.Err() == nil && !errors.Is(err, errs.Conflict) {
				c.cfg.Log.Warn("the parts of an output are not joined", "run", r.spec.ID, "err", err)
			}
		}
	}
}

func (c *Coordinator) tidyRun(ctx context.Context, spec *model.Spec, cutoff *retention.Cutoff) error {
	v, err := c.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	st, err := c.cfg.Tables.State(v, spec.ID)
	if err != nil || len(st.Outputs) == 0 || st.Final() {
		return err
	}
	keep, err := retention.Read(v)
	before, aged := cutoff.At(time.Now(), keep.RunAge())
	for i := 0; i < len(st.Outputs) && err == nil; i++ {
		parts := st.Outputs[i].Parts
		j := lifecycle.Joining{Run: spec.ID, Block: st.Outputs[i].Block}
		for aged && len(j.Old) < len(parts) && parts[len(j.Old)].Added < before.Unix() {
			j.Old = parts[:len(j.Old)+1]
		}
		if len(j.Old) == 0 {
			if j.At, j.Old = toJoin(parts); len(j.Old) == 0 {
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

// toJoin returns the newest neighbours that are worth joining. Those of a day that is over all are. Of the present day a
// part is joined when the later ones have half its size together, so a row is copied a few times only.
func toJoin(parts []model.Part) (at int, some []model.Part) {
	for end := len(parts); end > 0; end = at {
		today := parts[end-1].Added/secondsDay == parts[len(parts)-1].Added/secondsDay
		size := parts[end-1].Bytes
		for at = end - 1; at > 0; at-- {
			p := parts[at-1]
			if p.Added/secondsDay != parts[at].Added/secondsDay || size+p.Bytes > largePart || today && p.Bytes > max(2*size, 1<<20) {
				break
			}
			size += p.Bytes
		}
		if end-at >= fewParts || end-at > 1 && (!today || size > largePart/2) {
			return at, parts[at:end]
		}
	}
	return 0, nil
}

// join stores the rows of some parts as one. It reads them twice, because a blob is stored under its digest.
func (c *Coordinator) join(ctx context.Context, herd string, parts []model.Part) (model.Part, error) {
	whole := parts[0]
	for _, p := range parts[1:] {
		whole.Rows, whole.Bytes, whole.Added = whole.Rows+p.Rows, whole.Bytes+p.Bytes-p.Header, p.Added
	}
	sum := sha256.New()
	if err := c.copyParts(ctx, sum, parts); err != nil {
		return whole, err
	}
	whole.Digest = "sha256:" + hex.EncodeToString(sum.Sum(nil))
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(c.copyParts(ctx, w, parts)) }()
	chunk := make([]byte, min(whole.Bytes+1, artifacts.ChunkSize))
	_, err := c.cfg.Blobs.Pass(ctx, herd, whole.Digest, whole.Bytes, func() ([]byte, error) {
		n, err := r.Read(chunk)
		return chunk[:n], err
	})
	return whole, err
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
