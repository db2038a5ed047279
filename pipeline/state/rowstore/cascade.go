package rowstore

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/sdk/connector/wire"
)

// This file implements connector.Changes.Cascade.

func hasLinks(row []byte) bool { return bytes.HasPrefix(row, []byte(`{"`+wire.LinkPrefix)) }

// eachLink visits the values of those links of a row whose names start with kind.
func eachLink(row []byte, kind string, visit func(value []byte)) {
	rawjson.Members(row, func(name, value []byte) bool {
		if bytes.HasPrefix(name[1:], []byte(kind)) && string(value) != "null" {
			visit(value)
		}
		return bytes.HasPrefix(name[1:], []byte(wire.LinkPrefix))
	})
}

func references(row, id []byte) (found bool) {
	eachLink(row, wire.LinkReference, func(value []byte) { found = found || bytes.Equal(value, id) })
	return found
}

// visible returns what the pipeline sees of a version.
func (v version) visible() version {
	if !hasLinks(v.row) {
		return v
	}
	end := 0 // of the last link
	rawjson.Members(v.row, func(name, value []byte) bool {
		if !bytes.HasPrefix(name[1:], []byte(wire.LinkPrefix)) {
			return false
		}
		if bytes.HasPrefix(name[1:], []byte(wire.LinkHidden)) {
			v.count = 0
		}
		end += len(",:") + len(name) + len(value)
		return true
	})
	v.row = slices.Concat([]byte("{"), bytes.TrimPrefix(v.row[end:], []byte(",")))
	return v
}

// referenceIndex finds the rows that may reference an ID. It maps an ID to the number of its entries, and an ID with
// an entry's number to a row's key. It is not checkpointed, and entries are never removed: the first cascade builds
// it, and it is dropped when most of it may be outdated.
type referenceIndex struct {
	*state.Table
	builtLen int64
}

func (x *referenceIndex) count(id []byte) uint64 {
	if !x.Find(id) {
		return 0
	}
	return binary.BigEndian.Uint64(x.Value(nil))
}

func (x *referenceIndex) selectEntry(id []byte, n uint64) {
	x.Find(binary.AppendUvarint(slices.Clip(id), n))
}

// add records the references that a row has gained.
func (x *referenceIndex) add(key []byte, before, after version) {
	if after.count == 0 {
		return
	}
	eachLink(after.row, wire.LinkReference, func(id []byte) {
		if before.count > 0 && references(before.row, id) {
			return
		}
		n := x.count(id)
		x.Set(0, binary.BigEndian.AppendUint64(nil, n+1), state.Never)
		x.selectEntry(id, n)
		x.Set(0, key, state.Never)
	})
}

// dropOutdatedIndex keeps the size of the index proportional to that of the table.
func (s *Store) dropOutdatedIndex() error {
	if s.index == nil || s.index.Len() <= 2*s.index.builtLen+s.Table.Len() {
		return nil
	}
	return s.dropIndex()
}

func (s *Store) dropIndex() error {
	x := s.index
	s.index = nil
	if x == nil {
		return nil
	}
	return x.Close()
}

// cascade is an unfinished change of the rows that reference an ID.
type cascade struct {
	id, patch []byte // The rows are deleted if patch is empty.
	next      uint64 // an entry of the index
}

func (s *Store) beginCascade(id, patch []byte) {
	s.cascades = append(s.cascades, cascade{id: bytes.Clone(id), patch: bytes.Clone(patch)})
	if s.index == nil {
		s.index = &referenceIndex{Table: s.cfg.NewIndex()}
		s.scan = scan{phase: indexing}
	}
}

// continueCascade processes one row of the newest cascade. Going depth first keeps few cascades open.
func (s *Store) continueCascade() {
	last := len(s.cascades) - 1
	c := s.cascades[last]
	if c.next == s.index.count(c.id) {
		s.cascades = s.cascades[:last]
		return
	}
	s.cascades[last].next++
	s.index.selectEntry(c.id, c.next)
	s.key = s.index.Value(s.key[:0])
	switch r := s.find(s.key); {
	case r.current.count == 0 || !references(r.current.row, c.id):
	case len(c.patch) > 0:
		s.patched = appendPatched(s.patched[:0], r.current.row, c.patch)
		s.set(r, version{s.patched, 1})
	default:
		eachLink(r.current.row, wire.LinkOnDelete, s.beginOnDelete)
		s.set(r, version{})
	}
}

func (s *Store) beginOnDelete(link []byte) {
	rawjson.Members(link, func(id, patch []byte) bool {
		if string(patch) == "null" {
			patch = nil
		}
		s.beginCascade(id, patch)
		return true
	})
}
