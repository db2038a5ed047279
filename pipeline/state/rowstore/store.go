// Package rowstore turns the keyed changes of a source (connector.Changes) into complete JSON lines with an operation
// column. To do so, it keeps the last row of each key in a state.Table.
//
// It promises that every delete repeats an earlier insert or update byte for byte, and that its memory does not depend
// on the number of rows that one change affects. It never decodes values: the pipeline therefore rejects a delete
// exactly if it rejected the insert.
//
// A Store is not safe for concurrent use. Its table must not be checkpointed while the store is Busy.
package rowstore

import (
	"errors"

	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Config describes the lines that a Store emits.
type Config struct {
	Operation string   // the name of the operation column
	Changelog bool     // every update is emitted as a delete and an insert
	Identity  []string // as in connector.Usage
	// OnWithhold is called when a change makes the store withhold its rows. OnMissing is called for a patch of a row
	// that the store does not have.
	OnWithhold, OnMissing func()
	// OnUpdate, if set, is called with both versions of a row that is emitted as an update. It must copy them.
	OnUpdate func(before, after []byte)
	// NewIndex returns an empty table that is not checkpointed.
	NewIndex func() *state.Table
}

// Store holds the rows of one source.
type Store struct {
	Table *state.Table
	cfg   Config
	out   lineWriter

	withholding bool
	unsettled   bool // some record may have changes that were not emitted

	split   string
	changes []byte // not yet decoded
	// decoded[next:end] are the changes to apply next. keys has the stored key that each looks up first.
	decoded   [state.MaxPrefetch]wire.Change
	keys      [state.MaxPrefetch][]byte
	next, end int
	scan      scan
	cascades  []cascade
	index     *referenceIndex // nil until a cascade needs it

	key, value, encoded, patched []byte
}

// New returns a store that keeps its rows in table. It withholds them until Release is called.
func New(table *state.Table, cfg Config) *Store {
	return &Store{Table: table, cfg: cfg, out: newLineWriter(cfg), withholding: true}
}

// Close closes the tables.
func (s *Store) Close() error { return errors.Join(s.dropIndex(), s.Table.Close()) }

// Restore applies a record of a checkpoint. It must run under state.Catch.
func (s *Store) Restore(r *state.Record) {
	if !r.Deleted {
		saved := decodeRecord(r.Value)
		s.unsettled = s.unsettled || !saved.settled()
	}
	s.Table.Apply(r)
}

// Begin gives the store the encoded changes of a split, which Next then applies. The store must not be Busy.
func (s *Store) Begin(split string, changes []byte) { s.split, s.changes = split, changes }

// Withhold makes the store apply changes without emitting them.
func (s *Store) Withhold() { s.withholding = true }

// Withholding reports whether the store is waiting for Release.
func (s *Store) Withholding() bool { return s.withholding }

// Release ends the withholding. Next then emits the net effect of the withheld changes. The store must not be Busy.
func (s *Store) Release() {
	s.withholding = false
	s.out.deleteEnd = s.cfg.lineEnd("delete") // The times of withheld changes are not kept.
	if s.unsettled {
		s.scan = scan{phase: retracting}
	}
}

// Busy reports whether Next has work to do.
func (s *Store) Busy() bool {
	return len(s.changes) > 0 || s.next < s.end || s.scan.phase != idle || len(s.cascades) > 0
}

// maxSteps limits the work of one call of Next that emits little, so that the slice stays responsive.
const maxSteps = 16 << 10

// Next does some of the outstanding work, and returns the resulting lines, if any. The caller owns them.
func (s *Store) Next() (lines []byte, err error) {
	defer state.Catch(&err)
	size := connector.PieceSize
	if s.scan.phase == idle {
		size = min(size, 3*len(s.changes))
	}
	s.out.lines = make([]byte, 0, size+size/16)
	for step := 0; step < maxSteps && s.Busy() && !s.out.full(); step++ {
		if s.scan.phase != idle {
			s.scanRecord()
			continue
		}
		if len(s.cascades) > 0 {
			s.continueCascade()
			continue
		}
		if s.next == s.end {
			if err := errors.Join(s.dropOutdatedIndex(), s.decodeAhead()); err != nil {
				return nil, err
			}
		}
		s.apply(&s.decoded[s.next], s.keys[s.next])
		s.next++
	}
	return s.out.lines, nil
}

// decodeAhead decodes the next changes, and prefetches their records.
func (s *Store) decodeAhead() (err error) {
	for s.next, s.end = 0, 0; s.end < len(s.decoded) && len(s.changes) > 0; s.end++ {
		c := &s.decoded[s.end]
		if s.changes, err = c.Decode(s.changes); err != nil {
			return err
		}
		key := c.Key
		switch c.Kind {
		case wire.Patch, wire.Replace:
			key = c.Old
		case wire.Add, wire.Remove:
			key = c.Row
		}
		s.keys[s.end] = s.appendKey(s.keys[s.end][:0], c.Partition, key)
	}
	s.Table.Prefetch(s.keys[:s.end])
	return nil
}

func (s *Store) apply(c *wire.Change, key []byte) {
	switch c.Kind {
	case wire.Put:
		s.set(s.find(key), version{c.Row, 1})
	case wire.Delete:
		s.set(s.find(key), version{})
	case wire.Patch:
		s.patch(c, s.find(key))
	case wire.Add:
		s.emit(version{}, s.add(key, c.Row))
	case wire.Remove:
		s.emit(s.remove(key, c.Row), version{})
	case wire.Replace:
		s.key = s.appendKey(s.key[:0], c.Partition, c.Row)
		s.emit(s.remove(key, c.Old), s.add(s.key, c.Row))
	case wire.Truncate:
		s.scan = scan{phase: truncating, prefix: appendName(nil, s.split)}
		if len(c.Partition) > 0 {
			s.scan.prefix = appendName(s.scan.prefix, c.Partition)
		}
	case wire.Cascade:
		s.beginCascade(c.Key, c.Row)
	case wire.Withhold:
		s.Withhold()
		s.cfg.OnWithhold()
	case wire.SetTime:
		s.out.deleteEnd = s.cfg.lineEnd(string(c.Row))
	case wire.Pass:
		s.out.lines = append(s.out.lines, c.Row...)
	}
}

// appendKey appends the stored form of a connector's key.
func (s *Store) appendKey(b, partition, key []byte) []byte {
	return appendHash(appendName(appendName(b, s.split), partition), key)
}

// find selects a stored key and returns its record, which is valid until the next one is loaded.
func (s *Store) find(key []byte) record {
	if !s.Table.Find(key) {
		return record{}
	}
	return s.load()
}

func (s *Store) load() record {
	s.value = s.Table.Value(s.value[:0])
	return decodeRecord(s.value)
}

func (s *Store) save(r record) {
	if r.emitted.count+r.current.count == 0 {
		s.Table.Remove()
		return
	}
	s.encoded = r.encode(s.encoded[:0])
	s.Table.Set(0, s.encoded, state.Never)
}

// update makes v the current version of the selected key, whose record is r. The caller emits the change.
func (s *Store) update(r record, v version) {
	if s.index != nil {
		s.index.add(s.Table.Key(), r.current, v)
	}
	r.current = v
	if s.withholding {
		s.unsettled = true
	} else {
		r.emitted = v
	}
	s.save(r)
}

func (s *Store) emit(before, after version) {
	if !s.withholding {
		s.out.change(before, after)
	}
}

func (s *Store) set(r record, v version) {
	s.emit(r.current, v)
	s.update(r, v)
}

func (s *Store) patch(c *wire.Change, r record) {
	if r.current.count == 0 {
		if !s.withholding {
			s.cfg.OnMissing()
		}
		return
	}
	s.patched = appendPatched(s.patched[:0], r.current.row, c.Row)
	if string(c.Old) != string(c.Key) {
		s.set(r, version{})
		s.key = s.appendKey(s.key[:0], c.Partition, c.Key)
		r = s.find(s.key)
	}
	s.set(r, version{s.patched, 1})
}

// add adds a row of a keyless table, and returns what it added.
func (s *Store) add(key, row []byte) version {
	r := s.find(key)
	s.update(r, version{row, r.current.count + 1})
	return version{row, 1}
}

// remove removes a row of a keyless table, and returns what it removed.
func (s *Store) remove(key, row []byte) version {
	r := s.find(key)
	if r.current.count == 0 {
		return version{}
	}
	s.update(r, version{row, r.current.count - 1})
	return version{row, 1}
}
