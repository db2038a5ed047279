package iceberg

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/codec"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

var _ connector.Stager = (*tables)(nil)

// stagedSuffix ends the names of the files that only Commit reads. They are not Avro, but some table buckets accept
// only the extensions of data files.
const stagedSuffix = "-staged.avro"

// stagedChunk describes the data files of one chunk. It is stored beside them, because their bounds and partitions are
// values from the rows, which a receipt must not have.
//
// A task changes no metadata. It gives new columns the IDs that they would get now, and Commit checks that they do.
type stagedChunk struct {
	Table         string // the UUID, or empty if the table did not exist
	FormatVersion int
	LastColumnID  int     // Higher IDs are not final.
	Columns       []field // of the rows
	Schema        schema  // of the files
	Spec          iceberg.PartitionSpec
	Files         [][]byte
	// Changes is the location of a Parquet file with the changes of an upsert that precede Files; see stagedupsert.go.
	Changes     string `json:",omitempty"`
	ChangeCount int64  `json:",omitempty"`
	KeepsDigits bool   `json:",omitempty"` // of Changes
}

// Stage implements connector.Stager.
func (s *tables) Stage(ctx context.Context, e connector.Endpoint, id string, chunks []connector.Chunk) (receipts []connector.Receipt, _ error) {
	c, err := s.openFor(e, id)
	if err != nil {
		return nil, err
	}
	defer debug.SetMemoryLimit(allowForChunks(chunks))
	for _, chunk := range chunks {
		content := sectionOf(chunk.Data)
		file, err := openParquet(content)
		if err != nil {
			return nil, &connector.Error{Err: fmt.Errorf("read the sink's rows: %w", err), Permanent: true}
		}
		location, err := c.stage(ctx, input{{content: content, end: file.NumRows(), keepsDigits: e.Usage.KeepsTypes}})
		if err != nil {
			return nil, err
		}
		receipts = append(receipts, connector.Receipt{Detail: location})
	}
	return receipts, nil
}

// allowForChunks raises the memory limit by the size of the chunks, and returns the old limit. They can take half of a
// connector's limit in a slice, and the garbage collector would then run all the time.
func allowForChunks(chunks []connector.Chunk) int64 {
	limit := debug.SetMemoryLimit(-1)
	raised := limit
	for _, chunk := range chunks {
		raised = max(raised, raised+int64(len(chunk.Data))) // Without a limit, the sum overflows.
	}
	debug.SetMemoryLimit(raised)
	return limit
}

// stage writes rows, and returns the location of their stagedChunk.
func (c *client) stage(ctx context.Context, in input) (string, error) {
	t, exists, err := c.tableFor(ctx, in)
	if err != nil {
		return "", err
	}
	if err := t.checkWritable(); err != nil {
		return "", err
	}
	chunk := stagedChunk{FormatVersion: t.FormatVersion, Schema: *t.schema(t.CurrentSchemaID), Spec: *t.spec(t.DefaultSpecID)}
	if exists {
		chunk.Table, chunk.LastColumnID = t.UUID, t.LastColumnID
	}
	if u, err := c.schemaUpdate(t, in); err != nil {
		return "", err
	} else if u != nil && u.schema != nil {
		chunk.Schema = *u.schema
	}
	if chunk.Columns, err = in.fields(t.FormatVersion); err != nil {
		return "", err
	}
	var files []iceberg.DataFile
	if c.mode == modeUpsert {
		files, err = c.stageUpsert(ctx, t.withSchema(chunk.Schema), in, &chunk)
	} else if files, err = t.adopt(ctx, chunk.Schema.Fields, in[0].content); files == nil && err == nil {
		files, err = t.writeAll(ctx, chunk.Schema.Fields, in)
	}
	if err != nil {
		return "", err
	}
	text, err := chunk.encode(files)
	if err != nil {
		return "", err
	}
	location := t.newLocation("data", ownPrefix, stagedSuffix)
	return location, t.store.Write(ctx, location, sectionOf(text))
}

func (t *table) writeAll(ctx context.Context, fields []field, in input) ([]iceberg.DataFile, error) {
	return t.writeData(ctx, fields, func(emit rowFunc) error { return in.scan(fields, allExcept(nil), emit) })
}

// tableFor returns the table to stage rows for. It creates a missing table only if the catalog leaves no choice.
func (c *client) tableFor(ctx context.Context, in input) (t *table, exists bool, err error) {
	if t, err = c.load(ctx); !errors.Is(err, errNoTable) {
		return t, true, err
	}
	d, err := c.defineFor(in)
	if err != nil {
		return nil, false, err
	}
	if t, err = c.preview(d); t != nil || err != nil {
		return t, false, err
	}
	d.properties[propertyCreator] = c.store.publication
	if err := c.catalog.create(ctx, d); err != nil && !errors.Is(err, errConflict) {
		return nil, false, err
	}
	t, err = c.load(ctx)
	return t, true, err
}

func (c *client) preview(d *definition) (*table, error) {
	t, err := c.catalog.preview(d)
	if t != nil {
		t.store, t.budget = c.store, c.budget
	}
	return t, err
}

func (s *stagedChunk) encode(files []iceberg.DataFile) ([]byte, error) {
	columns, err := s.Schema.library()
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		entry, err := codec.EncodeDataFile(f, withAvroNames(&s.Spec), columns, s.FormatVersion)
		if err != nil {
			return nil, fmt.Errorf("describe %s: %w", f.FilePath(), err)
		}
		s.Files = append(s.Files, entry)
	}
	return json.Marshal(s)
}

func (s *stagedChunk) dataFiles() (files []iceberg.DataFile, _ error) {
	columns, err := s.Schema.library()
	if err != nil {
		return nil, err
	}
	for _, entry := range s.Files {
		f, err := codec.DecodeDataFile(entry, withAvroNames(&s.Spec), columns, s.FormatVersion)
		if err != nil {
			return nil, errStaged(err)
		}
		files = append(files, f)
	}
	return files, nil
}

func errStaged(err error) error {
	return &connector.Error{
		Err: fmt.Errorf("the staged files are missing or damaged: %w", err), Permanent: true, Lost: true,
		Hint: "run the pipeline again, and neither recreate the table nor remove its orphan files meanwhile",
	}
}

// fits reports whether the files are valid in a table. Any later schema can read the columns whose IDs were final, but
// the values belong to the column that has their name now.
func (s *stagedChunk) fits(t *table) bool {
	spec := t.spec(s.Spec.ID())
	return (s.Table == "" || s.Table == t.UUID) && spec != nil && spec.Equals(s.Spec) && s.hasNewFields(t.fields(), s.Schema.Fields)
}

func (s *stagedChunk) hasNewFields(current, staged []field) bool {
	for _, f := range staged {
		var now field
		if i := slices.IndexFunc(current, func(c field) bool { return c.ID == f.ID }); i >= 0 {
			now = current[i]
		}
		differs := now.Name != f.Name || now.Type.String() != f.Type.String() || now.Required != f.Required
		isReplaced := now.Name != f.Name && indexOfName(current, f.Name) >= 0
		if f.ID > s.LastColumnID && differs || isReplaced || !s.hasNewFields(now.Type.fields, f.Type.fields) {
			return false
		}
	}
	// Another writer may have created the table with more columns, whose absence means their initial default.
	return s.Table != "" || len(current) == len(staged)
}

// Commit implements connector.Stager.
func (s *tables) Commit(ctx context.Context, e connector.Endpoint, id string, receipts []connector.Receipt) error {
	c, err := s.openFor(e, id)
	if err != nil {
		return err
	}
	p := connector.Publication{ID: id}
	committed, err := c.commitStaged(ctx, e, p, receipts)
	if err != nil {
		return err
	}
	if err := c.cleanUp(ctx, p); isPermanent(err) {
		slog.Warn("cannot delete the files of earlier attempts", "error", err)
	} else if err != nil {
		return err
	}
	if !committed {
		return nil
	}
	// One process must not rewrite what many have written, so it merges only a limited amount of earlier files.
	own, left := ownPrefix+c.store.mark, int64(maxCompactedFiles*c.budget/4)
	c.maintain(ctx, func(ctx context.Context) error {
		return c.compactSome(ctx, func(f *liveFile) bool {
			if strings.HasPrefix(path.Base(f.FilePath()), own) || f.FileSizeBytes() > left {
				return false
			}
			left -= f.FileSizeBytes()
			return true
		})
	})
	return nil
}

// commitStaged returns false if there was nothing to do.
func (c *client) commitStaged(ctx context.Context, e connector.Endpoint, p connector.Publication, receipts []connector.Receipt) (bool, error) {
	switch t, err := c.load(ctx); {
	case errors.Is(err, errNoTable) && len(receipts) == 0: // The columns are unknown.
		return false, nil
	case errors.Is(err, errNoTable):
	case err != nil:
		return false, err
	default:
		if done, err := t.has(p); done || err != nil { // The descriptions of the chunks may have been deleted.
			return false, err
		}
	}
	chunks, err := c.readChunks(ctx, receipts)
	if connector.IsLost(err) { // An earlier call may have deleted them, after a commit that the catalog has not shown yet.
		return false, c.confirmLoss(ctx, p, err)
	} else if err != nil {
		return false, err
	}
	if c.mode == modeUpsert {
		return c.commitUpsert(ctx, e, p, chunks)
	}
	var in input
	for _, chunk := range chunks {
		in = append(in, inputFile{columns: chunk.Columns})
	}
	if len(in) == 0 {
		t, err := c.load(ctx)
		if err != nil {
			return false, err
		}
		in = input{{columns: t.fields()}}
	}
	return true, c.commitOnce(ctx, p, in, func(ctx context.Context, t *table) (*update, error) {
		d := newDraft(t, nil)
		if err := c.removeOverwritten(ctx, d); err != nil {
			return nil, err
		}
		for _, chunk := range chunks {
			files, err := chunk.filesFor(ctx, t)
			if err != nil {
				return nil, err
			}
			d.added = append(d.added, files...)
		}
		return d.finish(ctx)
	})
}

// confirmLoss returns loss, unless the table turns out to have the publication.
func (c *client) confirmLoss(ctx context.Context, p connector.Publication, loss error) error {
	for backoff := c.backoff; backoff.Retries() < maxFailures; {
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
		t, err := c.load(ctx)
		if errors.Is(err, errNoTable) {
			continue
		} else if err != nil {
			return err
		}
		if done, err := t.has(p); done || err != nil {
			return err
		}
	}
	return loss
}

func (c *client) readChunks(ctx context.Context, receipts []connector.Receipt) ([]*stagedChunk, error) {
	chunks := make([]*stagedChunk, len(receipts))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentRequests)
	var first atomic.Pointer[stagedChunk]
	for i, r := range receipts {
		group.Go(func() error {
			text, err := c.store.ReadFile(ctx, r.Detail)
			if errors.Is(err, fs.ErrNotExist) {
				return errStaged(err)
			} else if err != nil {
				return err
			}
			chunks[i] = &stagedChunk{}
			if err := json.Unmarshal(text, chunks[i]); err != nil {
				return errStaged(fmt.Errorf("%s: %w", r.Detail, err))
			}
			first.CompareAndSwap(nil, chunks[i])
			chunks[i].share(first.Load())
			return c.checkDataFiles(ctx, chunks[i])
		})
	}
	return chunks, group.Wait()
}

// checkDataFiles keeps missing files out of the table. They are older than their chunk's description, so a removal of
// orphan files can take them and leave it.
func (c *client) checkDataFiles(ctx context.Context, chunk *stagedChunk) error {
	files, err := chunk.dataFiles()
	if err != nil {
		return err
	}
	for _, f := range files {
		if _, err := c.store.Size(ctx, f.FilePath()); errors.Is(err, fs.ErrNotExist) {
			return errStaged(err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// share saves the memory for columns that another chunk has too.
func (s *stagedChunk) share(other *stagedChunk) {
	if s != other && reflect.DeepEqual(s.Schema, other.Schema) && reflect.DeepEqual(s.Columns, other.Columns) {
		s.Schema, s.Columns = other.Schema, other.Columns
	}
}

// filesFor returns the chunk's files. If another writer has created the table, replaced a column or taken the IDs of
// new columns meanwhile, it first writes them again.
func (s *stagedChunk) filesFor(ctx context.Context, t *table) ([]iceberg.DataFile, error) {
	files, err := s.dataFiles()
	if err != nil || s.fits(t) {
		return files, err
	}
	var in input
	for _, f := range files {
		content, err := t.store.Open(ctx, f.FilePath())
		if err != nil {
			return nil, err
		}
		in = append(in, inputFile{content: content, first: in.rows(), end: in.rows() + f.Count()})
	}
	if files, err = t.writeAll(ctx, t.fields(), in); err != nil {
		return nil, err
	}
	*s = stagedChunk{Table: t.UUID, FormatVersion: t.FormatVersion, LastColumnID: t.LastColumnID, Schema: *t.schema(t.CurrentSchemaID), Spec: *t.spec(t.DefaultSpecID)}
	_, err = s.encode(files) // for the next attempt, after a conflict
	return files, err
}

// Abort implements connector.Stager.
func (s *tables) Abort(ctx context.Context, e connector.Endpoint, id string) error {
	c, err := s.openFor(e, id)
	if err != nil {
		return err
	}
	if err := c.cleanUp(ctx, connector.Publication{ID: id}); err != nil {
		return err
	}
	return c.withdrawTable(ctx)
}
