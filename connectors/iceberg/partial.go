package iceberg

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// omission is a column or struct member that the table has and an input file lacks.
type omission struct {
	path        string
	parentLevel int  // the definition level from which its struct is not null
	level       int  // likewise for its own value
	repeated    bool // it is within a list or map
}

// omissionsOf returns one element for each leaf of fields, which is nil if the given columns have that leaf.
func omissionsOf(fields, given []field, parent omission) (leaves []*omission) {
	for _, f := range fields {
		o := omission{path: parent.path + f.Name, parentLevel: parent.level, level: parent.level, repeated: parent.repeated}
		if !f.Required {
			o.level++
		}
		switch i := indexOfName(given, f.Name); {
		case i < 0:
			leaves = append(leaves, slices.Repeat([]*omission{&o}, len(leavesOf(f)))...)
		case f.Type.nested():
			o.path += "."
			if f.Type.kind != "struct" {
				o.level, o.repeated = o.level+1, true
			}
			leaves = append(leaves, omissionsOf(f.Type.fields, given[i].Type.fields, o)...)
		default:
			leaves = append(leaves, nil)
		}
	}
	return leaves
}

// partialUpsert completes the rows of an upsert with the values that they omit, from the rows that they replace.
// From format version 3, one such value is the row ID.
type partialUpsert struct {
	*upsert
	table       *table
	omissions   [][]*omission // by input file
	keyColumns  []int
	keyRow      parquet.Row
	keepsValues bool // the rows omit more than their IDs
}

// newPartialUpsert returns nil if the rows are complete.
func newPartialUpsert(t *table, u *upsert, resetsMissing bool) (*partialUpsert, error) {
	p := &partialUpsert{upsert: u, table: t}
	for _, f := range u.in {
		given, err := f.fields(t.FormatVersion)
		if err != nil {
			return nil, err
		}
		if resetsMissing {
			given = t.fields()
		}
		leaves := omissionsOf(t.fields(), given, omission{})
		p.keepsValues = p.keepsValues || u.written().overlaps(f.first, f.end) && cmp.Or(leaves...) != nil
		p.omissions = append(p.omissions, append(leaves, omissionsOf(p.withRowID(nil), nil, omission{})...))
	}
	if !p.keepsValues && !t.hasLineage() {
		return nil, nil
	}
	for _, key := range u.keys.fields {
		p.keyColumns = append(p.keyColumns, slices.IndexFunc(leavesOf(t.fields()...), func(f field) bool { return f.ID == key.ID }))
	}
	return p, nil
}

// withRowID appends the row ID, if the table has one.
func (p *partialUpsert) withRowID(fields []field) []field {
	if !p.table.hasLineage() {
		return fields
	}
	return append(slices.Clone(fields), rowIDField)
}

// storedFields returns the fields to read from replaced rows. Each leaf whose value is not needed is a field that no file has.
func (p *partialUpsert) storedFields() (fields []field) {
	for _, f := range p.table.fields() {
		if p.keepsValues || indexOfName(p.keys.fields, f.Name) >= 0 {
			fields = append(fields, f)
		} else {
			fields = append(fields, slices.Repeat([]field{{ID: -1, Type: rowIDField.Type}}, len(leavesOf(f)))...)
		}
	}
	return p.withRowID(fields)
}

// The origins of records, in their order within a bucket.
const (
	deletedKey = iota
	storedRow
	newRow
)

func (p *partialUpsert) keyOf(r record) parquet.Row {
	if r.origin == deletedKey {
		return r.row
	}
	p.keyRow = p.keyRow[:0]
	for _, column := range p.keyColumns {
		p.keyRow = append(p.keyRow, r.row[slices.IndexFunc(r.row, func(v parquet.Value) bool { return v.Column() == column })])
	}
	return p.keyRow
}

// scan emits the rows to add. files are those that have one of the keys. The rows keep their order, because the bounds
// of the new files would otherwise be useless.
func (p *partialUpsert) scan(ctx context.Context, files []*liveFile, emit rowFunc) error {
	byPosition := &spill{table: p.table}
	defer byPosition.reset(ctx)
	err := p.complete(ctx, files, func(r record) error {
		return byPosition.add(ctx, int(r.position*int64(p.keys.bucketCount)/p.in.rows()), r)
	})
	if err != nil {
		return err
	}
	reader, err := byPosition.open(ctx)
	for err == nil && reader.bucket < p.keys.bucketCount {
		var rows []record
		err = reader.next(func(r record) error {
			rows = append(rows, record{position: r.position, row: slices.Clone(r.row)})
			return nil
		})
		slices.SortFunc(rows, func(a, b record) int { return cmp.Compare(a.position, b.position) })
		for i := 0; i < len(rows) && err == nil; i++ {
			err = emit(rows[i].position, rows[i].row)
		}
	}
	return err
}

// complete applies the changes of each key in order, and visits the resulting rows.
func (p *partialUpsert) complete(ctx context.Context, files []*liveFile, visit func(record) error) error {
	byKey := &spill{table: p.table}
	defer byKey.reset(ctx)
	if err := p.gather(ctx, files, byKey); err != nil {
		return err
	}
	reader, err := byKey.open(ctx)
	for err == nil && reader.bucket < p.keys.bucketCount {
		lastDelete, current := map[string]int64{}, map[string]parquet.Row{}
		err = reader.next(func(r record) (err error) {
			key := string(appendKey(nil, p.keyOf(r)))
			switch at, deleted := lastDelete[key]; {
			case r.origin == deletedKey:
				lastDelete[key] = r.position
			case deleted && (r.origin == storedRow || r.position < at):
			case r.origin == storedRow:
				current[key] = slices.Clone(r.row)
			default:
				file := sort.Search(len(p.in), func(i int) bool { return p.in[i].end > r.position })
				current[key], err = overlay(current[key], r.row, p.omissions[file])
				if err == nil && !p.added.skip.Has(r.position) {
					err = visit(record{position: r.position, row: current[key]})
				}
			}
			return err
		})
	}
	return err
}

// gather puts the deletes, the stored rows and the new rows into the buckets of their keys.
func (p *partialUpsert) gather(ctx context.Context, files []*liveFile, byKey *spill) error {
	add := func(origin int) rowFunc {
		return func(position int64, row parquet.Row) error {
			r := record{origin, position, row}
			bucket, _, _ := p.keys.locate(p.keyOf(r))
			return byKey.add(ctx, bucket, r)
		}
	}
	deleteRows := only(p.deletes, p.added.from)
	deleteRows.onInvalid = p.failIfNeeded
	if err := p.in.scan(p.keys.fields, deleteRows, add(deletedKey)); err != nil {
		return err
	}
	deletes, err := p.table.newDeleteReader(files)
	if err != nil {
		return err
	}
	for _, f := range files {
		deleted, err := deletes.deletedRows(ctx, f)
		if err != nil {
			return err
		}
		var replaced connector.Positions
		for position := range p.found[f.FilePath()].Positions() {
			if deleted.Has(int64(position)) {
				continue
			}
			if err := replaced.Add(int64(position)); err != nil {
				return err
			}
		}
		err = p.table.scan(ctx, f, p.storedFields(), only(replaced, 0), func(position int64, row parquet.Row) error {
			if first := f.FirstRowID(); first != nil && p.table.hasLineage() {
				setIfNull(&row[len(row)-1], *first+position)
			}
			return add(storedRow)(position, row)
		})
		if err != nil {
			return err
		}
	}
	noID := parquet.Value{}.Level(0, 0, len(leavesOf(p.table.fields()...)))
	return p.in.scan(p.table.fields(), p.written(), func(position int64, row parquet.Row) error {
		if p.table.hasLineage() {
			row = append(row, noID)
		}
		return add(newRow)(position, row)
	})
}

// overlay returns a copy of row that has the values of old in the omitted leaves. old is nil for a new key.
func overlay(old, row parquet.Row, omissions []*omission) (parquet.Row, error) {
	if old == nil {
		return slices.Clone(row), nil
	}
	out := make(parquet.Row, 0, len(row))
	for _, o := range omissions {
		before, values := cutLeaf(&old), cutLeaf(&row)
		switch {
		case o == nil || !reachesLevel(values, o.parentLevel) || !reachesLevel(before, o.parentLevel):
		case !o.repeated:
			values = before
		case reachesLevel(before, o.level): // The old and new elements cannot be paired.
			return nil, connector.Invalid("add it to the rows, omit the whole list or map, or set reset_missing=true if its values may be lost",
				"the rows have no member %s, so an upsert would erase its values", o.path)
		}
		out = append(out, values...)
	}
	return out, nil
}

// cutLeaf removes the values of a row's first leaf, and returns them.
func cutLeaf(row *parquet.Row) parquet.Row {
	all, n := *row, 1
	for n < len(all) && all[n].RepetitionLevel() > 0 {
		n++
	}
	*row = all[n:]
	return all[:n]
}

func reachesLevel(values parquet.Row, level int) bool {
	return slices.ContainsFunc(values, func(v parquet.Value) bool { return v.DefinitionLevel() >= level })
}
