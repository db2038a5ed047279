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

// disk joins with a right side that is in partitions.
//
// The batches of the stream wait until it has ended, and only their keys go to partitions. The partners that each pair of
// partitions gives are sorted by the position of their left row. Then the batches go on with them, as they would have in memory.
type disk struct {
	*Join
	store *spill.Store
	keys  side // of the rows in left, which have the keys and then the position

	mu      sync.Mutex
	waiting []waiting
	left    *spill.Partitions
	writers []*spill.PartitionWriter
	before  int64 // rows of earlier streams
}

// waiting is a batch of the stream. Its last two columns are its origins.
type waiting struct {
	piece
	from   vector.Origins
	number int64 // of its first row, from 1
}

func newDisk(j *Join) *disk {
	d := &disk{Join: j, store: spill.NewStore(j.account, onDisk)}
	d.left = &spill.Partitions{Store: d.store}
	for i := range j.left.keys {
		d.keys.keys = append(d.keys.keys, i)
	}
	return d
}

func (d *disk) holder() operator.Push {
	var (
		buf        spill.Buffer
		rows, keys vector.Batch
		keyed      []int32
	)
	w := &spill.PartitionWriter{To: d.left, Keys: d.keys.keys}
	d.mu.Lock()
	d.writers = append(d.writers, w)
	d.mu.Unlock()
	return func(in *vector.Batch, out operator.Output) error {
		position, n := out.Position(in.Len), len(in.Cols)
		rows.Reset(n+2, in.Len)
		copy(rows.Cols, in.Cols)
		if err := in.Detach(rows.Own(n), rows.Own(n+1), d.Original); err != nil {
			return err
		}
		if len(rows.Cols[n+1].Data) == 0 {
			rows.Cols[n+1] = nil
		}
		block, err := d.store.Put(&buf, &rows, nil)
		if err != nil {
			return err
		}
		from := vector.Origins{
			Source: in.From.Source, Split: in.From.Split, Seq: in.From.Seq,
			Original: in.From.Stored, Stored: in.From.Stored, Store: in.From.Store,
		}
		d.mu.Lock()
		d.waiting = append(d.waiting, waiting{piece: piece{position, block}, from: from})
		d.mu.Unlock()

		keys.Reset(len(w.Keys)+1, in.Len)
		in.Columns(keys.Cols[:0], d.Join.left.keys)
		keys.Own(len(w.Keys)).Count(position, in.Len)
		if some := d.Join.left.keyed(&keyed, in); len(some) > 0 {
			return w.Add(&keys, some)
		}
		return nil
	}
}

// leftColumn is the column of a partner that has the position of its left row.
func (d *disk) leftColumn() int { return d.bitColumn() + 1 }

func (d *disk) drain(ctx context.Context) (operator.Results, error) {
	r := &resumed{disk: d, batches: d.waiting, probers: sync.Pool{New: func() any { return &resumer{prober: d.newProber()} }}}
	d.waiting = nil
	slices.SortFunc(r.batches, func(a, b waiting) int { return byPosition(a.piece, b.piece) })
	for i := range r.batches {
		r.batches[i].number = d.before + 1
		d.before += int64(r.batches[i].block.Rows)
	}
	for _, w := range d.writers {
		if err := w.Flush(); err != nil {
			return nil, err
		}
	}
	r.found = spill.NewSorter(d.account, onDisk, []vector.SortKey{{Column: d.leftColumn()}, {Column: d.positionColumn()}})
	err := d.account.Parallel(ctx, spill.Fanout, func() func(int) error {
		m := &matcher{disk: d, to: r.found.Writer()}
		return func(i int) error { return m.match(ctx, d.left, &d.partitions, i, 0) }
	})
	var cuts *vector.Batch
	if err == nil {
		cuts, err = r.found.Finish(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	r.cut(cuts)
	return r, nil
}

// matcher finds partners in partitions. One worker uses it.
type matcher struct {
	*disk
	to            *spill.SortWriter
	rows, made    vector.Batch
	index         index
	search        search
	buf           spill.Buffer
	lefts, rights []int32
}

// match pairs partition i of both sides. parent is the number of right rows in the partition that they were divided from.
func (m *matcher) match(ctx context.Context, left, right *spill.Partitions, i, parent int) error {
	defer func() {
		left.Store.Free(left.Of[i])
		left.Of[i] = nil
	}()
	blocks := right.Of[i]
	bytes, rows := spill.Total(blocks)
	if rows == 0 || len(left.Of[i]) == 0 {
		return nil
	}
	// Dividing is of no use once most rows have one key.
	if bytes+indexBytes*int64(rows) > 2*m.account.Work() && right.Depth < spill.MaxDepth && (parent == 0 || rows < parent/2) {
		return m.divide(ctx, left, right, i, rows)
	}
	for len(blocks) > 0 {
		n, size := 0, int64(0)
		for ; n < len(blocks) && size <= 2*m.account.Work(); n++ {
			size += blocks[n].Bytes + indexBytes*int64(blocks[n].Rows)
		}
		if err := right.Store.Join(&m.rows, blocks[:n]); err != nil {
			return err
		}
		blocks = blocks[n:]
		if err := m.index.build(ctx, nil, &m.search, &m.rows, &m.right, true); err != nil {
			return err
		}
		if err := left.Store.Each(&m.buf, left.Of[i], m.probe); err != nil {
			return err
		}
	}
	return nil
}

func (m *matcher) divide(ctx context.Context, left, right *spill.Partitions, i, rows int) error {
	lefts, err := left.Divide(left.Of[i], m.keys.keys)
	if err != nil {
		return err
	}
	rights, err := right.Divide(right.Of[i], m.right.keys)
	for k := 0; k < spill.Fanout && err == nil; k++ {
		err = m.match(ctx, lefts, rights, k, rows)
		rights.Store.Free(rights.Of[k])
	}
	return err
}

func (m *matcher) probe(keys *vector.Batch) error {
	found := m.index.find(&m.search, keys, &m.keys)
	for row := 0; row < keys.Len; {
		m.lefts, m.rights = m.lefts[:0], m.rights[:0]
		for ; row < keys.Len && len(m.rights) < 2048; row++ {
			if number := found.numbers[row]; number >= 0 && m.onlyAsks() && found.starts != nil {
				m.rights = append(m.rights, found.rows[found.starts[number]])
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
		m.made.Reset(m.leftColumn()+1, len(m.lefts))
		for c, v := range m.rows.Cols {
			if v != nil && (c >= len(m.right.use) || m.right.use[c]) {
				m.made.Own(c).Pick(v, m.rights)
			}
		}
		m.made.Own(m.leftColumn()).Pick(keys.Cols[len(m.keys.keys)], m.lefts)
		if err := m.to.Add(&m.made); err != nil {
			return err
		}
	}
	return nil
}

// resumed gives out the waiting batches with their partners.
type resumed struct {
	*disk
	batches []waiting
	found   *spill.Sorter
	cuts    vector.Batch
	starts  []int // the first batch of each task, and then the number of batches
	next    int
	probers sync.Pool
}

type resumer struct {
	*prober
	partners spill.Range
	buf      spill.Buffer
	from     vector.Origins
	found    matches
}

// cut moves the cuts of the partners to the starts of batches.
func (r *resumed) cut(cuts *vector.Batch) {
	const mostBatches = 32
	begins := make([]bool, len(r.batches))
	for i := range cuts.Len {
		position := uint64(cuts.Cols[r.leftColumn()].N[i])
		begins[sort.Search(len(r.batches), func(k int) bool { return r.batches[k].position > position })-1] = true
	}
	r.starts = []int{0}
	var positions []int64
	for i := 1; i < len(r.batches); i++ {
		if begins[i] || i-r.starts[len(r.starts)-1] == mostBatches {
			r.starts, positions = append(r.starts, i), append(positions, int64(r.batches[i].position))
		}
	}
	r.starts = append(r.starts, len(r.batches))
	r.cuts.Reset(r.leftColumn()+1, len(positions))
	r.cuts.Cols[r.leftColumn()], r.cuts.Cols[r.positionColumn()] = &vector.Vector{N: positions}, &vector.Vector{N: make([]int64, len(positions))}
}

// Next implements operator.Results.
func (r *resumed) Next() (operator.Task, error) {
	task := r.next
	if task == len(r.starts)-1 {
		return nil, io.EOF
	}
	r.next++
	return func(out operator.Output) error {
		p := r.probers.Get().(*resumer)
		defer r.probers.Put(p)
		if err := r.found.Load(&p.partners, &r.cuts, task); err != nil {
			return err
		}
		order := p.partners.Order
		for i := r.starts[task]; i < r.starts[task+1]; i++ {
			var err error
			if order, err = r.resume(p, &r.batches[i], order, out); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// resume joins a batch with the first of some sorted partners, and returns the others.
func (r *resumed) resume(p *resumer, w *waiting, order []int32, out operator.Output) ([]int32, error) {
	stored, err := r.store.Get(&p.buf, w.block)
	if err != nil {
		return nil, err
	}
	n, list := len(stored.Cols)-2, p.from.List
	p.from = w.from
	p.from.List = list
	p.from.Attach(stored.Cols[n].N, stored.Cols[n+1])
	in := &vector.Batch{Cols: stored.Cols[:n], Len: stored.Len, From: &p.from}

	m, k := &p.found, 0
	m.numbers, m.starts, m.rows = vector.Sized(m.numbers, in.Len), vector.Sized(m.starts, in.Len+1), order
	for row := range in.Len {
		m.numbers[row], m.starts[row] = -1, int32(k)
		for ; k < len(order) && uint64(p.partners.Rows.Cols[r.leftColumn()].N[order[k]]) == w.position+uint64(row); k++ {
			m.numbers[row] = int32(row)
		}
	}
	m.starts[in.Len] = int32(k)
	return order[k:], p.join(&operator.Progress{Batch: in, Number: w.number}, &p.partners.Rows, *m, out)
}

// Close implements operator.Results.
func (r *resumed) Close() error { return errors.Join(r.found.Close(), r.store.Close()) }
