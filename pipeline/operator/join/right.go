package join

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

const onDisk = "join on disk"

// kept is the right side.
type kept struct {
	account *spill.Account
	store   *spill.Store
	wanted  wanted

	mu     sync.Mutex
	pieces []piece
	count  atomic.Int64 // rows
	bytes  atomic.Int64
	// tooLarge says that the rows go to partitions.
	tooLarge   atomic.Bool
	partitions spill.Partitions
	scatterers []*scatterer

	// After Seal the rows are in memory with an index, or else on disk.
	rows     vector.Batch
	index    index
	reserved int64
	disk     *disk

	// matched has a bit for each row that has had a partner, if the join keeps the others.
	matched   []atomic.Uint32
	unmatched *spill.Sorter
}

// piece is a batch of an input in a store.
type piece struct {
	position uint64
	block    spill.Block
}

func byPosition(a, b piece) int { return cmp.Compare(a.position, b.position) }

// Open implements operator.Holder.
func (j *Join) Open(a *spill.Account) {
	j.account, j.store = a, spill.NewStore(a, onDisk)
	j.partitions.Store = j.store
}

// In partitions, a row of the right side has two more columns: its position, and its bit in matched.
func (j *Join) positionColumn() int { return len(j.right.use) }
func (j *Join) bitColumn() int      { return len(j.right.use) + 1 }

// scatterer writes rows of the right side to the partitions.
type scatterer struct {
	spill.PartitionWriter
	rows vector.Batch
}

func (j *Join) newScatterer() *scatterer {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.scatterers = append(j.scatterers, &scatterer{PartitionWriter: spill.PartitionWriter{To: &j.partitions, Keys: j.right.keys}})
	return j.scatterers[len(j.scatterers)-1]
}

func (j *Join) scatter(s *scatterer, b *vector.Batch, position uint64) error {
	s.rows.Reset(j.bitColumn()+1, b.Len)
	copy(s.rows.Cols, b.Cols)
	s.rows.Own(j.positionColumn()).Count(position, b.Len)
	if j.keepsRight {
		s.rows.Own(j.bitColumn()).Count(uint64(j.count.Add(int64(b.Len)))-uint64(b.Len), b.Len)
	}
	return s.Add(&s.rows, nil)
}

func (j *Join) collector() operator.Push {
	var (
		buf          spill.Buffer
		keyed, other []int32
		loaded, some vector.Batch
		asked        vector.Batch
		look         search
	)
	s := j.newScatterer()
	return func(in *vector.Batch, out operator.Output) error {
		in = loaded.Load(in, j.right.keys)
		partnered, err := j.withPartner(out.Context(), &look, in)
		if in = asked.Keep(in, partnered, nil); err != nil || in.Len == 0 {
			return err
		}
		if in = in.Load(in, nil); !j.keepsRight {
			rows := j.right.keyed(&keyed, in)
			if j.onlyAsks() && len(j.right.keys) == 1 {
				other = withoutRuns(other, in.Cols[j.right.keys[0]], rows)
				rows = other
			}
			if in = some.Keep(in, rows, nil); in.Len == 0 {
				return nil
			}
		}
		position := out.Position(in.Len)
		if j.tooLarge.Load() {
			return j.scatter(s, in, position)
		}
		block, err := j.store.Put(&buf, in, nil)
		if err != nil {
			return err
		}
		j.mu.Lock()
		j.pieces = append(j.pieces, piece{position, block})
		j.mu.Unlock()
		return j.weigh(j.bytes.Add(block.Bytes + indexBytes*int64(in.Len)))
	}
}

// withoutRuns leaves out the rows whose key is that of the row before.
func withoutRuns(dst []int32, keys *vector.Vector, rows []int32) []int32 {
	dst = vector.Sized(dst, len(rows))[:0]
	for k, row := range rows {
		if k == 0 || !vector.Same(keys, int(row), keys, int(rows[k-1])) {
			dst = append(dst, row)
		}
	}
	return dst
}

// weigh decides whether a right side of so many bytes can stay in memory.
func (j *Join) weigh(bytes int64) error {
	switch a := j.account; {
	case a.Disk == nil && a.Memory > 0 && bytes > a.Memory:
		return errs.E(errs.Exhausted, "load the right side of a join", "its rows need more than %d bytes, the limit is %d", bytes, a.Memory).
			WithHint("raise memory in @requires, or put the smaller stream in with=")
	case bytes > max(a.Keeps(), a.Work()) || bytes/indexBytes > math.MaxInt32:
		j.tooLarge.Store(true)
	}
	return nil
}

// Seal implements operator.Holder.
func (j *Join) Seal(ctx context.Context) error {
	slices.SortFunc(j.pieces, byPosition)
	bytes := j.bytes.Load()
	if !j.tooLarge.Load() && j.account.Reserve(bytes) {
		j.reserved = bytes
	} else if j.tooLarge.Load() || bytes > j.account.Work() {
		return j.sealOnDisk(ctx)
	}
	j.scatterers, j.wanted.asked = nil, index{}
	blocks := make([]spill.Block, len(j.pieces))
	for i, p := range j.pieces {
		blocks[i] = p.block
	}
	j.pieces = nil
	if err := j.store.JoinAtOnce(ctx, &j.rows, blocks); err != nil {
		return err
	}
	if err := j.index.build(ctx, j.account.Budget, &search{}, &j.rows, &j.right, !j.onlyAsks()); err != nil {
		return err
	}
	if j.keepsRight {
		j.matched = make([]atomic.Uint32, j.rows.Len/32+1)
	}
	var used vector.Batch // without the keys, unless the output has them
	used.Reset(len(j.rows.Cols), j.rows.Len)
	for i, v := range j.rows.Cols {
		if j.right.use[i] {
			used.Cols[i] = v
		}
	}
	j.rows = used
	return j.store.Close()
}

func (j *Join) sealOnDisk(ctx context.Context) error {
	err := j.account.Parallel(ctx, len(j.pieces), func() func(int) error {
		var buf spill.Buffer
		s := j.newScatterer()
		return func(i int) error {
			blocks := []spill.Block{j.pieces[i].block}
			j.pieces[i].block = spill.Block{}
			defer j.store.Free(blocks)
			return j.store.Each(&buf, blocks, func(b *vector.Batch) error { return j.scatter(s, b, j.pieces[i].position) })
		}
	})
	for _, s := range j.scatterers {
		if err == nil {
			err = s.Flush()
		}
	}
	j.pieces, j.scatterers, j.disk = nil, nil, newDisk(j)
	j.matched = make([]atomic.Uint32, j.count.Load()/32+1)
	return err
}

func (j *Join) bit(right *vector.Batch, row int32) (*atomic.Uint32, uint32) {
	at := int64(row)
	if j.disk != nil {
		at = right.Cols[j.bitColumn()].N[row]
	}
	return &j.matched[at/32], 1 << (at % 32)
}

// note records that some rows have had a partner.
func (j *Join) note(right *vector.Batch, rows []int32) {
	for _, row := range rows {
		if word, bit := j.bit(right, row); word.Load()&bit == 0 {
			word.Or(bit)
		}
	}
}

// Drain implements operator.Holder.
func (j *Join) Drain(ctx context.Context, last bool) (operator.Results, error) {
	switch {
	case j.disk != nil && len(j.disk.waiting) > 0:
		return j.disk.drain(ctx)
	case last && j.keepsRight && j.unmatched == nil:
		return j.drainUnmatched(ctx)
	}
	return nil, nil
}

// drainUnmatched returns the rows of the right side that have had no partner. Their keys stand in those of the stream.
func (j *Join) drainUnmatched(ctx context.Context) (operator.Results, error) {
	j.unmatched = spill.NewSorter(j.account, onDisk, []vector.SortKey{{Column: len(j.use)}})
	var made vector.Batch
	w := j.unmatched.Writer()
	add := func(right *vector.Batch, rows []int32) error {
		rows = slices.DeleteFunc(slices.Clone(rows), func(row int32) bool {
			word, bit := j.bit(right, row)
			return word.Load()&bit != 0
		})
		if len(rows) == 0 {
			return nil
		}
		made.Reset(len(j.use)+1, len(rows))
		made.Own(len(j.use)).Pick(right.Cols[j.positionColumn()], rows)
		for i, used := range j.use {
			switch k, key := i-len(j.left.use), slices.Index(j.left.keys, i); {
			case !used:
			case k >= 0:
				made.Own(i).Pick(right.Cols[j.fromRight[k]], rows)
			case key >= 0:
				made.Own(i).Pick(right.Cols[j.right.keys[key]], rows)
			default:
				made.Own(i).Repeat(null(&j.pair[i]), len(rows))
			}
		}
		return w.Add(&made)
	}
	var err error
	if j.disk == nil {
		var numbered vector.Batch
		operator.Number(&numbered, &j.rows, 0)
		for rows := range slices.Chunk(vector.Rows(numbered.Len), 2048) {
			err = cmp.Or(err, add(&numbered, rows))
		}
	}
	for i := 0; i < spill.Fanout && err == nil; i++ {
		err = j.store.Each(&spill.Buffer{}, j.partitions.Of[i], func(b *vector.Batch) error { return add(b, vector.Rows(b.Len)) })
	}
	if err != nil {
		return nil, err
	}
	return operator.Sorted(ctx, j.unmatched, len(j.use), nil)
}

// Close implements operator.Holder.
func (j *Join) Close() error {
	err := j.store.Close()
	if j.disk != nil {
		err = errors.Join(err, j.disk.store.Close())
	}
	if j.unmatched != nil {
		err = errors.Join(err, j.unmatched.Close())
	}
	j.account.Release(j.reserved)
	j.rows, j.index, j.reserved, j.partitions.Of = vector.Batch{}, index{}, 0, [spill.Fanout][]spill.Block{}
	return err
}
