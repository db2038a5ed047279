package artifacts

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

func (d *disk) damagedPath(digest string) string {
	return filepath.Join(d.dir, "damaged", hexOf(digest))
}

func (d *disk) isDamaged(digest string) bool {
	_, err := os.Stat(d.damagedPath(digest))
	return err == nil
}

// markDamaged records that a blob's object in the S3 store is corrupt or missing.
func (d *disk) markDamaged(digest string) error {
	f, err := os.OpenFile(d.damagedPath(digest), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	d.requestReview()
	return f.Close()
}

func (d *disk) listDamaged() (digests []string, _ error) {
	entries, err := os.ReadDir(d.damagedPath(""))
	for _, e := range entries {
		digests = append(digests, "sha256:"+e.Name())
	}
	return digests, err
}

// quarantineIfDamaged returns readErr, unless it shows that f is damaged. The file is then moved away, so that the
// blob is missing and is pulled like any missing blob, and the result is NotFound. The file is not deleted, because
// it may be the last copy.
func (s *Store) quarantineIfDamaged(digest string, f *os.File, readErr error) error {
	const op = "read blob"
	if !errs.IsAny(readErr, errs.Corrupt, syscall.EIO) {
		return readErr
	}
	s.log.Error("a blob is damaged; fetching another copy", "digest", digest, "err", readErr)
	s.disk.sums.forget(digest)
	if err := s.disk.quarantine(digest, f); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return errs.E(errs.Unavailable, op, "%s is damaged, and cannot be moved away: %w", digest, err)
	}
	s.failures.record(digest, readErr)
	s.disk.requestReview()
	return errs.E(errs.NotFound, op, "the copy of %s on control node %s is damaged", digest, s.cfg.Node).WithHint(hintLost)
}

func (d *disk) quarantine(digest string, f *os.File) error {
	opened, err := f.Stat()
	if err != nil {
		return err
	}
	current, err := os.Stat(d.path(digest))
	if err != nil || !os.SameFile(opened, current) { // Another reader has already replaced the file.
		return err
	}
	return os.Rename(d.path(digest), d.damagedPath(digest))
}

// Damage describes the referenced blobs that this node could not repair.
type Damage struct {
	Lost    []Blob // no intact copy exists; sorted by digest
	Waiting []Blob // this node lacks them, but another node may have them
	Cause   error  // why one of those could not be fetched
}

// Damage returns what reads, pulls and scrubs have found so far.
func (s *Store) Damage(v barn.View) (d Damage, _ error) {
	setting, rev, err := ReadSetting(v)
	if err != nil {
		return d, err
	}
	digests := s.failures.digests()
	if setting.writesObjects() {
		if !s.cfg.Barn.IsLeader() { // Only the leader learns of a repair at once. See readThroughLeader.
			return d, nil
		}
		if digests, err = s.disk.listDamaged(); err != nil {
			return d, err
		}
	}
	slices.Sort(digests)
	for _, digest := range digests {
		blob, registered, err := Lookup(v, digest)
		switch cause := s.failures.get(digest, rev); {
		case err != nil:
			return d, err
		case !registered || !isReferenced(v, digest):
		case setting.writesObjects() || isNotFound(cause):
			d.Lost = append(d.Lost, blob)
		case cause != nil:
			d.Waiting = append(d.Waiting, blob)
			d.Cause = cause
		}
	}
	return d, nil
}

// Replace stores the content of a registered blob again.
//
// Errors: the same as Upload.
func (s *Store) Replace(ctx context.Context, blob Blob, content io.Reader) error {
	_, err := s.store(ctx, incoming{digest: blob.Digest, size: blob.Size, registered: true}, SourceOf(content, blob.Size))
	if err == nil {
		s.failures.record(blob.Digest, nil)
	}
	return err
}

// CheckFreeSpace returns errs.Exhausted if this node's disk is too full for any upload.
func (s *Store) CheckFreeSpace() error { return s.disk.checkFreeSpace(1) }
