package join

import (
	"context"
	"errors"
	"slices"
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
