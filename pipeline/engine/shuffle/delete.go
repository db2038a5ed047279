package shuffle

import (
	"errors"
	"iter"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// Many outputs share a file, so its space is freed in pieces: each block of the scratch file once no output has a
// byte in it.

// pieces yields the number of each block of the scratch file that an extent touches, and its bytes in that block.
func (e extent) pieces() iter.Seq2[int, int32] {
	return func(yield func(int, int32) bool) {
		for at, end := e.offset, e.offset+int64(e.size); at < end; {
			number := at / scratch.BlockSize
			next := min((number+1)*scratch.BlockSize, end)
			if !yield(int(number), int32(next-at)) {
				return
			}
			at = next
		}
	}
}

// commit records that outputs use the file up to end.
func (f *file) commit(end int64, channels map[int32][]extent) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.end = end
	f.used = append(f.used, make([]int32, int((end+scratch.BlockSize-1)/scratch.BlockSize)-len(f.used))...)
	for _, blocks := range channels {
		for _, b := range blocks {
			for number, size := range b.pieces() {
				f.used[number] += size
			}
		}
	}
}

// release frees the space of an output's blocks. The end of the file stays, because a Writer continues there.
func (f *file) release(blocks []extent) (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range blocks {
		for number, size := range b.pieces() {
			f.used[number] -= size
			if f.used[number] == 0 && int64(number) < f.end/scratch.BlockSize {
				err = errors.Join(err, f.Discard(number))
			}
		}
	}
	return err
}

// Delete deletes outputs, and ignores those that the store does not have. A Reader that is reading one of them may fail
// with a *LostError.
func (s *Store) Delete(ids []ID) (err error) {
	for _, id := range ids {
		s.mu.Lock()
		out, ok := s.outputs[id]
		delete(s.outputs, id)
		s.mu.Unlock()
		if ok {
			err = errors.Join(err, out.file.release(out.blocks))
		}
	}
	return errs.Wrap("delete shuffle file", err)
}
