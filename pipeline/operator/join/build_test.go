package join

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// TestIndexListsRowsInOrder builds indexes from blocks, as Seal does. The sizes are on both sides of the parallel passes.
func TestIndexListsRowsInOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	keyOf := map[string]func(row, rows int) int64{
		"sorted":            func(row, _ int) int64 { return int64(row) },
		"reversed":          func(row, rows int) int64 { return int64(rows - row) },
		"dense, repeating":  func(_, rows int) int64 { return r.Int64N(int64(rows)) - 7 },
		"sparse":            func(row, _ int) int64 { return int64(row) * 1e9 },
		"sparse, repeating": func(_, rows int) int64 { return r.Int64N(int64(rows)/3+1) * 1e9 },
		"three keys":        func(int, int) int64 { return r.Int64N(3) },
	}
	for name, key := range keyOf {
		for _, c := range []struct{ rows, nullEvery int }{{1, 0}, {5000, 7}, {rowsPerJob + 1, 0}, {10 * rowsPerJob, 100_003}} {
			t.Run(fmt.Sprint(name, c), func(t *testing.T) {
				budget := &spill.Budget{Workers: 16}
				store := spill.NewStore(&spill.Account{Budget: budget}, "test")
				var (
					blocks []spill.Block
					b      vector.Batch
				)
				counts := map[int64]int{}
				for from := 0; from < c.rows; from += b.Len {
					b.Reset(2, min(c.rows-from, 3000))
					keys, texts := b.Own(0), b.Own(1)
					keys.Reset(vector.Int, b.Len)
					texts.Reset(vector.Text, b.Len)
					for i := range b.Len {
						keys.N[i] = key(from+i, c.rows)
						texts.SetString(i, label(from+i))
						if c.nullEvery > 0 && (from+i)%c.nullEvery == 5 {
							keys.SetNull(i)
						} else {
							counts[keys.N[i]]++
						}
					}
					block, err := store.Put(&spill.Buffer{}, &b, nil)
					if err != nil {
						t.Fatal(err)
					}
					blocks = append(blocks, block)
				}
				var all vector.Batch
				if err := store.ConcatParallel(t.Context(), &all, blocks); err != nil {
					t.Fatal(err)
				}
				checkIndex(t, budget, &all, counts)
			})
		}
	}
}

func label(row int) string { return "abcdefg"[:row%7] }

func checkIndex(t *testing.T, budget *spill.Budget, all *vector.Batch, counts map[int64]int) {
	t.Helper()
	var x index
	s := &side{keys: []int{0}}
	if err := x.build(t.Context(), budget, &searchBuffers{}, all, s, true); err != nil {
		t.Fatal(err)
	}
	found, keys := x.find(&searchBuffers{}, all, s), all.Cols[0]
	var rows []int32
	for row := range all.Len {
		if got := all.Cols[1].String(row); got != label(row) {
			t.Fatalf("row %d has the text %q", row, got)
		}
		count, isNew := counts[keys.N[row]]
		if keys.IsNull(row) || !isNew {
			continue
		}
		delete(counts, keys.N[row])
		rows = found.appendTo(rows[:0], found.numbers[row])
		isOther := func(r int32) bool { return keys.IsNull(int(r)) || keys.N[r] != keys.N[row] }
		if len(rows) != count || !slices.IsSorted(rows) || slices.ContainsFunc(rows, isOther) {
			t.Fatalf("row %d matches the rows %v, want %d", row, rows[:min(len(rows), 10)], count)
		}
	}
	if len(counts) > 0 {
		t.Errorf("%d keys were lost", len(counts))
	}
}
