package main

import (
	"sync/atomic"

	"github.com/jackc/pglogrepl"
)

// replay proves that the server still has the history up to a position. A server that was restored from a backup has an older
// slot, and soon gives the same places in its log to other transactions. So the source asks for the table's last transaction
// again, and requires that exactly that one comes before the position.
type replay struct {
	from    position
	missing bool // the last transaction is yet to come
	// proved lets the source confirm positions. Before that, a confirmation would remove the evidence.
	proved atomic.Bool
}

// newReplay returns the place from which the server is to send. confirmed is that of the slot.
func newReplay(from position, confirmed pglogrepl.LSN) (r *replay, start pglogrepl.LSN) {
	r = &replay{from: from, missing: from.last.micros != 0 && from.last.at >= confirmed}
	start = max(confirmed, from.last.at)
	r.proved.Store(start >= from.at)
	return r, start
}

// repeats takes a transaction before the position that has changed the table, and reports whether it is the expected one.
func (r *replay) repeats(c commit) bool {
	r.missing = r.missing && c != r.from.last
	return c == r.from.last
}

// reaches takes a place before which the server has sent all transactions, and reports false if the expected one was not among them.
func (r *replay) reaches(at pglogrepl.LSN) bool {
	if at < r.from.at || r.proved.Load() {
		return true
	}
	r.proved.Store(!r.missing)
	return !r.missing
}
