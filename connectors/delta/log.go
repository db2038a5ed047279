package delta

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"strconv"
	"time"

	"github.com/runink/runink/sdk/connector"
)

const logDir = "/_delta_log"

// logFile is a commit, a part of a checkpoint, or a sidecar.
type logFile struct {
	location string
	size     int64
	modified time.Time
}

// logListing holds the commits and the complete checkpoints by version. It ignores compacted logs, which only repeat
// commits.
type logListing struct {
	commits     map[int64]logFile
	checkpoints map[int64][]logFile
	last        int64 // -1 if there are no files
}

var logName = regexp.MustCompile(`^(\d{20})\.(?:(json)|checkpoint\.(?:parquet|\d{10}\.(\d{10})\.parquet|[[:xdigit:]-]{36}\.(?:json|parquet)))$`)

// listLog lists the log, starting at a version.
func (t *table) listLog(ctx context.Context, from int64) (*logListing, error) {
	entries, err := t.store.List(ctx, t.root+logDir, fmt.Sprintf("%020d", from))
	if err != nil {
		return nil, err
	}
	l := &logListing{commits: map[int64]logFile{}, checkpoints: map[int64][]logFile{}, last: -1}
	parts := map[string][]logFile{}
	for _, e := range entries {
		m := logName.FindStringSubmatch(e.Name)
		if m == nil {
			continue
		}
		f := logFile{t.root + logDir + "/" + e.Name, e.Size, e.Modified}
		version, err := strconv.ParseInt(m[1], 10, 63)
		if err != nil {
			return nil, errCorrupt("%s: %w", f.location, err)
		}
		l.last = version
		switch isCommit, partCount := m[2] != "", m[3]; {
		case isCommit:
			l.commits[version] = f
		case e.Size == 0: // Its writer failed, or has not finished.
		case partCount == "":
			l.checkpoints[version] = []logFile{f}
		default:
			key := m[1] + partCount
			parts[key] = append(parts[key], f)
			if fmt.Sprintf("%010d", len(parts[key])) == partCount {
				l.checkpoints[version] = parts[key]
			}
		}
	}
	return l, nil
}

// segment holds the files that define a version.
type segment struct {
	version    int64
	commits    []logFile // newest first
	checkpoint []logFile
}

// findSegment returns the segment of a version, which may be latest.
func (t *table) findSegment(ctx context.Context, version int64) (segment, error) {
	text, err := t.store.ReadFile(ctx, t.root+logDir+"/_last_checkpoint")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return segment{}, err
	}
	// That file only shortens the listing. It may be half written, or name a checkpoint that is gone.
	var hint struct{ Version int64 }
	if json.Unmarshal(text, &hint) != nil || hint.Version > version || hint.Version < 0 {
		hint.Version = 0
	}
	l, err := t.listLog(ctx, hint.Version)
	if err == nil && hint.Version > 0 && l.checkpoints[hint.Version] == nil {
		l, err = t.listLog(ctx, 0)
	}
	switch {
	case err != nil:
		return segment{}, err
	case l.last < 0:
		return segment{}, connector.InvalidField("uri", "specify the directory that contains _delta_log", "%s is not a Delta Lake table", t.root)
	case version != latest && version > l.last:
		return segment{}, connector.InvalidField(optionVersion, "choose an earlier version", "the table has no version %d; its latest version is %d", version, l.last)
	}
	return l.segment(min(version, l.last))
}

// earlierSegment returns a segment of the same version that starts before the checkpoint of s.
func (t *table) earlierSegment(ctx context.Context, s segment) (segment, error) {
	l, err := t.listLog(ctx, 0)
	if err != nil {
		return segment{}, err
	}
	maps.DeleteFunc(l.checkpoints, func(v int64, _ []logFile) bool { return v >= s.version-int64(len(s.commits)) })
	return l.segment(s.version)
}

func (l *logListing) segment(version int64) (segment, error) {
	s := segment{version: version}
	for v := version; v >= 0; v-- {
		if s.checkpoint = l.checkpoints[v]; s.checkpoint != nil {
			break
		}
		commit, ok := l.commits[v]
		if !ok {
			return segment{}, l.errMissing(version, v)
		}
		s.commits = append(s.commits, commit)
	}
	return s, nil
}

func (l *logListing) errMissing(version, commit int64) error {
	next := int64(latest)
	for v := range l.checkpoints {
		if v > version {
			next = min(next, v)
		}
	}
	if next == latest {
		return errCorrupt("commit %d is missing from its log", commit)
	}
	return connector.Invalid(fmt.Sprintf("read version %d or later, or raise the table's delta.logRetentionDuration", next),
		"version %d has expired: commit %d was removed from the table's log", version, commit)
}
