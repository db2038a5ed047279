package engine

import (
	"context"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// This file has the tasks of an operator.Scanner.

// sortRange runs a TaskSort.
func (t *taskRun) sortRange(ctx context.Context, b *block) error {
	t.openHolder(b, t.budget)
	b.Op.(operator.Scanner).ExportSorted(t.rowSink(ChannelSorted.Of(b.Number)))
	if err := t.load(ctx, b, ChannelState.Of(b.Number)); err != nil {
		return err
	}
	return t.seal(ctx, b)
}

// scan runs a TaskScan.
func (t *taskRun) scan(ctx context.Context, b *block) error {
	t.openHolder(b, t.budget)
	waiting := make([]int, t.Partitions) // by range: the rows that have no result yet
	input := func(add operator.Sink) error {
		return t.eachBatch(ChannelSorted.Of(b.Number), func(task int, rows *vector.Batch) error {
			waiting[task] += rows.Len
			return add(rows)
		})
	}
	out, partition := t.rowWriter(ChannelScanned.Of(b.Number)), 0
	write := func(results *vector.Batch) error {
		for rows := vector.Rows(results.Len); len(rows) > 0; {
			for waiting[partition] == 0 {
				partition++
			}
			n := min(waiting[partition], len(rows))
			if err := out.Write(partition, results, rows[:n]); err != nil {
				return err
			}
			waiting[partition] -= n
			rows = rows[n:]
		}
		return nil
	}
	return t.runBetweenStages(b, func(*countDelta) error { return b.Op.(operator.Scanner).Scan(ctx, input, write) })
}

// loadState loads the input of a TaskRun that starts with the results of a blocking step.
func (t *taskRun) loadState(ctx context.Context, b *block) error {
	t.openHolder(b, t.budget)
	if t.Scanned {
		if err := t.copyInput(ChannelScanned.Of(b.Number), b.Op.(operator.Scanner).ImportResults()); err != nil {
			return err
		}
	}
	return t.importState(ctx, b, t.Channel)
}
