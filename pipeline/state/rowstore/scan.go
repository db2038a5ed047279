package rowstore

import (
	"bytes"

	"github.com/runink/runink/pipeline/state"
)

// scan is a pass over all records, which may span many calls of Next.
type scan struct {
	phase    phase
	position int64
	prefix   []byte // of the keys to truncate
}

type phase int

// All deletes are emitted before the first insert. A sink may identify rows by other columns than the store does, and
// a late delete would then remove a new row.
const (
	idle phase = iota
	truncating
	retracting
	inserting
	indexing
)

// scanRecord processes the next record of the scan.
func (s *Store) scanRecord() {
	next, ok := s.Table.Scan(s.scan.position)
	if !ok {
		s.nextPhase()
		return
	}
	r := s.load()
	switch {
	case s.scan.phase == truncating:
		if r.current.count > 0 && bytes.HasPrefix(s.Table.Key(), s.scan.prefix) {
			s.unsettled = true
			s.save(record{emitted: r.emitted})
		}
	case s.scan.phase == indexing:
		s.index.add(s.Table.Key(), version{}, r.current)
		s.index.builtLen = s.index.Len()
	case r.settled():
	case s.scan.phase == retracting:
		s.retract(r)
	default:
		s.insert(r)
	}
	if !s.out.full() { // Otherwise the record may have more equal rows to emit.
		s.scan.position = next
	}
}

func (s *Store) nextPhase() {
	s.unsettled = s.unsettled && s.scan.phase != inserting
	if s.withholding || !s.unsettled || s.scan.phase == indexing {
		s.scan = scan{}
	} else {
		s.scan = scan{phase: s.scan.phase + 1}
	}
}

func (s *Store) retract(r record) {
	keep := r.current.count
	if !r.sameRow() && s.out.splitsUpdate(r.emitted.visible().row, r.current.visible().row) {
		keep = 0
	}
	if r.emitted.count <= keep {
		return
	}
	for ; r.emitted.count > keep && !s.out.full(); r.emitted.count-- {
		s.out.change(r.emitted, version{})
	}
	s.save(r)
}

func (s *Store) insert(r record) {
	if !r.sameRow() {
		if !bytes.Equal(r.emitted.visible().row, r.current.visible().row) {
			s.out.change(r.emitted, r.current)
		}
		r.emitted = r.current
	}
	for ; r.emitted.count < r.current.count && !s.out.full(); r.emitted.count++ {
		s.out.change(version{}, r.current)
	}
	s.save(r)
}

// Retain drops the rows of all but the given splits without emitting anything, because other copies of the source
// have taken them over.
func (s *Store) Retain(splits []string) (err error) {
	defer state.Catch(&err)
	kept := map[string]bool{}
	for _, name := range splits {
		kept[name] = true
	}
	for position, ok := s.Table.Scan(0); ok; position, ok = s.Table.Scan(position) {
		if !kept[string(splitOf(s.Table.Key()))] {
			s.Table.Remove()
		}
	}
	return nil
}
