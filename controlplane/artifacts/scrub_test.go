package artifacts

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
)

func mustUpload(t *testing.T, s *Store, data string) string {
	digest := digestOf(data)
	if _, err := s.Upload(t.Context(), "test", "h", digest, int64(len(data)), 0, bytesOf(data)); err != nil {
		t.Fatal(err)
	}
	return digest
}

// A read returns the right bytes up to its first error, whatever happened to the file since it was verified.
func TestDamageIsNeverServed(t *testing.T) {
	s, _ := newSingleNodeStore(t, func(*Config) {})
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 0))
		data := bytes.Repeat([]byte{byte(seed), 1, 2}, ChunkSize)[:max(1, r.IntN(3)*ChunkSize+r.IntN(3)-1)]
		digest := mustUpload(t, s, string(data))
		stored := slices.Clone(data)
		switch at := r.IntN(len(data)); r.IntN(5) {
		case 0, 1:
			stored[at] ^= 1 << r.IntN(8)
		case 2:
			stored = stored[:at]
		case 3:
			stored = append(stored, 0)
		}
		if err := os.WriteFile(s.disk.path(digest), stored, 0o600); err != nil {
			t.Fatal(err)
		}
		if r.IntN(3) == 0 { // as after a restart
			s.disk.sums.forget(digest)
		}
		offset := r.IntN(2) * r.IntN(len(data)+1)
		open := func() (io.ReadCloser, int64, error) { return s.Read(t.Context(), digest, int64(offset), false) }
		if offset == 0 && r.IntN(2) == 0 {
			open = func() (io.ReadCloser, int64, error) { return s.File(t.Context(), digest) }
		}
		var got []byte
		content, _, err := open()
		if err == nil {
			got, err = io.ReadAll(content)
			err = cmp.Or(err, content.Close())
		}
		if !bytes.HasPrefix(data[offset:], got) || err == nil && len(got) != len(data)-offset {
			t.Errorf("seed %d: wrong bytes were served: %v", seed, err)
		}
		if err != nil && (bytes.Equal(stored, data) || !isNotFound(err) || !s.disk.isDamaged(digest)) {
			t.Errorf("seed %d: got %v, want an error only for a file that was moved away", seed, err)
		}
	}
}

// A rewrite of a damaged file would store the damage under a valid digest.
func TestLargeFileIsVerifiedOnEachOpen(t *testing.T) {
	s, _ := newSingleNodeStore(t, func(*Config) {})
	data := make([]byte, largeFileSize+1)
	digest := mustUpload(t, s, string(data))
	f, _, err := s.File(t.Context(), digest)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data[largeFileSize/2] ^= 1
	if err := os.WriteFile(s.disk.path(digest), data, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.File(t.Context(), digest); !isNotFound(err) || !s.disk.isDamaged(digest) {
		t.Errorf("got %v, want the damaged file to be moved away", err)
	}
}

// The node restarts when it has found damage in its second blob. The first blob must not be read again.
func TestScrubContinuesAfterARestart(t *testing.T) {
	s, _ := newSingleNodeStore(t, func(*Config) {})
	digests := []string{mustUpload(t, s, "a"), mustUpload(t, s, "b"), mustUpload(t, s, "c")}
	slices.Sort(digests)
	damage := func(digest string) {
		if err := os.WriteFile(s.disk.path(digest), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	s.cfg.Members = func() []string { // called for the pull
		stop()
		return []string{"n1"}
	}
	damage(digests[1])
	p := s.loadProgress()
	if _, err := s.scrubBatch(ctx, &p); !errors.Is(err, context.Canceled) {
		t.Fatalf("the scrub was not interrupted: %v", err)
	}
	damage(digests[0])
	damage(digests[2])
	for range 3 { // the rest, the end of the pass, and a pass that is not due
		p = s.loadProgress()
		if _, err := s.scrubBatch(t.Context(), &p); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := s.disk.listDamaged(); err != nil || !slices.Equal(found, digests[1:]) {
		t.Errorf("found %v, %v; want %v", found, err, digests[1:])
	}
}
