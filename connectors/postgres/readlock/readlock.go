// Package readlock keeps batch reads correct beside statements such as ALTER TABLE, which lock a table exclusively.
//
// A holder keeps a snapshot and its table locks, while readers in any process import that snapshot. If a statement waits
// for the holder, new readers queue behind the statement. The server does not know that the holder needs those readers,
// so all would wait for ever. Therefore a reader has an advisory lock while it queues, and the holder waits for that
// lock. The server's deadlock detector then sees the cycle, and resolves it by moving the reader to the front of the
// queue (see "soft edges" in PostgreSQL's src/backend/storage/lmgr/README).
package readlock

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// lockClass is the first key of a reader's advisory lock, "RNKR" in ASCII. The second is its process ID.
const lockClass = "1380862802"

// ErrRewritten means that a table was rewritten, truncated or replaced after the transaction took its snapshot, and
// would look empty. A new transaction sees the rows.
var ErrRewritten = errors.New("a table was rewritten while the read waited for its lock")

// Acquire locks the tables of a FROM clause until the current transaction ends. After an error, the caller must
// close the connection.
func Acquire(ctx context.Context, c *pgx.Conn, from string) error {
	if _, err := c.Exec(ctx, "SELECT pg_advisory_lock("+lockClass+", pg_backend_pid())"); err != nil {
		return err
	}
	if err := c.PgConn().ExecParams(ctx, "SELECT * FROM "+from+" LIMIT 0", nil, nil, nil, nil).Read().Err; err != nil {
		return err
	}
	_, err := c.Exec(ctx, "SELECT pg_advisory_unlock("+lockClass+", pg_backend_pid())")
	return err
}

// CheckSnapshot returns ErrRewritten unless the transaction's snapshot has the rows of all tables that it has locked.
func CheckSnapshot(ctx context.Context, c *pgx.Conn) error {
	// pg_class is read from the snapshot, but the functions see the present. Some catalogs have the file number 0.
	var rewritten bool
	err := c.QueryRow(ctx, `SELECT EXISTS (
		SELECT FROM pg_locks l LEFT JOIN pg_class c ON c.oid = l.relation
		WHERE l.pid = pg_backend_pid() AND l.locktype = 'relation' AND coalesce(c.relfilenode, 1) NOT IN (0, pg_relation_filenode(l.relation))
			AND pg_get_indexdef(l.relation) IS NULL)`).Scan(&rewritten)
	if err == nil && rewritten {
		return ErrRewritten
	}
	return err
}

// Admit lets the readers proceed that queue for a table that holder has locked. If there are any, it takes about as
// long as the server's deadlock_timeout. Even after an error, the holder's transaction keeps its snapshot and locks.
func Admit(ctx context.Context, holder *pgx.Conn) error {
	_, err := holder.Exec(ctx, `SAVEPOINT admit; SET LOCAL lock_timeout = 0; SET LOCAL statement_timeout = 0;
		WITH locks AS (SELECT * FROM pg_locks)
		SELECT pg_advisory_xact_lock_shared(`+lockClass+`, waiting.pid) FROM locks waiting JOIN locks held USING (locktype, database, relation)
		WHERE held.pid = pg_backend_pid() AND NOT waiting.granted AND waiting.mode = 'AccessShareLock'`)
	_, rollbackErr := holder.Exec(ctx, "ROLLBACK TO admit; RELEASE admit")
	return errors.Join(err, rollbackErr)
}
