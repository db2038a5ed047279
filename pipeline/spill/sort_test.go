package spill

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/vector"
)

// sortNumbers sorts rows that consist of a number, its string form and its position. It returns the positions in
// sorted order.
func sortNumbers(t *testing.T, budget *Budget, numbers []int64, limit int64) (positions []int64, err error) {
	a := &Account{Budget: budget}
	s := NewSorter(a, "sort", []vector.SortKey{{Column: 0}, {Column: 2}})
	s.Limit = limit
	defer func() {
		if err = errors.Join(err, s.Close()); budget.reserved.Load() != 0 {
			t.Errorf("%d bytes were not released", budget.reserved.Load())
		}
	}()
	writers := []*SortWriter{s.Writer(), s.Writer(), s.Writer()}[:max(budget.Workers, 1)]
	var b vector.Batch
	for from := 0; from < len(numbers); from += 100 {
		b.Reset(3, 100)
		b.Cols[0] = &vector.Vector{N: numbers[from : from+100]}
		b.Own(1).Reset(vector.Text, 100)
		for i, n := range b.Cols[0].N {
			b.Cols[1].SetString(i, fmt.Sprint(n))
		}
		b.Own(2).Count(uint64(from), 100)
		if err := writers[from/100%len(writers)].Add(&b); err != nil {
			return nil, err
		}
	}
	r, err := s.Read(t.Context())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	for err == nil {
		var chunk Chunk
		if chunk, err = r.Next(1000); err != nil {
			break
		}
		err = chunk.Each(&b, 250, func(b *vector.Batch) error {
			for i, n := range b.Cols[0].N {
				if b.Cols[1].String(i) != fmt.Sprint(n) || b.Len != 250 {
					return fmt.Errorf("%d has the string %q, in a batch of %d rows", n, b.Cols[1].String(i), b.Len)
				}
			}
			positions = append(positions, b.Cols[2].N...)
			return nil
		})
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return positions, err
}

func TestSortIsIndependentOfMemoryLimit(t *testing.T) {
	numbers, want := make([]int64, 100_000), make([]int64, 100_000)
	for i, random := 0, rand.New(rand.NewPCG(1, 2)); i < len(numbers); i++ {
		numbers[i], want[i] = random.Int64N(5000)*random.Int64N(3), int64(i)
	}
	slices.SortStableFunc(want, func(a, b int64) int { return int(numbers[a] - numbers[b]) })
	for memory, workers := range map[int64]int{1: 3, 1 << 20: 3, 2 << 20: 1, 1 << 30: 3, 2 << 30: 1} {
		for _, limit := range []int{250, 40_000, len(want)} {
			got, err := sortNumbers(t, &Budget{Disk: scratch.Dir(t.TempDir()), Memory: memory, Workers: workers}, numbers, int64(limit%len(want)))
			if err != nil || !slices.Equal(got, want[:limit]) {
				t.Errorf("memory %d, limit %d: got %d rows and error %v; want the leading rows of a stable sort", memory, limit, len(got), err)
			}
		}
	}
}

type fullDisk struct{ scratch.File }

func (d fullDisk) New() (scratch.File, error)       { return d, nil }
func (fullDisk) WriteAt([]byte, int64) (int, error) { return 0, syscall.ENOSPC }
func (fullDisk) Close() error                       { return nil }

func TestFullDiskFailsTheSort(t *testing.T) {
	if _, err := sortNumbers(t, &Budget{Disk: fullDisk{}, Memory: 1, Workers: 3}, make([]int64, 10_000), 0); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("sort returned %v, want ENOSPC", err)
	}
}
