package scratch

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

func newSharedSpace(t *testing.T, minFree int64) (*sharedSpace, *os.File) {
	t.Helper()
	f, err := CreateUnlinked(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return InFile(f, minFree).(*sharedSpace), f
}

func sizeOf(t *testing.T, f *os.File) int64 {
	t.Helper()
	fi, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	return fi.Size()
}

// write creates a file and fills it with n random bytes, in writes of random length.
func write(space Space, r *rand.Rand, n int) (File, []byte, error) {
	f, err := space.New()
	if err != nil {
		return nil, nil, err
	}
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(r.Uint32())
	}
	w := io.NewOffsetWriter(f, 0)
	for at := 0; at < n; {
		k := min(1+r.IntN(3*BlockSize/2), n-at)
		if _, err := w.Write(data[at : at+k]); err != nil {
			return nil, nil, err
		}
		at += k
	}
	return f, data, nil
}

// Files that are used concurrently return what was written to them, even when they reuse the blocks of other files.
func TestConcurrentFiles(t *testing.T) {
	inFile, _ := newSharedSpace(t, 0)
	for name, space := range map[string]Space{"in a directory": Dir(t.TempDir()), "in one file": inFile} {
		t.Run(name, func(t *testing.T) {
			var wg sync.WaitGroup
			for worker := range uint64(4) {
				wg.Go(func() {
					r := rand.New(rand.NewPCG(worker, 1))
					for range 12 {
						f, want, err := write(space, r, r.IntN(6*BlockSize))
						if err != nil {
							t.Error(err)
							return
						}
						got, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<40))
						if err != nil || !bytes.Equal(got, want) {
							t.Errorf("read %d bytes, error %v; they do not match the %d bytes written", len(got), err, len(want))
						}
						if n := r.IntN(len(want) + 1); n > 0 {
							part := make([]byte, n)
							if _, err := f.ReadAt(part, int64(len(want)-n)); err != nil || !bytes.Equal(part, want[len(want)-n:]) {
								t.Errorf("the last %d bytes differ from the bytes written; error: %v", n, err)
							}
						}
						if err := f.Close(); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
		})
	}
}

func TestSpaceIsReused(t *testing.T) {
	space, file := newSharedSpace(t, 0)
	r := rand.New(rand.NewPCG(1, 1))
	openFile, want, err := write(space, r, 2*BlockSize)
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		f, _, err := write(space, r, 7*BlockSize)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if n := sizeOf(t, file); n != 9*BlockSize {
		t.Errorf("the backing file has %d bytes, want %d", n, 9*BlockSize)
	}
	got := make([]byte, len(want))
	if _, err := openFile.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the open file was overwritten by other files or cannot be read: %v", err)
	}
	if err := openFile.Close(); err != nil {
		t.Fatal(err)
	}
	if n := sizeOf(t, file); n != 0 {
		t.Errorf("the backing file has %d bytes after all files were closed, want 0", n)
	}
}

// A write that runs out of space returns errs.Exhausted with a hint.
func TestOutOfSpace(t *testing.T) {
	wantExhausted := func(t *testing.T, space Space, hint string) {
		t.Helper()
		_, _, err := write(space, rand.New(rand.NewPCG(1, 1)), 3*BlockSize)
		if !errors.Is(err, errs.Exhausted) || errs.HintOf(err) != hint {
			t.Errorf("write() = %v with hint %q, want errs.Exhausted with hint %q", err, errs.HintOf(err), hint)
		}
	}
	const disk = "free space on the node's disk, or raise memory in @requires so that the slice spills less"
	t.Run("minimum free space", func(t *testing.T) {
		space, file := newSharedSpace(t, 1<<60)
		wantExhausted(t, space, disk)
		if n := sizeOf(t, file); n != 0 {
			t.Errorf("the backing file has %d bytes, want 0", n)
		}
	})
	t.Run("file size limit", func(t *testing.T) {
		var old unix.Rlimit
		if err := unix.Getrlimit(unix.RLIMIT_FSIZE, &old); err != nil {
			t.Fatal(err)
		}
		if err := unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 2*BlockSize + 1, Max: old.Max}); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := unix.Setrlimit(unix.RLIMIT_FSIZE, &old); err != nil {
				t.Fatal(err)
			}
		}()
		space, _ := newSharedSpace(t, 0)
		wantExhausted(t, space, "raise disk in @requires, which limits the size of each of the slice's files")
		wantExhausted(t, Dir(t.TempDir()), "free space in the temporary directory, or set TMPDIR to another directory")
	})
	t.Run("missing directory", func(t *testing.T) {
		wantExhausted(t, Dir(filepath.Join(t.TempDir(), "none")), "set TMPDIR to a writable directory")
	})
}

func TestDiscard(t *testing.T) {
	inFile, backing := newSharedSpace(t, 0)
	inObjects, _ := newObjectSpace(t, 16)
	for name, space := range map[string]Space{"file": inFile, "directory": Dir(t.TempDir()), "objects": inObjects} {
		t.Run(name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, 1))
			f, want, err := write(space, r, 6*BlockSize)
			if err := errors.Join(err, f.Discard(1), f.Discard(4)); err != nil {
				t.Fatal(err)
			}
			other, _, err := write(space, r, 2*BlockSize)
			if err != nil {
				t.Fatal(err)
			}
			for block := range 6 {
				got := make([]byte, BlockSize)
				_, err := f.ReadAt(got, int64(block)*BlockSize)
				if isKept := block != 1 && block != 4; isKept != (err == nil && bytes.Equal(got, want[block*BlockSize:][:BlockSize])) {
					t.Errorf("block %d is kept: %t, but reading it gives %v", block, isKept, err)
				}
			}
			if size := sizeOf(t, backing); space == inFile && size != 6*BlockSize {
				t.Errorf("the backing file has %d bytes, want the discarded blocks to be reused", size)
			}
			if err := errors.Join(f.Close(), other.Close()); err != nil || sizeOf(t, backing) != 0 {
				t.Errorf("the backing file still has %d bytes: %v", sizeOf(t, backing), err)
			}
		})
	}
}
