package iceberg

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// deleteReader finds the deleted rows of some data files of one snapshot. A delete file can apply to all of them, so
// it is read only once. After an error, the reader must not be used again.
type deleteReader struct {
	table *table
	files map[string]*deletedFrom // by path
	read  map[*liveFile]bool      // the shared files of position deletes that have been read
	held  []*equalityGroup        // the groups with keys in memory
	bytes int                     // of those keys
}

// deletedFrom is a data file, with the rows that shared delete files are known to remove.
type deletedFrom struct {
	*liveFile
	groups            []*equalityGroup
	byPosition, byKey connector.Positions
}

// equalityGroup holds the equality deletes that have the same columns and partition.
type equalityGroup struct {
	unread []*liveFile
	data   []*deletedFrom
	keys   *keySet // maps each key to the highest sequence number that deletes it
}

func (t *table) newDeleteReader(files []*liveFile) (*deleteReader, error) {
	r := &deleteReader{table: t, files: map[string]*deletedFrom{}, read: map[*liveFile]bool{}}
	byScope, byFile := map[string]*equalityGroup{}, map[*liveFile]*equalityGroup{}
	for _, file := range files {
		f := &deletedFrom{liveFile: file}
		r.files[f.FilePath()] = f
		for _, d := range f.deletes {
			if d.ContentType() != iceberg.EntryContentEqDeletes {
				continue
			}
			if byFile[d] == nil {
				partition, err := t.partitionKey(d)
				if err != nil {
					return nil, err
				}
				scope := fmt.Sprint(d.EqualityFieldIDs(), partition)
				if byScope[scope] == nil {
					byScope[scope] = &equalityGroup{}
				}
				byFile[d] = byScope[scope]
				byFile[d].unread = append(byFile[d].unread, d)
			}
			if g := byFile[d]; !slices.Contains(f.groups, g) {
				f.groups = append(f.groups, g)
				g.data = append(g.data, f)
			}
		}
	}
	return r, nil
}

// deletedRows returns the rows of a data file that any kind of delete has removed.
func (r *deleteReader) deletedRows(ctx context.Context, file *liveFile) (connector.Positions, error) {
	deleted, err := r.deletedByPosition(ctx, file)
	if err != nil {
		return nil, err
	}
	f := r.files[file.FilePath()]
	for _, g := range f.groups {
		if err := r.load(ctx, g); err != nil {
			return nil, err
		}
		if err := r.search(ctx, g, file, &deleted); err != nil {
			return nil, err
		}
	}
	err = addPositions(&deleted, f.byKey)
	return deleted, err
}

func (r *deleteReader) deletedByPosition(ctx context.Context, f *liveFile) (deleted connector.Positions, err error) {
	isVector := func(d *liveFile) bool { return hasFormat(d, iceberg.PuffinFile) }
	hasVector := slices.ContainsFunc(f.deletes, isVector) // a vector includes all earlier position deletes
	for _, d := range f.deletes {
		switch {
		case isVector(d):
			err = r.table.readVector(ctx, d, func(position int64) error { return f.addPosition(&deleted, position) })
		case hasVector || d.ContentType() != iceberg.EntryContentPosDeletes:
		case d.target() == "":
			err = r.readShared(ctx, d)
		default:
			err = r.table.scan(ctx, d, positionDeleteFields, allExcept(nil), func(_ int64, row parquet.Row) error {
				if string(row[0].ByteArray()) != f.FilePath() {
					return nil
				}
				return f.addPosition(&deleted, row[1].Int64())
			})
		}
		if err != nil {
			return nil, err
		}
	}
	if !hasVector {
		err = addPositions(&deleted, r.files[f.FilePath()].byPosition)
	}
	return deleted, err
}

func (f *liveFile) addPosition(deleted *connector.Positions, position int64) error {
	if position >= f.Count() {
		return corrupt("position %d is deleted in %s, which has %d rows", position, f.FilePath(), f.Count())
	}
	return deleted.Add(position)
}

func addPositions(to *connector.Positions, from connector.Positions) error {
	for position := range eachPosition(from) {
		if err := to.Add(position); err != nil {
			return err
		}
	}
	return nil
}

// readShared reads position deletes that may name several data files.
func (r *deleteReader) readShared(ctx context.Context, d *liveFile) error {
	if r.read[d] {
		return nil
	}
	r.read[d] = true
	return r.table.scan(ctx, d, positionDeleteFields, allExcept(nil), func(_ int64, row parquet.Row) error {
		f := r.files[string(row[0].ByteArray())]
		if f == nil || !slices.Contains(f.deletes, d) {
			return nil
		}
		return f.addPosition(&f.byPosition, row[1].Int64())
	})
}

func (r *deleteReader) load(ctx context.Context, g *equalityGroup) error {
	for _, d := range g.unread {
		fields, err := r.table.equalityFields(d)
		if err != nil {
			return err
		}
		sequence := d.entry.SequenceNum()
		err = r.table.scan(ctx, d, fields, allExcept(nil), func(_ int64, row parquet.Row) error {
			if g.keys == nil {
				g.keys = newKeySet(fields)
				r.held = append(r.held, g)
			}
			before := g.keys.bytes
			if previous, _ := g.keys.add(sequence, row); previous > sequence {
				g.keys.add(previous, row)
			}
			r.bytes += g.keys.bytes - before
			if r.bytes < r.table.budget {
				return nil
			}
			return r.freeMemory(ctx)
		})
		if err != nil {
			return err
		}
	}
	g.unread = nil
	return nil
}

func (t *table) equalityFields(d *liveFile) (fields []field, err error) {
	for _, id := range d.EqualityFieldIDs() {
		column, err := t.scalarColumn(id)
		if err != nil {
			return nil, err
		}
		fields = append(fields, column)
	}
	if len(fields) == 0 {
		return nil, corrupt("%s has no equality field IDs", d.FilePath())
	}
	return fields, nil
}

// freeMemory replaces the keys by the rows that they delete, which take one bit each.
func (r *deleteReader) freeMemory(ctx context.Context) error {
	for _, g := range r.held {
		for _, f := range g.data {
			if err := r.search(ctx, g, f.liveFile, &f.byKey); err != nil {
				return err
			}
		}
		g.keys = nil
	}
	r.held, r.bytes = nil, 0
	return nil
}

// search adds the rows of a data file that a group's keys in memory delete.
func (r *deleteReader) search(ctx context.Context, g *equalityGroup, f *liveFile, deleted *connector.Positions) error {
	k := g.keys
	if k == nil || !k.overlaps(r.table.rangesOf(f, k.leaves)) {
		return nil
	}
	return r.table.scan(ctx, f, k.fields, allExcept(nil), func(position int64, row parquet.Row) error {
		if k.positions[string(k.encode(row))] > f.entry.SequenceNum() {
			return deleted.Add(position)
		}
		return nil
	})
}
