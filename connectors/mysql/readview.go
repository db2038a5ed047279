package mysql

import (
	"context"
	"errors"
	"fmt"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/runink/runink/sdk/connector"
)

// readView locates the view of an open transaction in the log. The transaction sees everything up to low, and nothing
// after high.
type readView struct{ low, high gomysql.GTIDSet }

// beginView starts a read-only transaction without blocking writers. On MariaDB, low equals high.
func (s *server) beginView(ctx context.Context) (v readView, err error) {
	if s.isMariaDB() {
		v.low, err = s.beginMariaDBView(ctx)
		v.high = v.low
		return v, err
	}
	if v.low, err = s.executed(ctx); err != nil {
		return v, err
	}
	if err := s.beginSnapshot(ctx); err != nil {
		return v, err
	}
	v.high, err = s.logged(ctx)
	return v, err
}

func (s *server) beginSnapshot(ctx context.Context) error {
	if err := s.exec(ctx, "SET SESSION TRANSACTION ISOLATION LEVEL "+repeatableRead); err != nil {
		return err
	}
	return s.exec(ctx, "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
}

// beginMariaDBView starts the transaction at a moment when no XA transaction is prepared. XA COMMIT is logged and
// applied in two separate steps, so the view's position could otherwise include a transaction that it does not see.
func (s *server) beginMariaDBView(ctx context.Context) (gomysql.GTIDSet, error) {
	const countPrepares = "SHOW GLOBAL STATUS LIKE 'Com_xa_prepare'"
	before, err := s.queryString(ctx, countPrepares)
	if err != nil {
		return nil, err
	}
	prepared, err := s.queryStrings(ctx, "XA RECOVER")
	if err != nil {
		return nil, err
	}
	if err := s.beginSnapshot(ctx); err != nil {
		return nil, err
	}
	after, err := s.queryString(ctx, countPrepares)
	if err != nil {
		return nil, err
	}
	if len(prepared) > 0 || before != after {
		return nil, transientError{&connector.Error{Err: errors.New("a snapshot cannot start while XA transactions are prepared"), Hint: "commit or roll back those that XA RECOVER lists"}}
	}
	// The server passes these two values through variables that all sessions share, so a concurrent SHOW STATUS
	// can replace them with its own. Only a repeated answer is trusted.
	var answers [3]string
	for i := range answers {
		status, err := s.queryStrings(ctx, "SHOW STATUS LIKE 'Binlog_snapshot_%'")
		if err != nil {
			return nil, err
		}
		if len(status) != 4 {
			return nil, fmt.Errorf("unexpected position of the snapshot: %q", status)
		}
		if answers[i] = textLiteral(status[1]) + ", " + status[3]; answers[i] != answers[0] {
			return nil, errViewMoved
		}
	}
	text, err := s.queryString(ctx, "SELECT ifnull(binlog_gtid_pos("+answers[0]+"), 'purged')")
	if err != nil {
		return nil, err
	}
	if text == "purged" {
		return nil, errViewMoved
	}
	return gomysql.ParseMariadbGTIDSet(text)
}

var errViewMoved = transientError{errors.New("the snapshot cannot be aligned with the binary log")}

// beginExactView is like beginView, but guarantees that no transaction between low and high changes the table. If
// MySQL is busy, this requires a second connection that locks the table while the transaction starts.
func (r *cdcReader) beginExactView(ctx context.Context, name tableName) (readView, error) {
	v, err := r.server.beginView(ctx)
	if err != nil || v.low.Equal(v.high) {
		return v, err
	}
	c, err := connect(ctx, r.endpoint, r.auth)
	if err != nil {
		return v, err
	}
	defer c.disconnect() // releases the lock
	// New writers queue behind a waiting lock, so do not wait long.
	if err := c.exec(ctx, "SET lock_wait_timeout = 2"); err != nil {
		return v, err
	}
	err = c.exec(ctx, "LOCK TABLES "+name.quoted()+" READ")
	if hasNumber(err, erDatabaseDenied, erTableDenied) {
		return v, transientError{connector.Invalid("grant LOCK TABLES to this user, or add a primary key", "the table has no primary key, so its snapshot needs a brief lock")}
	}
	if err != nil {
		return v, err
	}
	return r.server.beginView(ctx)
}
