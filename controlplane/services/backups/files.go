package backups

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
)

const (
	markerName = "runink-backups"
	probeName  = "runink-backups-probe"
	markerText = "Runink clusters keep their backups in the directories next to this file.\n"
)

// hintOf adapts the hints of package bucket, which are about the artifact store.
func hintOf(err error) string {
	hint := strings.NewReplacer("cluster store move", "cluster backups set", "cluster store", "cluster backups").Replace(errs.HintOf(err))
	return cmp.Or(hint, "check the store and the leader's log")
}

func hashOf(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

func putText(ctx context.Context, store backupstore.Store, name, text string) error {
	o := bucket.Object{Name: name, Size: int64(len(text)), SHA256: hashOf(text)}
	if err := store.Put(ctx, o, strings.NewReader(text)); err != nil {
		return err
	}
	return readBack(ctx, store, name, o.SHA256, nil)
}

// readBack passes a file to load, which may be nil, and checks the file's hash.
func readBack(ctx context.Context, store backupstore.Store, name, wantHash string, load func(io.Reader) error) error {
	f, err := store.Open(ctx, name)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := sha256.New()
	var loadErr error
	if load != nil {
		loadErr = load(io.TeeReader(f, sum))
	}
	if _, err := io.Copy(sum, f); err != nil {
		return err
	}
	if hex.EncodeToString(sum.Sum(nil)) != wantHash {
		return errs.E(errs.Corrupt, "verify backup", "%s differs from what was written", name).WithHint("check the disks of the store")
	}
	return loadErr
}

// readArtifact passes the decrypted content of a blob's file to load.
func readArtifact(ctx context.Context, folder backupstore.Store, key backupstore.Key, digest string, load func(io.Reader) error) error {
	f, err := folder.Open(ctx, key.ArtifactName(digest))
	if err != nil {
		return err
	}
	defer f.Close()
	content, err := key.Decrypt(f)
	if err != nil {
		return err
	}
	return load(content)
}

func verifyArtifact(ctx context.Context, folder backupstore.Store, key backupstore.Key, digest string) error {
	return readArtifact(ctx, folder, key, digest, func(content io.Reader) error {
		o, err := objectOf(key.ArtifactName(digest), content)
		if err == nil && "sha256:"+o.SHA256 != digest {
			return errs.E(errs.Corrupt, "verify backup", "%s differs from what was written", o.Name).WithHint("check the disks of the store")
		}
		return err
	})
}

// objectOf reads content to measure it.
func objectOf(name string, content io.Reader) (bucket.Object, error) {
	sum := sha256.New()
	size, err := io.Copy(sum, content)
	return bucket.Object{Name: name, Size: size, SHA256: hex.EncodeToString(sum.Sum(nil))}, err
}

// putEncrypted encrypts content twice, first for its hash. A temporary file would prevent backups of a full disk. stream must
// pass the same bytes to its argument each time.
func (r *round) putEncrypted(ctx context.Context, name string, h backupstore.Header, stream func(func(io.Reader) error) error) (o bucket.Object, _ error) {
	encrypt := r.key.Encrypter(h)
	pass := func(consume func(io.Reader) error) error {
		return stream(func(content io.Reader) error {
			encrypted, err := encrypt(content)
			if err != nil {
				return err
			}
			return consume(encrypted)
		})
	}
	if err := pass(func(encrypted io.Reader) (err error) {
		o, err = objectOf(name, encrypted)
		return err
	}); err != nil {
		return o, err
	}
	return o, pass(func(encrypted io.Reader) error { return r.store(r.Folder).Put(ctx, o, encrypted) })
}

// stat checks that a path exists. All callers share one system call, because each would block a thread while NFS is down.
func (s *server) stat(ctx context.Context, path string, timeout time.Duration) (err error) {
	select {
	case result := <-s.stats.DoChan(path, func() (any, error) { return os.Stat(path) }):
		err = result.Err
	case <-time.After(timeout):
		err = fmt.Errorf("stat %s: %w", path, os.ErrDeadlineExceeded)
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return errs.E(errs.Unavailable, "open backup store", "%w", err).WithHint("mount the same directory on every control node")
	}
	return nil
}

// checkDirectory fails if the store is a directory that is missing or does not respond.
func (s *server) checkDirectory(ctx context.Context, l backupstore.Location) error {
	if l.Dir == "" {
		return nil
	}
	return s.stat(ctx, l.Dir, probeTimeout)
}

// probe tests a store, and marks it.
func probe(ctx context.Context, root backupstore.Store) error {
	if err := putText(ctx, root, probeName, markerText); err != nil {
		return err
	}
	if err := root.Delete(ctx, probeName); err != nil {
		return err
	}
	return putText(ctx, root, markerName, markerText)
}

// checkMarker keeps backups from filling the empty mount point of a file system that is not mounted.
func checkMarker(ctx context.Context, root backupstore.Store) error {
	f, err := root.Open(ctx, markerName)
	if errors.Is(err, errs.NotFound) {
		return errs.E(errs.Unavailable, "open backup store", "the file %s is missing", markerName).
			WithHint("mount the same store on every control node; if it was emptied, set it again with `%s`", setCommand)
	} else if err != nil {
		return err
	}
	return f.Close()
}

// readList adds the names of a backup's artifacts to names. After an error, the added names are unreliable.
func readList(ctx context.Context, folder backupstore.Store, b backup, names map[string]bool) error {
	return readBack(ctx, folder, b.Name+backupstore.ListSuffix, b.ListHash, func(r io.Reader) error {
		lines := bufio.NewScanner(r)
		for lines.Scan() {
			names[lines.Text()] = true
		}
		return lines.Err()
	})
}

func isDamage(err error) bool { return errs.IsAny(err, errs.NotFound, errs.Corrupt) }
