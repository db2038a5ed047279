package iceberg

import (
	"context"

	"github.com/runink/runink/sdk/connector"
)

// rowSet is the rows that one snapshot has and another lacks, by their files and positions.
type rowSet struct {
	files   []*liveFile // the files that the other snapshot lacks, or has with other deletes
	byPath  map[string]*liveFile
	deletes *deleteReader
	other   *rowSet
}

// difference compares two snapshots, either of which may be nil. The library's changelog scan does not support deletes.
func (t *table) difference(ctx context.Context, from, to *snapshot) (removed, added *rowSet, err error) {
	if removed, err = t.filesOnlyIn(ctx, from, to); err != nil {
		return nil, nil, err
	}
	if added, err = t.filesOnlyIn(ctx, to, from); err != nil {
		return nil, nil, err
	}
	removed.other, added.other = added, removed
	return removed, added, nil
}

func (t *table) filesOnlyIn(ctx context.Context, s, other *snapshot) (*rowSet, error) {
	set := &rowSet{byPath: map[string]*liveFile{}}
	if s == nil {
		return set, nil
	}
	shared := map[string]bool{}
	err := t.eachFileOf(ctx, other, func(f *liveFile) error {
		shared[digestOf(f.version())] = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = t.eachFileOf(ctx, s, func(f *liveFile) error {
		if !shared[digestOf(f.version())] {
			set.files, set.byPath[f.FilePath()] = append(set.files, f), f
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	set.deletes, err = t.newDeleteReader(set.files)
	return set, err
}

// of returns the rows in one of s.files.
func (s *rowSet) of(ctx context.Context, f *liveFile) (selection, error) {
	deleted, err := s.deletes.deletedRows(ctx, f)
	same := s.other.byPath[f.FilePath()]
	if err != nil || same == nil {
		return allExcept(deleted), err
	}
	deletedInOther, err := s.other.deletes.deletedRows(ctx, same)
	if err != nil {
		return selection{}, err
	}
	var rows connector.Positions
	for position := range eachPosition(deletedInOther) {
		if deleted.Has(position) {
			continue
		}
		if err := rows.Add(position); err != nil {
			return selection{}, err
		}
	}
	return only(rows, 0), nil
}
