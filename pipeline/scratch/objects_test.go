package scratch

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/runink/runink/internal/errs"
)

// memoryStore is an ObjectStore that can refuse every n-th upload.
type memoryStore struct {
	mu         sync.Mutex
	objects    map[int64][]byte
	puts, gets int
	failEvery  int
}

func (m *memoryStore) Put(_ context.Context, object int64, content []byte) error {
	runtime.Gosched() // lets other files be used during the upload
	m.mu.Lock()
	defer m.mu.Unlock()
	m.puts++
	if m.failEvery > 0 && m.puts%m.failEvery == 0 {
		return errs.E(errs.Exhausted, "", "the store is full")
	}
	m.objects[object] = bytes.Clone(content)
	return nil
}

func (m *memoryStore) Get(_ context.Context, object, offset int64, into []byte) error {
	runtime.Gosched()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.gets++
	_, err := bytes.NewReader(m.objects[object]).ReadAt(into, offset)
	return err
}

func (m *memoryStore) Delete(_ context.Context, object int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.objects, object)
	return nil
}

func newObjectSpace(t *testing.T, pages int64) (*ObjectSpace, *memoryStore) {
	t.Helper()
	store := &memoryStore{objects: map[int64][]byte{}}
	space, err := InObjects(t.Context(), store, pages*pageSize)
	if err != nil {
		t.Fatal(err)
	}
	return space, store
}

// useRandomly compares a file with a slice of bytes, under random writes and concurrent reads.
func useRandomly(t *testing.T, f File, seed byte) {
	source := rand.NewChaCha8([32]byte{seed})
	r := rand.New(source)
	var want []byte
	for range 40 {
		data, at := make([]byte, r.IntN(3*pageSize)), len(want)
		if r.IntN(3) == 0 {
			at = r.IntN(len(want) + 1)
		}
		if _, err := source.Read(data); err != nil {
			t.Error(err)
		}
		n, err := f.WriteAt(data, int64(at))
		if err != nil && !errors.Is(err, errs.Exhausted) {
			t.Error(err)
		}
		want = append(want, make([]byte, max(at+n-len(want), 0))...)
		copy(want[at:], data[:n])
		var readers sync.WaitGroup
		for range 2 {
			got, from := make([]byte, 1+r.IntN(4*pageSize)), r.IntN(len(want)+1)
			readers.Go(func() {
				n, err := f.ReadAt(got, int64(from))
				isShort := n < len(got) && (from+n < len(want) || !errors.Is(err, io.EOF))
				if !bytes.HasPrefix(want[from:], got[:n]) || isShort && !errors.Is(err, errs.Exhausted) {
					t.Errorf("seed %d: reading %d of %d bytes at %d gives %d other bytes, or %v", seed, len(got), len(want), from, n, err)
				}
			})
		}
		readers.Wait()
	}
}

func TestRandomUseOfObjects(t *testing.T) {
	for _, c := range []struct{ pages, failEvery int }{{16, 0}, {64, 0}, {256, 0}, {64, 7}} {
		synctest.Test(t, func(t *testing.T) {
			space, store := newObjectSpace(t, int64(c.pages))
			store.failEvery = c.failEvery
			go func() {
				if err := space.DeleteFreed(); err != nil {
					t.Error(err)
				}
			}()
			var users sync.WaitGroup
			for seed := range byte(8) {
				users.Go(func() {
					f, err := space.New()
					if err == nil {
						useRandomly(t, f, seed)
						err = f.Close()
					}
					if err != nil {
						t.Error(err)
					}
				})
			}
			users.Wait()
			synctest.Wait()
			if len(store.objects) > 0 || space.cache.Len() > 0 || store.gets == 0 && c.pages < 256 {
				t.Errorf("%+v: %d objects and %d pages are left after %d reads", c, len(store.objects), space.cache.Len(), store.gets)
			}
		})
	}
}

func TestRequestsForObjects(t *testing.T) {
	const cachePages = 1024
	for _, c := range []struct{ pages, maxPuts, maxGets int }{{cachePages, 0, 0}, {2 * cachePages, 32, 256}} {
		space, store := newObjectSpace(t, cachePages)
		f, err := space.New()
		if err == nil {
			_, err = f.WriteAt(make([]byte, c.pages*pageSize), 0)
		}
		if err == nil {
			_, err = io.Copy(io.Discard, io.NewSectionReader(f, 0, 1<<40))
		}
		if err != nil || store.puts > c.maxPuts || store.gets > c.maxGets {
			t.Errorf("%+v: %d uploads, %d downloads, error %v", c, store.puts, store.gets, err)
		}
	}
}

func TestObjectsAreEncryptedAndChecked(t *testing.T) {
	space, store := newObjectSpace(t, 16)
	f, err := space.New()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt(bytes.Repeat([]byte("personal"), 4*pageSize), 0); err != nil {
		t.Fatal(err)
	}
	for _, content := range store.objects {
		if bytes.Contains(content, []byte("personal")) {
			t.Fatal("an object has the file's text")
		}
	}
	store.objects[1], store.objects[2] = store.objects[2], store.objects[1] // Both pages have the same text.
	if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, errs.Corrupt) {
		t.Errorf("reading another page's object: %v", err)
	}
}
