package main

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

// replicate sends the changes behind a position. The server needs answers also while the pipeline is behind, so one goroutine
// reads the connection and another one writes it.
func (f *follower) replicate(ctx context.Context, replication *pgconn.PgConn, from, confirmed pglogrepl.LSN) error {
	if err := pglogrepl.StartReplication(ctx, replication, string(f.slot), from, pglogrepl.StartReplicationOptions{
		PluginArgs: []string{"proto_version '1'", fmt.Sprintf("publication_names '%s'", f.slot)},
	}); err != nil {
		return err
	}
	raw, err := replication.Hijack()
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return f.confirm(ctx, raw.Conn, confirmed) })
	g.Go(func() error {
		r := &receiver{follower: f, changes: &changes{follower: f, form: lineFormOf(f.columns)}, read: from}
		if err := r.receive(ctx, raw.Frontend); ctx.Err() == nil {
			return err
		}
		return context.Cause(ctx)
	})
	<-ctx.Done()
	closed := raw.Conn.Close() // it ends the reading
	return errors.Join(g.Wait(), closed)
}

// confirm tells the server what it may forget: only what is committed. It asks for a keepalive message each time.
func (f *follower) confirm(ctx context.Context, conn net.Conn, confirmed pglogrepl.LSN) error {
	tick := time.NewTicker(connector.AtEndEvery)
	defer tick.Stop()
	for {
		if err := sendStatus(conn, confirmed); err != nil {
			return err
		}
		select {
		case committed := <-f.feed.Committed:
			if position := committed[f.place.What()]; position != "" {
				at, _, err := parsePosition(position)
				if err != nil {
					return err
				}
				confirmed = max(confirmed, at)
			}
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// sendStatus writes a standby status update. https://www.postgresql.org/docs/15/protocol-replication.html
func sendStatus(conn net.Conn, at pglogrepl.LSN) error {
	status := []byte{pglogrepl.StandbyStatusUpdateByteID}
	for range 3 { // written, flushed, applied
		status = binary.BigEndian.AppendUint64(status, uint64(at))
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

// receiver turns what the server sends into pieces.
type receiver struct {
	*follower
	changes *changes
	read    pglogrepl.LSN // behind the last whole transaction
	whole   int           // how many of the changes are of whole transactions
	open    bool          // a transaction has begun
	cut     bool          // a part of it was sent without a position

	// The end of the server's log, when it was asked for, and whether rows have come since.
	end   pglogrepl.LSN
	asked time.Time
	busy  bool

	checked time.Time // when the table was looked at
}

func (r *receiver) receive(ctx context.Context, server *pgproto3.Frontend) error {
	for {
		message, err := server.Receive()
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pgproto3.CopyData:
			err = r.take(ctx, m.Data)
		case *pgproto3.ErrorResponse:
			err = pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyDone, *pgproto3.CommandComplete:
			err = errors.New("the server has ended the replication")
		}
		switch size := r.changes.size; {
		case err != nil && r.whole > 0: // No later run may get past the error either.
			r.open, r.changes.rows = false, r.changes.rows[:r.whole]
			err = cmp.Or(r.send(ctx, false), err)
		case err != nil:
		case r.open && size >= 2*connector.PieceSize: // so transactions of up to a piece's size are never cut
			err = r.send(ctx, false)
		case !r.open && (r.cut || size >= connector.PieceSize || size > 0 && server.ReadBufferLen() == 0):
			err = r.send(ctx, false)
		}
		if err != nil {
			return err
		}
	}
}

func (r *receiver) take(ctx context.Context, data []byte) error {
	const head = 25 // the kind, two places in the log and a time
	if len(data) > 0 && data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
		alive, err := pglogrepl.ParsePrimaryKeepaliveMessage(data[1:])
		if err != nil || r.open {
			return err
		}
		return r.keepalive(ctx, alive.ServerWALEnd)
	}
	if len(data) <= head || data[0] != pglogrepl.XLogDataByteID {
		return errors.New("the server has sent a message that is no part of replication")
	}
	message, err := pglogrepl.Parse(data[head:])
	if err != nil {
		return err
	}
	switch m := message.(type) {
	case *pglogrepl.BeginMessage:
		r.open = true
	case *pglogrepl.CommitMessage:
		r.open, r.read, r.whole = false, max(r.read, m.TransactionEndLSN), len(r.changes.rows)
	default:
		r.busy = true
		return r.changes.add(message)
	}
	return nil
}

// checkEvery is how often a quiet table is looked at.
const checkEvery = 2 * time.Second

// keepalive passes on how far the server has read its log. Without these positions, the slot of a quiet table would keep
// the log of all others.
func (r *receiver) keepalive(ctx context.Context, sent pglogrepl.LSN) error {
	r.read = max(r.read, sent)
	since := time.Since(r.asked)
	if since < connector.AtEndEvery/2 {
		return nil
	}
	// Where other tables are written all the time, the reader can reach only an end that the log has had just before.
	atEnd := r.read >= r.end && since < 3*connector.AtEndEvery && !r.busy
	if err := r.c.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn()::text").Scan(&r.end); err != nil {
		return err
	}
	r.asked, r.busy, atEnd = time.Now(), false, atEnd || r.read >= r.end
	if atEnd && time.Since(r.checked) >= checkEvery {
		if err := r.unchanged(ctx, r.t.shape); err != nil {
			return err
		}
		r.checked = time.Now()
	}
	return r.send(ctx, atEnd)
}

func (r *receiver) send(ctx context.Context, atEnd bool) error {
	r.whole = 0
	lines, err := r.changes.lines(ctx)
	if err != nil {
		return err
	}
	p := connector.Piece{Split: r.place.What(), Data: lines, AtEnd: atEnd}
	if !atEnd && r.end > r.read {
		p.Lag = int64(r.end - r.read)
	}
	if r.cut = r.open; !r.open {
		p.Position = r.position(r.read)
	}
	return r.feed.Send(p)
}
