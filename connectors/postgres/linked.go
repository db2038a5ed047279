package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

// linkedWrites writes tables that foreign keys connect.
//
// The net changes of all tables are applied by a single statement. PostgreSQL checks foreign keys and runs their
// actions at the end of a statement, so they see only the final state, even if they are not deferrable. Ordering the
// tables would not be enough: no order suits a cycle, or a parent that changes its key but keeps a unique value.
//
// The statement fails if a row is invalid, or if unique values move between rows, because the server checks those
// row by row. Then:
//
//  1. Each table's rows are replayed in input order, parents first. This finds the invalid rows. It leaves out the
//     rows that conflict with others, and the deletes of referenced rows, which could cascade.
//  2. The single statement is tried again without the invalid rows. It sets every key to its final state, whatever
//     the replay has left out.
//  3. If that fails, the sinks that may reject rows reject their conflicts, and the statement is tried once more.
//  4. If that fails too, the rows are merged table by table, and the deletes that still fail are rejected.
type linkedWrites struct {
	conn   *pgx.Conn
	writes []*tableWrite // parents first
	keys   []foreignKey  // all that reference the tables
	// conflicts holds the conflicts that have not been rejected. It is nil before the replay.
	conflicts map[*tableWrite][]connector.Refused
}

// errSameTable means that the writes cannot be one statement, in which a row may change only once.
var errSameTable = errors.New("several sinks change the rows of one table")

func (l *linkedWrites) write(ctx context.Context) error {
	if len(l.writes) == 0 {
		return nil
	}
	mayReject := slices.ContainsFunc(l.writes, func(w *tableWrite) bool { return !w.strict() })
	err := l.tryTogether(ctx)
	if !dependsOnRows(err) || !mayReject && hasCode(err, foreignKeyViolation) {
		return l.explain(err)
	}
	for _, w := range slices.Backward(l.writes) {
		if err := w.truncate(ctx, l.unreferenced(w.table)); err != nil {
			return w.explain(err)
		}
	}
	l.conflicts = map[*tableWrite][]connector.Refused{}
	if err := eachWrite(l.writes, func(w *tableWrite) error { return l.replay(ctx, w) }); err != nil {
		return err
	}
	err = l.tryTogether(ctx)
	if dependsOnRows(err) && l.rejectConflicts() {
		err = l.tryTogether(ctx)
	}
	if dependsOnRows(err) {
		err = l.writeSeparately(ctx)
	}
	return l.explain(err)
}

func dependsOnRows(err error) bool {
	return isRowError(err) || errs.IsAny(err, errEarlyEndOfData, errSameTable)
}

func (l *linkedWrites) explain(err error) error {
	switch {
	case hasCode(err, foreignKeyViolation):
		err = connector.Invalid("drop the foreign key if related rows can arrive in different checkpoints, or skip such rows with on_error=dlq",
			"%w; nothing was written", serverError(err).Err)
	case isRowError(err):
		err = errNothingWritten(err)
	}
	return explainWrites(err, l.writes)
}

// tryTogether applies the net changes of all tables in one statement. If it fails, it has changed nothing.
func (l *linkedWrites) tryTogether(ctx context.Context) error {
	for _, w := range l.writes {
		if w.endpoint.mode == modeUpsert && slices.ContainsFunc(l.writes, func(o *tableWrite) bool { return o != w && o.table.oid == w.table.oid }) {
			return errSameTable
		}
	}
	if _, err := l.conn.Exec(ctx, "SAVEPOINT runink_linked"); err != nil {
		return err
	}
	err := l.writeTogether(ctx)
	if dependsOnRows(err) {
		if _, rollbackErr := l.conn.Exec(ctx, "ROLLBACK TO runink_linked"); rollbackErr != nil {
			return rollbackErr
		}
	}
	return err
}

func (l *linkedWrites) writeTogether(ctx context.Context) error {
	var statements []string
	for _, w := range l.writes {
		m, err := l.stage(ctx, w)
		if err != nil {
			return err
		}
		if w.isComplete() {
			statements = append(statements, m.replacement()...)
		} else {
			statements = append(statements, m.statements(anyRow)...)
		}
	}
	return l.execAsOne(ctx, statements)
}

// execAsOne runs statements as the parts of a single statement. Reading their results makes them run in order, so
// that a delete releases its unique values before an insert needs them.
func (l *linkedWrites) execAsOne(ctx context.Context, statements []string) error {
	var parts, reads []string
	for i, statement := range statements {
		parts = append(parts, fmt.Sprintf("runink_%d AS (%s RETURNING 1)", i, statement))
		reads = append(reads, fmt.Sprintf("SELECT count(*) FROM runink_%d", i))
	}
	_, err := l.conn.Exec(ctx, "WITH "+strings.Join(parts, ", ")+" "+strings.Join(reads, " UNION ALL ")+"; "+checkConstraintsNow)
	return err
}

// stage copies the rows that remain to be applied into a new staging table.
func (l *linkedWrites) stage(ctx context.Context, w *tableWrite) (merge, error) {
	m := merge{w.writer, w.staging + "_all"}
	rows := &loader{tableWrite: w, target: m.staged}
	switch {
	case l.conflicts == nil:
	case w.endpoint.mode == modeUpsert:
		rows.skip = isAmong(w.rejected)
	default: // Unlike an upsert, an append cannot be repeated.
		isConflict := isAmong(l.conflicts[w])
		rows.skip = func(r row) bool { return !isConflict(r) }
	}
	if err := createStagingTable(ctx, l.conn, m.staged, w.columns); err != nil {
		return m, err
	}
	return m, rows.copyAll(ctx)
}

func isAmong(list []connector.Refused) func(row) bool {
	type position struct {
		part int
		row  int64
	}
	listed := map[position]bool{}
	for _, r := range list {
		listed[position{r.Part, r.Row}] = true
	}
	return func(r row) bool { return listed[position{r.part, r.number}] }
}

// unreferenced returns an SQL condition that holds if nothing references the row old of the table.
func (l *linkedWrites) unreferenced(t *table) string {
	condition := anyRow
	for _, k := range l.keys {
		if k.parent == t.oid {
			condition += " AND " + k.unreferenced
		}
	}
	return condition
}

func (l *linkedWrites) replay(ctx context.Context, w *tableWrite) error {
	rows, err := w.newLoader(ctx, l.unreferenced(w.table))
	if err != nil {
		return err
	}
	s := &batchLoader{loader: rows, keepsConflicts: true}
	err = s.run(ctx)
	w.rejected, l.conflicts[w] = s.invalid, s.conflicts
	return err
}

// rejectConflicts rejects the conflicts of the sinks that allow it, and reports whether there were any.
func (l *linkedWrites) rejectConflicts() (found bool) {
	for w, conflicts := range l.conflicts {
		if !w.strict() && len(conflicts) > 0 {
			w.rejected, found = append(w.rejected, conflicts...), true
			delete(l.conflicts, w)
		}
	}
	return found
}

// writeSeparately applies the upserts of the parents first, and then the deletes of the children first.
func (l *linkedWrites) writeSeparately(ctx context.Context) (err error) {
	merges := make([]merge, len(l.writes))
	for i, w := range l.writes {
		if merges[i], err = l.stage(ctx, w); err != nil {
			return err
		}
		if err := l.execAsOne(ctx, merges[i].statements(l.unreferenced(w.table))); err != nil {
			return err
		}
	}
	for i, w := range slices.Backward(l.writes) {
		switch {
		case w.isComplete():
			err = l.execAsOne(ctx, merges[i].replacement())
		case w.endpoint.operation == "":
		case w.strict():
			err = l.execAsOne(ctx, merges[i].deletes(anyRow))
		default:
			err = deleteOrReject(ctx, w, merges[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteOrReject replays the deletes of the keys whose last row in all is a delete, and rejects those that fail.
func deleteOrReject(ctx context.Context, w *tableWrite, all merge) error {
	var statements []string
	for _, isFinal := range all.deletedRows() {
		statements = append(statements, merge{w.writer, w.staging}.deletes(isFinal)...)
	}
	s := &batchLoader{loader: &loader{tableWrite: w, target: w.staging, mergeSQL: strings.Join(statements, "; "), skip: isAmong(w.rejected)}}
	err := s.run(ctx)
	w.rejected = append(w.rejected, s.leftOut()...)
	return err
}
