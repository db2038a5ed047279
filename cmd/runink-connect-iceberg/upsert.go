package main

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/iceberg-go/table/dv"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// upsert is the net effect of a publication's changes: every stored row with one of its keys is deleted, in whichever
// partition, and the last row of each key is added unless it is a delete.
type upsert struct {
	in        input
	key       []field
	budget    int
	truncates bool
	added     selection // starts after the last truncate
	// found holds the rows with one of the keys, for each data file that has been searched. After a conflict, only the
	// other writer's new files need to be searched.
	found map[string]*dv.RoaringPositionBitmap
}

func newUpsert(t *table, in input, key []string, operation string) (*upsert, error) {
	u := &upsert{in: in, budget: t.budget, added: allExcept(nil), found: map[string]*dv.RoaringPositionBitmap{}}
	for _, name := range key {
		i := indexOfName(t.fields(), name)
		if i < 0 || t.fields()[i].Type.nested() {
			return nil, connector.InvalidField(optionKey, "use columns that are not lists, maps or structs", "the table has no scalar column %s", name)
		}
		f := t.fields()[i]
		f.Required = false
		u.key = append(u.key, f)
	}
	if operation != "" {
		if err := u.readOperations(operation); err != nil {
			return nil, err
		}
	}
	return u, u.skipSuperseded()
}

func (u *upsert) readOperations(column string) error {
	return u.in.scan([]field{{Name: column, Type: dataType{kind: "string"}}}, allExcept(nil), func(position int64, row parquet.Row) error {
		switch string(row[0].ByteArray()) {
		case "insert", "update":
			return nil
		case "delete":
			return u.added.skip.Add(position)
		case "truncate":
			u.truncates, u.added.from = true, position+1
			return nil
		}
		return connector.Invalid("use insert, update, delete or truncate", "row %d: column %s has an unknown operation", position+1, column)
	})
}

// eachChunk visits the keys of consecutive ranges of rows, as many at a time as fit in memory. It also skips the rows
// that a later row of the same chunk supersedes.
func (u *upsert) eachChunk(visit func(keys *keySet, rows selection) error) error {
	keys, rest := newKeySet(u.key), selection{from: u.added.from, to: u.added.to}
	err := u.in.scan(u.key, rest, func(position int64, row parquet.Row) error {
		if keys.bytes >= u.budget {
			if err := visit(keys, selection{from: rest.from, to: position}); err != nil {
				return err
			}
			keys, rest.from = newKeySet(u.key), position
		}
		if previous, found := keys.add(position, row); found {
			return u.added.skip.Add(previous)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return visit(keys, rest)
}

// skipSuperseded skips all rows of a key except the last.
func (u *upsert) skipSuperseded() error {
	type chunk struct {
		rows   selection
		ranges []valueRange
	}
	var earlier []chunk
	return u.eachChunk(func(keys *keySet, rows selection) error {
		for _, c := range earlier {
			if keys.overlaps(c.ranges) {
				if err := u.in.scan(u.key, c.rows, keys.markIn(&u.added.skip)); err != nil {
					return err
				}
			}
		}
		earlier = append(earlier, chunk{rows, keys.ranges()})
		return nil
	})
}

// search completes u.found for the table's current files, and returns those that have one of the keys.
func (u *upsert) search(ctx context.Context, t *table) (map[string]*liveFile, error) {
	found, files := map[string]*dv.RoaringPositionBitmap{}, map[string]*liveFile{}
	err := u.eachChunk(func(keys *keySet, _ selection) error {
		return t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
			path := f.FilePath()
			rows, searched := u.found[path]
			if !searched {
				var more connector.Positions
				if err := keys.search(ctx, t, f, &more); err != nil {
					return err
				}
				if rows = found[path]; rows == nil && len(more) > 0 {
					rows = dv.NewRoaringPositionBitmap()
				}
				for position := range eachPosition(more) {
					rows.Set(uint64(position))
				}
			}
			found[path] = rows
			if rows != nil {
				files[path] = f
			}
			return nil
		})
	})
	if err == nil {
		u.found = found
	}
	return files, err
}

// deleteOldRows adds the deletes to a draft. A data file's new delete file replaces its previous one.
func (u *upsert) deleteOldRows(ctx context.Context, d *draft) error {
	files, err := u.search(ctx, d.table)
	if err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(files)) {
		f := files[path]
		deleted, err := d.table.deletedByPosition(ctx, f)
		if err != nil {
			return err
		}
		before := countOf(deleted)
		for position := range u.found[path].Positions() {
			if err := deleted.Add(int64(position)); err != nil {
				return err
			}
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
