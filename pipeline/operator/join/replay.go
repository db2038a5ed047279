package join

import (
	"errors"
	"io"
	"math"
	"sort"
	"sync"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// replayResults replays the buffered batches together with their matches.
//
// The sorted matches are loaded in ranges. A range usually has the matches of several whole batches. If a batch has too
// many, it is divided between its rows, and a row that has too many gets several ranges of its own.
type replayResults struct {
	*diskJoin
	batches       []bufferedBatch
	sortedMatches *spill.Sorter
	cuts          vector.Batch
	starts        []int64 // the position of each range's first left row, followed by a position after all rows
	tasks         []replayTask
	probers       sync.Pool
}

// replayTask is the batches and the ranges [first, end) of one task. It has either one batch or one range.
type replayTask struct{ firstBatch, endBatch, firstRange, endRange int }

type replayWorker struct {
	*prober
	rightRows    spill.Range
	buf          spill.Buffer
	origins      vector.Origins
	part         vector.Batch
	batchMatches matches
}

// planTasks divides the batches into tasks. cuts are the sorter's cut points, which it moves to the boundaries of batches
// or rows where that does not make a range much larger.
func (r *replayResults) planTasks(cuts *vector.Batch) {
	const maxBatches, maxCutsPerBatch = 32, 2
	var lefts, rights, rightStarts []int64
	if cuts.Len > 0 {
		lefts, rights = cuts.Cols[r.leftColumn()].N, cuts.Cols[r.positionColumn()].N
	}
	addRange := func(left, right int64) {
		if n := len(r.starts); n == 0 || r.starts[n-1] != left || rightStarts[n-1] != right {
			r.starts, rightStarts = append(r.starts, left), append(rightStarts, right)
			r.tasks[len(r.tasks)-1].endRange++
		}
	}
	divided := false // the previous batch has several ranges
	for i, b := range r.batches {
		end := int64(b.position) + int64(b.block.Rows)
		n := sort.Search(len(lefts), func(k int) bool { return lefts[k] >= end })
		if i == 0 || n > 0 || divided || i-r.tasks[len(r.tasks)-1].firstBatch == maxBatches {
			r.tasks = append(r.tasks, replayTask{firstBatch: i, firstRange: len(r.starts), endRange: len(r.starts)})
			addRange(int64(b.position), 0)
		}
		r.tasks[len(r.tasks)-1].endBatch = i + 1
		divided = n > maxCutsPerBatch
		for k := 0; k < n && divided; k++ {
			isFirst, isLast := k == 0 || lefts[k-1] != lefts[k], k == n-1 || lefts[k+1] != lefts[k]
			if isFirst {
				addRange(lefts[k], 0)
			}
			if !isFirst || !isLast {
				addRange(lefts[k], rights[k])
			}
			if !isFirst && isLast && lefts[k]+1 < end {
				addRange(lefts[k]+1, 0)
			}
		}
		lefts, rights = lefts[n:], rights[n:]
	}
	r.cuts.Reset(r.leftColumn()+1, len(r.starts)-1)
	r.cuts.Cols[r.leftColumn()], r.cuts.Cols[r.positionColumn()] = &vector.Vector{N: r.starts[1:]}, &vector.Vector{N: rightStarts[1:]}
	r.starts = append(r.starts, math.MaxInt64)
}

// Next implements operator.Results.
func (r *replayResults) Next() (operator.Task, error) {
	if len(r.tasks) == 0 {
		return nil, io.EOF
	}
	task := r.tasks[0]
	r.tasks = r.tasks[1:]
	return func(out operator.Output) error {
		p := r.probers.Get().(*replayWorker)
		defer r.probers.Put(p)
		if task.endRange-task.firstRange > 1 {
			return r.replayInParts(p, task, out)
		}
		order, err := r.loadRange(p, task.firstRange)
		for i := task.firstBatch; i < task.endBatch && err == nil; i++ {
			var rows leftRows
			if rows, err = r.loadBatch(p, &r.batches[i]); err == nil {
				order, err = r.replay(p, rows, order, out)
			}
		}
		return err
	}, nil
}

// loadRange loads p.rightRows, and returns their order.
func (r *replayResults) loadRange(p *replayWorker, number int) ([]int32, error) {
	err := r.sortedMatches.Load(&p.rightRows, &r.cuts, number)
	r.account.RecordPeak(p.rightRows.Rows.Size())
	return p.rightRows.Order, err
}

// leftRows is consecutive rows of the stream.
type leftRows struct {
	*operator.Progress
	position int64 // of the first row
}

func (r *replayResults) loadBatch(p *replayWorker, b *bufferedBatch) (leftRows, error) {
	stored, err := r.store.Get(&p.buf, b.block)
	if err != nil {
		return leftRows{}, err
	}
	n, list := len(stored.Cols)-2, p.origins.List
	p.origins = b.origins
	p.origins.List = list
	p.origins.Attach(stored.Cols[n], stored.Cols[n+1])
	in := &vector.Batch{Cols: stored.Cols[:n], Len: stored.Len, From: &p.origins}
	return leftRows{&operator.Progress{Batch: in, Number: b.firstRowNumber}, int64(b.position)}, nil
}

// replay joins rows with their matches, which are at the front of order, and returns the rest of order.
func (r *replayResults) replay(p *replayWorker, rows leftRows, order []int32, out operator.Output) ([]int32, error) {
	m, n, k := &p.batchMatches, rows.Batch.Len, 0
	m.numbers, m.starts, m.rows = vector.Sized(m.numbers, n), vector.Sized(m.starts, n+1), order
	for row := range n {
		m.numbers[row], m.starts[row] = -1, int32(k)
		for ; k < len(order) && p.rightRows.Rows.Cols[r.leftColumn()].N[order[k]] == rows.position+int64(row); k++ {
			m.numbers[row] = int32(row)
		}
	}
	m.starts[n] = int32(k)
	return order[k:], p.join(rows.Progress, &p.rightRows.Rows, *m, out)
}

// replayInParts runs a task whose batch has several ranges.
func (r *replayResults) replayInParts(p *replayWorker, task replayTask, out operator.Output) error {
	all, err := r.loadBatch(p, &r.batches[task.firstBatch])
	for first, end := task.firstRange, 0; first < task.endRange && err == nil; first = end {
		for end = first + 1; r.starts[end] == r.starts[first]; {
			end++
		}
		from := r.starts[first] - all.position
		p.part.Slice(all.Batch, int(from), int(min(r.starts[end]-all.position, int64(all.Batch.Len))))
		rows := leftRows{&operator.Progress{Batch: &p.part, Number: all.Number + from}, r.starts[first]}
		if end-first == 1 {
			err = r.replayRange(p, rows, first, out)
		} else {
			err = r.replayRow(p, rows, first, end, out)
		}
	}
	return err
}

func (r *replayResults) replayRange(p *replayWorker, rows leftRows, number int, out operator.Output) error {
	order, err := r.loadRange(p, number)
	if err == nil {
		_, err = r.replay(p, rows, order, out)
	}
	return err
}

// replayRow joins a single row whose matches are in the ranges [first, end).
//
// Whether the row is rejected or unmatched, and which match is the closest, depends on all ranges. A first pass
// therefore tests the pairs. It then joins the row only with the ranges that decide its fate.
func (r *replayResults) replayRow(p *replayWorker, row leftRows, first, end int, out operator.Output) error {
	var (
		matching []int
		closest  vector.Batch // of each range
	)
	for number := first; number < end; number++ {
		if p.condition == nil {
			matching = append(matching, number)
			continue
		}
		order, err := r.loadRange(p, number)
		if err != nil {
			return err
		}
		p.lefts, p.rights = vector.Grown(p.lefts[:0], len(order)), append(p.rights[:0], order...)
		p.testPairs(row.Batch, &p.rightRows.Rows)
		switch {
		case len(p.rowErrs) > 0 && p.rowErrs[0] != nil:
			return operator.RejectEach(out, row.Batch, p.rowErrs)
		case len(p.rights) == 0:
		case p.asOfValue != nil:
			closest.Append(&p.rightRows.Rows, p.rights)
		default:
			matching = append(matching, number)
		}
	}
	if closest.Len > 0 {
		m := matches{numbers: []int32{0}}
		m.starts, m.rows = []int32{0, int32(closest.Len)}, vector.Rows(closest.Len)
		return p.join(row.Progress, &closest, m, out)
	}
	if len(matching) == 0 {
		_, err := r.replay(p, row, nil, out)
		return err
	}
	for _, number := range matching {
		order, err := r.loadRange(p, number)
		if err != nil {
			return err
		}
		if len(order) == 0 { // The row's first range is empty if the next one starts at its first match.
			continue
		}
		if _, err := r.replay(p, row, order, out); err != nil || p.semi || p.anti {
			return err
		}
	}
	return nil
}

// Close implements operator.Results.
func (r *replayResults) Close() error { return errors.Join(r.sortedMatches.Close(), r.store.Close()) }
