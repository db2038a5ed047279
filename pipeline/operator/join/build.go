package join

import (
	"cmp"
	"context"
	"math/bits"
	"slices"
	"sync/atomic"

	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

const (
	// keysPerChunk is the number of keys inserted into the hash table at a time.
	keysPerChunk = 2048
	// rowsPerJob is the share of one job in a simple pass over all rows.
	rowsPerJob = 128 << 10
)

// passes runs passes over the rows of a right side on all workers. After the first error, it does nothing.
type passes struct {
	ctx     context.Context
	workers *spill.Budget
	err     error
}

// each calls a function of newWorker for consecutive ranges of the given size, which together are [0, n).
func (p *passes) each(n, size int, newWorker func() func(from, to int)) {
	if p.err != nil {
		return
	}
	p.err = p.workers.Parallel(p.ctx, (n+size-1)/size, func() func(int) error {
		do := newWorker()
		return func(i int) error {
			do(i*size, min((i+1)*size, n))
			return nil
		}
	})
}

// ranges is like each, for workers without state.
func (p *passes) ranges(n, size int, do func(from, to int)) {
	p.each(n, size, func() func(int, int) { return do })
}

// bounds returns the least and the greatest of values, which must not be empty.
func (p *passes) bounds(values []int64) (low, high int64) {
	found := make([]int64, 2*((len(values)+rowsPerJob-1)/rowsPerJob))
	p.ranges(len(values), rowsPerJob, func(from, to int) {
		low, high := values[from], values[from]
		for _, x := range values[from:to] {
			low, high = min(low, x), max(high, x)
		}
		found[from/rowsPerJob*2], found[from/rowsPerJob*2+1] = low, high
	})
	return slices.Min(found), slices.Max(found)
}

// build indexes the rows of b, and may retain them. If withRows is false, the index can only report whether a key
// exists. If workers is not nil, it works in parallel.
func (x *index) build(ctx context.Context, workers *spill.Budget, s *searchBuffers, b *vector.Batch, side *side, withRows bool) error {
	x.words, x.rowLists = nil, rowLists{}
	x.table.Clear()
	if b.Len == 0 {
		return nil
	}
	keys := &vector.Batch{Cols: b.Columns(nil, side.keys), Len: b.Len}
	var rows []int32 // nil for all
	if side.mayLackKeys(b) {
		rows = side.matchableRows(&s.matchable, b)
		keys = new(vector.Batch).Keep(keys, rows, nil)
	}
	if keys.Len == 0 {
		return nil
	}
	if keys.Len == b.Len {
		rows = nil
	}
	p := &passes{ctx: ctx, workers: cmp.Or(workers, &spill.Budget{})}
	count := 0
	if len(keys.Cols) > 0 {
		count = x.buildDense(p, keys.Cols[0])
	}
	if len(keys.Cols) > 1 {
		if count > 16*len(x.words) { // so many bits are set that the bitmap would filter out few rows
			x.words = nil
		}
		count = 0
	}
	if count > 0 && !withRows {
		return p.err
	}
	numbers := make([]int32, keys.Len)
	if count > 0 {
		p.ranges(keys.Len, rowsPerJob, func(from, to int) { x.findDense(numbers[from:to], keys.Cols[0], from) })
	} else {
		x.insert(p, keys, numbers)
	}
	if withRows {
		x.rowLists = groupRows(p, numbers, rows, count)
	}
	return p.err
}

// insert fills the hash table. It sets each row's number to the index of one row with the same key.
func (x *index) insert(p *passes, keys *vector.Batch, numbers []int32) {
	insert := x.table.Adopt(keys)
	p.each(keys.Len, keysPerChunk, func() func(int, int) {
		var probe vector.Probe
		return func(from, to int) { insert(&probe, from, numbers[from:to]) }
	})
}

// buildDense builds the bitmap for v and returns the number of distinct values. It returns 0 if the values are not
// integers in a narrow range.
func (x *index) buildDense(p *passes, v *vector.Vector) (count int) {
	if v.Kind == vector.Text || v.Kind == vector.Float || len(v.Hi) > 0 {
		return 0
	}
	low, high := p.bounds(v.N)
	size := uint64(high-low)/32 + 1
	if p.err != nil || size > uint64(max(v.Len()*indexBytes/8, min(v.Len()*64, 1<<18))) {
		return 0
	}
	words := make([]denseWord, size+1) // the last word is empty and serves all out-of-range keys
	x.low, x.words = low, words
	const atomicCost = 8 // in plain writes
	if min(p.workers.Workers, v.Len()/rowsPerJob) > atomicCost {
		p.ranges(v.Len(), rowsPerJob, func(from, to int) {
			for _, key := range v.N[from:to] {
				atomic.OrUint32(&words[uint64(key-low)/32].bits, 1<<(uint64(key-low)%32))
			}
		})
	} else {
		for _, key := range v.N {
			words[uint64(key-low)/32].bits |= 1 << (uint64(key-low) % 32)
		}
	}
	for i := range words {
		words[i].keysBefore = int32(count)
		count += bits.OnesCount32(words[i].bits)
	}
	return count
}

// groupRows groups rows by their key numbers. rows is nil for all. The numbers are those from 0 to count-1, or if count
// is 0, those of insert.
func groupRows(p *passes, numbers, rows []int32, count int) (lists rowLists) {
	var isReordered atomic.Bool
	p.ranges(len(numbers), rowsPerJob, func(from, to int) {
		for i := from; i < to; i++ {
			if numbers[i] != int32(i) {
				isReordered.Store(true)
				break
			}
		}
	})
	switch {
	case !isReordered.Load():
		return rowLists{rows: slices.Clone(rows)}
	case count == len(numbers):
		lists.rows = make([]int32, count)
		p.ranges(count, rowsPerJob, func(from, to int) {
			for i := from; i < to; i++ {
				lists.rows[numbers[i]] = rowAt(rows, i)
			}
		})
		return lists
	}
	count = cmp.Or(count, len(numbers))
	lists = rowLists{starts: make([]int32, count+1), rows: make([]int32, len(numbers))}
	lists.starts[count] = int32(len(numbers))
	if len(numbers) <= rowsPerJob {
		lists.fill(numbers, rows, 0, count, 0)
		return lists
	}
	shift := max(bits.Len(uint(count))-partitionBits, 0)
	numbers, rows, starts := partitionByNumber(p, numbers, rows, shift)
	p.ranges(count, 1<<shift, func(low, high int) {
		from, to := starts[low>>shift], starts[low>>shift+1]
		lists.fill(numbers[from:to], rows[from:to], low, high, from)
	})
	return lists
}

func rowAt(rows []int32, i int) int32 {
	if rows == nil {
		return int32(i)
	}
	return rows[i]
}

// fill writes the lists of the numbers from low to high-1, which begin at the given offset.
func (l *rowLists) fill(numbers, rows []int32, low, high int, offset int32) {
	for _, number := range numbers {
		l.starts[number]++
	}
	for i := low; i < high; i++ {
		offset += l.starts[i]
		l.starts[i] = offset
	}
	for i, number := range slices.Backward(numbers) {
		l.starts[number]--
		l.rows[l.starts[number]] = rowAt(rows, i)
	}
}

const partitionBits = 9

// partitionByNumber sorts the rows stably by number>>shift, so that each worker can then fill a range of the lists within
// its cache. starts has the index of each partition's first row.
func partitionByNumber(p *passes, numbers, rows []int32, shift int) (sortedNumbers, sortedRows, starts []int32) {
	const partitions = 1 << partitionBits
	next := make([][partitions]int32, (len(numbers)+rowsPerJob-1)/rowsPerJob) // by job
	p.ranges(len(numbers), rowsPerJob, func(from, to int) {
		counts := &next[from/rowsPerJob]
		for _, number := range numbers[from:to] {
			counts[number>>shift]++
		}
	})
	starts = make([]int32, partitions+1)
	for part := range partitions {
		at := starts[part]
		for job := range next {
			next[job][part], at = at, at+next[job][part]
		}
		starts[part+1] = at
	}
	sortedNumbers, sortedRows = make([]int32, len(numbers)), make([]int32, len(numbers))
	p.ranges(len(numbers), rowsPerJob, func(from, to int) {
		places := &next[from/rowsPerJob]
		for i := from; i < to; i++ {
			at := &places[numbers[i]>>shift]
			sortedNumbers[*at], sortedRows[*at] = numbers[i], rowAt(rows, i)
			*at++
		}
	})
	return sortedNumbers, sortedRows, starts
}
