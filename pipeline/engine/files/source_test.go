package files

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// Every record is in the chunk that contains its first byte, and the concatenated chunks equal the file.
func TestChunksDependOnlyOnOffsets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var data []byte
		for _, n := range rapid.SliceOfN(rapid.SampledFrom([]int{0, 1, 17, 4 << 10, ChunkSize - 1, ChunkSize, ChunkSize + 1, 3 * ChunkSize}), 0, 8).Draw(t, "lines") {
			data = append(append(data, bytes.Repeat([]byte{'x'}, n)...), '\n')
		}
		if rapid.Bool().Draw(t, "unterminated") && len(data) > 0 {
			data = data[:len(data)-1]
		}
		f, err := jsonl.Open(&format.Source{}, format.Head{})
		if err != nil {
			t.Fatal(err)
		}
		c := newChunker(&lookahead{rest: bytes.NewReader(data)}, f.Text(), 0, new(sync.Pool))
		var all []byte
		last := int64(-1)
		for {
			b, base, err := c.chunk()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if base != int64(len(all)) || base/ChunkSize <= last {
				t.Fatalf("unexpected chunk at offset %d, after %d bytes and chunk %d", base, len(all), last)
			}
			last = base / ChunkSize
			off := base
			for line := range bytes.Lines(*b) {
				if off/ChunkSize != last {
					t.Fatalf("the record at %d is in chunk %d", off, last)
				}
				off += int64(len(line))
			}
			all = append(all, *b...)
			c.put(b)
		}
		if !bytes.Equal(all, data) {
			t.Fatalf("the chunks have %d bytes, but the file has %d", len(all), len(data))
		}
	})
}

func TestChangedSourceIsDetected(t *testing.T) {
	name := filepath.Join(t.TempDir(), "in")
	if err := os.WriteFile(name, []byte("a\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	r, err := (&FileSource{Path: name}).Open(context.Background(), Split{}, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := r.Verify(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte("longer\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := r.Verify(); errs.KindOf(err) != errs.Conflict {
		t.Errorf("Verify after a change: error = %v, want Conflict", err)
	}
}
