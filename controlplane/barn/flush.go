package barn

import (
	"context"
	"errors"
	"maps"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
)

// The tables are flushed every flushInterval, or sooner once flushEntries entries are pending. If more than
// flushLimit keys are dirty, the FSM stops applying entries until the flush is done. Unflushed changes are in the
// log, and are applied again at the next start.
//
// A frequently changed key is written once per flush, so flushing more often is expensive. With many short runs,
// flushing five times as often costs 4% of the server's time.
const (
	flushInterval = 500 * time.Millisecond
	flushEntries  = 4096
	flushLimit    = 256 << 10
)

// flush writes the unflushed changes of the published state to the tables. If the disk is full, it leaves them for a
// later call, which is safe because they are in the log. Any other error terminates the process, because the
// transaction is lost and the kernel no longer knows which pages were dirty.
//
// Concurrent calls are serialized, because bbolt allows only one writer. A later call writes only the changes that
// remain.
func (f *fsm) flush() {
	switch err := f.tryFlush(); {
	case err == nil:
		f.diskFull.Store(false)
	case !errors.Is(err, unix.ENOSPC):
		f.fail(errs.Wrap("write tables", err))
	case !f.diskFull.Swap(true):
		f.log.Error("disk is full; the tables will be written when space is available", "err", err)
	}
}

// tryFlush flushes the tables. If it returns nil, they contain everything that was published before the call.
func (f *fsm) tryFlush() (err error) {
	f.tables.writeMu.Lock()
	defer f.tables.writeMu.Unlock()
	f.mu.Lock()
	s, keys := f.published.Load(), f.dirty
	f.dirty, f.unflushed = map[string]struct{}{}, 0
	f.mu.Unlock()
	defer func() {
		if err != nil {
			f.mu.Lock()
			maps.Copy(f.dirty, keys)
			f.mu.Unlock()
		}
	}()
	if len(keys) == 0 && s.index == f.tables.applied && !f.tables.isMigrationDue(s) {
		return nil
	}
	if err := fault.Hit("barn.flush.before"); err != nil {
		return err
	}
	if err := f.tables.write(s, keys); err != nil {
		return err
	}
	return fault.Hit("barn.flush.after")
}

// flushLoop flushes the tables periodically until ctx is cancelled. It does not flush on exit. Close performs the
// final flush, and skips it if the replica has failed.
func (f *fsm) flushLoop(ctx context.Context) {
	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-f.wake:
		case <-ctx.Done():
			return
		}
		f.flush()
	}
}
