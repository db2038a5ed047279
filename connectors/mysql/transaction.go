package mysql

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

// maxBuffered limits the memory for logged rows whose outcome is not known yet. The rows of a larger transaction are
// sent as they arrive. If that turns out to be wrong, a snapshot repairs the tables.
const maxBuffered = 16 << 20

// mariaDBPreparedXA is the flag of a GTID event that starts the first phase of an XA transaction.
const mariaDBPreparedXA = 64

// transaction is a group of events with one GTID. The log has rows that were rolled back if an XA transaction was
// prepared, or if a transaction also wrote to a table that cannot roll back.
type transaction struct {
	gtid       string
	header     *replication.EventHeader
	standalone bool // a single statement without COMMIT
	replayed   bool // a snapshot may have seen it already
	isXA       bool
	xid        string

	rows       []*replication.RowsEvent
	size       int
	savepoints map[string]int // the length of rows at each savepoint
	touched    []tableName
	overflowed bool // rows is incomplete
	applied    bool // some rows have been passed on
}

func (r *cdcReader) handle(ctx context.Context, e *replication.BinlogEvent) error {
	switch e.Header.EventType {
	case replication.ANONYMOUS_GTID_EVENT:
		return errRereadNeeded("the binary log has a transaction without a GTID, because gtid_mode was not ON")
	case replication.INCIDENT_EVENT:
		if err := r.repair("the server reports a gap in its binary log", r.tables...); err != nil || r.tx == nil || !r.tx.standalone {
			return err
		}
		return r.commit(ctx)
	case replication.FORMAT_DESCRIPTION_EVENT:
		r.forgetDecoders()
		if r.tx == nil {
			return nil
		}
		err := r.rollBack() // after a crash, the previous file can end within a transaction
		r.tx = nil
		return err
	case replication.STOP_EVENT, replication.RAND_EVENT, replication.USER_VAR_EVENT, replication.APPEND_BLOCK_EVENT, replication.DELETE_FILE_EVENT,
		replication.VIEW_CHANGE_EVENT, replication.TRANSACTION_CONTEXT_EVENT, replication.MARIADB_START_ENCRYPTION_EVENT:
		return nil
	}
	switch event := e.Event.(type) {
	case gomysql.BinlogGTIDEvent:
		return r.begin(e.Header, event)
	case *replication.ExecuteLoadQueryEvent:
		return r.repair(causeStatement, r.tables...)
	case *replication.RowsEvent, *replication.QueryEvent, *replication.XIDEvent:
		return r.handleInTransaction(ctx, e)
	case *replication.GenericEvent:
		if e.Header.Flags&replication.LOG_EVENT_IGNORABLE_F == 0 {
			return r.handleInTransaction(ctx, e)
		}
	}
	return nil
}

func (r *cdcReader) handleInTransaction(ctx context.Context, e *replication.BinlogEvent) error {
	if r.tx == nil {
		return errUnexpected(e.Header)
	}
	switch event := e.Event.(type) {
	case *replication.RowsEvent:
		return r.buffer(ctx, event)
	case *replication.QueryEvent:
		return r.handleQuery(ctx, e.Header, event)
	case *replication.XIDEvent:
		return r.commit(ctx)
	case *replication.GenericEvent:
		if e.Header.EventType != replication.XA_PREPARE_LOG_EVENT || len(event.Data) == 0 {
			break
		}
		if onePhase := event.Data[0] != 0; onePhase {
			return r.commitXA(ctx, r.tx)
		}
		r.prepared[r.tx.xid] = r.tx
		return r.end()
	}
	return errUnexpected(e.Header)
}

func errUnexpected(h *replication.EventHeader) error {
	return errRereadNeeded("the binary log has an unexpected event of type %d (%[1]s) before offset %d", h.EventType, h.LogPos)
}

func (r *cdcReader) begin(h *replication.EventHeader, e gomysql.BinlogGTIDEvent) error {
	gtid, err := e.GTIDNext()
	switch {
	case err != nil:
		return err
	case r.tx != nil:
		return errUnexpected(h)
	case r.pos.gtids.Contain(gtid):
		return connector.Invalid("give each server that accepts writes its own gtid_domain_id, and run the pipeline once with --reread", "the binary log is out of order: %s follows %s", gtid, r.pos.gtids)
	}
	r.tx = &transaction{gtid: gtid.String(), header: h, standalone: true, savepoints: map[string]int{}}
	if r.pos.Seen != "" {
		seen, err := gomysql.ParseGTIDSet(r.pos.Flavour, r.pos.Seen)
		if err != nil {
			return err
		}
		r.tx.replayed = seen.Contain(gtid)
	}
	if e, ok := e.(*replication.MariadbGTIDEvent); ok { // MySQL logs BEGIN or XA START instead
		r.tx.standalone, r.tx.isXA = e.IsStandalone(), e.Flags&mariaDBPreparedXA != 0
	}
	for _, t := range r.tables {
		if t.source.Usage.CommitTimes {
			t.changes.SetTime(commitTime(h, e))
		}
	}
	return nil
}

// commitTime returns the time of a transaction. MariaDB logs only whole seconds.
func commitTime(h *replication.EventHeader, e gomysql.BinlogGTIDEvent) time.Time {
	if e, ok := e.(interface{ OriginalCommitTime() time.Time }); ok && !e.OriginalCommitTime().IsZero() {
		return e.OriginalCommitTime()
	}
	return time.Unix(int64(h.Timestamp), 0)
}

func (r *cdcReader) handleQuery(ctx context.Context, h *replication.EventHeader, e *replication.QueryEvent) error {
	ts := tokenize(string(e.Query), true)
	switch {
	case ts.accept("BEGIN"):
		r.tx.standalone = false
	case ts.accept("COMMIT"):
		return r.commit(ctx)
	case ts.accept("SAVEPOINT"):
		r.tx.savepoints[strings.ToLower(ts.pop())] = len(r.tx.rows)
	case ts.accept("ROLLBACK", "TO"):
		length, ok := r.tx.savepoints[strings.ToLower(ts.pop())]
		if !ok || length > len(r.tx.rows) {
			r.tx.overflowed = true
			return r.rollBack()
		}
		r.tx.rows = r.tx.rows[:length]
	case ts.accept("ROLLBACK"):
		return errors.Join(r.rollBack(), r.end())
	case ts.accept("XA"):
		return r.handleXA(ctx, ts)
	default:
		if err := r.handleStatement(h, e, ts); err != nil || !r.tx.standalone {
			return err
		}
		return r.commit(ctx)
	}
	return nil
}

func (r *cdcReader) handleXA(ctx context.Context, ts tokens) error {
	verb := ts.pop()
	xid := fmt.Sprint(ts) // the server writes it in a normal form
	if verb != "COMMIT" && verb != "ROLLBACK" {
		r.tx.standalone, r.tx.isXA, r.tx.xid = false, true, xid
		return nil
	}
	prepared, known := r.prepared[xid]
	delete(r.prepared, xid)
	switch {
	case verb == "ROLLBACK":
		return r.end()
	case !known:
		return errors.Join(r.repair("an XA transaction was prepared before this connection started", r.tables...), r.end())
	}
	return r.commitXA(ctx, prepared)
}

func (r *cdcReader) commitXA(ctx context.Context, prepared *transaction) error {
	if prepared.overflowed {
		return errors.Join(r.repair("the rows of an XA transaction could not be kept until it committed", r.touchedBy(prepared)...), r.end())
	}
	r.tx.rows = prepared.rows
	return r.commit(ctx)
}

const causeStatement = "a session with binlog_format=STATEMENT or MIXED has changed rows"

func (r *cdcReader) handleStatement(h *replication.EventHeader, e *replication.QueryEvent, ts tokens) error {
	r.forgetDecoders()
	// The session's SQL mode decides where a string ends, so consider both readings.
	s := statement{ts, string(e.Schema), r.server.canonical}
	other := statement{tokenize(string(e.Query), false), s.database, s.canonical}
	mayBeTemporary := h.Flags&replication.LOG_EVENT_THREAD_SPECIFIC_F != 0
	for _, t := range r.tables {
		switch effect := max(effectOf(s, &t.definition), effectOf(other, &t.definition)); {
		case effect == effectNone:
		case effect == effectTruncate && !mayBeTemporary:
			t.changes.Truncate()
		case effect == effectUnloggedRows && r.tx.isXA: // the rows become visible only at XA COMMIT
			r.tx.overflowed = true
			r.tx.touch(t.Name)
		case effect == effectUnloggedRows:
			if err := r.repair(causeStatement, t); err != nil {
				return err
			}
		default:
			if t.Stage != stageStale {
				fmt.Fprintf(os.Stderr, "reading table %s again, because transaction %s may have altered or replaced it\n", t.Name, r.tx.gtid)
			}
			t.inspected = false
			r.markStale(t)
		}
	}
	return nil
}

func (tx *transaction) touch(name tableName) {
	tx.touched = slicesx.AppendNew(tx.touched, name)
}

func (r *cdcReader) touchedBy(tx *transaction) []*followedTable {
	return slicesx.Filter(r.tables, func(t *followedTable) bool { return slices.ContainsFunc(tx.touched, t.dependsOn) })
}

func (r *cdcReader) buffer(ctx context.Context, e *replication.RowsEvent) error {
	if len(e.Rows) == 0 { // the table is not watched
		return nil
	}
	tx := r.tx
	tx.touch(r.nameOf(e.Table))
	tx.rows, tx.size = append(tx.rows, e), tx.size+memoryOf(e)
	total := tx.size
	for _, prepared := range r.prepared {
		total += prepared.size
	}
	if total <= maxBuffered {
		return nil
	}
	rows := tx.rows
	tx.rows, tx.size, tx.overflowed = nil, 0, true
	clear(tx.savepoints)
	if tx.isXA {
		return nil
	}
	return r.apply(ctx, rows)
}

// memoryOf estimates the memory of decoded rows, which the size of a compressed event does not show.
func memoryOf(e *replication.RowsEvent) int {
	const perEvent, perValue = 1024, 48
	size := perEvent
	for _, row := range e.Rows {
		size += perValue * len(row)
		for _, value := range row {
			switch v := value.(type) {
			case string:
				size += len(v)
			case []byte:
				size += len(v)
			}
		}
	}
	return size
}

// rollBack discards the buffered rows, and repairs the tables if there were others.
func (r *cdcReader) rollBack() error {
	r.tx.rows = nil
	if !r.tx.overflowed || r.tx.isXA {
		return nil
	}
	return r.repair("a large transaction was rolled back after its rows were logged", r.touchedBy(r.tx)...)
}

func (r *cdcReader) commit(ctx context.Context) error {
	if err := r.apply(ctx, r.tx.rows); err != nil {
		return err
	}
	return r.end()
}

// end moves the position past the current transaction.
func (r *cdcReader) end() error {
	tx := r.tx
	r.tx = nil
	r.pos.Last = lastTransaction{Server: r.server.identity(), After: r.pos.gtids.String(), Time: tx.header.Timestamp, Offset: tx.header.LogPos}
	return r.pos.gtids.Update(tx.gtid)
}
