package mysql

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// A snapshot is read in rounds, while the engine withholds the rows of all tables. Each round opens a read view, reads
// the log up to the view's low position, and then reads chunks of one table. A chunk is therefore never older than the
// changes before it. It may be newer, but the log then replays complete rows over it, so the tables are consistent once
// the log has passed the last view. Rows without a key cannot be replayed, and are read from a single exact view.
//
// A snapshot also repairs whatever the log does not show, because the engine emits only the net difference.

const (
	chunkRows = 20_000
	// roundTime limits the life of a view, which blocks ALTER TABLE and keeps the server from purging old row versions.
	roundTime = 15 * time.Second
	// maxRestarts is how often unlogged rows may restart a snapshot before the reader gives up.
	maxRestarts = 10
)

// transientError is the failure of a round that a later round can avoid.
type transientError struct{ error }

// Unwrap returns the cause.
func (e transientError) Unwrap() error { return e.error }

var errAltered = transientError{errors.New("the table was altered while its definition was read")}

// isTransient includes a missing table, because some tools replace a table in two statements.
func isTransient(err error) bool {
	return errors.As(err, new(transientError)) || hasNumber(err, erNoSuchTable, erUnknownColumn, erDefinitionChanged)
}

// markStale schedules a new snapshot of a table.
func (r *cdcReader) markStale(t *followedTable) {
	t.Stage, t.Cursor = stageStale, nil
	t.Part, t.InexactLinks = 0, false
	if r.pos.Withheld {
		return
	}
	r.pos.Withheld, r.torn = true, r.tx != nil && r.tx.applied
	for i := range r.changes {
		r.changes[i].Withhold()
	}
}

// repair schedules a new snapshot of the tables, whose rows may have changed in a way that the log does not show.
func (r *cdcReader) repair(cause string, tables ...*followedTable) error {
	for _, t := range tables {
		if t.Stage == stageStale {
			continue
		}
		t.restarts++
		if t.restarts > maxRestarts {
			return connector.Invalid("remove the cause, or poll the table with growing=", "table %s changes without logged rows faster than it can be read again: %s", t.Name, cause)
		}
		fmt.Fprintf(os.Stderr, "warning: reading table %s again, because %s\n", t.Name, cause)
		r.markStale(t)
	}
	return nil
}

// incomplete returns a table whose snapshot is not complete, or nil.
func (r *cdcReader) incomplete() *followedTable {
	for _, t := range r.tables {
		if t.Stage != stageComplete {
			return t
		}
	}
	return nil
}

// snapshot runs one round. If all tables are complete, it tries to make them consistent instead.
func (r *cdcReader) snapshot(ctx context.Context) error {
	if t := r.incomplete(); t != nil {
		return explain(r.retryRound(ctx, t), "take a snapshot of table %s", t.Name)
	}
	// This position also covers any statement that replaced a table between the start of a view and its first read.
	end, err := r.server.logged(ctx)
	if err != nil {
		return err
	}
	if err := r.readUntil(ctx, end); err != nil || r.incomplete() != nil {
		return err
	}
	r.pos.Withheld, r.pos.Seen, r.torn = false, "", false
	for _, t := range r.tables {
		t.restarts = 0
	}
	return r.send(connector.Piece{Consistent: true})
}

func (r *cdcReader) retryRound(ctx context.Context, t *followedTable) error {
	const delay = 100 * time.Millisecond
	for waited := time.Duration(0); ; waited += delay {
		failure := r.round(ctx, t)
		if failure != nil && (!isTransient(failure) || waited > r.endpoint.idleTimeout) {
			return failure
		}
		if err := r.server.commit(ctx); err != nil || failure == nil {
			return err
		}
		if err := retry.Sleep(ctx, delay); err != nil {
			return err
		}
	}
}

func (r *cdcReader) round(ctx context.Context, t *followedTable) (err error) {
	if t.Stage == stageStale {
		if err := r.define(ctx, t); err != nil {
			return err
		}
	}
	var view readView
	if t.Key == nil {
		view, err = r.beginExactView(ctx, t.Name)
	} else {
		view, err = r.server.beginView(ctx)
	}
	if err != nil {
		return err
	}
	if err := r.readUntil(ctx, view.low); err != nil {
		return err
	}
	if !r.pos.gtids.Equal(view.low) { // the server sends a transaction before it becomes visible
		return errViewMoved
	}
	if t.Stage == stageStale {
		if !t.inspected {
			return errAltered
		}
		t.changes.Truncate()
	}
	r.pos.Seen = view.high.String()
	for start := time.Now(); err == nil && t.Stage != stageComplete && time.Since(start) < roundTime; {
		err = r.readChunk(ctx, t)
	}
	return err
}

// define reads a table's current definition.
func (r *cdcReader) define(ctx context.Context, t *followedTable) error {
	if err := r.server.checkSettings(ctx); err != nil {
		return err
	}
	d, err := r.server.inspect(ctx, t.Name, t.source.Wanted)
	if err != nil {
		return err
	}
	for _, name := range d.Absent {
		if hasField(t.Columns, name) {
			return connector.Invalid("restore the column, or remove it from the pipeline and run it once with --reread", "column %s, which the pipeline reads, was dropped or renamed", name)
		}
	}
	// Links cost memory, so a server that logs cascades gets them only after one was missing.
	if d.Cascades != nil && (!r.server.logsOwnCascades() || t.hasUnloggedCascades || t.Links != nil) {
		obstacle := "the pipeline was built by an earlier release"
		if t.source.Cascades {
			if obstacle, err = r.server.planCascades(ctx, &d); err != nil {
				return err
			}
		}
		if obstacle != "" && t.Cascades == nil {
			fmt.Fprintf(os.Stderr, "warning: each cascade from table %s causes a new snapshot of table %s, because the server does not log it and %s\n", d.Cascades[0].Parent, d.Name, obstacle)
		}
	}
	if d.Cascades != nil {
		for _, tx := range r.prepared { // their rows of the parent tables may not have been kept
			tx.overflowed = true
			tx.touch(d.Name)
		}
	}
	t.definition, t.inspected = d, true
	clear(t.decoders)
	return nil
}

// readChunk sends the rows after the table's cursor, and a position.
func (r *cdcReader) readChunk(ctx context.Context, t *followedTable) error {
	var row encodedRow
	var cursor []string
	part := t.parts()[t.Part]
	encoder, count := newRowEncoder(part, t.source.Usage.NotNull), 0
	err := r.server.eachRow(ctx, part.chunkQuery(t.Cursor), func(values []driver.Value) error {
		if err := encoder.encode(&row, values); err != nil {
			return err
		}
		t.insert(&row)
		count++
		if part.Chunked && count == chunkRows {
			for i, f := range part.Key {
				cursor = append(cursor, f.literal(values[len(part.Columns)+i]))
			}
		}
		return r.flushIfFull(t)
	})
	if err != nil {
		return err
	}
	t.Stage, t.Cursor = stageScanning, cursor
	if cursor == nil && part.Hidden {
		t.Part++
	} else if cursor == nil {
		t.Stage = stageComplete
	}
	return r.send(connector.Piece{})
}

// chunkQuery selects the values that rowEncoder takes, from the rows after cursor.
func (d *definition) chunkQuery(cursor []string) string {
	var list, key, alternatives []string
	for _, f := range d.selected() {
		if f.Charset != "" {
			list = append(list, "CAST("+quote(f.Name)+" AS BINARY)")
		} else {
			list = append(list, quote(f.Name))
		}
	}
	query := "SELECT " + cmp.Or(strings.Join(list, ", "), "1") + " FROM " + d.Name.quoted()
	if !d.Chunked {
		return query
	}
	for _, f := range d.Key {
		key = append(key, quote(f.Name))
	}
	// The servers do not use an index for (a, b) > (1, 2).
	equal := ""
	for i, value := range cursor {
		alternatives = append(alternatives, equal+key[i]+" > "+value)
		equal += key[i] + " = " + value + " AND "
	}
	if cursor != nil {
		query += " WHERE " + strings.Join(alternatives, " OR ")
	}
	return fmt.Sprintf("%s ORDER BY %s LIMIT %d", query, strings.Join(key, ", "), chunkRows)
}

// literal formats a value of a key column for comparison in the column's own collation.
func (f field) literal(value driver.Value) string {
	if f.Charset != "" {
		return fmt.Sprintf("_%s X'%x'", f.Charset, value)
	}
	return literal(value, strings.ToUpper(f.Type))
}
