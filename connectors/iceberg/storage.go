package iceberg

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"path"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/sdk/connector"
)

// storage is a store that caches small immutable files. A stream reads the same manifests for every commit.
type storage struct {
	*lake.Store
	cache      map[string][]byte
	cacheBytes int
	// publication is the digest of the publication that is being written.
	publication string
	// mark is in the names of new files that belong to that publication; see markOf. It is empty during a compaction.
	mark string
}

const (
	maxCachedFile = 1 << 20
	maxCacheBytes = 8 << 20
)

func sectionOf(b []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b)))
}

// open opens a file that belongs to a snapshot.
func (s *storage) open(ctx context.Context, location string) (*io.SectionReader, error) {
	if b, ok := s.cache[location]; ok {
		return sectionOf(b), nil
	}
	r, err := s.Open(ctx, location)
	if err != nil || r.Size() > maxCachedFile {
		return r, explainMissing(err)
	}
	b := make([]byte, r.Size())
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, explainMissing(err)
	}
	for name, old := range s.cache { // evicts at random
		if s.cacheBytes+len(b) <= maxCacheBytes {
			break
		}
		delete(s.cache, name)
		s.cacheBytes -= len(old)
	}
	s.cache[location], s.cacheBytes = b, s.cacheBytes+len(b)
	return sectionOf(b), nil
}

func explainMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return connector.Invalid("keep snapshots for longer than a run takes, and run again; a stream needs --reread", "the snapshot has expired, or its files were deleted: %w", err)
	}
	return err
}

// discard deletes files that no snapshot refers to. A failure only wastes space.
func (s *storage) discard(ctx context.Context, locations []string) {
	if err := s.removeAll(ctx, locations); err != nil {
		slog.Warn("cannot delete unused files of the table", "error", err)
	}
}

// concurrentRequests applies to requests whose time is mostly latency.
const concurrentRequests = 16

func (s *storage) removeAll(ctx context.Context, locations []string) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentRequests)
	for _, location := range locations {
		group.Go(func() error { return s.Remove(ctx, location) })
	}
	return group.Wait()
}

// canonical returns the same text for the different spellings of a location.
func canonical(location string) string {
	if local, ok := lake.LocalPath(location); ok {
		return path.Clean(local)
	}
	switch scheme, rest, found := strings.Cut(location, "://"); {
	case !found:
		return path.Clean(location)
	case scheme == "s3a" || scheme == "s3n":
		return "s3://" + rest
	}
	return location
}

// ownPrefix starts the names of the data and delete files that this connector writes.
const ownPrefix = "runink-"

// newLocation returns a unique location in the table's "data" or "metadata" directory. Some catalogs accept only
// the usual names for manifests and their lists.
func (t *table) newLocation(dir, prefix, suffix string) string {
	return t.directory(dir) + "/" + prefix + t.store.mark + uuid.NewString()[len(t.store.mark):] + suffix
}

func (t *table) directory(dir string) string {
	return strings.TrimRight(t.Properties.Get("write."+dir+".path", t.Location+"/"+dir), "/")
}

// newFile is a data or delete file.
type newFile struct {
	content   iceberg.ManifestEntryContent
	format    iceberg.FileFormat
	spec      int
	partition map[int]any
	rows      int64
	data      []byte
}

// upload stores a file, and begins its manifest entry.
func (t *table) upload(ctx context.Context, f newFile) (*iceberg.DataFileBuilder, error) {
	prefix := ownPrefix
	if t.settings.hashesPaths {
		prefix = hashedDirectory(cmp.Or(t.store.mark, uuid.NewString()), rand.N(hashedDirectories)) + "/" + prefix
	}
	location := t.newLocation("data", prefix, "."+strings.ToLower(string(f.format)))
	if err := t.store.Write(ctx, location, sectionOf(f.data)); err != nil {
		return nil, err
	}
	return iceberg.NewDataFileBuilder(*t.spec(f.spec), f.content, location, f.format, f.partition, nil, nil, f.rows, int64(len(f.data)))
}
