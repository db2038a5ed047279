package postgres

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

// loader copies the rows of a publication into a table. The caller begins and ends the transaction.
type loader struct {
	*tableWrite
	target string // the table that COPY writes to
	// mergeSQL moves rows from the staging table into the sink's table. It is empty if there is nothing to move.
	mergeSQL string
	skip     func(row) bool // selects rows to leave out; may be nil
}

// newLoader prepares the current transaction for loading. Rows that PostgreSQL must first convert or compare go
// through a staging table. Deletes affect only the rows that satisfy deletable (see anyRow).
func (w *tableWrite) newLoader(ctx context.Context, deletable string) (*loader, error) {
	needsStaging := func(x sinkColumn) bool {
		return x.needsConversion() || w.endpoint.mode == modeOverwrite && x.checks != ""
	}
	if w.table.supportsCopy && w.endpoint.mode != modeUpsert && !slices.ContainsFunc(w.columns, needsStaging) {
		return &loader{tableWrite: w, target: w.table.name()}, nil
	}
	l := &loader{tableWrite: w, target: w.staging, mergeSQL: strings.Join(merge{w.writer, w.staging}.statements(deletable), "; ")}
	return l, createStagingTable(ctx, w.conn, w.staging, w.columns)
}

func (l *loader) copySQL() string {
	names := slicesx.Map(l.columns, func(x sinkColumn) string { return quote(x.name) })
	return "COPY " + l.target + " (" + strings.Join(names, ", ") + ") FROM STDIN WITH (FORMAT csv, HEADER, ENCODING 'UTF8')"
}

// eachChunk calls use with successive chunks of the rows to load.
func (l *loader) eachChunk(ctx context.Context, use func(context.Context, []row) error) (err error) {
	omit := func(r row) bool {
		return l.isTruncated(r) || l.omitted.Has(l.position(r)) || l.skip != nil && l.skip(r)
	}
	for i := 0; i < len(l.Parts) && err == nil; i++ {
		err = forEachChunk(ctx, l.Parts, i, func(rows []row) error { return use(ctx, slices.DeleteFunc(rows, omit)) })
	}
	return err
}

// copyAll copies the rows into the target. It sends the parts unchanged unless rows must be left out.
func (l *loader) copyAll(ctx context.Context) error {
	if l.lastTruncate != nil || l.skip != nil || l.lastChanges != nil {
		return l.eachChunk(ctx, l.copyRows)
	}
	rowsBefore := int64(0)
	for i := range l.Parts {
		part := &l.Parts[i]
		tag, err := l.conn.PgConn().CopyFrom(ctx, part.Reader(ctx), l.copySQL())
		if endErr := part.End(ctx); endErr != nil {
			return endErr
		}
		if err != nil {
			return &partError{err, part, rowsBefore}
		}
		if part.Rows > 0 && tag.RowsAffected() != part.Rows {
			return errEarlyEndOfData
		}
		rowsBefore += tag.RowsAffected()
	}
	return nil
}

// mergeAndCheck moves any staged rows into the table, and checks deferred constraints immediately instead of at
// commit.
func (l *loader) mergeAndCheck(ctx context.Context) error {
	if l.mergeSQL != "" {
		if _, err := l.conn.Exec(ctx, l.mergeSQL); err != nil {
			return err
		}
	}
	_, err := l.conn.Exec(ctx, checkConstraintsNow)
	return err
}

const checkConstraintsNow = "SET CONSTRAINTS ALL IMMEDIATE"

// copyRows copies some rows into the target.
func (l *loader) copyRows(ctx context.Context, rows []row) error {
	text := []byte("header\n") // without a header, PostgreSQL counts a multi-line first row as one line
	for _, r := range rows {
		if l.reduced.Has(l.position(r)) {
			r = l.withOnlyKey(r)
		}
		if string(r.text) == endOfData+"\n" {
			text = append(text, `"`+endOfData+`"`+"\n"...)
		} else {
			text = append(text, r.text...)
		}
	}
	_, err := l.conn.PgConn().CopyFrom(ctx, bytes.NewReader(text), l.copySQL())
	return err
}

// endOfData is a line that servers before version 18 treat as the end of the COPY data, unless it is quoted. When
// that happens, the server reports fewer rows than the part has.
const endOfData = `\.`

var errEarlyEndOfData = errors.New("the server treated a row as the end-of-data marker")

// partError is an error in a part, together with the number of rows in the preceding parts.
type partError struct {
	error
	part       *connector.Part
	rowsBefore int64
}

// Unwrap returns the cause.
func (e *partError) Unwrap() error { return e.error }
