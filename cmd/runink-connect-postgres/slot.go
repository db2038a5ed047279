package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// slot is the name of a source's replication slot, and of the publication that tells the slot which table is meant.
type slot string

func slotOf(stream, block string) slot {
	return slot(fmt.Sprintf("runink_%.10x", sha256.Sum256([]byte(stream+"\x00"+block))))
}

// afresh is the next step where changes are missing.
const afresh = "run the pipeline once with --reread, which reads the whole table again; empty its copies first, or they keep the rows that were deleted meanwhile"

func broken(format string, args ...any) error { return connector.Invalid(afresh, format, args...) }

// slotState is what the server says of a slot.
type slotState struct {
	exists, lost bool
	confirmed    pglogrepl.LSN
	logEnd       pglogrepl.LSN // of the server
}

// idle waits until nobody reads a slot. The server takes a moment to notice that an earlier reader has gone.
func (s slot) idle(ctx context.Context, c *pgx.Conn) (slotState, error) {
	const pause, tries = 50 * time.Millisecond, 200
	for range tries {
		var active bool
		state := slotState{exists: true}
		err := c.QueryRow(ctx, `SELECT active, wal_status IS NOT DISTINCT FROM 'lost', coalesce(confirmed_flush_lsn, '0/0')::text, pg_current_wal_flush_lsn()::text
			FROM pg_replication_slots WHERE slot_name = $1`, string(s)).Scan(&active, &state.lost, &state.confirmed, &state.logEnd)
		if errors.Is(err, pgx.ErrNoRows) {
			return slotState{}, nil
		}
		if err != nil || !active {
			return state, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return slotState{}, context.Cause(ctx)
		}
	}
	return slotState{}, &connector.Error{Err: fmt.Errorf("another process reads the slot %s", s), Hint: "see whether the pipeline runs twice; pg_stat_replication shows the reader"}
}

// check refuses a slot that does not have all changes behind a position. The server itself would leave them out without an error.
func (s slot) check(state slotState, from pglogrepl.LSN) error {
	switch {
	case !state.exists:
		return broken("the replication slot %s is gone: it was dropped, or another server has taken over", s)
	case state.lost:
		return broken("the server has invalidated the replication slot %s, which was further behind than max_slot_wal_keep_size allows", s)
	case state.logEnd < from:
		return errWentBack(from)
	case state.confirmed > from:
		return broken("the replication slot %s is at %s, and the pipeline has read only to %s: somebody has moved the slot, or the pipeline's state is from a backup", s, state.confirmed, from)
	}
	return nil
}

func errWentBack(from pglogrepl.LSN) error {
	return broken("the server does not have the changes that the pipeline has read up to %s: it was restored from a backup, or a standby has taken over", from)
}

// release drops the slot and the publication, if they are there.
func (s slot) release(ctx context.Context, c *pgx.Conn) error {
	state, err := s.idle(ctx, c)
	if err == nil && state.exists {
		_, err = c.Exec(ctx, "SELECT pg_drop_replication_slot($1)", string(s))
	}
	if err != nil {
		return err
	}
	drop := "DROP PUBLICATION IF EXISTS " + string(s)
	if _, err = c.Exec(ctx, drop); !hasCode(err, noRight) {
		return err
	}
	fmt.Fprintf(os.Stderr, "warning: the replication slot is dropped, but this user may not drop its publication; have its owner run this: %s\n", drop)
	return nil
}

// publishes reports whether the publication exists, and whether it has all changes of a table.
func (s slot) publishes(ctx context.Context, c *pgx.Conn, t *table) (exists, all bool, err error) {
	// Servers before version 15 have no filters of rows and columns.
	err = c.QueryRow(ctx, `SELECT pubinsert AND pubupdate AND pubdelete AND pubtruncate AND EXISTS (SELECT FROM pg_publication_rel r
			WHERE prpubid = p.oid AND prrelid = $2 AND to_jsonb(r) ->> 'prqual' IS NULL AND to_jsonb(r) ->> 'prattrs' IS NULL)
		FROM pg_publication p WHERE pubname = $1`, string(s), t.oid).Scan(&all)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, false, nil
	}
	return true, all, err
}

// publish makes the publication, unless somebody has done that.
func (s slot) publish(ctx context.Context, c *pgx.Conn, t *table) error {
	exists, all, err := s.publishes(ctx, c, t)
	if err != nil || all {
		return err
	}
	create := fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE %s", s, t.name())
	if exists {
		create = fmt.Sprintf("DROP PUBLICATION %s; %s", s, create)
	}
	if _, err = c.Exec(ctx, create); hasCode(err, noRight) {
		return connector.Invalid("have the owner of the table run this once: "+create, "this user may not create a publication")
	}
	return err
}

// create makes the slot anew. It returns where its changes begin, and the snapshot that has all before them. The snapshot
// lasts until the connection gets another command.
func (s slot) create(ctx context.Context, replication *pgconn.PgConn, state slotState, temporary bool) (at pglogrepl.LSN, snapshot string, err error) {
	if state.exists {
		if err := pglogrepl.DropReplicationSlot(ctx, replication, string(s), pglogrepl.DropReplicationSlotOptions{}); err != nil {
			return 0, "", err
		}
	}
	made, err := pglogrepl.CreateReplicationSlot(ctx, replication, string(s), "pgoutput", pglogrepl.CreateReplicationSlotOptions{Temporary: temporary, SnapshotAction: "EXPORT_SNAPSHOT"})
	if hasCode(err, limitReached) {
		return 0, "", connector.Invalid("drop the slots that nobody needs (pg_replication_slots lists them), or have max_replication_slots raised", "the server has no replication slot left")
	}
	if err != nil {
		return 0, "", err
	}
	at, err = pglogrepl.ParseLSN(made.ConsistentPoint)
	return at, made.SnapshotName, err
}

// Codes of PostgreSQL's errors.
const (
	noRight      = "42501"
	noObject     = "42704"
	limitReached = "53400"
)

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == code
}
