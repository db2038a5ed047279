package backup

import (
	"context"
	"errors"
	"io"
	"os"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// TakeOptions selects how a backup is taken.
type TakeOptions struct {
	Hold  bool // the control node retains the backup's artifacts until the context is done
	Stale bool // any control node may answer, even without a leader
}

// Taken describes a new backup.
type Taken struct {
	Size int64
	// Unreachable holds the digests of the artifacts that a control node without a leader cannot provide.
	Unreachable map[string]bool
}

// Take writes a backup to path.
func Take(ctx context.Context, api *apiclient.Client, path string, o TakeOptions) (Taken, error) {
	const op = "cluster snapshot"
	snapshot := v1.NewClusterServiceClient(api).Snapshot
	if o.Stale {
		snapshot = v1.NewClusterServiceClient(api).SnapshotReplica
	}
	stream, err := snapshot(ctx, &v1.SnapshotRequest{HoldArtifacts: o.Hold})
	if err != nil {
		return Taken{}, err
	}
	f, err := fsx.CreatePart(path)
	if err != nil {
		return Taken{}, errs.E(errs.Invalid, op, "%w", err).WithField("FILE")
	}
	defer f.Discard()
	taken := Taken{Unreachable: map[string]bool{}}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) || m.GetLast() {
			break
		}
		if err != nil {
			return Taken{}, err
		}
		k, err := f.Write(m.GetData())
		if err != nil {
			return Taken{}, errs.E(errs.Exhausted, op, "%w", err)
		}
		taken.Size += int64(k)
		for _, digest := range m.MissingArtifacts {
			taken.Unreachable[digest] = true
		}
	}
	return taken, commit(op, f)
}

// commit gives f its final name. A failed rename is returned as errs.Internal. Any other failure is returned as
// errs.Exhausted, because it usually means that the disk is full.
func commit(op string, f *fsx.AtomicFile) error {
	err := f.Commit()
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*os.LinkError](err); ok {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return errs.E(errs.Exhausted, op, "%w", err)
}
