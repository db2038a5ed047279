package barn

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/wake"
)

// fsm applies committed entries to the map. Raft calls it from a single goroutine, which is the only writer of kv,
// applied and retention. All other goroutines read the published state.
//
// Each batch goes through these steps in order: apply, publish, notify watchers, respond. This order guarantees that
// once a proposer has received its response, or a watcher its event, every new View contains the write.
type fsm struct {
	reg    *Registry
	log    *slog.Logger
	tables *tables
	fail   func(error)       // health.fail; does not return
	report func(error) error // health.report; returns

	kv        *keymap
	applied   uint64
	delivered uint64 // the last entry that Raft has passed in; below applied while it replays the log
	offset    uint64 // see state.offset
	retention retentionState

	published atomic.Pointer[state]
	ring      *ring

	// For hashLoop.
	hashIndex   atomic.Uint64 // of the latest state in toHash
	toHash      chan *state
	wrongHashes chan map[string]stateHash
	wrongIndex  sync.Map // by replica ID, the index of the latest hash that cmdRebuild has named

	mu        sync.Mutex          // guards dirty and keeps it consistent with published
	dirty     map[string]struct{} // keys whose published value has not been flushed to the tables
	unflushed int                 // entries applied since the last flush
	wake      chan struct{}       // wakes flushLoop; capacity 1
	diskFull  atomic.Bool         // the last flush failed because the disk was full
}

// applyResult is the value that Apply returns to a Propose call on this replica.
type applyResult struct {
	res Result
	err error
}

var (
	_ raft.BatchingFSM = (*fsm)(nil)
	_ raft.FSMSnapshot = (*fsmSnapshot)(nil)
)

func newFSM(reg *Registry, log *slog.Logger, t *tables, h *health, kv *keymap, applied uint64) *fsm {
	f := &fsm{
		reg: reg, log: log, tables: t, fail: h.fail, report: h.report,
		dirty: map[string]struct{}{}, wake: make(chan struct{}, 1),
		retention: retentionState{limits: defaultLimits()},
		toHash:    make(chan *state, 1), wrongHashes: make(chan map[string]stateHash, 1),
	}
	t.fail = func(err error) { panic(loadPanic{err}) }
	f.setState(kv, applied)
	t.fail = h.fail
	f.ring = newRing(applied+f.offset, reg.isolatedPrefixes...)
	return f
}

// loadPanic is the panic value with which newFSM aborts if the tables cannot be read. loadState recovers from the
// panic and returns the error. Recovering is safe because no other part of the replica is running yet.
type loadPanic struct{ err error }

// setState replaces the entire state with kv and publishes it.
func (f *fsm) setState(kv *keymap, applied uint64) {
	f.kv, f.applied, f.offset = kv, applied, uintAt(kv, offsetKey)
	f.delivered = applied
	s := &state{kv: kv.Copy(), index: applied, offset: f.offset}
	f.retention = computeRetention(s, f.retention.limits)
	f.published.Store(s)
}

// evictFlushed drops flushed keys from memory when the in-memory layer has too many bytes or tombstones. It is
// called between batches. It does nothing while a flush is in progress, because it cannot tell which changes the
// tables contain. The call after a later batch then tries again.
func (f *fsm) evictFlushed() {
	overLimit := f.kv.bytes >= f.tables.memoryLimit
	if !overLimit && f.kv.tombstones < tombstoneLimit || !f.tables.writeMu.TryLock() {
		return
	}
	defer f.tables.writeMu.Unlock()
	if !overLimit && f.kv.stored.index == f.tables.applied {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.dirty) > f.kv.memory.Len()/2 { // too few keys would be evicted to be worthwhile
		return
	}
	s, err := f.tables.version()
	if err != nil {
		f.fail(errs.Wrap("read tables", err))
	}
	f.kv = f.kv.rebase(s, f.dirty)
}

// Apply implements raft.FSM. Only replayLog uses it; Raft calls ApplyBatch instead.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. It skips entries at or below f.applied, which are already in the tables.
// Raft replays such entries after a restart, and no proposer is waiting for them.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	if err := fault.Hit("barn.apply.before"); err != nil {
		f.fail(err)
	}
	f.evictFlushed()
	out := make([]any, len(logs))
	evs := make([]Event, 0, len(logs)) // most commands write one key
	touched := make([]string, 0, len(logs))
	n := 0
	for i, l := range logs {
		f.delivered = l.Index
		if l.Index <= f.applied {
			continue
		}
		f.applied = l.Index
		if l.Type != raft.LogCommand {
			continue
		}
		n++
		r, tx := f.apply(l)
		out[i] = r
		f.notifyHashLoop(tx)
		if tx.skipped > 0 {
			f.offset += tx.skipped
			f.ring.reset(f.applied + f.offset) // Watchers may have seen changes that are lost.
			evs = evs[:0]
		}
		if tx.restored != nil {
			f.switchTo(tx.restored)
			evs, touched, n = evs[:0], touched[:0], 0
			continue
		}
		evs = tx.appendEvents(evs)
		for _, u := range tx.undo {
			touched = append(touched, u.key)
		}
		for _, u := range f.trim(tx) {
			touched = append(touched, u.key)
		}
	}
	if f.applied != f.published.Load().index {
		f.publish(touched, n)
		for _, prefix := range f.reg.unwatchedPrefixes {
			evs = slices.DeleteFunc(evs, func(e Event) bool { return strings.HasPrefix(e.Key, prefix) })
		}
		f.ring.append(evs, f.applied+f.offset)
	}
	if err := fault.Hit("barn.apply.after"); err != nil {
		f.fail(err)
	}
	return out
}

// trim removes old audit records and an interrupted restore after a command, and returns the changes that it made.
// These changes must not emit watch events or be rolled back, so trim runs after any rollback and after the command's
// events have been collected.
func (f *fsm) trim(tx *Tx) []undo {
	alreadyRecorded := len(tx.undo)
	f.retention.trimAudit(tx, f.reg.guardedKinds)
	discardInterruptedRestore(tx)
	return tx.undo[alreadyRecorded:]
}

// publish makes the working map visible to readers and marks the touched keys for the next flush. If flushing has
// fallen far behind, publish flushes synchronously, which limits the memory used by unflushed changes.
func (f *fsm) publish(touched []string, entries int) {
	s := &state{kv: f.kv.Copy(), index: f.applied, offset: f.offset}
	f.mu.Lock()
	f.published.Store(s)
	for _, k := range touched {
		f.dirty[k] = struct{}{}
	}
	f.unflushed += entries
	behind, due := len(f.dirty) > flushLimit, f.unflushed >= flushEntries
	f.mu.Unlock()
	switch {
	case behind:
		f.flush()
	case due:
		wake.Up(f.wake)
	}
}

// apply runs one command. It also returns the transaction, from which the caller collects the events and the touched
// keys.
func (f *fsm) apply(l *raft.Log) (applyResult, *Tx) {
	tx := &Tx{kv: f.kv, index: l.Index + f.offset, undo: make([]undo, 0, 4)}
	c, err := decodeCommand(l.Data)
	if err != nil {
		f.fail(errs.Wrap(fmt.Sprintf("apply entry %d", l.Index), err))
	}
	tx.time = c.Time
	if response, ok := replayResponse(tx, &c); ok {
		r := applyResult{res: Result{Index: response.Index, Data: response.Data, Replayed: true}}
		if response.Failure != nil {
			r.err = response.Failure.toError()
		}
		return r, tx
	}
	reg, ok := f.reg.lookup(c.Kind, c.Version)
	if !ok {
		if c.IfUnknown == Stop {
			f.fail(errs.E(errs.Unimplemented, fmt.Sprintf("apply entry %d", l.Index), "unknown command %s version %d", c.Kind, c.Version).
				WithHint("upgrade this replica; it runs an older release than the replica that proposed the command"))
		}
		f.log.Warn("ignored an unknown command", "kind", c.Kind, "version", c.Version, "index", l.Index)
		f.retention.audit(tx, &c, outcomeIgnored, "")
		return applyResult{
			res: Result{Index: tx.index},
			err: errs.E(errs.Unimplemented, "propose", "command %s version %d is unknown to this replica", c.Kind, c.Version),
		}, tx
	}

	response := &storedResponse{Index: tx.index, Kind: c.Kind, Request: c.Request}
	data, err := f.runHandler(reg.run, tx, &c)
	outcome, reason := outcomeOK, ""
	if err != nil {
		tx.rollback()
		response.Failure = newFailure(err)
		outcome, reason = response.Failure.Kind, response.Failure.Why
	} else {
		response.Data = data
	}
	f.retention.storeResponse(tx, &c, response)
	if !reg.unaudited {
		f.retention.audit(tx, &c, outcome, reason)
	}
	r := applyResult{res: Result{Index: tx.index, Data: response.Data}}
	if response.Failure != nil {
		r.err = response.Failure.toError()
	}
	return r, tx
}

// runHandler calls the handler and turns a panic into a rejection of the command. Handlers are deterministic, so an
// unrecovered panic would crash every replica at this entry, and again after every restart.
func (f *fsm) runHandler(h Handler, tx *Tx, c *Command) (data []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			f.log.Error("command handler panicked", "kind", c.Kind, "index", tx.index, "panic", p, "stack", string(debug.Stack()))
			data, err = nil, errs.E(errs.Internal, c.Kind, "handler panicked: %v", p).WithHint("this is a bug; please report it")
		}
	}()
	return h(tx, Meta{Index: tx.index, Principal: c.Principal, Time: c.Time}, c.Payload)
}
