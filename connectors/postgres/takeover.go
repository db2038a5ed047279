package postgres

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

// takeoverDelay is how long the session of an earlier publisher may keep a publication's lock. A publisher is replaced
// only after it has failed or lost its lease, so its session can be ended at no risk: the ledger shows whether it has
// committed. The server would not end it, because the kernel of a hung machine still answers keepalives.
const takeoverDelay = 10 * time.Second

const (
	lockKey = "hashtextextended($1, 0)"
	// lockHolders selects from pg_locks, which divides a key into two halves.
	lockHolders = `FROM pg_locks WHERE locktype = 'advisory' AND granted AND objsubid = 1 AND (classid::bigint << 32 | objid::bigint) = ` + lockKey + `
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`
)

// lockPublications takes the advisory locks that serialize the publishers of each publication. They are held until the
// transaction ends. Outside a transaction, it only makes sure that no earlier publisher is left.
func (s *sinkSession) lockPublications(ctx context.Context, group []connector.SinkPublication) error {
	for _, member := range group {
		if p := &member.Publication; !p.AtLeastOnce {
			if err := s.lock(ctx, cmp.Or(p.Series, p.ID)); err != nil {
				return explain(err, "take over the publication to table %s", member.Endpoint.Options[sqldb.OptionTable])
			}
		}
	}
	return nil
}

func (s *sinkSession) lock(ctx context.Context, name string) error {
	var holder int32
	var since time.Time
	for backoff := retry.Exponential(5*time.Millisecond, time.Second); ; {
		var isLocked bool
		if err := s.conn.QueryRow(ctx, "SELECT pg_try_advisory_xact_lock("+lockKey+")", name).Scan(&isLocked); err != nil || isLocked {
			return err
		}
		previous := holder
		if err := s.conn.QueryRow(ctx, "SELECT coalesce(max(pid), 0) "+lockHolders, name).Scan(&holder); err != nil {
			return err
		}
		if holder != previous || holder == 0 {
			since = time.Now()
		} else if time.Since(since) >= s.takeoverDelay {
			if err := s.terminate(ctx, name, holder); err != nil {
				return err
			}
			since = time.Now()
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

// terminate ends a session, if it still holds the named lock.
func (s *sinkSession) terminate(ctx context.Context, name string, pid int32) error {
	fmt.Fprintf(os.Stderr, "warning: ending session %d, because an earlier attempt to publish these rows has left it open\n", pid)
	_, err := s.conn.Exec(ctx, "SELECT pg_terminate_backend(pid) "+lockHolders+" AND pid = $2", name, pid)
	if hasCode(err, insufficientPrivilege) {
		return &connector.Error{
			Err:  fmt.Errorf("session %d of an earlier attempt is still open, and this user is not allowed to end it", pid),
			Hint: fmt.Sprintf("ask a superuser to run: SELECT pg_terminate_backend(%d)", pid),
		}
	}
	return err
}
