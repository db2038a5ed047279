package shuffle

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/pipeline/scratch"
)

// discardCounter is a Space with one file.
type discardCounter struct {
	scratch.File
	discarded map[int]bool
}

func (d discardCounter) New() (scratch.File, error) { return d, nil }

func (d discardCounter) Discard(block int) error {
	d.discarded[block] = true
	return d.File.Discard(block)
}

// Deleting never harms another output of the same file, and in the end frees all of the file but its last block.
func TestDelete(t *testing.T) {
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		f, err := scratch.Dir(dir).New()
		if err != nil {
			t.Fatal(err)
		}
		space := discardCounter{f, map[int]bool{}}
		s, kept := NewStore(space), map[ID][]byte{}
		defer s.Close()
		for task := range rapid.Int32Range(1, 6).Draw(t, "tasks") {
			w, written := s.NewWriter(ID{Task: task}), map[ID][]byte{}
			for channel := range rapid.Int32Range(1, 2).Draw(t, "channels") {
				size := rapid.SampledFrom([]int{1, scratch.BlockSize - headerSize, scratch.BlockSize / 3, scratch.BlockSize * 2}).Draw(t, "size")
				id := ID{Task: task, Channel: channel}
				written[id] = bytes.Repeat([]byte{byte(1 + task*2 + channel)}, size)
				err = errors.Join(err, w.Append(int(channel), 0, written[id]))
			}
			if rapid.Bool().Draw(t, "commits") {
				_, commitErr := w.Commit()
				err = errors.Join(err, commitErr)
				maps.Copy(kept, written)
			}
			w.Close()
			gone := ID{Task: rapid.Int32Range(0, task).Draw(t, "deleted task"), Channel: rapid.Int32Range(0, 1).Draw(t, "deleted channel")}
			delete(kept, gone)
			if err := errors.Join(err, s.Delete([]ID{gone})); err != nil {
				t.Fatal(err)
			}
			if _, err := firstBlock(s, gone); !errors.As(err, new(*LostError)) {
				t.Fatalf("reading a deleted output gives %v", err)
			}
		}
		for id, want := range kept {
			if got, err := firstBlock(s, id); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%v has changed: %v", id, err)
			}
		}
		if err := s.Delete(s.IDs()); err != nil || len(space.discarded) != int(s.files[0].end/scratch.BlockSize) {
			t.Fatalf("%d blocks of a file with %d bytes were discarded: %v", len(space.discarded), s.files[0].end, err)
		}
	})
}

func firstBlock(s *Store, id ID) ([]byte, error) {
	r := NewReader(context.Background(), func(_ context.Context, _ int, ids []ID, partition int) (io.ReadCloser, error) {
		return io.NopCloser(s.Open(ids, partition)), nil
	}, []Ref{{ID: id}}, 0)
	defer r.Close()
	block, err := r.Next()
	return block.Data, err
}
