package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

const (
	nameTimeFormat   = "20060102-150405"
	concurrentCopies = 4
	// maxFailedReadTime limits how long the timeouts of unavailable artifacts delay the backup of the state.
	maxFailedReadTime = 10 * time.Minute
)

// The reasons for which a backup lacks an artifact.
var (
	errLost        = errors.New("the artifact has no intact copy")
	errUnavailable = errors.New("the artifact is unavailable")
)

// backUp writes the artifacts, the state and the list in this order, so that a backup with a list is verified.
func (r *round) backUp(ctx context.Context) error {
	if err := r.checkDirectory(ctx, r.Location); err != nil {
		return err
	}
	if err := checkMarker(ctx, r.store("")); err != nil {
		return err
	}
	files, err := r.store(r.Folder).List(ctx)
	if err != nil {
		return err
	}
	blobs, err := artifacts.BlobsToBackUp(r.view)
	if err != nil {
		return err
	}
	if err := r.prune(ctx, files, blobs); err != nil {
		r.h.Log.Warn("cannot delete the files of failed and expired backups", "err", err)
	}
	now := time.Now().UTC()
	b := backup{Time: now, Sequence: r.newest().Sequence + 1, Requests: r.Requests, KEK: r.cluster.KEK, Generation: r.cluster.Generation}
	// The sequence comes first, because clocks can go back. The term keeps a deposed leader from using the same name.
	b.Name = fmt.Sprintf("%08d-%s-%d", b.Sequence, now.Format(nameTimeFormat), r.h.Barn.Stats().Term)
	list, err := r.saveArtifacts(ctx, &b, files, blobs)
	if err != nil {
		return err
	}
	if b.Size, err = r.saveState(ctx, b.Name+backupstore.StateSuffix); err != nil {
		return err
	}
	if err := putText(ctx, r.store(r.Folder), b.Name+backupstore.ListSuffix, list); err != nil {
		return err
	}
	done := donePayload{Folder: r.Folder, Backup: b}
	for _, old := range r.Backups {
		if _, found := slices.BinarySearch(files, old.Name+backupstore.StateSuffix); !found {
			done.Missing = append(done.Missing, old.Name)
		}
	}
	if err := r.h.ProposeAs(ctx, service.ClusterPrincipal, cmdDone, done, "", nil); err != nil {
		return err
	}
	return errs.Wrap("delete old backups", r.prune(ctx, files, nil))
}

// saveArtifacts copies the artifacts that are not among the directory's files, and returns the backup's list.
func (r *round) saveArtifacts(ctx context.Context, b *backup, files []string, blobs []artifacts.Blob) (string, error) {
	verified := map[string]bool{}
	if len(r.Backups) > 0 {
		if err := readList(ctx, r.store(r.Folder), r.newest(), verified); isDamage(err) {
			clear(verified)
		} else if err != nil {
			return "", err
		}
	}
	// Each backup verifies another sixteenth of the unchanged artifacts again.
	sample := fmt.Sprintf("%s%x", backupstore.ArtifactsPrefix, b.Sequence%16)
	lacking := make([]error, len(blobs))
	g, copyCtx := errgroup.WithContext(ctx)
	g.SetLimit(concurrentCopies)
	for i, blob := range blobs {
		name := r.key.ArtifactName(blob.Digest)
		_, exists := slices.BinarySearch(files, name)
		if exists && verified[name] && !strings.HasPrefix(name, sample) {
			continue
		}
		g.Go(func() error {
			err := r.saveArtifact(copyCtx, blob, exists)
			if errs.IsAny(err, errLost, errUnavailable) {
				lacking[i] = err
				return nil
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return "", err
	}
	var list strings.Builder
	for i, blob := range blobs {
		if lacking[i] == nil {
			list.WriteString(r.key.ArtifactName(blob.Digest) + "\n")
		} else if len(artifacts.Referrers(r.view, blob.Digest)) > 0 {
			b.Lost++
			if errors.Is(lacking[i], errUnavailable) {
				b.Awaited = blob.Digest
			}
		}
	}
	b.Artifacts = len(blobs)
	b.ListHash = hashOf(list.String())
	return list.String(), nil
}

// saveArtifact ensures that the directory has an intact copy of a blob.
//
// Errors: errLost; errUnavailable; those of the store.
func (r *round) saveArtifact(ctx context.Context, blob artifacts.Blob, exists bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	folder := r.store(r.Folder)
	if exists {
		if err := verifyArtifact(ctx, folder, r.key, blob.Digest); !isDamage(err) {
			return err
		}
		r.h.Log.Warn("an artifact in the backup store is damaged; copying it again", "digest", blob.Digest)
	}
	err := r.copyBlob(ctx, blob)
	if errors.Is(err, errLost) {
		if err := r.replace(ctx, blob); err != nil {
			r.h.Log.Warn("cannot replace a lost artifact from the backups", "digest", blob.Digest, "err", err)
			return errLost
		}
		err = r.copyBlob(ctx, blob)
	}
	if err != nil {
		return err
	}
	return verifyArtifact(ctx, folder, r.key, blob.Digest)
}

// copyBlob tells a failure to read the blob, which must not prevent the backup, from a failure of the store.
func (r *round) copyBlob(ctx context.Context, blob artifacts.Blob) error {
	if time.Duration(r.failedReadTime.Load()) > maxFailedReadTime {
		return errUnavailable
	}
	began := time.Now()
	var readErr error
	_, err := r.putEncrypted(ctx, r.key.ArtifactName(blob.Digest), backupstore.Header{}, func(consume func(io.Reader) error) error {
		content, _, err := r.h.Blobs.Read(ctx, blob.Digest, 0, false)
		if readErr = err; err != nil {
			return err
		}
		defer content.Close()
		source := bucket.Check(content, blob.Size, strings.TrimPrefix(blob.Digest, "sha256:"))
		err = consume(source)
		readErr = source.Err()
		return cmp.Or(readErr, err)
	})
	if readErr == nil {
		return err
	}
	if isDamage(readErr) {
		return errLost
	}
	r.h.Log.Warn("cannot read an artifact for the backup", "digest", blob.Digest, "err", readErr)
	r.failedReadTime.Add(int64(time.Since(began)))
	return errUnavailable
}

func (r *round) saveState(ctx context.Context, name string) (size int64, _ error) {
	header, err := HeaderOf(r.view, r.key)
	if err != nil {
		return 0, err
	}
	o, err := r.putEncrypted(ctx, name, header, func(consume func(io.Reader) error) error { return r.streamState(ctx, consume) })
	if err != nil {
		return 0, err
	}
	return o.Size, readBack(ctx, r.store(r.Folder), name, o.SHA256, r.loadState)
}

func (r *round) streamState(ctx context.Context, consume func(io.Reader) error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	content, w := io.Pipe()
	defer content.Close()
	wg.Go(func() { w.CloseWithError(service.CatchPanic(func() error { return r.view.Backup(ctx, w) })) })
	return consume(content)
}

// loadState loads a backup as a restore does, and opens one of its secrets.
func (r *round) loadState(file io.Reader) error {
	content, err := r.key.Decrypt(file)
	if err != nil {
		return err
	}
	loaded, err := barn.ReadBackup(content)
	if err != nil {
		return err
	}
	c, _, err := identity.ReadCluster(loaded)
	if err != nil {
		return err
	}
	if c.ID != r.cluster.ID || loaded.Index() != r.view.Index() {
		return errs.E(errs.Corrupt, "verify backup", "the backup has index %d of cluster %q, instead of index %d", loaded.Index(), c.ID, r.view.Index())
	}
	_, _, err = r.h.Secrets.ClusterSecret(loaded, keysPath)
	return err
}
