package spill

import (
	"context"
	"slices"
	"sort"
	"sync"

	"github.com/runink/runink/pipeline/vector"
)

// Sorter sorts any number of rows. Each worker sorts runs of its own. They are merged in ranges of keys, which are
// independent of each other, so no part of the work is serial.
//
// The keys must tell any two rows apart. A last key with the row's position in its stream does that, and makes the sort stable.
type Sorter struct {
	store *Store
	keys  []vector.SortKey
	// Limit, if it is not 0, says that only so many rows will be read. It is set before the first row comes.
	Limit int64

	mu      sync.Mutex
	writers []*SortWriter
	runs    []*run
}

// run is sorted rows. Its index has the keys of the first row of each block, and then those of its last row.
type run struct {
	blocks []Block
	index  vector.Batch
}

// NewSorter makes an empty sorter. Its errors name op.
func NewSorter(a *Account, op string, keys []vector.SortKey) *Sorter {
	return &Sorter{store: NewStore(a, op), keys: keys}
}

// blockBytes is small against the work on one range, which reads a block too much of each run.
func (s *Sorter) blockBytes() int64 { return min(max(s.store.account.Work()/512, 2<<10), 32<<10) }

// SortWriter takes the rows of one worker.
type SortWriter struct {
	s      *Sorter
	rows   vector.Batch
	spare  vector.Batch
	bound  vector.Batch // with a Limit: a row before which so many come that no later one counts
	order  []int32
	words  []uint64
	sorter vector.Sorter
	buf    Buffer
	open   *run // that AddSorted extends; rows has its last row
}

// Writer returns a writer for one more worker.
func (s *Sorter) Writer() *SortWriter {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writers = append(s.writers, &SortWriter{s: s})
	return s.writers[len(s.writers)-1]
}

// Add takes the rows of a batch.
func (w *SortWriter) Add(b *vector.Batch) error {
	var rows []int32
	if w.bound.Len > 0 {
		rows = w.order[:0]
		first := w.s.keys[0]
		w.words = vector.OrderWords(w.words, w.bound.Cols[first.Column], first.Descending)
		most := w.words[0]
		w.words = vector.OrderWords(w.words, b.Cols[first.Column], first.Descending)
		for i, word := range w.words {
			if word < most || word == most && vector.Compare(w.s.keys, b, i, &w.bound, 0) < 0 {
				rows = append(rows, int32(i))
			}
		}
		if w.order = rows; len(rows) == 0 {
			return nil
		}
	}
	w.rows.Append(b, rows)
	if limit := w.s.Limit; limit > 0 && int64(w.rows.Len)/2 > limit {
		w.spare.Clear()
		w.spare.Append(&w.rows, w.sorted())
		w.rows, w.spare = w.spare, w.rows
	}
	if w.rows.Size()+vector.SortBytes*int64(w.rows.Len) < w.s.store.account.Work() {
		return nil
	}
	return w.flush()
}

// AddSorted takes a batch whose rows are in order. A writer takes either such batches or others.
func (w *SortWriter) AddSorted(b *vector.Batch) error {
	if w.open != nil && vector.Compare(w.s.keys, b, 0, &w.rows, 0) < 0 {
		w.end(w.open, 0)
		w.open = nil
	}
	if w.open == nil {
		w.open = &run{}
	}
	all := vector.Rows(b.Len)
	w.rows.Clear()
	w.rows.Append(b, all[b.Len-1:])
	return w.s.extend(w.open, &w.buf, b, all)
}

// sorted returns the rows at hand in order, without those beyond the limit.
func (w *SortWriter) sorted() []int32 {
	w.order = w.sorter.Sort(w.order, &w.rows, w.s.keys)
	if limit := w.s.Limit; limit > 0 && int64(len(w.order)) >= limit {
		w.bound.Clear()
		w.bound.Append(&w.rows, w.order[limit-1:limit])
		return w.order[:limit]
	}
	return w.order
}

func (w *SortWriter) flush() error {
	if w.rows.Len == 0 {
		return nil
	}
	if w.open != nil {
		w.end(w.open, 0)
		return nil
	}
	r, order := &run{}, w.sorted()
	if err := w.s.extend(r, &w.buf, &w.rows, order); err != nil {
		return err
	}
	w.end(r, order[len(order)-1])
	return nil
}

// end hands a run to the sorter. Its last row is one of those at hand.
func (w *SortWriter) end(r *run, last int32) {
	w.s.index(r, &w.rows, []int32{last})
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
		s.index(r, b, rows[:1])
	}
	return nil
}

func (s *Sorter) index(r *run, b *vector.Batch, row []int32) {
	var keys vector.Batch
	keys.Reset(len(b.Cols), b.Len)
	for _, k := range s.keys {
		keys.Cols[k.Column] = b.Cols[k.Column]
	}
	r.index.Append(&keys, row)
}

// Finish ends the writing, and returns the keys at which the second and later ranges begin.
func (s *Sorter) Finish(ctx context.Context) (*vector.Batch, error) {
	a := s.store.account
	err := a.Parallel(ctx, len(s.writers), func() func(int) error {
		return func(i int) error { return s.writers[i].flush() }
	})
	s.writers = nil
	for most := int(max(a.Work()/s.blockBytes(), 16)); err == nil && len(s.runs) > most; {
		groups := slices.Collect(slices.Chunk(s.runs, most))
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
	return s.cuts(s.runs), nil
}

// merge makes one run of several, so that a range need not read from too many.
func (s *Sorter) merge(runs []*run) (*run, error) {
	if len(runs) == 1 {
		return runs[0], nil
	}
	out, cuts, r := &run{}, s.cuts(runs), &Range{}
	for i := range cuts.Len + 1 {
		if err := s.load(r, runs, cuts, i); err != nil {
			return nil, err
		}
		if err := s.extend(out, &r.buf, &r.Rows, r.Order); err != nil {
			return nil, err
		}
	}
	s.index(out, &r.Rows, r.Order[len(r.Order)-1:])
	for _, r := range runs {
		s.store.Free(r.blocks)
	}
	return out, nil
}

// cuts chooses keys of the indexes between which there are rows of about the same size.
func (s *Sorter) cuts(runs []*run) *vector.Batch {
	var (
		firsts, cuts vector.Batch
		sizes        []int64
		sum          int64
	)
	for _, r := range runs {
		firsts.Append(&r.index, vector.Rows(len(r.blocks)))
		for _, b := range r.blocks {
			sizes = append(sizes, b.Bytes+vector.SortBytes*int64(b.Rows))
		}
	}
	// Few runs allow ranges that fit the cache of a core.
	size := min(s.store.account.Work()/2, max(1<<20, 8*s.blockBytes()*int64(len(runs))))
	order := new(vector.Sorter).Sort(nil, &firsts, s.keys)
	for i, row := range order {
		if sum >= size {
			cuts.Append(&firsts, order[i:i+1])
			sum = 0
		}
		sum += sizes[row]
	}
	return &cuts
}

// Range is the rows between two cuts. Its memory serves one range after the other.
type Range struct {
	Rows  vector.Batch
	Order []int32 // the sorted rows

	sorter vector.Sorter
	buf    Buffer
}

// Load makes r the rows from cut i-1 up to cut i, which is left out. The cuts are those of Finish, or any other ascending
// keys. Several workers may call it at once.
func (s *Sorter) Load(r *Range, cuts *vector.Batch, i int) error { return s.load(r, s.runs, cuts, i) }

func (s *Sorter) load(r *Range, runs []*run, cuts *vector.Batch, i int) error {
	// before returns how many rows of a sorted batch come before a cut.
	before := func(b *vector.Batch, cut int) int {
		if cut < 0 {
			return 0
		}
		return sort.Search(b.Len, func(row int) bool { return cut < cuts.Len && vector.Compare(s.keys, b, row, cuts, cut) >= 0 })
	}
	r.Rows.Clear()
	for _, x := range runs {
		first, end := max(before(&x.index, i-1)-1, 0), min(before(&x.index, i), len(x.blocks))
		for k := first; k < end; k++ {
			b, err := s.store.Get(&r.buf, x.blocks[k])
			if err != nil {
				return err
			}
			if k != first && k != end-1 {
				r.Rows.Append(b, nil)
			} else if from, to := before(b, i-1), before(b, i); from < to {
				r.Rows.Append(b, vector.Rows(to)[from:])
			}
		}
	}
	r.Order = r.sorter.Sort(r.Order, &r.Rows, s.keys)
	return nil
}

// Close gives memory and disk back.
func (s *Sorter) Close() error {
	s.writers, s.runs = nil, nil
	return s.store.Close()
}
