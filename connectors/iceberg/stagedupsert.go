package iceberg

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// A task stages the net effect of its chunk of an upsert: a file with the truncate and the deletes, followed by data
// files with the last row of each key. The files of all chunks are then the input of an ordinary upsert, which reads only
// their keys. It adopts the data files, and marks the rows that later chunks supersede as deleted.
//
// A task stages its chunk unchanged if only the commit can tell what to write.
//
// A shuffle by key was rejected. Each task would have to search the whole table, and the commit would have to repeat
// that after a conflict.

// withSchema returns the table as it will be after a change of its schema.
func (t *table) withSchema(s schema) *table {
	changed := *t
	changed.Schemas, changed.CurrentSchemaID = []schema{s}, s.ID
	return &changed
}

// stageUpsert writes the chunk's changes, and returns its data files. in has one file.
func (c *client) stageUpsert(ctx context.Context, t *table, in input, chunk *stagedChunk) ([]iceberg.DataFile, error) {
	if !c.needsStoredRows(t, chunk.Columns) {
		// A later chunk may supersede a row that the table cannot hold. If not, the commit reports it.
		if files, err := c.stageNetEffect(ctx, t, in, chunk); !errors.Is(err, errUnfitRow) {
			return files, err
		}
	}
	chunk.KeepsDigits = in[0].keepsDigits
	return nil, chunk.writeChanges(ctx, t, in[0].content, in.rows())
}

// needsStoredRows reports whether new rows take values or row IDs from the rows that they replace.
func (o *options) needsStoredRows(t *table, columns []field) bool {
	omitsValues := slices.ContainsFunc(omissionsOf(t.fields(), columns, omission{}), func(o *omission) bool { return o != nil })
	return omitsValues && !o.resetsMissing || t.hasLineage() && t.current() != nil
}

var errUnfitRow = errors.New("the table cannot hold a row")

func failAsUnfit(int64, error) error { return errUnfitRow }

func (c *client) stageNetEffect(ctx context.Context, t *table, in input, chunk *stagedChunk) ([]iceberg.DataFile, error) {
	u, err := newUpsert(t, in, c.key)
	if err != nil {
		return nil, err
	}
	err = u.load(ctx, c.operation)
	u.keys.reset(ctx)
	if err != nil {
		return nil, err
	}
	if u.truncates || len(u.deletes) > 0 {
		removals, err := u.encodeRemovals(c.operation)
		if err != nil {
			return nil, err
		}
		if err := chunk.writeChanges(ctx, t, sectionOf(removals.content.Bytes()), removals.rows); err != nil {
			return nil, err
		}
	}
	rows := u.added
	rows.onInvalid = failAsUnfit
	return t.writeData(ctx, t.fields(), func(emit rowFunc) error { return in.scan(t.fields(), rows, emit) })
}

// encodeRemovals returns a file with the last truncate, and the keys that are deleted after it.
func (u *upsert) encodeRemovals(operation string) (*fileWriter, error) {
	keys := u.keys.fields
	w := newFileWriter(append(slices.Clone(keys), textField(operation)), &defaultParquet)
	write := func(key parquet.Row, change string) error {
		return w.write(append(key, parquet.ByteArrayValue([]byte(change)).Level(0, 1, len(keys))))
	}
	if u.truncates {
		nulls := make(parquet.Row, len(keys))
		for i := range nulls {
			nulls[i] = nulls[i].Level(0, 0, i)
		}
		if err := write(nulls, "truncate"); err != nil {
			return nil, err
		}
	}
	deletes := only(u.deletes, u.added.from)
	deletes.onInvalid = failAsUnfit
	if err := u.in.scan(keys, deletes, func(_ int64, key parquet.Row) error { return write(key, "delete") }); err != nil {
		return nil, err
	}
	return w, w.close()
}

func (s *stagedChunk) writeChanges(ctx context.Context, t *table, content *io.SectionReader, rows int64) error {
	s.Changes, s.ChangeCount = t.newLocation("data", ownPrefix, stagedSuffix), rows
	return t.store.Write(ctx, s.Changes, content)
}

// stagedFile is a data file that a task has written.
type stagedFile struct {
	iceberg.DataFile
	chunk *stagedChunk
}

// commitUpsert returns false if there was nothing to do.
func (c *client) commitUpsert(ctx context.Context, e connector.Endpoint, p connector.Publication, chunks []*stagedChunk) (bool, error) {
	in, err := c.openChunks(ctx, chunks)
	if err != nil || len(in) == 0 {
		return false, err
	}
	rows := &pendingRows{options: &c.options, in: in, ownership: e.Ownership, replaces: e.Replaces}
	defer rows.releaseKeys(ctx)
	return true, c.commitOnce(ctx, p, in, rows.update)
}

// openChunks returns the changes and the data files of each chunk.
func (c *client) openChunks(ctx context.Context, chunks []*stagedChunk) (in input, _ error) {
	var locations []string
	add := func(f inputFile, location string, rows int64) {
		f.first, f.end = in.rows(), in.rows()+rows
		in, locations = append(in, f), append(locations, location)
	}
	for _, chunk := range chunks {
		add(inputFile{columns: chunk.Columns, keepsDigits: chunk.KeepsDigits}, chunk.Changes, chunk.ChangeCount)
		files, err := chunk.dataFiles()
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			add(inputFile{columns: chunk.Columns, staged: &stagedFile{f, chunk}}, f.FilePath(), f.Count())
		}
	}
	var group errgroup.Group // A reader keeps its context, so that must outlive the group.
	group.SetLimit(concurrentRequests)
	for i, location := range locations {
		if location == "" {
			continue
		}
		group.Go(func() (err error) {
			if in[i].content, err = c.store.Open(ctx, location); errors.Is(err, fs.ErrNotExist) {
				return errStaged(err)
			}
			return err
		})
	}
	return in, group.Wait()
}

// canAdopt reports whether an input file can become a data file of the table as it is.
func (s *pendingRows) canAdopt(t *table, f inputFile) bool {
	if f.staged == nil || t.settings.copiesOnWrite && s.upsert.added.skip.Count(f.first, f.end) > 0 {
		return false
	}
	isSame := func(a, b field) bool { return a.ID == b.ID && a.Name == b.Name }
	return f.staged.chunk.fits(t) && slices.EqualFunc(f.staged.chunk.Schema.Fields, t.fields(), isSame)
}

// adopt returns the staged files that have a row to add, and delete files for their other rows.
func (s *pendingRows) adopt(ctx context.Context, t *table, in input) (files []iceberg.DataFile, _ error) {
	for _, f := range in {
		rows := s.upsert.added
		if !rows.overlaps(f.first, f.end) {
			continue
		}
		files = append(files, f.staged.DataFile)
		superseded, err := positionsWithin(rows.skip, f.first, f.end)
		if err != nil {
			return nil, err
		}
		if len(superseded) == 0 {
			continue
		}
		deletes, err := t.writeDeletes(ctx, f.staged.DataFile, superseded)
		if err != nil {
			return nil, err
		}
		files = append(files, deletes)
	}
	return files, nil
}

// positionsWithin returns the positions in a range, counted from its start.
func positionsWithin(all connector.Positions, from, to int64) (some connector.Positions, err error) {
	for position := from; position < to && err == nil; position++ {
		if all.Has(position) {
			err = some.Add(position - from)
		}
	}
	return some, err
}
