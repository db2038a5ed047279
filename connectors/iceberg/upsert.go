package iceberg

import (
	"context"
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// upsert is the net effect of a publication's changes: every stored row with one of its keys is deleted, in whichever
// partition, and the last row of each key is added unless it is a delete.
type upsert struct {
	in            input
	keys          *keyIndex
	hasOperations bool
	truncates     bool
	deletes       connector.Positions
	added         selection // starts after the last truncate
	found         matches   // After a conflict, only the other writer's new files need to be searched.
}

// newUpsert returns an upsert that must be loaded. The caller must reset its keys afterwards.
func newUpsert(t *table, in input, key []string) (*upsert, error) {
	var fields []field
	for _, name := range key {
		i := indexOfName(t.fields(), name)
		if i < 0 || t.fields()[i].Type.nested() {
			return nil, connector.InvalidField(optionKey, "use columns that are not lists, maps or structs", "the table has no scalar column %s", name)
		}
		f := t.fields()[i]
		f.Required = false
		fields = append(fields, f)
	}
	return &upsert{in: in, keys: newKeyIndex(t, fields, in.rows()), added: allExcept(nil), found: matches{}}, nil
}

// load reads the operations and the keys.
func (u *upsert) load(ctx context.Context, operation string) error {
	if u.hasOperations = operation != ""; u.hasOperations {
		if err := u.readOperations(operation); err != nil {
			return err
		}
	}
	var invalidKeys connector.Positions
	rows := u.added
	rows.onInvalid = func(position int64, _ error) error { return invalidKeys.Add(position) }
	err := u.in.scan(u.keys.fields, rows, func(position int64, key parquet.Row) error { return u.keys.insert(ctx, position, key) })
	if err != nil {
		return err
	}
	u.added.skip, u.added.onInvalid = slices.Clone(u.deletes), u.failIfNeeded
	if invalidKeys != nil {
		if err := u.skipSupersededKeys(invalidKeys); err != nil {
			return err
		}
	}
	return u.keys.eachSuperseded(ctx, u.added.skip.Add)
}

func (u *upsert) readOperations(column string) error {
	changes := u.in.without(func(f inputFile) bool { return f.staged != nil })
	return changes.scan([]field{textField(column)}, allExcept(nil), func(position int64, row parquet.Row) error {
		switch string(row[0].ByteArray()) {
		case "insert", "update":
			return nil
		case "delete":
			return u.deletes.Add(position)
		case "truncate":
			u.truncates, u.added.from = true, position+1
			return nil
		}
		return connector.Invalid("use insert, update, delete or truncate", "row %d: column %s has an unknown operation", position+1, column)
	})
}

// written is like added, but includes the rows that later changes supersede.
func (u *upsert) written() selection {
	rows := u.added
	rows.skip = u.deletes
	return rows
}

// search completes u.found for the table's current files, and returns those that have one of the keys.
func (u *upsert) search(ctx context.Context, t *table) (files []*liveFile, err error) {
	if u.truncates {
		return nil, nil
	}
	if err := u.keys.search(ctx, t, u.found); err != nil {
		return nil, err
	}
	err = t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
		if u.found[f.FilePath()] != nil {
			files = append(files, f)
		}
		return nil
	})
	return files, err
}

// deleteRows adds the deletes for the result of search to a draft. A data file's new delete file replaces its
// previous one.
func (m matches) deleteRows(ctx context.Context, d *draft, files []*liveFile) error {
	reader, err := d.table.newDeleteReader(files)
	if err != nil {
		return err
	}
	if d.table.settings.copiesOnWrite {
		return m.copyOtherRows(ctx, d, files, reader)
	}
	for _, f := range files {
		deleted, err := reader.deletedByPosition(ctx, f)
		if err != nil {
			return err
		}
		before := countOf(deleted)
		if err := m.addFound(&deleted, f); err != nil {
			return err
		}
		switch countOf(deleted) {
		case before:
		case f.Count():
			d.remove(f)
		default:
			deletes, err := d.table.writeDeletes(ctx, f, deleted)
			if err != nil {
				return err
			}
			d.removeDeletesOf(f)
			d.added, d.written = append(d.added, deletes), append(d.written, deletes.FilePath())
		}
	}
	return nil
}

func (m matches) addFound(deleted *connector.Positions, f *liveFile) error {
	for position := range m[f.FilePath()].Positions() {
		if err := deleted.Add(int64(position)); err != nil {
			return err
		}
	}
	return nil
}

// withDeleted returns the rows of a file that have one of the keys, or are already deleted.
func (m matches) withDeleted(ctx context.Context, reader *deleteReader, f *liveFile) (connector.Positions, error) {
	deleted, err := reader.deletedRows(ctx, f)
	if err == nil && m[f.FilePath()] != nil {
		err = m.addFound(&deleted, f)
	}
	return deleted, err
}

// copyOtherRows replaces the files by new ones without the old rows, so that the table needs no delete files.
func (m matches) copyOtherRows(ctx context.Context, d *draft, files []*liveFile, reader *deleteReader) error {
	copies, err := d.table.merge(ctx, files, func(ctx context.Context, f *liveFile) (connector.Positions, error) {
		return m.withDeleted(ctx, reader, f)
	})
	for _, f := range files {
		d.remove(f)
	}
	d.added = append(d.added, copies...)
	d.written = append(d.written, pathsOf(copies)...)
	return err
}
