package shuffle

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/runink/runink/internal/errs"
)

// allPartitions makes Store.Open return all blocks of each output, after one that lists their partitions.
const allPartitions = -1

// partitionSize is the size of a partition's number in that list.
const partitionSize = 4

// partitionList returns the block that lists the partitions of blocks, with its header.
func partitionList(blocks []extent) []byte {
	list := make([]byte, headerSize, headerSize+partitionSize*len(blocks))
	for _, b := range blocks {
		list = binary.LittleEndian.AppendUint32(list, uint32(b.partition))
	}
	binary.LittleEndian.PutUint32(list, uint32(len(list)-headerSize))
	binary.LittleEndian.PutUint32(list[4:], checksum(list[headerSize:]))
	return list
}

// IDs lists the outputs in the store, in no particular order.
func (s *Store) IDs() []ID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.outputs))
}

// Has reports whether an output is in the store.
func (s *Store) Has(id ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.outputs[id]
	return ok
}

// Clone copies outputs with all their partitions from holder 0 of fetch, except those that the store has already.
// After an error, each output is either complete or absent.
func (s *Store) Clone(ctx context.Context, fetch Fetch, ids []ID) error {
	var refs []Ref
	for _, id := range ids {
		if !s.Has(id) {
			refs = append(refs, Ref{ID: id})
		}
	}
	r := NewReader(ctx, fetch, refs, allPartitions)
	defer r.Close()
	for _, ref := range refs {
		if err := s.cloneNext(r, ref.ID); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) cloneNext(r *Reader, id ID) error {
	list, err := r.nextOf(id)
	if err != nil {
		return err
	}
	defer r.Release(list)
	w := s.NewWriter(id)
	defer w.Close()
	for rest := list.Data; len(rest) >= partitionSize; rest = rest[partitionSize:] {
		block, err := r.nextOf(id)
		if err != nil {
			return err
		}
		if err := w.Append(int(id.Channel), int(binary.LittleEndian.Uint32(rest)), block.Data); err != nil {
			return err
		}
		r.Release(block)
	}
	_, err = w.Commit()
	return err
}

// nextOf returns the next block, which must belong to the given output.
func (r *Reader) nextOf(id ID) (Block, error) {
	block, err := r.nextStored()
	if errors.Is(err, io.EOF) || err == nil && block.ID != id {
		err = &LostError{ID: id, Err: errs.E(errs.Corrupt, "", "its blocks do not match the list of their partitions")}
	}
	return block, err
}
