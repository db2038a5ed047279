package tables

import (
	"context"
	"errors"
	"io"
	"math"
	"os"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// readerPoll is how often a table is examined while a run reads its latest version. compactionBackoff follows a failure.
const (
	readerPoll        = 2 * time.Second
	compactionBackoff = 10 * time.Minute
)

// compactor merges the small files of tables, one table at a time.
type compactor struct {
	*server
	// due holds the tables that may have such files, and when they are examined next.
	due map[metastore.Name]time.Time
}

func (c *compactor) run(ctx context.Context) {
	for {
		err := c.watch(ctx)
		if ctx.Err() == nil && !errors.Is(err, barn.ErrCompacted) {
			c.h.Log.Warn("cannot watch the tables for small files", "err", err)
		}
		if retry.Sleep(ctx, readerPoll) != nil {
			return
		}
	}
}

func (c *compactor) watch(ctx context.Context) error {
	v, err := c.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	for key := range barn.Scan(v, metastore.Prefix) {
		c.noteChange(key)
	}
	w, err := c.h.Barn.Watch(ctx, metastore.Prefix, v.Cursor())
	for err == nil {
		c.compactDue(ctx)
		err = c.awaitChanges(ctx, w)
	}
	return err
}

func (c *compactor) noteChange(key string) {
	herd, table, _ := strings.Cut(strings.TrimPrefix(key, metastore.Prefix), "/")
	if name := (metastore.Name{Herd: herd, Table: table}); c.due[name].IsZero() {
		c.due[name] = time.Now()
	}
}

func (c *compactor) awaitChanges(ctx context.Context, w *barn.Watcher) error {
	timeout := compactionBackoff
	for _, at := range c.due {
		timeout = min(timeout, time.Until(at))
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	events, _, err := w.Next(bounded)
	if errors.Is(err, context.DeadlineExceeded) {
		return ctx.Err()
	}
	for _, e := range events {
		c.noteChange(e.Key)
	}
	return err
}

func (c *compactor) compactDue(ctx context.Context) {
	for name, at := range c.due {
		if time.Now().Before(at) {
			continue
		}
		switch mustWait, err := c.compact(ctx, name); {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.h.Log.Warn("cannot merge the small files of a table", "herd", name.Herd, "table", name.Table, "err", err)
			c.due[name] = time.Now().Add(compactionBackoff)
		case mustWait:
			c.due[name] = time.Now().Add(readerPoll)
		default:
			delete(c.due, name) // A compaction changes the table, which is then examined again.
		}
	}
}

// compact merges one range of a table's files, if it has one that is worth it.
func (s *server) compact(ctx context.Context, name metastore.Name) (mustWait bool, _ error) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return false, err
	}
	t, exists, err := metastore.Find(v, name)
	if err != nil || !exists {
		return false, err
	}
	files, canApply, err := t.PlanCompaction(v)
	if err != nil || files == nil || !canApply {
		return files != nil, err
	}
	merged, err := s.merge(ctx, &t, files)
	if err != nil {
		return false, err
	}
	var isApplied bool
	err = s.h.ProposeAs(ctx, principal, cmdCompact, metastore.Compaction{Name: name, Old: files, With: merged}, "", &isApplied)
	return !isApplied, err
}

// merge stores a file with the rows of several.
func (s *server) merge(ctx context.Context, t *metastore.Table, files []metastore.File) (merged metastore.File, _ error) {
	joined, err := s.h.Blobs.Scratch()
	if err != nil {
		return merged, err
	}
	defer joined.Close()
	req := rewrite.Request{Sink: t.Schema.Sink(t.Table), Fields: t.Schema.Fields}
	var bytes int64
	for _, f := range files {
		size, err := s.appendBlob(ctx, joined, f.Digest)
		if err != nil {
			return merged, err
		}
		req.Sizes, merged.Rows, bytes = append(req.Sizes, size), merged.Rows+f.Rows, bytes+size
	}
	release, err := s.h.ReserveBlob(ctx, t.Herd, "", bytes)
	if err != nil {
		return merged, err
	}
	defer release()
	merged.Digest, merged.Bytes, err = s.h.WriteBlobAs(ctx, principal, t.Herd, func(out io.Writer) error {
		res, err := rewrite.Run(ctx, s.h.Engine, joined, req, out)
		if err == nil && res.Kept != merged.Rows {
			return errs.E(errs.Corrupt, "merge files", "they have %d rows, but the table has recorded %d", res.Kept, merged.Rows)
		}
		return err
	})
	return merged, err
}

func (s *server) appendBlob(ctx context.Context, out *os.File, digest string) (size int64, _ error) {
	f, _, err := s.h.Blobs.File(ctx, digest)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return io.Copy(out, io.NewSectionReader(f, 0, math.MaxInt64))
}
