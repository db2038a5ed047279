package delta

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/sdk/connector"
)

// snapshot is one version of a table. It is built from the newest action to the oldest, so the first action about a
// file decides, and removed files take little memory.
type snapshot struct {
	version  int64
	protocol *protocol
	metadata *metadata
	files    []*fileAction // oldest first; each Path is a location

	decided    map[fileKey]bool
	live       map[string]bool // by location
	statsBytes int

	// Trino's OPTIMIZE removes a file without naming its deletion vector, which by the protocol removes nothing. The
	// action also declares that no rows change, and that is true only if it removes the file with any vector.
	compacted map[string]int // by location: the age of the newest such action
	age       int            // the number of commits that have been applied
}

// fileKey identifies a logical file. A commit that deletes rows removes and adds the same path, in either order.
type fileKey struct {
	location string
	vector   vectorID
}

// maxStatsBytes limits the statistics in memory. Further files keep only their row counts.
const maxStatsBytes = 12 << 20

// maxSkippedCheckpoints limits the work that is wasted if the damage is in a commit.
const maxSkippedCheckpoints = 2

// replay returns a version, which may be latest. A checkpoint only repeats commits, so a damaged one is skipped if the
// log still has them.
func (t *table) replay(ctx context.Context, version int64) (*snapshot, error) {
	seg, err := t.findSegment(ctx, version)
	if err != nil {
		return nil, err
	}
	s, first := t.replaySegment(ctx, seg)
	err = first
	for skipped := 0; skipped < maxSkippedCheckpoints && seg.checkpoint != nil && isDamage(err); skipped++ {
		if seg, err = t.earlierSegment(ctx, seg); err == nil {
			s, err = t.replaySegment(ctx, seg)
		}
	}
	if isDamage(err) {
		return nil, first
	}
	if err == nil && first != nil {
		slog.Warn("skipped a damaged checkpoint", "error", first)
	}
	return s, err
}

func isDamage(err error) bool {
	return errors.Is(err, errCorruptTable) || errors.Is(err, fs.ErrNotExist)
}

func (t *table) replaySegment(ctx context.Context, seg segment) (*snapshot, error) {
	s := &snapshot{version: seg.version, decided: map[fileKey]bool{}, live: map[string]bool{}, compacted: map[string]int{}}
	for _, f := range seg.commits {
		if err := t.readActions(ctx, f, func(a *action) error { return s.apply(t, a) }); err != nil {
			return nil, err
		}
		s.age++
	}
	for _, f := range seg.checkpoint {
		if err := t.readActions(ctx, f, func(a *action) error { return s.applyCheckpoint(ctx, t, a) }); err != nil {
			return nil, err
		}
	}
	switch {
	case s.protocol == nil:
		return nil, errCorrupt("its log has no protocol action")
	case s.metadata == nil:
		return nil, errCorrupt("its log has no metaData action")
	}
	slices.SortFunc(s.files, func(a, b *fileAction) int {
		return cmp.Or(cmp.Compare(a.ModificationTime, b.ModificationTime), cmp.Compare(a.Path, b.Path))
	})
	s.decided, s.live, s.compacted = nil, nil, nil
	return s, nil
}

func (s *snapshot) applyCheckpoint(ctx context.Context, t *table, a *action) (err error) {
	if a.Sidecar == nil {
		a.Remove = nil
		return s.apply(t, a)
	}
	var f logFile
	if f.location, err = resolve(t.root+logDir+"/_sidecars", a.Sidecar.Path); err != nil {
		return err
	}
	if f.size, err = t.store.Size(ctx, f.location); err != nil {
		return fmt.Errorf("read a checkpoint's sidecar: %w", err)
	}
	return t.readActions(ctx, f, func(a *action) error { return s.apply(t, a) })
}

func (s *snapshot) apply(t *table, a *action) (err error) {
	s.metadata = cmp.Or(s.metadata, a.MetaData)
	if s.protocol == nil && a.Protocol != nil {
		s.protocol = a.Protocol
		if err := s.protocol.check(); err != nil {
			return err
		}
	}
	f := cmp.Or(a.Add, a.Remove)
	if f == nil {
		return nil
	}
	if f.Path, err = resolve(t.root, f.Path); err != nil {
		return err
	}
	key := fileKey{location: f.Path}
	if f.DeletionVector != nil {
		key.vector = f.DeletionVector.vectorID
	}
	if s.decided[key] {
		return nil
	}
	s.decided[key] = true
	if a.Add == nil {
		if f.DeletionVector == nil && f.DataChange != nil && !*f.DataChange {
			s.compacted[f.Path] = s.age
		}
		return nil
	}
	if age, found := s.compacted[f.Path]; found && age < s.age {
		return nil
	}
	if s.live[f.Path] {
		return errCorrupt("it contains %s twice, with different deletion vectors", f.Path)
	}
	f.Stats, f.ParsedStats = cmp.Or(f.Stats, string(f.ParsedStats)), nil
	s.live[f.Path], s.files, s.statsBytes = true, append(s.files, f), s.statsBytes+len(f.Stats)
	if s.statsBytes > maxStatsBytes {
		f.Stats = fmt.Sprintf(`{"numRecords":%d}`, parseStatistics(f.Stats).NumRecords)
	}
	return nil
}

var absoluteURI = regexp.MustCompile(`^([a-zA-Z][a-zA-Z0-9+.-]*:)?/`)

// resolve turns a URI in the log into a location. All spellings of a URI give the same location, so that a remove
// action finds its file.
func resolve(dir, uri string) (string, error) {
	location, err := url.PathUnescape(uri)
	if err != nil || location == "" {
		return "", errCorrupt("its log has the invalid path %q", uri)
	}
	if !absoluteURI.MatchString(location) {
		location = dir + "/" + strings.TrimPrefix(location, "./")
	}
	if path, local := lake.LocalPath(location); local {
		if _, localTable := lake.LocalPath(dir); !localTable {
			return "", connector.Invalid("make a deep copy of the table", "the table is in S3, but refers to the local file %s", path)
		}
		return path, nil
	}
	if scheme, rest, _ := strings.Cut(location, ":"); scheme == "s3a" || scheme == "s3n" {
		return "s3:" + rest, nil
	}
	return location, nil
}
