package barn

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/internal/errs"
)

// Recovery makes a replica the only member of its group, after the others have been lost for good. Its whole log
// becomes committed. Entries that only the others had are lost.
//
// The new membership and Command are one append to the log, so a crash leaves both or neither, and no request is served
// between them. raft.RecoverCluster cannot include a command.
type Recovery struct {
	Address string // of this replica's Raft port
	Command Command
}

// The lost replicas may have used further terms and indexes, and clients may hold cursors with them.
const (
	skippedTerms   = 1 << 20
	skippedIndexes = 1 << 32

	cmdSkipIndexes = "barn.skip_indexes"
)

// RehearseRecovery applies the command to a copy of the state. If a real recovery's command were rejected, the replica
// would continue alone without its effects.
func (b *Barn) RehearseRecovery(r *Recovery) error {
	b.fsm.mu.Lock() // Copy marks the original's nodes as shared.
	s := *b.fsm.published.Load()
	s.kv = s.kv.Copy()
	b.fsm.mu.Unlock()
	commands, err := r.commands()
	for i := 0; err == nil && i < len(commands); i++ {
		_, err = b.fsm.applyDetached(&s, &commands[i])
	}
	return err
}

func (r *Recovery) commands() ([]Command, error) {
	raise, err := newRaiseCommand(MinStateVersion) // No other replica remains that could object.
	return []Command{{Kind: cmdSkipIndexes, Version: 1}, raise, r.Command}, err
}

// appendRecovery must be called before Raft starts.
func (b *Barn) appendRecovery(r *Recovery) error {
	const op = "recover replica"
	commands, commandsErr := r.commands()
	last, lastErr := b.store.LastIndex()
	term, termErr := b.store.GetUint64([]byte(currentTermKey))
	snapshot, snapshotErr := b.snaps.newest()
	if err := errors.Join(commandsErr, lastErr, termErr, snapshotErr); err != nil {
		return errs.E(errs.Corrupt, op, "%w", err)
	}
	if snapshot != nil {
		last = max(last, snapshot.Index)
	}
	if last < b.fsm.applied {
		if err := b.replaceLogWithTables(term); err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
		last = b.fsm.applied
	}
	self := raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(b.id), Address: raft.ServerAddress(r.Address)}
	entries := []*raft.Log{{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{self}})}}
	for _, c := range commands {
		data, err := c.encode()
		if err != nil {
			return err
		}
		entries = append(entries, &raft.Log{Type: raft.LogCommand, Data: data})
	}
	if r := b.rebuild.Load(); r != nil {
		term = max(term, r.Target.Term, r.Earlier.Term)
	}
	term += skippedTerms
	for i, e := range entries {
		e.Index, e.Term, e.AppendedAt = last+1+uint64(i), term, r.Command.Time
	}
	if reason := b.Rebuilding(); reason != "" {
		if err := b.saveRebuild(&rebuild{Reason: reason, Target: Entry{Term: term}}); err != nil {
			return err
		}
	}
	if err := b.store.wal.SetUint64([]byte(currentTermKey), term); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	return errs.Classify(errs.Unavailable, op, b.store.wal.StoreLogs(b.store.withChecksums(entries)))
}

// replaceLogWithTables lets a replica recover whose log was damaged. The snapshot has no members, so the replica cannot
// lead before the recovery is in the log.
func (b *Barn) replaceLogWithTables(term uint64) error {
	sink, err := b.snaps.Create(raft.SnapshotVersionMax, b.fsm.applied, term, raft.Configuration{}, 0, nil)
	if err != nil {
		return err
	}
	if err := (&fsmSnapshot{b.fsm.published.Load()}).Persist(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return b.reconcile()
}

func applySkipIndexes(tx *Tx, _ Meta, _ []byte) ([]byte, error) {
	tx.skipped = skippedIndexes
	tx.put(offsetKey, encodeUint(uintAt(tx.kv, offsetKey)+tx.skipped))
	return nil, nil
}

// Entry identifies a log entry. Of two replicas, the one whose last entry has the higher term, or else the higher
// index, has all of the other's committed entries.
type Entry struct {
	Term, Index uint64    // as Raft counts them
	Time        time.Time // when a leader appended it; zero if it is only in a snapshot
}

func (e Entry) isBefore(other Entry) bool {
	return e.Term < other.Term || e.Term == other.Term && e.Index < other.Index
}

// LastEntry returns the last entry that this replica has stored.
func (b *Barn) LastEntry() (Entry, error) {
	var last raft.Log
	err := b.store.GetLog(b.raft.LastIndex(), &last)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return Entry{last.Term, last.Index, last.AppendedAt}, err
	}
	snapshot, err := b.snaps.newest()
	if snapshot == nil {
		return Entry{}, err
	}
	return Entry{Term: snapshot.Term, Index: snapshot.Index}, err
}
