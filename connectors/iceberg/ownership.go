package iceberg

import (
	"context"

	"github.com/runink/runink/sdk/connector"
)

// summarySoleWriter holds connector.Ownership.Writer in a snapshot whose rows are all that writer's. The writers of single
// rows cannot be recorded, because any program may compact the table's files.
const summarySoleWriter = "runink.sole-writer"

// hasOnlyRowsOf reports whether the table is known to have no rows of other writers.
func (t *table) hasOnlyRowsOf(writer string) bool {
	for s := range t.ancestry(t.current()) {
		if s.Summary[summarySoleWriter] == writer || s.Summary["total-records"] == "0" {
			return true
		}
		if operation := s.Summary["operation"]; operation != "replace" && operation != "delete" {
			return false
		}
	}
	return t.current() == nil
}

// checkRemoval fails if removing all of the table's files would delete rows that only the user can give up.
func (s *pendingRows) checkRemoval(ctx context.Context, t *table) error {
	var doubt string
	switch {
	case !t.hasOnlyRowsOf(s.ownership.Writer):
		doubt = connector.UnknownWriter
	case s.replaces && s.ownership.Doubt != "":
		doubt = s.ownership.Doubt
	default:
		return nil
	}
	others, err := s.upsert.countOtherRows(ctx, t)
	if err == nil && others > 0 {
		err = connector.Undecided(others, doubt)
	}
	return err
}

// countOtherRows returns the number of the table's rows that have none of the upsert's keys.
func (u *upsert) countOtherRows(ctx context.Context, t *table) (count int64, err error) {
	if err := u.keys.search(ctx, t, u.found); err != nil {
		return 0, err
	}
	var files []*liveFile
	if err := t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
		files = append(files, f)
		return nil
	}); err != nil {
		return 0, err
	}
	reader, err := t.newDeleteReader(files)
	if err != nil {
		return 0, err
	}
	for _, f := range files {
		gone, err := u.found.withDeleted(ctx, reader, f)
		if err != nil {
			return 0, err
		}
		count += f.Count() - countOf(gone)
	}
	return count, nil
}
