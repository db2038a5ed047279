package join

import (
	"context"
	"errors"
	"io"
	"slices"
	"sort"
	"sync"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// diskJoin performs the join when the right side did not fit in memory and was partitioned.
//
// It buffers the stream's batches until the stream ends, and partitions only their keys. It then joins each pair of
// partitions and sorts the matches by the position of their left row. Finally it replays the buffered batches with
// their matches, so the output is the same as that of an in-memory join.
type diskJoin struct {
	*Join
	store *spill.Store
	keys  side // layout of the rows in leftPartitions: the key columns, the position, and the words of the inequalities

	mu             sync.Mutex
	buffered       []bufferedBatch
	leftPartitions *spill.Partitions
	writers        []*spill.PartitionWriter
	earlierRows    int64 // number of rows in earlier streams
}

// bufferedBatch is a stored batch of the stream. Its last two columns hold the rows' origins.
type bufferedBatch struct {
	storedBatch
	origins        vector.Origins
	firstRowNumber int64 // 1-based number of its first row
}

func newDiskJoin(j *Join) *diskJoin {
	d := &diskJoin{Join: j, store: spill.NewStore(j.account, spillOp), keys: *j.keysOnly()}
	d.leftPartitions = &spill.Partitions{Store: d.store}
	return d
}

func (d *diskJoin) spillWorker() operator.Push {
	var (
		buf        spill.Buffer
		rows, keys vector.Batch
		rowBuf     []int32
		words      leftWords
	)
	w := &spill.PartitionWriter{To: d.leftPartitions, Keys: d.keys.keys}
	d.mu.Lock()
	d.writers = append(d.writers, w)
	d.mu.Unlock()
	return func(in *vector.Batch, out operator.Output) error {
		position, n := out.Position(in.Len), len(in.Cols)
		rows.Reset(n+2, in.Len)
		copy(rows.Cols, in.Cols)
		if err := in.Detach(rows.Own(n), rows.Own(n+1), d.NeedsOriginal); err != nil {
			return err
		}
		if len(rows.Cols[n+1].Data) == 0 {
			rows.Cols[n+1] = nil
		}
		block, err := d.store.Put(&buf, &rows, nil)
		if err != nil {
			return err
		}
		origins := vector.Origins{
			Source: in.From.Source, Split: in.From.Split, Seq: in.From.Seq,
			Original: in.From.Stored, Stored: in.From.Stored, Store: in.From.Store,
		}
		d.mu.Lock()
		d.buffered = append(d.buffered, bufferedBatch{storedBatch: storedBatch{position, block}, origins: origins})
		d.mu.Unlock()

		keys.Reset(len(w.Keys)+1+len(d.inequalities), in.Len)
		copy(keys.Cols[len(w.Keys)+1:], words.of(d.Join, in))
		in.Columns(keys.Cols[:0], d.Join.left.keys)
		keys.Own(len(w.Keys)).Count(position, in.Len)
		if matchable := d.Join.left.matchableRows(&rowBuf, in); len(matchable) > 0 {
			return w.Add(&keys, matchable)
		}
		return nil
	}
}

// leftColumn returns the index of the column in which a matched right row stores the position of its left row.
func (d *diskJoin) leftColumn() int { return d.bitColumn() + 1 }

func (d *diskJoin) drain(ctx context.Context) (operator.Results, error) {
	r := &replayResults{diskJoin: d, batches: d.buffered, probers: sync.Pool{New: func() any { return &replayWorker{prober: d.newProber()} }}}
	d.buffered = nil
	slices.SortFunc(r.batches, func(a, b bufferedBatch) int { return byPosition(a.storedBatch, b.storedBatch) })
	for i := range r.batches {
		r.batches[i].firstRowNumber = d.earlierRows + 1
		d.earlierRows += int64(r.batches[i].block.Rows)
	}
	for _, w := range d.writers {
		if err := w.Flush(); err != nil {
			return nil, err
		}
	}
	r.sortedMatches = spill.NewSorter(d.account, spillOp, []vector.SortKey{{Column: d.leftColumn()}, {Column: d.positionColumn()}})
	err := d.account.Parallel(ctx, spill.Fanout, func() func(int) error {
		m := &matcher{diskJoin: d, output: r.sortedMatches.Writer()}
		return func(i int) error { return m.match(ctx, d.leftPartitions, &d.partitions, i, 0) }
	})
	var cuts *vector.Batch
	if err == nil {
		cuts, err = r.sortedMatches.Finish(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.planTasks(cuts)
	return r, nil
}

// matcher joins pairs of partitions. Each worker has its own.
type matcher struct {
	*diskJoin
	output        *spill.SortWriter
	rows, result  vector.Batch
	index         index
	ranges        *rangeIndex
	search        searchBuffers
	buf           spill.Buffer
	lefts, rights []int32
}

// match joins partition i of the left side with partition i of the right side. parentRows is the number of right
// rows in the parent partition, or 0 at the top level.
func (m *matcher) match(ctx context.Context, left, right *spill.Partitions, i, parentRows int) error {
	defer func() {
		left.Store.Free(left.Blocks[i])
		left.Blocks[i] = nil
	}()
	blocks := right.Blocks[i]
	bytes, rows := spill.Total(blocks)
	if rows == 0 || len(left.Blocks[i]) == 0 {
		return nil
	}
	// Split the partition again if it is too large. This does not help if most rows share one key, because those
	// rows always stay together.
	if bytes+indexBytes*int64(rows) > 2*m.account.WorkerBytes() && right.Depth < spill.MaxDepth && (parentRows == 0 || rows < parentRows/2) {
		return m.repartition(ctx, left, right, i, rows)
	}
	for len(blocks) > 0 {
		n, size := 0, int64(0)
		for ; n < len(blocks) && size <= 2*m.account.WorkerBytes(); n++ {
			size += blocks[n].Bytes + indexBytes*int64(blocks[n].Rows)
		}
		if err := right.Store.Concat(&m.rows, blocks[:n]); err != nil {
			return err
		}
		blocks = blocks[n:]
		if err := m.index.build(ctx, nil, &m.search, &m.rows, &m.right, true); err != nil {
			return err
		}
		m.ranges = m.newRangeIndex(&m.rows, m.index.rowLists)
		if err := left.Store.Each(&m.buf, left.Blocks[i], m.probe); err != nil {
			return err
		}
	}
	return nil
}

func (m *matcher) repartition(ctx context.Context, left, right *spill.Partitions, i, rows int) error {
	lefts, err := left.Repartition(left.Blocks[i], m.keys.keys)
	if err != nil {
		return err
	}
	rights, err := right.Repartition(right.Blocks[i], m.right.keys)
	for k := 0; k < spill.Fanout && err == nil; k++ {
		err = m.match(ctx, lefts, rights, k, rows)
		rights.Store.Free(rights.Blocks[k])
	}
	return err
}

func (m *matcher) probe(keys *vector.Batch) error {
	found := m.index.find(&m.search, keys, &m.keys)
	for row := 0; row < keys.Len; {
		m.lefts, m.rights = m.lefts[:0], m.rights[:0]
		for ; row < keys.Len && len(m.rights) < 2048; row++ {
			if number := found.numbers[row]; number >= 0 && m.existenceOnly() && found.starts != nil {
				m.rights = append(m.rights, found.rows[found.starts[number]])
			} else if m.ranges != nil {
				m.rights = m.ranges.appendInRange(m.rights, keys.Cols[len(m.keys.keys)+1:], row, number)
			} else {
				m.rights = found.appendTo(m.rights, number)
			}
			for len(m.lefts) < len(m.rights) {
				m.lefts = append(m.lefts, int32(row))
			}
		}
		if len(m.lefts) == 0 {
			continue
		}
		m.result.Reset(m.leftColumn()+1, len(m.lefts))
		for c, v := range m.rows.Cols {
			if v != nil && (c >= len(m.right.usedColumns) || m.right.usedColumns[c]) {
				m.result.Own(c).Pick(v, m.rights)
			}
		}
		m.result.Own(m.leftColumn()).Pick(keys.Cols[len(m.keys.keys)], m.lefts)
		if err := m.output.Add(&m.result); err != nil {
			return err
		}
	}
	return nil
}

// replayResults replays the buffered batches together with their matches.
type replayResults struct {
	*diskJoin
	batches       []bufferedBatch
	sortedMatches *spill.Sorter
	cuts          vector.Batch
	starts        []int // index of each task's first batch, followed by the number of batches
	nextTask      int
	probers       sync.Pool
}

type replayWorker struct {
	*prober
	rightRows    spill.Range
	buf          spill.Buffer
	origins      vector.Origins
	batchMatches matches
}

// planTasks divides the batches into tasks. It moves the sorter's cut points to batch boundaries, so that each task
// loads exactly the matches for its own batches.
func (r *replayResults) planTasks(cuts *vector.Batch) {
	const maxBatches = 32
	startsTask := make([]bool, len(r.batches))
	for i := range cuts.Len {
		position := uint64(cuts.Cols[r.leftColumn()].N[i])
		startsTask[sort.Search(len(r.batches), func(k int) bool { return r.batches[k].position > position })-1] = true
	}
	r.starts = []int{0}
	var positions []int64
	for i := 1; i < len(r.batches); i++ {
		if startsTask[i] || i-r.starts[len(r.starts)-1] == maxBatches {
			r.starts, positions = append(r.starts, i), append(positions, int64(r.batches[i].position))
		}
	}
	r.starts = append(r.starts, len(r.batches))
	r.cuts.Reset(r.leftColumn()+1, len(positions))
	r.cuts.Cols[r.leftColumn()], r.cuts.Cols[r.positionColumn()] = &vector.Vector{N: positions}, &vector.Vector{N: make([]int64, len(positions))}
}

// Next implements operator.Results.
func (r *replayResults) Next() (operator.Task, error) {
	task := r.nextTask
	if task == len(r.starts)-1 {
		return nil, io.EOF
	}
	r.nextTask++
	return func(out operator.Output) error {
		p := r.probers.Get().(*replayWorker)
		defer r.probers.Put(p)
		if err := r.sortedMatches.Load(&p.rightRows, &r.cuts, task); err != nil {
			return err
		}
		order := p.rightRows.Order
		for i := r.starts[task]; i < r.starts[task+1]; i++ {
			var err error
			if order, err = r.replayBatch(p, &r.batches[i], order, out); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// replayBatch joins one batch with its matches, which are at the front of order, and returns the rest of order.
func (r *replayResults) replayBatch(p *replayWorker, w *bufferedBatch, order []int32, out operator.Output) ([]int32, error) {
	stored, err := r.store.Get(&p.buf, w.block)
	if err != nil {
		return nil, err
	}
	n, list := len(stored.Cols)-2, p.origins.List
	p.origins = w.origins
	p.origins.List = list
	p.origins.Attach(stored.Cols[n].N, stored.Cols[n+1])
	in := &vector.Batch{Cols: stored.Cols[:n], Len: stored.Len, From: &p.origins}

	m, k := &p.batchMatches, 0
	m.numbers, m.starts, m.rows = vector.Sized(m.numbers, in.Len), vector.Sized(m.starts, in.Len+1), order
	for row := range in.Len {
		m.numbers[row], m.starts[row] = -1, int32(k)
		for ; k < len(order) && uint64(p.rightRows.Rows.Cols[r.leftColumn()].N[order[k]]) == w.position+uint64(row); k++ {
			m.numbers[row] = int32(row)
		}
	}
	m.starts[in.Len] = int32(k)
	return order[k:], p.join(&operator.Progress{Batch: in, Number: w.firstRowNumber}, &p.rightRows.Rows, *m, out)
}

// Close implements operator.Results.
func (r *replayResults) Close() error { return errors.Join(r.sortedMatches.Close(), r.store.Close()) }
