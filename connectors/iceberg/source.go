package iceberg

import (
	"context"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/sdk/connector"
)

var (
	_ connector.Tabular = (*tables)(nil)
	_ connector.Resumer = (*tables)(nil)
)

// Splits implements connector.Source.
func (s *tables) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	splits, _, err := s.Resume(ctx, e, "")
	return splits, err
}

// Table implements connector.Tabular.
func (s *tables) Table(_ context.Context, e connector.Endpoint) (*connector.TableSchema, error) {
	c, err := s.open(e)
	if err != nil {
		return nil, err
	}
	return c.listed, nil
}

// Read implements connector.Source.
func (s *tables) Read(ctx context.Context, e connector.Endpoint, split connector.Split, w io.Writer) error {
	return s.ReadRange(ctx, e, split, 0, -1, w)
}

// ReadRange implements connector.Ranges.
func (s *tables) ReadRange(ctx context.Context, e connector.Endpoint, split connector.Split, offset, length int64, w io.Writer) error {
	c, err := s.open(e)
	if err != nil {
		return err
	}
	return explainMissing(c.store.CopyRange(ctx, split.Name, split.Size, offset, length, w))
}

// choose returns the snapshot that a source reads, which is nil for a new table, and the columns to read it with.
func (o *options) choose(t *table) (*snapshot, []field, error) {
	id := o.snapshot
	switch ref, found := t.Refs[o.ref]; {
	case found:
		id = &ref.Snapshot
		if s := t.snapshot(id); s != nil && ref.Type == "branch" {
			return s, t.fields(), nil
		}
	case o.ref != "" && o.ref != mainBranch:
		return nil, nil, connector.InvalidField(optionRef, "check the name", "the table has no branch or tag %s", o.ref)
	case o.asOf != nil:
		if id = t.currentAt(o.asOf.UnixMilli()); id == nil {
			return nil, nil, connector.InvalidField(optionAsOf, "use a later time", "the table had no snapshot at %s, or that snapshot has expired", o.asOf.Format(time.RFC3339))
		}
	case id == nil:
		return t.current(), t.fields(), nil
	}
	switch s := t.snapshot(id); {
	case s == nil:
		return nil, nil, errExpired(*id)
	case s.SchemaID == nil:
		return s, t.fields(), nil
	case t.schema(*s.SchemaID) == nil:
		return nil, nil, corrupt("the schema of snapshot %d is missing", s.ID)
	default:
		return s, t.schema(*s.SchemaID).Fields, nil
	}
}

// currentAt returns the ID of the snapshot that was current at a time, or nil if it is unknown.
func (t *table) currentAt(millis int64) *int64 {
	var next *snapshot
	for _, e := range slices.Backward(t.SnapshotLog) {
		switch s := t.byID[e.Snapshot]; {
		case e.Time > millis:
			next = s
		case e.Time < millis && s != nil && next != nil && t.expiredBetween(s, next):
			return nil
		default:
			return &e.Snapshot
		}
	}
	return nil
}

// expiredBetween reports whether snapshots are missing between two neighbours in the snapshot log. pyiceberg leaves
// such a gap after a tagged snapshot, which then appears to have been current for too long.
func (t *table) expiredBetween(earlier, later *snapshot) bool {
	for s := range t.ancestry(later) {
		// An older snapshot follows a rollback. The first snapshot of a replaced table has no parent.
		if s.Time <= earlier.Time || s.SequenceNumber == earlier.SequenceNumber+1 {
			return false
		}
	}
	return true
}

func errExpired(id int64) error {
	return connector.Invalid("read a later snapshot, and keep snapshots for longer", "snapshot %d has expired or does not exist", id)
}

// describe converts fields for the engine.
func (t *table) describe(fields []field) (out []connector.Field) {
	for _, f := range fields {
		x := connector.Field{ID: f.ID, Name: f.Name, FileNames: t.fileNames[f.ID], Type: f.Type.String(), Required: f.Required}
		x.Declared = t.Properties[typeProperty(f.ID)]
		if f.Type.nested() && f.InitialDefault != nil {
			x.Type += " with a default value" // the engine refuses a column of an unknown type by that name
		} else {
			x.Default, x.Fields = defaultText(f.InitialDefault), t.describe(f.Type.fields)
		}
		out = append(out, x)
	}
	return out
}

// lister collects the splits of a source.
type lister struct {
	table      *table
	fields     []field
	splits     []connector.Split
	wrongSizes bool // see sizeOf
}

func (l *lister) add(ctx context.Context, s *snapshot, f *liveFile) error {
	t := l.table
	if err := checkReadable(f); err != nil {
		return err
	}
	file := connector.DataFile{Rows: max(f.Count(), 0), Constants: map[int]*string{}}
	if len(f.deletes) > 0 {
		// The list of delete files would be too long for a listing, because each can apply to all data files.
		file.Deletes = strconv.FormatInt(s.ID, 10)
	}
	var partitioned []int
	for _, p := range activeFields(t.spec(int(f.SpecID()))) {
		column, ok := selectScalar(l.fields, p.SourceID())
		if !ok {
			continue
		}
		source := leavesOf(column)[0]
		partitioned = append(partitioned, source.ID)
		if v, found, err := t.identityValue(f, &source); err != nil {
			return err
		} else if found {
			file.Constants[source.ID] = source.Type.toText(v)
		}
	}
	nulls := f.NullValueCounts()
	for i, r := range t.rangesOf(f, l.fields) {
		column := l.fields[i]
		n, counted := nulls[column.ID]
		b := connector.Bounds{ID: column.ID, Min: column.Type.toText(r.min), Max: column.Type.toText(r.max), NoNulls: counted && n == 0}
		if b.Bucket, b.Buckets = t.bucketOf(f, column); b.Buckets > 0 {
			b.NoNulls = true // nulls have their own partition
		}
		switch {
		case column.Type.nested() || b.Min == nil && !b.NoNulls:
		case slices.Contains(partitioned, b.ID): // a large listing keeps only the first bounds
			file.Bounds = slices.Insert(file.Bounds, 0, b)
		default:
			file.Bounds = append(file.Bounds, b)
		}
	}
	l.splits = append(l.splits, lake.Split(t.locate(f.FilePath()), l.sizeOf(ctx, f), file))
	return nil
}

// deletePlan holds those data files of a snapshot that have deletes, by their canonical locations.
type deletePlan struct {
	reader   *deleteReader
	snapshot int64
	files    map[string]*liveFile
}

// Deleted implements connector.Tabular.
func (s *tables) Deleted(ctx context.Context, e connector.Endpoint, split connector.Split) (connector.Positions, error) {
	c, err := s.open(e)
	if err != nil {
		return nil, err
	}
	id, err := strconv.ParseInt(split.File.Deletes, 10, 64)
	if err != nil {
		return nil, err
	}
	if c.planned == nil || c.planned.snapshot != id {
		if c.planned, err = c.planDeletes(ctx, id); err != nil {
			return nil, err
		}
	}
	f := c.planned.files[canonical(split.Name)]
	if f == nil {
		return nil, corrupt("snapshot %d has changed, and no longer has deletes for %s", id, split.Name)
	}
	deleted, err := c.planned.reader.deletedRows(ctx, f)
	if err != nil {
		c.planned = nil
	}
	return deleted, err
}

func (c *client) planDeletes(ctx context.Context, id int64) (*deletePlan, error) {
	t, err := c.load(ctx)
	if err != nil {
		return nil, err
	}
	if t.byID[id] == nil {
		return nil, errExpired(id)
	}
	p := &deletePlan{snapshot: id, files: map[string]*liveFile{}}
	err = t.eachFileOf(ctx, t.byID[id], func(f *liveFile) error {
		if len(f.deletes) > 0 {
			p.files[canonical(t.locate(f.FilePath()))] = f
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if p.reader, err = t.newDeleteReader(slices.Collect(maps.Values(p.files))); err != nil {
		return nil, err
	}
	return p, nil
}
