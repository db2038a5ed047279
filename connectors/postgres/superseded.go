package postgres

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/internal/data/csvrow"
	"github.com/runink/runink/sdk/connector"
)

// A table copy needs only the last change of each key, and of a delete only the key. An invalid value anywhere else
// does not fail the publication, so that a row's correction can be published together with the row.

// netsChanges reports whether the sink fails only if the net effect of its changes is invalid.
func (w *tableWrite) netsChanges() bool { return w.strict() && w.endpoint.operation != "" }

// position returns the number of a row within the whole publication, starting at 1.
func (w *tableWrite) position(r row) int64 {
	position := r.number
	for _, p := range w.Parts[:r.part] {
		position += p.Rows
	}
	return position
}

// keyCells returns the values of a row's key. It also returns the row's operation.
func (w *tableWrite) keyCells(r row) (key [][]byte, op string) {
	for i, cell := range csvrow.Cells(r.text) {
		if w.columns[i].operation {
			op = string(cell)
		} else if slices.Contains(w.endpoint.key, w.columns[i].name) {
			key = append(key, cell)
		}
	}
	return key, op
}

// withOnlyKey returns a row in which everything but the key and the operation is null.
func (w *tableWrite) withOnlyKey(r row) row {
	cells := csvrow.Cells(r.text)
	for i, x := range w.columns {
		if cells[i] != nil && (x.operation || slices.Contains(w.endpoint.key, x.name)) {
			cells[i] = fmt.Appendf(nil, `"%s"`, bytes.ReplaceAll(cells[i], []byte(`"`), []byte(`""`)))
		} else {
			cells[i] = nil
		}
	}
	r.text = append(bytes.Join(cells, []byte{','}), '\n')
	return r
}

// findLastChanges sets lastChanges. The server groups the keys, because they may not fit in memory.
func (l *loader) findLastChanges(ctx context.Context) error {
	if _, err := l.conn.Exec(ctx, "CREATE TABLE pg_temp.runink_keys (n bigint, key bytea)"); err != nil {
		return err
	}
	err := l.eachChunk(ctx, func(ctx context.Context, rows []row) error {
		_, err := l.conn.CopyFrom(ctx, pgx.Identifier{"pg_temp", "runink_keys"}, []string{"n", "key"}, pgx.CopyFromSlice(len(rows), func(i int) ([]any, error) {
			cells, _ := l.keyCells(rows[i])
			var key []byte
			for _, cell := range cells {
				key = connector.AppendKey(key, cell)
			}
			digest := sha256.Sum256(key)
			return []any{l.position(rows[i]), digest[:]}, nil
		}))
		return err
	})
	if err != nil {
		return err
	}
	last, err := l.conn.Query(ctx, "SELECT max(n) FROM pg_temp.runink_keys GROUP BY key")
	if err != nil {
		return err
	}
	var position int64
	if _, err := pgx.ForEachRow(last, []any{&position}, func() error { return l.lastChanges.Add(position) }); err != nil {
		return err
	}
	_, err = l.conn.Exec(ctx, "DROP TABLE pg_temp.runink_keys")
	return err
}

// applyNetEffect handles a change that the server has rejected. It returns an error if the copy needs the change.
func (s *batchLoader) applyNetEffect(ctx context.Context, r row, rejection error) error {
	if !s.lastChanges.Has(s.position(r)) {
		return s.omitted.Add(s.position(r))
	}
	if _, op := s.keyCells(r); op != opDelete {
		return rejection
	}
	err := s.attempt(ctx, []row{s.withOnlyKey(r)})
	switch {
	case err == nil:
		return s.reduced.Add(s.position(r))
	case s.isInvalidKey(err): // The table cannot have such a row.
		return s.omitted.Add(s.position(r))
	}
	return err
}

// mayAwaitCorrection reports whether a change that the copy needs may succeed later. An omitted change may have released
// a unique value or inserted a referenced row, and only its correction does so now. The rejected change is the last of
// its key, so a retry cannot overwrite a newer one.
func (s *batchLoader) mayAwaitCorrection(rejection error) bool {
	return len(s.omitted) > 0 && isKeyViolation(rejection) && len(s.deferred) < maxRefused
}

// isInvalidKey reports whether the staging table has rejected the key of a row that has no other values.
func (w *tableWrite) isInvalidKey(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || !isRowError(e) {
		return false
	}
	_, whileCopying := lineOf(e)
	return whileCopying && (columnOf(e) == "" || slices.Contains(w.endpoint.key, columnOf(e)))
}

// rowFailure returns the error for a rejected row of an all-or-nothing sink.
func (w *tableWrite) rowFailure(r row, err error) error {
	err = errNothingWritten(withRowNumber(err, w.position(r)))
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || !w.netsChanges() {
		return err
	}
	if os.Getenv(connector.EgressEnv) == "" { // Viewers can read the errors of a cluster.
		e.Err = fmt.Errorf("%w; the row has %s", e.Err, w.describeKey(r))
	}
	return connector.Correctable(e)
}

func (w *tableWrite) describeKey(r row) string {
	var values []string
	for i, cell := range csvrow.Cells(r.text) {
		if name := w.columns[i].name; slices.Contains(w.endpoint.key, name) {
			values = append(values, fmt.Sprintf("%s=%.100q", name, cell))
		}
	}
	return strings.Join(values, ", ")
}
