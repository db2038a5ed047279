package engine

import (
	"cmp"
	"context"
	"errors"

	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// This file has the tasks that prepare the second input of a join that is too large to send to every task.
//
// A right or full join also emits the rows of that input that no task has matched. Each of them therefore gets an ID
// when it is partitioned: the index of that task, followed by the row's number within the task. The tasks that run the
// join report the IDs of their matches. One TaskUnmatched for each partitioning task then reads the same rows again,
// and keeps the remainder in its original order.

// rowNumberBits is the number of low bits of a row ID that number the rows of one task.
const rowNumberBits = 40

// writeKeys runs a TaskKeys. A key must be written only once, or the join would get its matches twice. If the keys
// do not fit in memory, the input is read several times, each time for a share of the hashes.
func (t *taskRun) writeKeys(b *block) error {
	keys := hashKeys(b, ChannelLeft)
	out := t.partitioner(ChannelKeys.Of(b.Number), shuffle.ByHash(leadingColumns(len(keys)), t.Partitions))
	errFull := errors.New("too many keys")
	var (
		table       vector.KeyTable
		probe       vector.Probe
		view, share vector.Batch
		rows        []int32
	)
	// write handles the keys whose hash ends with the given bits.
	var write func(mask, bits uint64) error
	write = func(mask, bits uint64) error {
		table.Clear()
		err := t.copyInput(ChannelLeft.Of(b.Number), func(in *vector.Batch) error {
			view.Cols, view.Len = in.Columns(view.Cols[:0], keys), in.Len
			selected := &view
			if mask != 0 {
				rows = rows[:0]
				for row, hash := range probe.Hash(view.Cols, view.Len) {
					if hash&mask == bits {
						rows = append(rows, int32(row))
					}
				}
				if len(rows) == 0 {
					return nil
				}
				selected = share.Keep(&view, rows, nil)
			}
			table.Add(&probe, selected.Cols, selected.Len)
			if table.Size() > t.workingMemory() && table.Len() > 1 && mask < 1<<16 {
				return errFull
			}
			return nil
		})
		if errors.Is(err, errFull) {
			return cmp.Or(write(2*mask+1, bits), write(2*mask+1, bits|(mask+1)))
		}
		if err != nil || table.Len() == 0 {
			return err
		}
		return out.Add(&table.Keys)
	}
	return write(0, 0)
}

// workingMemory is the number of bytes that a task without operators may hold.
func (t *taskRun) workingMemory() int64 { return max(t.job.Memory/2, 2*t.budget.WorkerBytes()) }

func leadingColumns(n int) []int {
	columns := make([]int, n)
	for i := range columns {
		columns[i] = i
	}
	return columns
}

// lookUp runs a TaskLookup. If the rows do not fit in memory, it takes them in consecutive parts and reads the keys
// once for each part. The matches of a key therefore keep their order.
func (t *taskRun) lookUp(ctx context.Context, b *block) error {
	out := t.rowWriter(ChannelRight.Of(b.Number))
	var right vector.Batch
	answer := func() error {
		if right.Len == 0 {
			return nil
		}
		defer right.Clear()
		find, err := b.Op.(operator.Matcher).Lookup(ctx, &right)
		if err != nil {
			return err
		}
		return t.eachBatch(ChannelKeys.Of(b.Number), func(asker int, keys *vector.Batch) error { return out.Write(asker, &right, find(keys)) })
	}
	err := t.copyInput(ChannelRight.Of(b.Number), func(rows *vector.Batch) error {
		if right.Append(rows, nil); right.Size()+IndexBytesPerRow*int64(right.Len) < t.workingMemory() {
			return nil
		}
		return answer()
	})
	if err != nil {
		return err
	}
	return answer()
}

// IndexBytesPerRow is the approximate memory that a join needs for each row of its second input, beyond the row.
const IndexBytesPerRow = 32

// withRowIDs returns a function that passes rows of a join's second input to a sink, with their IDs.
func (t *taskRun) withRowIDs(join operator.Matcher, to operator.Sink) operator.Sink {
	var numbered vector.Batch
	next := uint64(t.Index) << rowNumberBits
	return func(rows *vector.Batch) error {
		join.WithRowIDs(&numbered, rows, next)
		next += uint64(rows.Len)
		return to(&numbered)
	}
}

// exportMatches makes the join at which the task starts write ChannelMatched.
func (t *taskRun) exportMatches(b *block) {
	out := shuffle.NewPartitioner(t.appender(ChannelMatched.Of(b.Number)), t.RightGroups, func(groups []int32, ids *vector.Batch) {
		for i, id := range ids.Cols[0].N {
			groups[i] = int32(id >> rowNumberBits)
		}
	})
	t.flushes = append(t.flushes, out.Flush)
	b.Op.(operator.Matcher).ExportMatches(out.Add)
}

// copyUnmatched runs a TaskUnmatched.
func (t *taskRun) copyUnmatched(b *block) error {
	var matched []uint64 // one bit for each row
	err := t.copyInput(ChannelMatched.Of(b.Number), func(ids *vector.Batch) error {
		for _, id := range ids.Cols[0].N {
			row := int(id & (1<<rowNumberBits - 1))
			if missing := row/64 + 1 - len(matched); missing > 0 {
				matched = append(matched, make([]uint64, missing)...)
			}
			matched[row/64] |= 1 << (row % 64)
		}
		return nil
	})
	if err != nil {
		return err
	}
	var (
		out  = t.rowWriter(ChannelRight.Of(b.Number))
		row  int
		kept []int32
	)
	return t.copyInput(ChannelRight.Of(b.Number), func(right *vector.Batch) error {
		kept = kept[:0]
		for i := range int32(right.Len) {
			if row/64 >= len(matched) || matched[row/64]&(1<<(row%64)) == 0 {
				kept = append(kept, i)
			}
			row++
		}
		return out.Write(0, right, kept)
	})
}
