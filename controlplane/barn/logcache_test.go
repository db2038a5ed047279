package barn

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/runink/runink/controlplane/barn/simdisk"
)

// After any sequence of appends and truncations, a cached read returns the same entry as the underlying log.
func TestLogCacheMatchesLog(t *testing.T) {
	d := simdisk.New()
	s, _ := testLog(t, t.TempDir(), d)
	defer func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	}()
	rng := rand.New(rand.NewPCG(1, 0))
	first, next, hits := uint64(1), uint64(1), 0
	for step := range 300 {
		switch {
		case step%50 == 20: // a new leader overwrites the end of the log
			next -= min(1+rng.Uint64N(6), next-first)
			if err := s.DeleteRange(next, 1<<62); err != nil {
				t.Fatal(err)
			}
		case step%50 == 40: // a snapshot supersedes the start of the log
			first += (next - first) / 2
			if err := s.DeleteRange(1, first-1); err != nil {
				t.Fatal(err)
			}
		case step == 151: // a snapshot supersedes the whole log and leaves a gap
			first, next = next+1000, next+1000
			fallthrough
		default:
			var logs []*raft.Log
			for range 1 + rng.IntN(8) {
				size := rng.IntN(100)
				if rng.IntN(20) == 0 {
					size = maxCachedEntrySize + rng.IntN(2)
				}
				logs = append(logs, &raft.Log{Index: next, Term: uint64(step), Type: raft.LogCommand, Data: bytes.Repeat([]byte{byte(next)}, size)})
				next++
			}
			if err := s.StoreLogs(logs); err != nil {
				t.Fatal(err)
			}
		}
		for i := first - 1; i <= next; i++ {
			var got, want, cached raft.Log
			err, werr := s.GetLog(i, &got), s.wal.GetLog(i, &want)
			if (err == nil) != (werr == nil) || got.Index != want.Index || got.Term != want.Term || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) {
				t.Fatalf("step %d: GetLog(%d) in a log from %d to %d = %+v, %v; want %+v, %v", step, i, first, next-1, got, err, want, werr)
			}
			if s.cache.get(i, &cached) {
				hits++
				if len(cached.Data) > maxCachedEntrySize {
					t.Fatalf("an oversized entry of %d bytes was cached", len(cached.Data))
				}
			}
		}
	}
	if hits == 0 {
		t.Error("no entry was ever cached")
	}
}
