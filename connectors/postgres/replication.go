package postgres

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// replicate streams the changes after the current position. The server needs status updates even while the pipeline
// applies backpressure, so one goroutine reads from the connection and another writes to it.
func (f *cdcReader) replicate(ctx context.Context, replication *pgconn.PgConn, confirmed pglogrepl.LSN) error {
	history, start := newHistoryCheck(f.pos, confirmed)
	if err := pglogrepl.StartReplication(ctx, replication, string(f.pos.Slot), start, pglogrepl.StartReplicationOptions{
		PluginArgs: []string{"proto_version '1'", fmt.Sprintf("publication_names '%s'", f.pos.Slot)},
	}); err != nil {
		return err
	}
	raw, err := replication.Hijack()
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	r := &receiver{cdcReader: f, history: history, reminder: time.NewTimer(batchTime)}
	defer r.reminder.Stop()
	g.Go(func() error { return f.confirm(ctx, raw.Conn, confirmed, history, r.reminder.C) })
	g.Go(func() error {
		if err := r.receive(ctx, raw.Frontend); ctx.Err() == nil {
			return err
		}
		return context.Cause(ctx)
	})
	<-ctx.Done()
	_ = raw.Conn.Close() // This unblocks the reader. The watchdog may have closed the connection already.
	return g.Wait()
}

// confirm periodically sends the pipeline's committed position to the server, which may then discard the WAL before
// it. Each update requests a keepalive message in reply.
func (f *cdcReader) confirm(ctx context.Context, conn net.Conn, confirmed pglogrepl.LSN, history *historyCheck, reminder <-chan time.Time) error {
	tick := time.NewTicker(connector.AtEndEvery)
	defer tick.Stop()
	for newest := confirmed; ; {
		if history.verified.Load() {
			confirmed = newest
		}
		if err := sendStatus(conn, confirmed); err != nil {
			return err
		}
		select {
		case committed := <-f.feed.Committed:
			if position := committed[f.split]; position != "" {
				p, err := parsePosition(position)
				if err != nil {
					return err
				}
				newest = max(newest, p.lsn)
			}
		case <-tick.C:
		case <-reminder:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// sendStatus writes a standby status update. https://www.postgresql.org/docs/15/protocol-replication.html
func sendStatus(conn net.Conn, lsn pglogrepl.LSN) error {
	status := []byte{pglogrepl.StandbyStatusUpdateByteID}
	for range 3 { // written, flushed, applied
		status = binary.BigEndian.AppendUint64(status, uint64(lsn))
	}
	now := time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC))
	const wantReply = 1
	status = append(binary.BigEndian.AppendUint64(status, uint64(now.Microseconds())), wantReply)
	message, err := (&pgproto3.CopyData{Data: status}).Encode(nil)
	if err == nil {
		_, err = conn.Write(message)
	}
	return err
}

// receiver converts replication messages into pieces and sends them to the feed.
type receiver struct {
	*cdcReader
	history       *historyCheck
	inTransaction bool   // a transaction is in progress
	xid           uint32 // its ID
	changed       bool   // the transaction has changed a published table
	replayed      bool   // the transaction precedes the position at which the source resumed
	partlySent    bool   // part of the transaction was already sent, without a position

	// Small transactions are gathered until a keepalive message arrives. reminder requests one after batchTime.
	reminder  *time.Timer
	gathering bool

	// walEnd is the end of the server's WAL as of walEndQueriedAt.
	walEnd          pglogrepl.LSN
	walEndQueriedAt time.Time
	sentAt          time.Time
}

// batchTime is how long a transaction waits for others to share its piece. A piece costs the engine as much as many
// rows.
const batchTime = 10 * time.Millisecond

func (r *receiver) receive(ctx context.Context, server *pgproto3.Frontend) error {
	for {
		message, err := server.Receive()
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pgproto3.CopyData:
			err = r.handleMessage(ctx, m.Data)
		case *pgproto3.ErrorResponse:
			err = pgconn.ErrorResponseToPgError(m)
			if m.Code == undefinedObject {
				err = r.errUnpublished()
			}
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			err = errors.New("the server ended the replication stream")
		}
		if err == nil {
			continue
		}
		if q := &r.queue; q.complete > 0 && !r.inconsistent { // Deliver the transactions before the error. The position must not pass the failed one, or a later run would skip it.
			r.inTransaction, q.changes = false, q.changes[:q.complete]
			return cmp.Or(r.flush(ctx, false), err)
		}
		return err
	}
}

func (r *receiver) handleMessage(ctx context.Context, data []byte) error {
	const headerSize = 25 // message type, two LSNs and a timestamp
	if len(data) > 0 && data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
		keepalive, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		if err != nil || r.inTransaction {
			r.gathering = false
			return err
		}
		return r.keepalive(ctx, keepalive.ServerWALEnd)
	}
	if len(data) <= headerSize || data[0] != pglogrepl.XLogDataByteID {
		return errMalformedMessage
	}
	switch kind, body := pglogrepl.MessageType(data[headerSize]), data[headerSize+1:]; kind {
	case pglogrepl.MessageTypeBegin:
		return r.begin(ctx, body)
	case pglogrepl.MessageTypeCommit:
		return r.commit(ctx, body)
	case pglogrepl.MessageTypeInsert, pglogrepl.MessageTypeUpdate, pglogrepl.MessageTypeDelete:
		r.changed = true
		if r.replayed {
			return nil
		}
		// The threshold is doubled so that a transaction that fits in one piece is never split.
		if err := r.queueRow(kind, body); err != nil || r.queue.size() < 2*connector.PieceSize {
			return err
		}
		return r.flush(ctx, false)
	}
	return r.handleTableMessage(ctx, data[headerSize:])
}

func (r *receiver) handleTableMessage(ctx context.Context, data []byte) error {
	message, err := pglogrepl.Parse(data)
	if err != nil {
		return err
	}
	switch m := message.(type) {
	case *pglogrepl.RelationMessage:
		r.relations[m.RelationID] = m
		delete(r.bindings, m.RelationID)
		return r.checkCatalogAfter(ctx, r.xid) // The table may have been altered or attached.
	case *pglogrepl.TruncateMessage:
		r.changed = true
		for i := 0; i < len(r.captures) && err == nil && !r.replayed; i++ {
			err = r.captures[i].explain(r.captures[i].queueTruncate(m.RelationIDs))
		}
	}
	return err
}

// reach is called between transactions, when the server has sent all that committed before lsn. It opens a snapshot if
// one is needed, and reads it when the log has got that far.
func (r *receiver) reach(ctx context.Context, lsn pglogrepl.LSN) error {
	if !r.history.advance(lsn) {
		return errHistoryLost(r.pos.lsn)
	}
	switch {
	case !r.inconsistent || !r.history.verified.Load():
	case r.snapshot == nil:
		return r.openSnapshot(ctx)
	case lsn >= r.snapshot.lsn:
		return r.readSnapshot(ctx)
	}
	return nil
}

func (r *receiver) begin(ctx context.Context, body []byte) error {
	var m pglogrepl.BeginMessage
	if err := m.Decode(body); err != nil {
		return err
	}
	err := r.reach(ctx, m.FinalLSN)
	r.inTransaction, r.xid, r.changed, r.replayed = true, m.Xid, false, m.FinalLSN < r.history.from.lsn
	for _, c := range r.captures {
		if at := m.CommitTime; c.Usage.CommitTimes && !r.replayed {
			r.queue.addAction(func() { c.changes.SetTime(at) })
		}
	}
	return err
}

func (r *receiver) commit(ctx context.Context, body []byte) error {
	var m pglogrepl.CommitMessage
	if err := m.Decode(body); err != nil {
		return err
	}
	c := commit{m.CommitLSN, m.CommitTime.UnixMicro()}
	r.inTransaction = false
	switch {
	case r.replayed && r.changed && !r.history.observeCommit(c):
		return errHistoryLost(r.pos.lsn)
	case r.replayed:
		return nil
	case r.changed:
		r.pos.LastCommit = c
	}
	for _, c := range r.captures {
		if c.deferrable && r.changed {
			r.queue.addAction(c.flushInserts)
		}
	}
	r.pos.lsn, r.queue.complete = max(r.pos.lsn, m.TransactionEndLSN), len(r.queue.changes)
	if r.partlySent || r.queue.size() >= connector.PieceSize {
		return r.report(ctx)
	}
	if !r.gathering && r.queue.complete > 0 {
		r.gathering = true
		r.reminder.Reset(batchTime)
	}
	return nil
}

// keepalive advances the position to the point up to which the server has decoded its WAL, and sends that position
// to the feed. Otherwise the slot of idle tables would never advance, and the server would retain the WAL that other
// tables produce.
func (r *receiver) keepalive(ctx context.Context, sent pglogrepl.LSN) error {
	if err := r.reach(ctx, sent); err != nil || !r.history.verified.Load() {
		return err
	}
	r.pos.lsn = max(r.pos.lsn, sent)
	// The server also sends a keepalive whenever it runs out of work, which may be after every transaction.
	if len(r.queue.changes) > 0 && time.Since(r.sentAt) >= batchTime || time.Since(r.walEndQueriedAt) >= walEndInterval {
		return r.report(ctx)
	}
	return nil
}

const walEndInterval = connector.AtEndEvery / 2

// report is like flush between two transactions, but first makes the checks that are due.
func (r *receiver) report(ctx context.Context) error {
	atEnd := false
	if age := time.Since(r.walEndQueriedAt); age >= walEndInterval {
		// If tables are written continuously, the reader never reaches the current end of the WAL. The reader
		// therefore counts as caught up once it reaches the end that was queried a moment ago. A busy table must not
		// keep the others of its slot from being idle, or a run with a rejected row from ending.
		atEnd = r.pos.lsn >= r.walEnd && age < 3*connector.AtEndEvery
		if err := r.conn.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn()::text").Scan(&r.walEnd); err != nil {
			return err
		}
		r.walEndQueriedAt, atEnd = time.Now(), atEnd || r.pos.lsn >= r.walEnd
	}
	if time.Since(r.checkedAt) >= checkInterval {
		if err := r.checkCatalog(ctx); err != nil {
			return err
		}
	}
	return r.flush(ctx, atEnd && !r.inconsistent)
}

// flush sends the queued changes.
func (r *receiver) flush(ctx context.Context, atEnd bool) error {
	if err := r.queue.encode(ctx, r.conn); err != nil {
		return err
	}
	p := connector.Piece{AtEnd: atEnd}
	if !atEnd && r.walEnd > r.pos.lsn {
		p.Lag = int64(r.walEnd - r.pos.lsn)
	}
	r.partlySent, r.gathering, r.sentAt = r.inTransaction, false, time.Now()
	return r.send(p, !r.inTransaction && !r.inconsistent)
}
