package postgres

import (
	"sync/atomic"

	"github.com/jackc/pglogrepl"
)

// historyCheck verifies that the server still has the transactions that the pipeline has already read. If a server
// is restored from a backup, its replication slot moves back, and it soon reuses WAL positions for different
// transactions. To detect this, the source restarts replication slightly early, at the last transaction that changed
// the table. The history is intact if that transaction arrives again, and no other change to the table arrives
// before the stored position.
type historyCheck struct {
	from    position
	missing bool // the last transaction has not been received yet
	// verified is true once the check has passed. Until then, the source must not confirm positions to the server,
	// because the server would discard the WAL that the check needs.
	verified atomic.Bool
}

// newHistoryCheck returns a check and the LSN at which replication must start. confirmed is the slot's confirmed
// LSN.
func newHistoryCheck(from position, confirmed pglogrepl.LSN) (r *historyCheck, start pglogrepl.LSN) {
	r = &historyCheck{from: from, missing: from.LastCommit.Micros != 0 && from.LastCommit.LSN >= confirmed}
	start = max(confirmed, from.LastCommit.LSN)
	r.verified.Store(start >= from.lsn)
	return r, start
}

// observeCommit records a transaction that changed the table before the position, and reports whether it is the
// expected transaction.
func (r *historyCheck) observeCommit(c commit) bool {
	r.missing = r.missing && c != r.from.LastCommit
	return c == r.from.LastCommit
}

// advance records that the server has sent all transactions before lsn. It returns false if the position has been
// reached and the expected transaction was not among them.
func (r *historyCheck) advance(lsn pglogrepl.LSN) bool {
	if lsn < r.from.lsn || r.verified.Load() {
		return true
	}
	r.verified.Store(!r.missing)
	return !r.missing
}
