package state

import (
	"bufio"
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

func wantEntries(t *testing.T, tree *Tree, prefix string, model map[string]string) {
	t.Helper()
	var got, want []string
	for e := range tree.Scan([]byte(prefix)) {
		got = append(got, string(e.Key), string(e.Value))
	}
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if strings.HasPrefix(key, prefix) {
			want = append(want, key, model[key])
		}
	}
	if !slices.Equal(got, want) || tree.Len() != int64(len(model)) {
		t.Fatalf("prefix %q has %d of %d entries, want %d of %d, or their contents differ", prefix, len(got)/2, tree.Len(), len(want)/2, len(model))
	}
}

// The tree grows to several branches and a hundred times its memory, and then shrinks.
func TestTreeEqualsAMap(t *testing.T) {
	const memory, keys = 128 << 10, 4000
	random, model := rand.New(rand.NewPCG(1, 2)), map[string]string{}
	tree, restored := NewTree(scratch.Dir(t.TempDir()), memory, true), NewTree(nil, 0, true)
	for round, removals := range []float64{0, 0.3, 0.9, 1, 0.9} {
		for _, n := range random.Perm(keys) {
			key := fmt.Sprint(n)
			if got := tree.Find([]byte(key)); string(got) != model[key] {
				t.Fatalf("key %s has the wrong value", key)
			}
			if delete(model, key); random.Float64() < removals {
				tree.Remove()
				continue
			}
			model[key] = strings.Repeat(fmt.Sprint(round), []int{0, 9, leafSize}[random.IntN(3)])
			tree.Set(n%vector.KeyGroups, []byte(model[key]))
		}
		if used, _ := tree.Usage(); used > 2*memory || round == 0 && len(tree.branches) < 2 {
			t.Fatalf("the tree uses %d bytes and %d branches", used, len(tree.branches))
		}
		var segment bytes.Buffer
		w := bufio.NewWriter(&segment)
		must(WriteSection(w, Head{}, tree, round == 0))
		must(w.Flush())
		must(ReadSegment(&segment, func(*Head) (func(*Record) error, error) {
			return func(r *Record) error { restored.Apply(r); return nil }, nil
		}))
		wantEntries(t, tree, "", model)
		wantEntries(t, tree, "17", model)
		wantEntries(t, restored, "", model)
	}
	must(tree.Close())
}

func TestSortedCellsSortLikeValues(t *testing.T) {
	for kind, values := range map[vector.Kind][]any{
		vector.Int:   {nil, int64(0), int64(-1), int64(-2), int64(255), int64(256), int64(-256), int64(-257), int64(math.MinInt64), int64(math.MaxInt64), uint64(math.MaxUint64)},
		vector.Float: {nil, 0.0, -1.5, 1e-320, 2.5, math.Inf(1), math.Inf(-1), math.NaN()},
		vector.Time:  {nil, time.Unix(-1, 5), time.Unix(0, 0), time.Unix(0, 999_999_999), time.Unix(1, 0)},
		vector.Text:  {nil, "", "\x00", "\x00\x00", "\x00\x01", "a", "a\x00", "ab", "\xff", "\xff\xff"},
	} {
		var v vector.Vector
		v.Reset(kind, len(values))
		for i, value := range values {
			v.SetValue(i, value)
		}
		for _, order := range []Order{0, Descending, Reversed, Descending | Reversed} {
			for i := range values {
				cell, decoded := AppendSorted(nil, &v, i, order), &vector.Vector{Kind: kind}
				if len(ReadSorted(decoded, cell))+len(SkipSorted(cell, 1)) > 0 || !vector.Same(&v, i, decoded, 0) {
					t.Errorf("%#v in order %d is not read back", values[i], order)
				}
				for k := range values {
					want := vector.CompareValues(&v, i, &v, k, order&Descending != 0) * (1 - 2*vector.Bit(order&Reversed != 0))
					if got := bytes.Compare(cell, AppendSorted(nil, &v, k, order)); got != want {
						t.Errorf("%#v and %#v compare as %d in order %d, want %d", values[i], values[k], got, order, want)
					}
				}
			}
		}
	}
}
