package postgres

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// maxRefused is the maximum number of rejected rows in one publication. The number is limited because isolating each
// rejected row takes several statements.
const maxRefused = 10_000

// batchLoader copies rows in batches, and isolates and skips the rows that the table rejects.
type batchLoader struct {
	*loader
	batchSize int // number of rows in the next statement
	invalid   []connector.Refused
	conflicts []connector.Refused // rows that may fit once other rows have changed
	// keepsConflicts makes every violation of a key a conflict, even for a strict sink. The caller retries them.
	keepsConflicts  bool
	selfReferencing bool
	// deferred holds the rows that are retried at the end, because they may depend on a later row. See also
	// mayAwaitCorrection.
	deferred []deferredRow
}

type deferredRow struct {
	row
	rejection connector.Refused
	failure   error // if set, the row fails the transaction instead of being rejected
}

// load writes the parts of a publication and returns the rows that the table rejected. It first sends the parts
// unchanged. If the server rejects a row, it sends them again in batches.
func (l *loader) load(ctx context.Context) ([]connector.Refused, error) {
	if _, err := l.conn.Exec(ctx, "SAVEPOINT "+savepoint); err != nil {
		return nil, err
	}
	err := l.copyAll(ctx)
	if err == nil {
		err = l.mergeAndCheck(ctx)
	}
	switch {
	case err == nil, !errors.Is(err, errEarlyEndOfData) && !isRowError(err):
		return nil, err
	case l.endpoint.mode == modeUpsert && (hasCode(err, uniqueViolation) || hasCode(err, exclusionViolation)):
		// The upsert applied the rows in key order, but a row may need a unique value that an earlier row releases.
		// Retry in batches, which run in input order and shrink to single rows if necessary.
	case l.strict() && !l.netsChanges() && isRowError(err):
		return nil, errNothingWritten(locateRowError(err))
	}
	if _, err := l.conn.Exec(ctx, "ROLLBACK TO "+savepoint); err != nil {
		return nil, err
	}
	s := &batchLoader{loader: l}
	err = s.run(ctx)
	return s.leftOut(), err
}

// leftOut returns the rows that were not written.
func (s *batchLoader) leftOut() []connector.Refused { return slices.Concat(s.invalid, s.conflicts) }

// run loads all rows in input order.
func (s *batchLoader) run(ctx context.Context) error {
	if s.netsChanges() {
		if err := s.findLastChanges(ctx); err != nil {
			return err
		}
	}
	// A violation at commit could not be attributed to a row, so constraints are checked immediately.
	if _, err := s.conn.Exec(ctx, checkConstraintsNow+"; SAVEPOINT "+savepoint); err != nil {
		return err
	}
	if err := s.conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_constraint WHERE contype = 'f' AND conrelid = $1 AND confrelid = $1)`, s.table.oid).Scan(&s.selfReferencing); err != nil {
		return err
	}
	s.batchSize = maxBatchSize
	if err := s.eachChunk(ctx, s.loadRows); err != nil {
		return err
	}
	return s.retryDeferred(ctx)
}

const savepoint = "runink_rows"

// Limits on the number of rows per statement. The minimum applies while many rows are being rejected.
const (
	maxBatchSize = 1 << 20
	minBatchSize = 16
)

// loadRows copies rows. If the server reports which row it rejected, the rows before it are copied next. Otherwise,
// the row is found by bisection.
func (s *batchLoader) loadRows(ctx context.Context, rows []row) error {
	for len(rows) > 0 {
		batch := rows[:min(len(rows), s.batchSize)]
		err := s.attempt(ctx, batch)
		if err == nil {
			s.batchSize, rows = min(2*s.batchSize, maxBatchSize), rows[len(batch):]
			continue
		}
		if !isRowError(err) {
			return err
		}
		index, known := failedRowIndex(err, batch)
		if !known && len(batch) > 1 {
			s.batchSize = len(batch) / 2
			continue
		}
		if index > 0 {
			if prefixErr := s.attempt(ctx, batch[:index]); isRowError(prefixErr) { // some constraints are checked only at the end of the statement
				s.batchSize = max(index/2, 1)
				continue
			} else if prefixErr != nil {
				return prefixErr
			}
		}
		if err := s.reject(ctx, batch[index], err); err != nil {
			return err
		}
		rows = rows[index+1:]
		if known {
			s.batchSize = max(2*index, minBatchSize)
		}
	}
	return nil
}

// attempt copies either all of the rows or none of them.
func (s *batchLoader) attempt(ctx context.Context, rows []row) error {
	err := s.copyRows(ctx, rows)
	if err == nil {
		err = s.mergeAndCheck(ctx)
	}
	if err != nil {
		if _, rollbackErr := s.conn.Exec(ctx, "ROLLBACK TO "+savepoint); rollbackErr != nil {
			return rollbackErr
		}
		return err
	}
	statements := "RELEASE " + savepoint + "; SAVEPOINT " + savepoint
	if s.mergeSQL != "" {
		statements = "TRUNCATE " + s.target + "; " + statements
	}
	_, err = s.conn.PgConn().Exec(ctx, statements).ReadAll()
	return err
}

// isKeyViolation reports whether a row was rejected because of other rows.
func isKeyViolation(err error) bool {
	return hasCode(err, foreignKeyViolation) || hasCode(err, uniqueViolation) || hasCode(err, exclusionViolation)
}

func (s *batchLoader) reject(ctx context.Context, r row, err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err
	}
	isConflict := s.keepsConflicts && isKeyViolation(err)
	if s.strict() && !isConflict {
		if s.netsChanges() {
			err = s.applyNetEffect(ctx, r, err)
		}
		if !isRowError(err) {
			return err
		}
		failure := s.rowFailure(r, err)
		if !s.mayAwaitCorrection(err) {
			return failure
		}
		s.deferred = append(s.deferred, deferredRow{row: r, failure: failure})
		return nil
	}
	name := columnOf(e)
	rejection := connector.Refused{Part: r.part, Row: r.number, Column: name, Reason: rejectionReason(e, columnType(s.columns, name)), Message: fullMessage(e)}
	switch {
	case s.selfReferencing && e.Code == foreignKeyViolation:
		s.deferred = append(s.deferred, deferredRow{row: r, rejection: rejection})
	case isConflict:
		s.conflicts = append(s.conflicts, rejection)
	default:
		s.invalid = append(s.invalid, rejection)
	}
	if len(s.invalid)+len(s.conflicts)+len(s.deferred) > maxRefused {
		return connector.Invalid("alter the table; no rows are written until then", "more than %d rows were rejected; the last reason was: %s", maxRefused, rejection.Reason)
	}
	return nil
}

// retryDeferred retries the deferred rows, until a pass makes no progress.
func (s *batchLoader) retryDeferred(ctx context.Context) error {
	for len(s.deferred) > 0 {
		pending := s.deferred
		rows := make([]row, len(pending))
		for i := range pending {
			rows[i] = pending[i].row
		}
		s.deferred, s.batchSize = nil, maxBatchSize
		if err := s.loadRows(ctx, rows); err != nil {
			return err
		}
		if len(s.deferred) == len(pending) {
			for _, r := range pending {
				if r.failure != nil {
					return r.failure
				}
				s.conflicts = append(s.conflicts, r.rejection)
			}
			return nil
		}
	}
	return nil
}
