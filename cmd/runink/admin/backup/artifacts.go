package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/units"
)

// artifactsDir is the directory next to the backups that holds the artifacts of their runs.
const artifactsDir = "artifacts"

// DownloadFunc writes the blob with the given digest to w. It fails with errs.NotFound if the cluster does not have it.
type DownloadFunc func(ctx context.Context, digest string, w io.Writer) error

// SaveArtifacts downloads the artifacts that a backup's runs reference, skipping those that are already saved.
func SaveArtifacts(ctx context.Context, f *File, download DownloadFunc, progress io.Writer) error {
	blobs, err := artifacts.BlobsToBackUp(f.State)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(filepath.Dir(f.Path), artifactsDir), 0o700); err != nil {
		return errs.E(errs.Invalid, "save artifacts", "%w", err).WithField("FILE")
	}
	files, dropped, bytes := 0, 0, int64(0)
	for _, b := range blobs {
		path := filepath.Join(filepath.Dir(f.Path), f.key.ArtifactName(b.Digest))
		if _, err := os.Stat(path); err == nil {
			continue
		}
		switch err := saveArtifact(ctx, download, f.key, b.Digest, path); {
		case errors.Is(err, errs.NotFound) && b.Temporary:
			dropped++
		case errors.Is(err, errs.NotFound): // garbage-collected since the backup, or all copies are lost
			fmt.Fprintf(progress, "%s is no longer in the cluster\n", b.Digest)
		case err != nil:
			return err
		default:
			files, bytes = files+1, bytes+b.Size
		}
	}
	fmt.Fprintf(progress, "saved %d new artifacts (%s); %d in total\n", files, units.Size(bytes), len(blobs)-dropped)
	if dropped > 0 {
		return errs.E(errs.Unavailable, "save artifacts", "%d checkpoint files no longer exist, so their runs cannot resume from this backup", dropped).
			WithHint("take the backup again; the leader retains these files during a backup unless it restarts or loses leadership")
	}
	return nil
}

// saveArtifact writes one blob atomically.
func saveArtifact(ctx context.Context, download DownloadFunc, key backupstore.Key, digest, path string) error {
	const op = "save artifact"
	f, err := fsx.CreateAtomic(path)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("FILE")
	}
	defer f.Discard()
	if _, err := writeEncrypted(f, key, backupstore.Header{}, func(w io.Writer) error { return download(ctx, digest, w) }); err != nil {
		return err
	}
	return commit(op, f)
}

// UploadFunc stores the file at path for a herd and returns its digest. label names the file in messages.
type UploadFunc func(ctx context.Context, herd, label, path string) (digest string, err error)

// ArtifactReport is the outcome of RestoreArtifacts.
type ArtifactReport struct {
	Dir      string   // the directory of saved artifacts
	Restored int      // artifacts uploaded from Dir
	Lost     int      // artifacts that are neither on a control node nor in Dir
	Affected []string // IDs of the runs and schedules that reference lost artifacts
}

// RestoreArtifacts uploads the artifacts of a backup's runs if no control node has them. If an artifact is also
// missing from the backup directory, the report lists the affected runs.
func RestoreArtifacts(ctx context.Context, api *apiclient.Client, f *File, upload UploadFunc) (*ArtifactReport, error) {
	blobs, err := artifacts.BlobsToBackUp(f.State)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "runink-artifacts-")
	if err != nil {
		return nil, errs.E(errs.Exhausted, "restore artifacts", "%w", err)
	}
	defer os.RemoveAll(dir)
	var missing []artifacts.Blob
	restored := 0
	folder := f.Location.Join("..")
	for _, b := range blobs {
		st, err := v1.NewArtifactServiceClient(api).Stat(ctx, &v1.StatBlobRequest{Digest: b.Digest})
		if err != nil {
			return nil, err
		}
		if st.GetComplete() {
			continue
		}
		path, err := f.artifact(ctx, b.Digest, dir)
		damaged := func(err error) error {
			return errs.E(errs.Corrupt, "restore artifacts", "%w", err).At(folder.Join(f.key.ArtifactName(b.Digest)).String()).
				WithHint("remove the file and restore again; the affected runs will be listed as incomplete")
		}
		if errors.Is(err, errs.NotFound) || len(b.Herds) == 0 {
			missing = append(missing, b)
			continue
		} else if errors.Is(err, errs.Corrupt) {
			return nil, damaged(err)
		} else if err != nil {
			return nil, err
		}
		for _, herd := range b.Herds {
			digest, err := upload(ctx, herd, b.Digest, path)
			if err != nil {
				return nil, err
			}
			if digest != b.Digest {
				return nil, damaged(fmt.Errorf("the file has digest %s", digest))
			}
		}
		restored++
	}
	return &ArtifactReport{
		Dir: folder.Join(artifactsDir).String(), Restored: restored, Lost: len(missing), Affected: referrers(f.State, missing),
	}, nil
}

// referrers returns the sorted, deduplicated IDs of the runs that reference blobs.
func referrers(v barn.View, blobs []artifacts.Blob) []string {
	var ids []string
	for _, b := range blobs {
		ids = append(ids, artifacts.Referrers(v, b.Digest)...)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
