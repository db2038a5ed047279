package keycount

import (
	"errors"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/tools/testenv"
)

func keyOf(h Hash) (k Key) {
	k.Set(h)
	return k
}

func TestDifferentKeysHaveDifferentHashes(t *testing.T) {
	c, seen := NewColumns(2), map[Key][2]string{}
	texts := []string{}
	for n := range longText + 10 {
		zeros := strings.Repeat("\x00", n)
		texts = append(texts, zeros)
		for at := range n {
			texts = append(texts, zeros[:at]+"\x80"+zeros[at+1:])
		}
	}
	for _, a := range texts {
		for _, b := range []string{"", "\x00", "\x80", "\x00\x80"} {
			h := keyOf(Hash{}.Text(&c[0], a).Text(&c[1], b))
			if other, ok := seen[h]; ok {
				t.Fatalf("%q and %q have the same hash", other, [2]string{a, b})
			}
			seen[h] = [2]string{a, b}
			if again := keyOf(Hash{}.Text(&c[1], b).Text(&c[0], strings.Clone(a))); again != h {
				t.Fatalf("%q has two different hashes", seen[h])
			}
		}
	}
	var zero Hash
	if zero.Int(&c[0], 1).Int(&c[1], 2) == zero.Int(&c[0], 2).Int(&c[1], 1) {
		t.Error("column order does not affect the hash")
	}
	noon := time.Date(2024, 5, 1, 12, 0, 0, 0, time.UTC)
	if h := zero.Time(&c[0], noon); h != zero.Time(&c[0], noon.In(time.FixedZone("", 3600))) || h == zero.Time(&c[0], noon.Add(1)) {
		t.Error("a timestamp's hash is not determined by its instant")
	}
}

// Short text must have the same hash as the integer that holds it.
func TestFastPathsReturnTheSameHash(t *testing.T) {
	c := NewColumns(2)
	for n := range ShortText + 1 {
		s := "runink!"[:n]
		if (Hash{}).Int(&c[0], Short(s)) != (Hash{}).Text(&c[0], s) || (Hash{}).Int(&c[1], Short(s)) != (Hash{}).Text(&c[1], s) {
			t.Errorf("%q has two different hashes", s)
		}
	}
	for _, v := range []uint64{0, 1, 1 << 40, 1 << 63, math.MaxUint64} {
		if k := keyOf(Hash{}.Int(&c[0], v)); k.integer() != v {
			t.Errorf("key of %d: integer() = %d; want the original value", v, k.integer())
		}
	}
}

// addIntegers adds each integer in [from, end), multiplied by step, using three workers.
func addIntegers(t *testing.T, counter Counter, c *Column, input int, from, end, step int64) {
	t.Helper()
	keys := make([]Key, end-from)
	for i := range keys {
		keys[i].Set(Hash{}.Int(c, uint64((from+int64(i))*step)))
	}
	var wg sync.WaitGroup
	for worker := range 3 {
		wg.Go(func() {
			for chunk := range slices.Chunk(keys[worker*len(keys)/3:(worker+1)*len(keys)/3], 500) {
				if err := counter.Add(worker, input, chunk); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func wantCount(t testing.TB, c Counter, want int64) {
	t.Helper()
	if n, err := c.Count(); n != want || err != nil {
		t.Errorf("Count() = %d, %v; want %d", n, err, want)
	}
	if err := errors.Join(c.Close(), c.Close()); err != nil {
		t.Error(err)
	}
}

// forEachLimit runs test under several resource limits. With the small limits, keys spill to disk, each bucket is
// counted in several sub-buckets, and the prefilter cannot hold all known keys.
func forEachLimit(t *testing.T, test func(*testing.T, Limits, *Column)) {
	for name, limits := range map[string]Limits{
		"large":        {Workers: 3, KeyBytes: 96 << 20, TableBytes: 48 << 20},
		"small":        {Disk: scratch.Dir(t.TempDir()), Workers: 2, KeyBytes: 256 << 10, TableBytes: 64 << 10},
		"without disk": {Workers: 2, KeyBytes: 256 << 10, TableBytes: 1 << 20},
	} {
		t.Run(name, func(t *testing.T) { test(t, limits, &NewColumns(1)[0]) })
	}
}

func TestRepeated(t *testing.T) {
	forEachLimit(t, func(t *testing.T, limits Limits, c *Column) {
		for _, integers := range []bool{false, true} {
			for _, step := range []int64{1, -7, 1 << 40} {
				r := Repeated(limits, integers)
				addIntegers(t, r, c, 0, -200_000, 200_000, step)
				addIntegers(t, r, c, 0, 1000, 3000, step)
				addIntegers(t, r, c, 0, 199_999, 200_001, step)
				addIntegers(t, r, c, 0, 0, 50_000, 0)
				wantCount(t, r, 52_001)
			}
			wantCount(t, Repeated(limits, integers), 0)
		}
	})
}

func TestMissing(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	forEachLimit(t, func(t *testing.T, limits Limits, c *Column) {
		for i, addedEarly := range []int64{0, 350_000, 400_000, 350_000, 400_000} {
			step := []int64{1, 1, -3, 1 << 40, 1}[i]
			m := Missing(limits, i < 4)
			addIntegers(t, m, c, 1, -10, addedEarly, step)
			addIntegers(t, m, c, 0, 300_000, 400_123, step)
			addIntegers(t, m, c, 1, addedEarly, 400_000, step)
			addIntegers(t, m, c, 0, 399_000, 400_123, step)
			addIntegers(t, m, c, 0, -14, 5, step)
			wantCount(t, m, 250)
		}
		m := Missing(limits, true)
		addIntegers(t, m, c, 0, 0, 1000, 0)
		wantCount(t, m, 1000)
	})
}

func TestDiskFailure(t *testing.T) {
	r := Repeated(Limits{Disk: scratch.Dir(filepath.Join(t.TempDir(), "absent")), Workers: 1, KeyBytes: 1 << 10}, false)
	if err := r.Add(0, 0, make([]Key, 1000)); !errors.Is(err, errs.Exhausted) {
		t.Errorf("Add() = %v, want errs.Exhausted", err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}
