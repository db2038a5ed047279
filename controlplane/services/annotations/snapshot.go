package annotations

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"math"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// snapshot is a blob with the annotations of a herd, as lines of annotation.Row. A run reads it as the table
// system.annotations.
//
// It is taken when the run's first slice asks for it, and so after the run's dependencies. All slices, tasks and
// attempts then read the same bytes. It is erased after the run, because deleting an annotation does not reach it.
type snapshot struct {
	Run    string `json:"run"`
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
}

const snapshots barn.Table[snapshot] = "/annotation/snapshot/" // keyed by run

// Snapshot implements AnnotationService.
func (s *server) Snapshot(ctx context.Context, req *v1.AnnotationSnapshotRequest) (*v1.AnnotationSnapshot, error) {
	s.snapshotting.Lock() // The slices of a run ask at the same time, and one copy is enough.
	defer s.snapshotting.Unlock()
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	herd, err := s.runs.HerdOfAnnotationReader(v, service.CallerOf(ctx).Name, req.GetRun())
	if err != nil {
		return nil, err
	}
	taken, exists, err := snapshots.Get(v, req.GetRun())
	if err == nil && !exists {
		taken, err = s.takeSnapshot(ctx, v, herd, req.GetRun())
	}
	if err != nil {
		return nil, errs.Wrap("read annotations", err)
	}
	return &v1.AnnotationSnapshot{Digest: taken.Digest, Size: taken.Size}, nil
}

func (s *server) takeSnapshot(ctx context.Context, v barn.View, herd, run string) (recorded snapshot, _ error) {
	stores, err := s.stores(v)
	if err != nil {
		return recorded, err
	}
	taken := snapshot{Run: run}
	taken.Digest, taken.Size, err = s.h.WriteBlobAs(ctx, principal, herd, func(w io.Writer) error { return writeRows(ctx, w, stores, herd) })
	if err != nil {
		return recorded, err
	}
	err = s.h.ProposeAs(ctx, principal, cmdSnapshot, taken, "", &recorded)
	return recorded, err
}

func writeRows(ctx context.Context, w io.Writer, stores []store, herd string) error {
	lines := json.NewEncoder(w)
	lines.SetEscapeHTML(false)
	for _, backend := range stores {
		var writeErr error
		err := backend.each(ctx, &filter{herds: []string{herd}}, math.MaxInt, func(r *row) bool {
			out := r.Row()
			out.ID, out.Run, out.Pipeline, out.Author = r.id().String(), r.batch.Run, r.batch.Pipeline, r.batch.Author
			writeErr = lines.Encode(&out)
			return writeErr == nil
		})
		if err := cmp.Or(writeErr, err); err != nil {
			return err
		}
	}
	return nil
}

// recordSnapshot returns the run's snapshot. That is an earlier one if another leader has recorded it meanwhile.
func recordSnapshot(tx *barn.Tx, _ barn.Meta, taken snapshot) (snapshot, error) {
	if earlier, exists, err := snapshots.Get(tx, taken.Run); exists || err != nil {
		return earlier, cmp.Or(err, artifacts.Erase(tx, taken.Digest))
	}
	if err := requireBlob(tx, taken.Digest); err != nil {
		return snapshot{}, err
	}
	artifacts.Ref(tx, taken.Digest, model.AnnotationSnapshotOwner(taken.Run))
	return taken, snapshots.Put(tx, taken.Run, taken)
}

func unusedSnapshots(r barn.Reader) ([]snapshot, error) {
	all, err := snapshots.List(r, "")
	return slices.DeleteFunc(all, func(x snapshot) bool {
		_, isLive := r.Get(model.LivePrefix + x.Run)
		return isLive
	}), err
}

// releaseSnapshots proposes cmdRelease if it has something to do.
func (s *server) releaseSnapshots(ctx context.Context) error {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	if unused, err := unusedSnapshots(v); len(unused) == 0 {
		return err
	}
	return s.h.ProposeAs(ctx, principal, cmdRelease, struct{}{}, "", nil)
}

// eraseSnapshots erases the snapshots of finished runs, and returns their number.
func eraseSnapshots(tx *barn.Tx, _ barn.Meta, _ struct{}) (int, error) {
	unused, err := unusedSnapshots(tx)
	for _, x := range unused {
		snapshots.Delete(tx, x.Run)
		artifacts.Unref(tx, x.Digest, model.AnnotationSnapshotOwner(x.Run))
		err = cmp.Or(err, artifacts.Erase(tx, x.Digest))
	}
	return len(unused), err
}
