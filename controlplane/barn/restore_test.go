package barn

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testenv"
)

// backupAt returns a backup of three chunks, in which the key "a" was written at the given index.
func backupAt(t *testing.T, index uint64) []byte {
	t.Helper()
	kv := newMap()
	kv.Set("a", Value{Data: []byte("saved"), Rev: index, Created: 1})
	kv.Set("large", Value{Data: make([]byte, 2*restoreChunkSize), Rev: 1, Created: 1})
	var buf bytes.Buffer
	if err := writeSnapshot(&buf, &state{kv: kv, index: index}); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

// Indexes keep growing after the restore of a longer history, and of a backup that was taken after such a restore.
func TestRestoreFromALongerLog(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	last := uint64(1 << 40)
	saved := backupAt(t, last)
	for _, replicas := range []int{3, 1} {
		c := newCluster(t, replicas, 2) // A restore is slow under the race detector.
		b := c.leader(nil).barn()
		if err := b.RaiseStateVersion(t.Context(), StateVersion); err != nil {
			t.Fatal(err)
		}
		checkWrite := func() {
			t.Helper()
			w, err := b.Watch(t.Context(), "b", View{b.fsm.published.Load()}.Cursor())
			if err != nil {
				t.Fatal(err)
			}
			index := mustPropose(t, b, cmd("put", "b=1")).Index
			events, _, err := w.Poll()
			if err != nil || index <= last || len(events) != 1 || events[0].Value.Rev != index || b.Stats().Applied < index { // A comparison may follow.
				t.Fatalf("the write after index %d has index %d and the events %v, %v", last, index, events, err)
			}
			last = index
		}
		for range 2 {
			if _, err := b.Restore(t.Context(), bytes.NewReader(saved), cmd("put", "by=operator"), nil); err != nil {
				t.Fatal(err)
			}
			checkWrite()
		}
		for _, n := range c.nodes {
			n.crash(rand.New(rand.NewPCG(1, 1)))
			n.start()
		}
		b = c.leader(nil).barn()
		checkWrite()
		requireConverged(t, c)
		if got := get(t, b, "a", Stale); got != "saved" {
			t.Errorf("a = %s, want saved", got)
		}
		saved = backup(t, b)
	}
}

// Another command between any two steps cancels a restore. The replica restarts after each batch of entries.
func TestCommandDuringRestore(t *testing.T) {
	saved := backupAt(t, 1)
	steps := []Command{
		{Kind: cmdRestoreBegin},
		{Kind: cmdRestoreChunk, Payload: saved[:len(saved)/2]},
		{Kind: cmdRestoreChunk, Payload: saved[len(saved)/2:]},
		{Kind: cmdRestoreCommit},
	}
	for position := range len(steps) + 1 {
		for _, batchSize := range []int{1, 5} {
			t.Run(fmt.Sprintf("position %d, batches of %d", position, batchSize), func(t *testing.T) {
				log := slices.Insert(slices.Clone(steps), position, cmd("put", "a=other"))
				var previous uint64
				for i, c := range log {
					if i != position {
						log[i].Version, log[i].Payload = 1, append(encodeUint(previous), c.Payload...)
						previous = uint64(i + 1)
					}
				}
				dir := t.TempDir()
				f := openTestFSM(t, testRegistry(), dir, 1)
				var results []applyResult
				for batch := range slices.Chunk(log, batchSize) {
					results = append(results, f.apply(batch...)...)
					if err := errors.Join(f.tryFlush(), f.tables.close()); err != nil {
						t.Fatal(err)
					}
					f = openTestFSM(t, testRegistry(), dir, 1)
				}
				defer f.tables.close()
				want := position == 0 || position == len(steps)
				_, restored := f.kv.Get("large")
				if err := results[previous-1].err; restored != want || errors.Is(err, errs.Unavailable) == want {
					t.Errorf("restored = %t with the error %v, want %t", restored, err, want)
				}
				if a, _ := f.kv.Get("a"); (string(a.Data) == "saved") != (position == 0) {
					t.Errorf("a = %s", a.Data)
				}
				if key, ok := firstKey(&Tx{kv: f.kv}, restoreKey, restoreKey); ok {
					t.Errorf("the key %q remains", key)
				}
			})
		}
	}
}
