package artifacts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

const (
	defaultScrubInterval = 7 * 24 * time.Hour
	// objectScrubFactor lengthens the interval for an S3 store, which has its own redundancy, and may charge for reads.
	objectScrubFactor = 4

	scrubBytesPerSecond = 16 << 20
	scrubPausePerBlob   = 20 * time.Millisecond
	// scrubBatchTime is how long a scrub works between two records of its progress.
	scrubBatchTime = 10 * time.Second
	scrubBatchSize = 256
)

// scrubProgress is stored in a file, so that a node that restarts often still reaches the last blob.
type scrubProgress struct {
	Started time.Time `json:"started"` // of the latest pass
	Next    string    `json:"next"`    // the key in Barn at which the pass continues; empty if it is complete
}

func (d *disk) progressPath() string { return filepath.Join(d.dir, "scrub.json") }

func (s *Store) loadProgress() (p scrubProgress) {
	data, err := os.ReadFile(s.disk.progressPath())
	if err == nil {
		err = json.Unmarshal(data, &p)
	}
	if err != nil || p.Next != "" && !strings.HasPrefix(p.Next, blobPrefix) {
		s.log.Debug("the scrub starts with the first blob", "err", err)
		return scrubProgress{}
	}
	return p
}

// saveProgress does not sync, because a lost or torn file only repeats some work.
func (s *Store) saveProgress(p scrubProgress) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return os.WriteFile(s.disk.progressPath(), data, 0o600)
}

// scrubLoop reads all blobs again and again, so that damage is found while another copy is still intact. Each node
// reads its own files, and the leader reads the objects in an S3 store.
func (s *Store) scrubLoop(ctx context.Context) error {
	p := s.loadProgress()
	for retry.Sleep(ctx, min(s.cfg.ScrubInterval, checkInterval)) == nil {
		var err error
		for more := true; more && err == nil; {
			more, err = s.scrubBatch(ctx, &p)
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("failed to scrub blobs", "err", err)
		}
	}
	return nil
}

// scrubBatch starts a pass if one is due, verifies the next few blobs, and reports whether more remain.
func (s *Store) scrubBatch(ctx context.Context, p *scrubProgress) (more bool, _ error) {
	b, err := s.uploadBucket(ctx)
	if err != nil || b != nil && !s.cfg.Barn.IsLeader() {
		return false, err
	}
	if p.Next == "" {
		interval := s.cfg.ScrubInterval
		if b != nil {
			interval *= objectScrubFactor
		}
		if time.Since(p.Started).Abs() < interval {
			return false, nil
		}
		*p = scrubProgress{Started: time.Now(), Next: blobPrefix}
	}
	v, err := s.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	var keys []string
	v.RangeFrom(p.Next, blobsEnd, func(key string, _ barn.Value) bool {
		keys = append(keys, key)
		return len(keys) < scrubBatchSize
	})
	if len(keys) == 0 {
		p.Next = ""
	}
	for began := time.Now(); len(keys) > 0 && time.Since(began) < scrubBatchTime && err == nil; keys = keys[1:] {
		err = s.scrubBlob(ctx, b, strings.TrimPrefix(keys[0], blobPrefix))
		if retry.Sleep(ctx, scrubPausePerBlob) != nil {
			return false, errors.Join(ctx.Err(), s.saveProgress(*p))
		}
		p.Next = keys[0] + "\x00" // also after an error, so that one unreadable blob does not hide the others
	}
	return p.Next != "", errors.Join(err, s.saveProgress(*p))
}

// scrubBlob verifies the object in b, or this node's file if b is nil.
func (s *Store) scrubBlob(ctx context.Context, b *bucket.Bucket, digest string) error {
	if b != nil {
		return s.scrubObject(ctx, b, digest)
	}
	f, err := s.disk.open(digest)
	if err == nil {
		defer f.Close()
		_, err = s.disk.sums.verify(digest, pacedReader{ctx, f})
		err = s.quarantineIfDamaged(digest, f, err)
	}
	if !isNotFound(err) {
		return err
	}
	(&follower{Store: s, shouldPull: true}).fetch(ctx, digest)
	return nil
}

func (s *Store) scrubObject(ctx context.Context, b *bucket.Bucket, digest string) error {
	r, _, err := b.Get(ctx, hexOf(digest), 0)
	if err == nil {
		defer r.Close()
		_, err = s.disk.sums.verify(digest, pacedReader{ctx, r})
	}
	switch {
	case err == nil:
		return removeFile(s.disk.damagedPath(digest))
	case isNotFound(err):
		if lost, err := s.IsLost(ctx, digest); !lost { // A control node has yet to move the blob to the store.
			return err
		}
	case !errors.Is(err, errs.Corrupt):
		return err
	}
	return s.disk.markDamaged(digest)
}

// pacedReader leaves most of the disk's bandwidth to Raft.
type pacedReader struct {
	ctx context.Context
	r   io.Reader
}

func (r pacedReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	return n, cmp.Or(retry.Sleep(r.ctx, time.Duration(n)*time.Second/scrubBytesPerSecond), err)
}
