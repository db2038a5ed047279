package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/services/backups"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/fsx"
)

// TakeOptions selects how a backup is taken.
type TakeOptions struct {
	Hold  bool // the control node retains the backup's artifacts until the context is done
	Stale bool // any control node may answer, even without a leader
}

// Taken describes a new backup.
type Taken struct {
	*File
	Size int64
	// Unreachable holds the digests of the artifacts that a control node without a leader cannot provide.
	Unreachable map[string]bool
}

// IsEncrypted is false during an upgrade, until every control node can read encrypted backups.
func (t Taken) IsEncrypted() bool { return t.header != nil }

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
	taken := Taken{File: &File{Location: backupstore.Location{Dir: path}, Path: path}, Unreachable: map[string]bool{}}
	var state bytes.Buffer
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) || m.GetLast() {
			break
		}
		if err != nil {
			return Taken{}, err
		}
		state.Write(m.GetData())
		for _, digest := range m.MissingArtifacts {
			taken.Unreachable[digest] = true
		}
	}
	if taken.State, err = barn.ReadBackup(bytes.NewReader(state.Bytes())); err != nil {
		return Taken{}, errs.Wrap(op, err)
	}
	var header backupstore.Header
	if taken.State.Has(feature.EncryptedBackups) {
		if taken.key, err = keyOf(ctx, api, taken.State); err != nil {
			return Taken{}, err
		}
		if header, err = backups.HeaderOf(taken.State, taken.key); err != nil {
			return Taken{}, err
		}
		taken.header = &header
	}
	taken.Size, err = writeEncrypted(f, taken.key, header, func(w io.Writer) error {
		_, err := state.WriteTo(w)
		return err
	})
	if err != nil {
		return Taken{}, err
	}
	return taken, commit(op, f)
}

// keyOf returns the key that belongs to a state's secrets, so that one recovery key restores both.
func keyOf(ctx context.Context, api *apiclient.Client, state barn.View) (backupstore.Key, error) {
	cluster, _, err := identity.ReadCluster(state)
	if err != nil {
		return backupstore.Key{}, err
	}
	key, err := v1.NewBackupServiceClient(api).GetKey(ctx, &v1.GetBackupKeyRequest{RecoveryKeyId: cluster.KEK})
	if errors.Is(err, errs.NotFound) {
		err = errs.E(errs.Unavailable, "cluster snapshot", "the cluster's key was rotated during the backup").WithHint("take the backup again")
	}
	return backupstore.Key{ID: cluster.KEK, Secret: key.GetSecret()}, err
}

// writeEncrypted encrypts what write produces, and returns the size of the file.
func writeEncrypted(file io.Writer, key backupstore.Key, h backupstore.Header, write func(io.Writer) error) (int64, error) {
	content, w := io.Pipe()
	encrypted, err := key.Encrypter(h)(content)
	if err != nil {
		return 0, err
	}
	written := make(chan error, 1)
	go func() {
		err := write(w)
		w.CloseWithError(err)
		written <- err
	}()
	size, err := io.Copy(file, encrypted)
	err = errs.Classify(errs.Exhausted, "write backup", err)
	content.CloseWithError(err)
	return size, cmp.Or(<-written, err)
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
