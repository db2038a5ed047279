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
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

const spillOp = "join on disk"

// buildSide holds the buffered rows of the right side.
type buildSide struct {
	account    *spill.Account
	store      *spill.Store
	streamKeys streamKeys
	keyRanges  []*keyRanges // by key; nil where they are not known

	mu     sync.Mutex
	stored []storedBatch
	count  atomic.Int64 // number of partitioned rows; used to assign bits in matched
	bytes  atomic.Int64
	// tooLarge is set once the rows exceed the memory limit and must be partitioned.
	tooLarge   atomic.Bool
	partitions spill.Partitions
	scatterers []*scatterer

	// After Seal, either rows and index are set (in memory) or disk is set.
	rows     vector.Batch
	index    index
	texts    []distinctTexts // by column of rows
	ranges   *rangeIndex     // nil if every row with an equal key is tested
	reserved int64
	disk     *diskJoin

	// matched has one bit per right row, which is set once the row has a match. Only right and full joins use it.
	matched   []atomic.Uint32
	unmatched *spill.Sorter
	matchSink operator.Sink // see ExportMatches
}

// storedBatch is an input batch in a spill.Store, with its stream position.
type storedBatch struct {
	position uint64
	block    spill.Block
}

func byPosition(a, b storedBatch) int { return cmp.Compare(a.position, b.position) }

// Open implements operator.Holder.
func (j *Join) Open(a *spill.Account) {
	j.account, j.store = a, spill.NewStore(a, spillOp)
	j.partitions.Store = j.store
}

// A partitioned right row has two extra columns: its position, and the index of its bit in matched.
func (j *Join) positionColumn() int { return len(j.right.usedColumns) }
func (j *Join) bitColumn() int      { return len(j.right.usedColumns) + 1 }

// scatterer writes right rows to the partitions.
type scatterer struct {
	spill.PartitionWriter
	rows vector.Batch
}

func (j *Join) newScatterer() *scatterer {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.scatterers = append(j.scatterers, &scatterer{To: &j.partitions, Keys: j.right.keys})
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

func (j *Join) buildWorker() operator.Push {
	var (
		buf               spill.Buffer
		rowBuf, deduped   []int32
		loaded, matchable vector.Batch
		withMatch         vector.Batch
		buffers           searchBuffers
	)
	s := j.newScatterer()
	return func(in *vector.Batch, out operator.Output) error {
		in = loaded.Load(in, j.right.keys)
		matched, err := j.rowsWithMatch(out.Context(), &buffers, in)
		in = withMatch.Keep(in, matched, nil)
		if err != nil || in.Len == 0 {
			return err
		}
		in = in.Load(in, nil)
		if !j.keepsRight {
			rows := j.right.matchableRows(&rowBuf, in)
			if j.existenceOnly() && len(j.right.keys) == 1 {
				deduped = dropAdjacentDuplicates(deduped, in.Cols[j.right.keys[0]], rows)
				rows = deduped
			}
			in = matchable.Keep(in, rows, nil)
			if in.Len == 0 {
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
		j.stored = append(j.stored, storedBatch{position, block})
		j.mu.Unlock()
		return j.checkSize(j.bytes.Add(block.Bytes + (indexBytes+rangeBytes*int64(len(j.inequalities)))*int64(in.Len)))
	}
}

// dropAdjacentDuplicates filters rows. It drops each row whose key equals the key of the previous row.
func dropAdjacentDuplicates(dst []int32, keys *vector.Vector, rows []int32) []int32 {
	dst = vector.Sized(dst, len(rows))[:0]
	for k, row := range rows {
		if k == 0 || !vector.Same(keys, int(row), keys, int(rows[k-1])) {
			dst = append(dst, row)
		}
	}
	return dst
}

// checkSize switches to partitioning if a right side of the given size cannot stay in memory. It fails if the size
// exceeds the memory limit and there is no disk.
func (j *Join) checkSize(bytes int64) error {
	switch a := j.account; {
	case a.Disk == nil && a.Memory > 0 && bytes > a.Memory:
		return errs.E(errs.Exhausted, "load the right side of a join", "its rows need more than %d bytes, but the limit is %d", bytes, a.Memory).
			WithHint("raise memory in @requires, or put the smaller stream in with=")
	case bytes > max(a.MaxReserved(), a.WorkerBytes()) || bytes/indexBytes > math.MaxInt32:
		j.tooLarge.Store(true)
	}
	return nil
}

// Seal implements operator.Holder.
func (j *Join) Seal(ctx context.Context) error {
	slices.SortFunc(j.stored, byPosition)
	bytes := j.bytes.Load()
	if !j.tooLarge.Load() && j.account.Reserve(bytes) {
		j.reserved = bytes
	} else if j.tooLarge.Load() || bytes > j.account.WorkerBytes() {
		return j.sealOnDisk(ctx)
	}
	j.scatterers, j.streamKeys.keyIndex = nil, index{}
	blocks := make([]spill.Block, len(j.stored))
	for i, p := range j.stored {
		blocks[i] = p.block
	}
	j.stored = nil
	if err := j.store.ConcatParallel(ctx, &j.rows, blocks); err != nil {
		return err
	}
	if err := j.index.build(ctx, j.account.Budget, &searchBuffers{}, &j.rows, &j.right, !j.existenceOnly()); err != nil {
		return err
	}
	j.ranges = j.newRangeIndex(&j.rows, j.index.rowLists)
	if j.keepsRight {
		j.matched = make([]atomic.Uint32, j.rows.Len/32+1)
	}
	if err := j.recordKeyRanges(ctx); err != nil {
		return err
	}
	var used vector.Batch // drop the key columns unless the output needs them
	used.Reset(len(j.rows.Cols), j.rows.Len)
	for i, v := range j.rows.Cols {
		if j.right.usedColumns[i] {
			used.Cols[i] = v
		}
	}
	j.rows, j.texts = used, make([]distinctTexts, len(used.Cols))
	return j.store.Close()
}

func (j *Join) sealOnDisk(ctx context.Context) error {
	err := j.account.Parallel(ctx, len(j.stored), func() func(int) error {
		var buf spill.Buffer
		s := j.newScatterer()
		return func(i int) error {
			blocks := []spill.Block{j.stored[i].block}
			j.stored[i].block = spill.Block{}
			defer j.store.Free(blocks)
			return j.store.Each(&buf, blocks, func(b *vector.Batch) error { return j.scatter(s, b, j.stored[i].position) })
		}
	})
	for _, s := range j.scatterers {
		if err == nil {
			err = s.Flush()
		}
	}
	j.stored, j.scatterers, j.disk = nil, nil, newDiskJoin(j)
	j.matched = make([]atomic.Uint32, j.count.Load()/32+1)
	return err
}

func (j *Join) bit(right *vector.Batch, row int32) (*atomic.Uint32, uint32) {
	bitIndex := int64(row)
	if j.disk != nil {
		bitIndex = right.Cols[j.bitColumn()].N[row]
	}
	return &j.matched[bitIndex/32], 1 << (bitIndex % 32)
}

// markMatched records that the given right rows have a match.
func (j *Join) markMatched(right *vector.Batch, rows []int32) {
	for _, row := range rows {
		if word, bit := j.bit(right, row); word.Load()&bit == 0 {
			word.Or(bit)
		}
	}
}

// Drain implements operator.Holder.
func (j *Join) Drain(ctx context.Context, last bool) (operator.Results, error) {
	switch {
	case j.disk != nil && len(j.disk.buffered) > 0:
		return j.disk.drain(ctx)
	case last && j.matchSink != nil:
		return nil, j.exportMatches()
	case last && j.keepsRight && j.unmatched == nil:
		return j.drainUnmatched(ctx)
	}
	return nil, nil
}

// drainUnmatched returns the right rows that never matched, with their keys in the stream's key columns.
func (j *Join) drainUnmatched(ctx context.Context) (operator.Results, error) {
	j.unmatched = spill.NewSorter(j.account, spillOp, []vector.SortKey{{Column: len(j.usedColumns)}})
	var result vector.Batch
	w := j.unmatched.Writer()
	err := j.eachRightRow(false, func(right *vector.Batch, rows []int32) error {
		result.Reset(len(j.usedColumns)+1, len(rows))
		result.Own(len(j.usedColumns)).Pick(right.Cols[j.positionColumn()], rows)
		for i, used := range j.usedColumns {
			switch k, key := i-len(j.left.usedColumns), slices.Index(j.left.keys, i); {
			case !used:
			case k >= 0:
				result.Own(i).Pick(right.Cols[j.fromRight[k]], rows)
			case key >= 0:
				result.Own(i).Pick(right.Cols[j.right.keys[key]], rows)
			default:
				result.Own(i).Repeat(nullVector(&j.pair[i]), len(rows))
			}
		}
		return w.Add(&result)
	})
	if err != nil {
		return nil, err
	}
	return operator.Sorted(ctx, j.unmatched, len(j.usedColumns), nil)
}

// eachRightRow calls f with batches of the right rows that have a match, or of those that have none. The batches have
// the position column.
func (j *Join) eachRightRow(matched bool, f func(right *vector.Batch, rows []int32) error) (err error) {
	visit := func(right *vector.Batch, rows []int32) error {
		rows = slicesx.Without(rows, func(row int32) bool {
			word, bit := j.bit(right, row)
			return (word.Load()&bit != 0) != matched
		})
		if len(rows) == 0 {
			return nil
		}
		return f(right, rows)
	}
	if j.disk == nil {
		var numbered vector.Batch
		operator.AppendPositions(&numbered, &j.rows, 0)
		for rows := range slices.Chunk(vector.Rows(numbered.Len), 2048) {
			err = cmp.Or(err, visit(&numbered, rows))
		}
	}
	for i := 0; i < spill.Fanout && err == nil; i++ {
		err = j.store.Each(&spill.Buffer{}, j.partitions.Blocks[i], func(b *vector.Batch) error { return visit(b, vector.Rows(b.Len)) })
	}
	return err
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
	j.texts = nil
	j.rows, j.index, j.reserved, j.partitions.Blocks = vector.Batch{}, index{}, 0, [spill.Fanout][]spill.Block{}
	return err
}
