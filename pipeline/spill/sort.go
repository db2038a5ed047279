package spill

import (
	"context"
	"slices"
	"sort"
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

// Sorter is a parallel external sort. Each worker produces its own sorted runs. The key space is then divided at cut
// points into ranges that are merged independently, so no phase of the sort is serial.
//
// The keys must distinguish any two rows. Using the row's stream position as the last key ensures that, and makes
// the sort stable.
type Sorter struct {
	store *Store
	keys  []vector.SortKey
	// Limit is the maximum number of rows that will be read, or 0 for no limit. It must be set before the first row
	// is added.
	Limit int64

	mu      sync.Mutex
	writers []*SortWriter
	runs    []*run
	only    *SortWriter // holds all rows, in place of runs; see finishForReader
}

// run is a sorted sequence of rows. Its index holds the keys of each block's first row, followed by the keys of the
// run's last row.
type run struct {
	blocks []Block
	index  vector.Batch
}

// NewSorter returns an empty sorter. op is the operation name used in its errors.
func NewSorter(a *Account, op string, keys []vector.SortKey) *Sorter {
	return &Sorter{store: NewStore(a, op), keys: keys}
}

// blockBytes returns the target block size. It is small relative to a range, because loading a range reads about one
// extra block from each run.
func (s *Sorter) blockBytes() int64 {
	return min(max(s.store.account.WorkerBytes()/512, 2<<10), 32<<10)
}

// SortWriter adds one worker's rows to a Sorter.
type SortWriter struct {
	s          *Sorter
	rows       vector.Batch
	spare      vector.Batch
	loaded     vector.Batch
	candidates vector.Batch
	threshold  vector.Batch // with a Limit: the Limit-th best row so far; rows that sort after it are discarded
	order      []int32
	words      []uint64
	sorter     vector.Sorter
	buf        Buffer
	openRun    *run // the run that AddSorted is extending; rows holds its last row
}

// Writer returns a new writer. Each worker needs its own.
func (s *Sorter) Writer() *SortWriter {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writers = append(s.writers, &SortWriter{s: s})
	return s.writers[len(s.writers)-1]
}

// Add adds the rows of a batch. With a Limit, its columns may be deferred, and are loaded only for the rows that can
// still be among the first.
func (w *SortWriter) Add(b *vector.Batch) error {
	if w.threshold.Len > 0 {
		for _, k := range w.s.keys {
			b = w.loaded.Load(b, []int{k.Column})
		}
		rows := w.order[:0]
		first := w.s.keys[0]
		w.words = vector.OrderWords(w.words, w.threshold.Cols[first.Column], first.Descending)
		maxWord := w.words[0]
		w.words = vector.OrderWords(w.words, b.Cols[first.Column], first.Descending)
		for i, word := range w.words {
			if word < maxWord || word == maxWord && vector.Compare(w.s.keys, b, i, &w.threshold, 0) < 0 {
				rows = append(rows, int32(i))
			}
		}
		w.order = rows
		if len(rows) == 0 {
			return nil
		}
		b = w.candidates.Keep(b, rows, nil)
		b.Load(b, nil)
	} else if w.s.Limit > 0 {
		b = w.loaded.Load(b, nil)
	}
	w.rows.Append(b, nil)
	if limit := w.s.Limit; limit > 0 && int64(w.rows.Len)/2 > limit {
		w.spare.Clear()
		w.spare.Append(&w.rows, w.sorted())
		w.rows, w.spare = w.spare, w.rows
	}
	if w.rows.Size()+vector.SortBytes*int64(w.rows.Len) < w.s.store.account.WorkerBytes() {
		return nil
	}
	return w.flush()
}

// AddSorted adds a batch that is already sorted. Do not mix AddSorted and Add on the same writer.
func (w *SortWriter) AddSorted(b *vector.Batch) error {
	if w.openRun != nil && vector.Compare(w.s.keys, b, 0, &w.rows, 0) < 0 {
		w.finishRun(w.openRun, 0)
		w.openRun = nil
	}
	if w.openRun == nil {
		w.openRun = &run{}
	}
	all := vector.Rows(b.Len)
	w.rows.Clear()
	w.rows.Append(b, all[b.Len-1:])
	return w.s.extend(w.openRun, &w.buf, b, all)
}

// sorted returns the indexes of the buffered rows in sorted order, truncated to the limit.
func (w *SortWriter) sorted() []int32 {
	w.order = w.sorter.Sort(w.order, &w.rows, w.s.keys)
	if limit := w.s.Limit; limit > 0 && int64(len(w.order)) >= limit {
		w.threshold.Clear()
		w.threshold.Append(&w.rows, w.order[limit-1:limit])
		return w.order[:limit]
	}
	return w.order
}

func (w *SortWriter) flush() error {
	if w.rows.Len == 0 {
		return nil
	}
	if w.openRun != nil {
		w.finishRun(w.openRun, 0)
		return nil
	}
	r, order := &run{}, w.sorted()
	if err := w.s.extend(r, &w.buf, &w.rows, order); err != nil {
		return err
	}
	w.finishRun(r, order[len(order)-1])
	return nil
}

// finishRun passes a completed run to the sorter. last is the index of the run's last row in w.rows.
func (w *SortWriter) finishRun(r *run, last int32) {
	w.s.addIndexRow(r, &w.rows, []int32{last})
	w.rows.Clear()
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	w.s.runs = append(w.s.runs, r)
}

// extend appends sorted rows to a run.
func (s *Sorter) extend(r *run, buf *Buffer, b *vector.Batch, order []int32) error {
	for rows := range slices.Chunk(order, int(s.blockBytes()*int64(b.Len)/max(b.Size(), 1))+1) {
		block, err := s.store.Put(buf, b, rows)
		if err != nil {
			return err
		}
		r.blocks = append(r.blocks, block)
		s.addIndexRow(r, b, rows[:1])
	}
	return nil
}

func (s *Sorter) addIndexRow(r *run, b *vector.Batch, row []int32) {
	var keys vector.Batch
	keys.Reset(len(b.Cols), b.Len)
	for _, k := range s.keys {
		keys.Cols[k.Column] = b.Cols[k.Column]
	}
	r.index.Append(&keys, row)
}

// Finish flushes all writers and returns the cut points: the keys at which each range after the first begins.
func (s *Sorter) Finish(ctx context.Context) (*vector.Batch, error) {
	a := s.store.account
	err := a.Parallel(ctx, len(s.writers), func() func(int) error {
		return func(i int) error { return s.writers[i].flush() }
	})
	s.writers = nil
	for maxRuns := int(max(a.WorkerBytes()/s.blockBytes(), 16)); err == nil && len(s.runs) > maxRuns; {
		// The groups must be few enough to merge, and should be numerous enough to keep all workers busy.
		size := max((len(s.runs)+maxRuns-1)/maxRuns, len(s.runs)/(2*max(a.Workers, 1)))
		groups := slices.Collect(slices.Chunk(s.runs, min(size, maxRuns)))
		s.runs = make([]*run, len(groups))
		err = a.Parallel(ctx, len(groups), func() func(int) error {
			return func(i int) (err error) {
				s.runs[i], err = s.merge(groups[i])
				return err
			}
		})
	}
	if err != nil {
		return nil, err
	}
	return s.chooseCuts(s.runs), nil
}

// finishForReader is like Finish. If one writer still holds all rows, they become the only range, which saves copying
// them to a run and back.
func (s *Sorter) finishForReader(ctx context.Context) (*vector.Batch, error) {
	s.writers = slices.DeleteFunc(s.writers, func(w *SortWriter) bool { return w.rows.Len == 0 })
	if len(s.runs) > 0 || len(s.writers) != 1 || s.writers[0].openRun != nil {
		return s.Finish(ctx)
	}
	s.only, s.writers = s.writers[0], nil
	s.only.order = s.only.sorted()
	s.store.account.RecordPeak(s.only.rows.Size())
	return &vector.Batch{}, nil
}

// merge merges several runs into one, which limits the number of runs that each range has to read.
func (s *Sorter) merge(runs []*run) (*run, error) {
	if len(runs) == 1 {
		return runs[0], nil
	}
	out, cuts, r := &run{}, s.chooseCuts(runs), &Range{}
	for i := range cuts.Len + 1 {
		if err := s.load(r, runs, cuts, i); err != nil {
			return nil, err
		}
		if err := s.extend(out, &r.buf, &r.Rows, r.Order); err != nil {
			return nil, err
		}
	}
	s.addIndexRow(out, &r.Rows, r.Order[len(r.Order)-1:])
	for _, r := range runs {
		s.store.Free(r.blocks)
	}
	return out, nil
}

// chooseCuts picks cut points from the run indexes so that all ranges are about the same size in bytes.
func (s *Sorter) chooseCuts(runs []*run) *vector.Batch {
	var (
		firstRows, cuts vector.Batch
		sizes           []int64
		sum             int64
	)
	for _, r := range runs {
		firstRows.Append(&r.index, vector.Rows(len(r.blocks)))
		for _, b := range r.blocks {
			sizes = append(sizes, b.Bytes+vector.SortBytes*int64(b.Rows))
		}
	}
	// With few runs, the ranges can be small enough to fit in one core's cache.
	size := min(s.store.account.WorkerBytes()/2, max(1<<20, 8*s.blockBytes()*int64(len(runs))))
	order := new(vector.Sorter).Sort(nil, &firstRows, s.keys)
	for i, row := range order {
		if sum >= size {
			cuts.Append(&firstRows, order[i:i+1])
			sum = 0
		}
		sum += sizes[row]
	}
	return &cuts
}

// Range holds the rows between two cut points. It can be reused for successive ranges.
type Range struct {
	Rows  vector.Batch
	Order []int32 // row indexes in sorted order

	sorter vector.Sorter
	buf    Buffer
}

// Load fills r with the rows from cut point i-1 (inclusive) to cut point i (exclusive). cuts is the result of
// Finish, or any other batch of ascending keys. Workers may call Load concurrently.
func (s *Sorter) Load(r *Range, cuts *vector.Batch, i int) error {
	if s.only != nil {
		r.Rows, r.Order = s.only.rows, s.only.order
		return nil
	}
	return s.load(r, s.runs, cuts, i)
}

func (s *Sorter) load(r *Range, runs []*run, cuts *vector.Batch, i int) error {
	// rowsBefore returns the number of rows in a sorted batch that precede a cut point.
	rowsBefore := func(b *vector.Batch, cut int) int {
		if cut < 0 {
			return 0
		}
		return sort.Search(b.Len, func(row int) bool { return cut < cuts.Len && vector.Compare(s.keys, b, row, cuts, cut) >= 0 })
	}
	r.Rows.Clear()
	for _, x := range runs {
		first, end := max(rowsBefore(&x.index, i-1)-1, 0), min(rowsBefore(&x.index, i), len(x.blocks))
		for k := first; k < end; k++ {
			b, err := s.store.Get(&r.buf, x.blocks[k])
			if err != nil {
				return err
			}
			if k != first && k != end-1 {
				r.Rows.Append(b, nil)
			} else if from, to := rowsBefore(b, i-1), rowsBefore(b, i); from < to {
				r.Rows.Append(b, vector.Rows(to)[from:])
			}
		}
	}
	r.Order = r.sorter.Sort(r.Order, &r.Rows, s.keys)
	return nil
}

// Close releases the sorter's memory and disk space.
func (s *Sorter) Close() error {
	s.writers, s.runs, s.only = nil, nil, nil
	return s.store.Close()
}
