package iceberg

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/sdk/connector"
)

const (
	// compactCount is how many small files a partition collects before they are merged.
	compactCount = 8
	// A partition without a new small file in idleCommits commits is merged from two files on.
	idleCommits = 16
	// maxCompactedFiles limits the work that one conflict can undo, in multiples of the target file size.
	maxCompactedFiles = 16
)

// liveRows estimates how many of a file's rows are not deleted.
func (f *liveFile) liveRows() int64 {
	rows := f.Count()
	for _, d := range f.deletes {
		if d.target() != "" {
			rows -= d.Count()
		}
	}
	return rows
}

// version changes whenever more of a file's rows are deleted.
func (f *liveFile) version() string {
	ids := []string{f.id()}
	for _, d := range f.deletes {
		ids = append(ids, d.id())
	}
	slices.Sort(ids)
	return strings.Join(ids, "\n")
}

// compact merges small files, and rewrites those that are mostly deleted. It leaves the files of other writers alone,
// because they may be sorted or indexed.
func (c *client) compact(ctx context.Context) error {
	return c.compactSome(ctx, func(*liveFile) bool { return true })
}

// compactSome is like compact, but considers only the files that admit accepts, oldest first.
func (c *client) compactSome(ctx context.Context, admit func(*liveFile) bool) error {
	if !c.compacts {
		return nil
	}
	t, err := c.load(ctx)
	if err != nil {
		return err
	}
	if err := t.checkWritable(); err != nil {
		return err
	}
	groups, err := t.planCompaction(ctx, admit)
	for len(groups) > 0 && err == nil {
		n := 0
		for left := int64(maxCompactedFiles * t.targetFileBytes()); n < len(groups) && left > 0; n++ {
			for _, f := range groups[n] {
				left -= f.FileSizeBytes()
			}
		}
		err, groups = c.rewrite(ctx, t, groups[:n]), groups[n:]
	}
	return err
}

// planCompaction returns groups of files that should each be merged.
func (t *table) planCompaction(ctx context.Context, admit func(*liveFile) bool) (groups [][]*liveFile, err error) {
	small := map[string][]*liveFile{}
	err = t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
		isSmall := f.FileSizeBytes() < int64(t.targetFileBytes()/2)
		switch {
		case !strings.HasPrefix(path.Base(f.FilePath()), ownPrefix), !isSmall && f.liveRows() >= f.Count()/2, !admit(f):
		case isSmall:
			key, err := t.partitionKey(f)
			small[key] = append(small[key], f)
			return err
		default:
			groups = append(groups, []*liveFile{f})
		}
		return nil
	})
	bySequence := func(a, b *liveFile) int { return cmp.Compare(a.entry.SequenceNum(), b.entry.SequenceNum()) }
	for _, candidates := range mapsx.Sorted(small) {
		idle := t.LastSequenceNumber-slices.MaxFunc(candidates, bySequence).entry.SequenceNum() >= idleCommits
		if files := withoutDominant(candidates); len(files) >= compactCount || idle && len(files) >= 2 {
			slices.SortStableFunc(files, bySequence)
			groups = append(groups, files)
		}
	}
	return groups, err
}

// withoutDominant omits each file that has more than twice the rows of all smaller files together. A row's file then
// grows by at least half with each merge, so a row is rewritten only a few times.
func withoutDominant(files []*liveFile) []*liveFile {
	slices.SortStableFunc(files, func(a, b *liveFile) int { return cmp.Compare(a.liveRows(), b.liveRows()) })
	n, smaller := 0, int64(0)
	for i, f := range files {
		if f.liveRows() <= 2*smaller {
			n = i + 1
		}
		smaller += f.liveRows()
	}
	return files[:n]
}

// rewrite replaces files in one commit. It gives up if another writer has meanwhile deleted any of their rows.
func (c *client) rewrite(ctx context.Context, base *table, groups [][]*liveFile) error {
	var merged []iceberg.DataFile
	versions, attempted := map[string]bool{}, false
	defer func() {
		if !attempted {
			c.store.discard(ctx, pathsOf(merged))
		}
	}()
	deletes, err := base.newDeleteReader(slices.Concat(groups...))
	if err != nil {
		return err
	}
	for _, group := range groups {
		files, err := base.merge(ctx, group, deletes.deletedRows)
		if err != nil {
			return err
		}
		merged = append(merged, files...)
		for _, f := range group {
			versions[f.version()] = true
		}
	}
	return c.change(ctx, func(t *table) (*update, error) {
		d, unchanged := newDraft(t, merged), 0
		err := t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
			if versions[f.version()] {
				d.remove(f)
				unchanged++
			}
			return nil
		})
		if err != nil || unchanged != len(versions) {
			return nil, err
		}
		d.compacts, attempted = true, true
		return d.finish(ctx)
	})
}

// merge writes the live rows of some files to new files.
func (t *table) merge(ctx context.Context, files []*liveFile, deletedRows func(context.Context, *liveFile) (connector.Positions, error)) ([]iceberg.DataFile, error) {
	fields := t.fields()
	if t.hasLineage() {
		fields = append(slices.Clone(fields), rowIDField, lastUpdatedField)
	}
	return t.writeData(ctx, fields, func(emit rowFunc) error {
		for _, f := range files {
			deleted, err := deletedRows(ctx, f)
			if err != nil {
				return err
			}
			firstID := f.FirstRowID()
			err = t.scan(ctx, f, fields, allExcept(deleted), func(position int64, row parquet.Row) error {
				if t.hasLineage() && firstID != nil { // a moved row keeps the lineage that it inherited from its file
					setIfNull(&row[len(row)-2], *firstID+position)
					setIfNull(&row[len(row)-1], f.entry.SequenceNum())
				}
				return emit(position, row)
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func setIfNull(v *parquet.Value, n int64) {
	if v.IsNull() {
		*v = parquet.Int64Value(n).Level(0, 1, v.Column())
	}
}
