package postgres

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

// slot is the name of a replication slot. The PostgreSQL publication that selects the slot's tables has the
// same name.
type slot string

// slotOf returns the slot that a source has for itself in a stream of release 0.3.
func slotOf(stream, block string) slot {
	return slot(fmt.Sprintf("runink_%.10x", sha256.Sum256([]byte(stream+"\x00"+block))))
}

// sharedSlotOf returns the slot of a feed that block starts. The slot outlives that block if others share it, so the
// slots of a stream are found by their prefix.
func sharedSlotOf(stream, block string) slot {
	return slot(fmt.Sprintf("%s%.4x", slotPrefix(stream), sha256.Sum256([]byte(block))))
}

func slotPrefix(stream string) string {
	return fmt.Sprintf("runink_%.6x", sha256.Sum256([]byte(stream)))
}

// rereadHint is the hint for errors that mean that changes were lost.
const rereadHint = "run the pipeline once with --reread, which reads the whole table again and replaces the rows of its copies"

func errRereadNeeded(format string, args ...any) error {
	return connector.Invalid(rereadHint, format, args...)
}

// slotState is the state of a replication slot as reported by the server.
type slotState struct {
	exists, lost bool
	confirmed    pglogrepl.LSN
	walEnd       pglogrepl.LSN // the end of the server's WAL
}

// awaitIdle waits until a slot has no reader. The server takes a moment to notice that a previous reader has
// disconnected.
func (s slot) awaitIdle(ctx context.Context, c *pgx.Conn) (slotState, error) {
	const delay, tries = 50 * time.Millisecond, 200
	for range tries {
		var active bool
		state := slotState{exists: true}
		err := c.QueryRow(ctx, `SELECT active, wal_status IS NOT DISTINCT FROM 'lost', coalesce(confirmed_flush_lsn, '0/0')::text, pg_current_wal_flush_lsn()::text
			FROM pg_replication_slots WHERE slot_name = $1`, string(s)).Scan(&active, &state.lost, &state.confirmed, &state.walEnd)
		if errors.Is(err, pgx.ErrNoRows) {
			return slotState{}, nil
		}
		if err != nil || !active {
			return state, err
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return slotState{}, context.Cause(ctx)
		}
	}
	return slotState{}, &connector.Error{Err: fmt.Errorf("replication slot %s is in use by another process", s), Hint: "check whether the pipeline is running twice; pg_stat_replication shows the reader"}
}

// check returns an error if a slot is missing any changes after a position. The server itself would skip the missing
// changes silently.
func (s slot) check(state slotState, from pglogrepl.LSN) error {
	switch {
	case !state.exists:
		return errRereadNeeded("replication slot %s no longer exists: it was dropped, or the database failed over to another server", s)
	case state.lost:
		return errRereadNeeded("the server invalidated replication slot %s, because it fell further behind than max_slot_wal_keep_size allows", s)
	case state.walEnd < from:
		return errHistoryLost(from)
	case state.confirmed > from:
		return errRereadNeeded("replication slot %s is at %s, but the pipeline has only read up to %s: the slot was advanced externally, or the pipeline's state was restored from a backup", s, state.confirmed, from)
	}
	return nil
}

func errHistoryLost(from pglogrepl.LSN) error {
	return errRereadNeeded("the server does not have the changes that the pipeline has read up to %s: it was restored from a backup, or the database failed over to a standby", from)
}

// release drops the slot and the publication, if they exist.
func (s slot) release(ctx context.Context, c *pgx.Conn) error {
	state, err := s.awaitIdle(ctx, c)
	if err == nil && state.exists {
		_, err = c.Exec(ctx, "SELECT pg_drop_replication_slot($1)", string(s))
	}
	if err != nil && !hasCode(err, undefinedObject) { // Another source of the stream may have dropped it.
		return err
	}
	drop := "DROP PUBLICATION IF EXISTS " + string(s)
	if _, err = c.Exec(ctx, drop); !hasCode(err, insufficientPrivilege) {
		return err
	}
	fmt.Fprintf(os.Stderr, "warning: the replication slot was dropped, but this user is not allowed to drop its publication; ask the owner to run: %s\n", drop)
	return nil
}

func (s slot) drop(ctx context.Context, replication *pgconn.PgConn) error {
	return pglogrepl.DropReplicationSlot(ctx, replication, string(s), pglogrepl.DropReplicationSlotOptions{})
}

// create creates the slot. It returns the LSN at which the slot's changes start, and a snapshot that contains all
// earlier changes. The snapshot can be imported until the next command on the connection.
func (s slot) create(ctx context.Context, replication *pgconn.PgConn, temporary bool) (lsn pglogrepl.LSN, snapshot string, err error) {
	warning := time.AfterFunc(5*time.Second, func() {
		fmt.Fprintf(os.Stderr, "warning: still creating replication slot %s: the server waits for the open write transactions in all of its "+
			"databases; pg_stat_activity and pg_prepared_xacts list them\n", s)
	})
	defer warning.Stop()
	options := pglogrepl.CreateReplicationSlotOptions{Temporary: temporary, SnapshotAction: "EXPORT_SNAPSHOT"}
	if !temporary && majorVersion(replication) >= failoverVersion {
		options.SnapshotAction = "(SNAPSHOT 'export', FAILOVER)"
	}
	created, err := pglogrepl.CreateReplicationSlot(ctx, replication, string(s), "pgoutput", options)
	if hasCode(err, configurationLimitExceeded) {
		return 0, "", connector.Invalid("drop unused slots (pg_replication_slots lists them), or raise max_replication_slots", "the server has no free replication slots")
	}
	if err != nil {
		return 0, "", err
	}
	lsn, err = pglogrepl.ParseLSN(created.ConsistentPoint)
	return lsn, created.SnapshotName, err
}

// failoverVersion is the first version of PostgreSQL whose standbys can synchronize a slot.
const failoverVersion = 17

// majorVersion returns 0 if the server has not reported its version.
func majorVersion(c *pgconn.PgConn) (major int) {
	if _, err := fmt.Sscanf(c.ParameterStatus("server_version"), "%d", &major); err != nil {
		return 0
	}
	return major
}

// enableFailover lets standbys synchronize a slot that an earlier release created.
func (s slot) enableFailover(ctx context.Context, replication *pgconn.PgConn) error {
	if majorVersion(replication) < failoverVersion {
		return nil
	}
	return replication.Exec(ctx, "ALTER_REPLICATION_SLOT "+string(s)+" (FAILOVER)").Close()
}

// SQLSTATE codes.
const (
	insufficientPrivilege      = "42501"
	undefinedTable             = "42P01"
	undefinedColumn            = "42703"
	undefinedObject            = "42704"
	configurationLimitExceeded = "53400"
)

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == code
}
