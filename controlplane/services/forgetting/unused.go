package forgetting

import (
	"context"
	"slices"
	"strconv"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdEraseUnused = "forgetting.erase_unused"
	blobsPerEntry  = 1000
)

// unusedBlobs is the payload of cmdEraseUnused.
type unusedBlobs struct {
	Herd    string   `json:"herd"`
	Digests []string `json:"digests"`
	Upto    uint64   `json:"upto"`
}

func eraseUnused(tx *barn.Tx, p unusedBlobs) error {
	tx.Audit(map[string]string{"herd": p.Herd, "blobs": strconv.Itoa(len(p.Digests))})
	return artifacts.EraseUnused(tx, p.Digests, p.Upto)
}

// eraseUnusedBlobs ends the grace period of what deleted runs, dropped tables and failed attempts have left. It spares the
// blobs that do not have the subject, because a client may have uploaded them for a run that it is about to submit.
func (w *sweep) eraseUnusedBlobs(ctx context.Context) error {
	if w.dryRun {
		return nil
	}
	v, err := w.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return err
	}
	run, upto, err := w.oldestUnfinishedRun(v)
	if err != nil {
		return err
	}
	var digests []string
	isPending := false
	for _, b := range w.startBlobs {
		if !b.OwnedBy(w.record.Herd) || !artifacts.IsUnused(v, b.Digest, w.start.Index()) {
			continue
		}
		if isClean, err := w.isClean(ctx, b.Digest); err != nil {
			return err
		} else if isClean {
			continue
		}
		if artifacts.IsUnused(v, b.Digest, upto) {
			digests = append(digests, b.Digest)
		} else {
			isPending = true
		}
	}
	for batch := range slices.Chunk(digests, blobsPerEntry) {
		if err := w.h.Propose(ctx, cmdEraseUnused, unusedBlobs{w.record.Herd, batch, upto}, "", nil); err != nil {
			return err
		}
	}
	if isPending {
		return w.reportRemaining(run, "", "files that the run may be about to commit were not searched; repeat the command after it has finished")
	}
	return nil
}

func (w *sweep) isClean(ctx context.Context, digest string) (bool, error) {
	found, err := w.searchBlob(ctx, digest)
	if err != nil || found != unreadable {
		return found == absent, err
	}
	b, err := w.searchBundle(ctx, digest)
	if errs.IsAny(err, errs.Invalid, errs.NotFound, errs.Corrupt) {
		return false, nil
	}
	return err == nil && !b.hasSubject(), err
}

// oldestUnfinishedRun returns the herd's oldest batch run that has started and may still store parts, and the log index of its
// submission. Without such a run, the index is that of the start of the search.
func (w *sweep) oldestUnfinishedRun(v barn.View) (run string, index uint64, _ error) {
	index = w.start.Index()
	for id := range barn.Names(v, model.LivePrefix) {
		spec, st, err := model.ReadRun(v, op, id)
		if err != nil {
			return "", 0, err
		}
		record, _ := v.Get(model.SpecPrefix + id)
		if spec.Herd == w.record.Herd && spec.Program == nil && spec.Stream == nil && !st.Started.IsZero() && record.Created < index {
			run, index = id, record.Created
		}
	}
	return run, index, nil
}
