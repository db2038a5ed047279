package files

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/spill"
)

// countingSpace counts its open files. If full is set, every write fails.
type countingSpace struct {
	scratch.Space
	open, peak int
	full       bool
}

type countedFile struct {
	scratch.File
	space *countingSpace
}

func (s *countingSpace) New() (scratch.File, error) {
	f, err := s.Space.New()
	s.open++
	s.peak = max(s.peak, s.open)
	return countedFile{f, s}, err
}

func (f countedFile) WriteAt(p []byte, off int64) (int, error) {
	if f.space.full {
		return 0, errs.E(errs.Exhausted, "", "the disk is full")
	}
	return f.File.WriteAt(p, off)
}

func (f countedFile) Close() error {
	f.space.open--
	return f.File.Close()
}

func TestPieceSorter(t *testing.T) {
	for _, tt := range []struct {
		name                   string
		runBytes, fanIn, files int
		budget                 int64
	}{
		{"in memory", 1 << 30, 2, 0, 0},
		{"in borrowed memory", 1000, 2, 0, 4 << 20},
		{"beyond the budget", 1000, 100, 1, 200_000},
		{"one merge", 100_000, 100, 1, 0},
		{"several passes", 1000, 3, 2, 0},
		{"a run for each piece", 1, 64, 2, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			space, r := &countingSpace{Space: scratch.Dir(t.TempDir())}, rand.New(rand.NewPCG(1, 2))
			s := &pieceSorter{space: space, runBytes: tt.runBytes, fanIn: tt.fanIn}
			if tt.budget > 0 {
				s.account = &spill.Account{Budget: &spill.Budget{Disk: space, Memory: tt.budget}}
			}
			want := map[string]string{}
			for i := range 3000 {
				name, records := fmt.Sprint(r.IntN(500)*r.IntN(2)), strings.Repeat(fmt.Sprintln(i), r.IntN(3))
				if i%500 == 1 {
					records = strings.Repeat("x", 2*runBufferSize)
				}
				want[name] += records
				if err := s.add([]byte(name), []byte(records)); err != nil {
					t.Fatal(err)
				}
			}
			var names []string
			got := map[string]string{}
			err := s.drain(func(name, records []byte) error {
				names = append(names, string(name))
				got[string(name)] += string(records)
				return nil
			})
			if err := errors.Join(err, s.close()); err != nil {
				t.Fatal(err)
			}
			if s.account != nil && !s.account.Reserve(s.account.MaxReserved()) {
				t.Error("the sorter has kept borrowed memory")
			}
			if !slices.IsSorted(names) || !maps.Equal(got, want) {
				t.Errorf("sorted = %t, same records = %t", slices.IsSorted(names), maps.Equal(got, want))
			}
			if space.open != 0 || space.peak != tt.files {
				t.Errorf("%d temporary files are open, and the peak was %d; want 0 and %d", space.open, space.peak, tt.files)
			}
		})
	}
}

func TestPieceSorterWithFullDisk(t *testing.T) {
	space := &countingSpace{Space: scratch.Dir(t.TempDir()), full: true}
	s := &pieceSorter{space: space, runBytes: 1, fanIn: 2}
	if err := s.add([]byte("a"), []byte("1\n")); !errors.Is(err, errs.Exhausted) {
		t.Errorf("add = %v, want Exhausted", err)
	}
	if err := s.close(); err != nil || space.open != 0 {
		t.Errorf("close = %v, and %d temporary files are open", err, space.open)
	}
}
