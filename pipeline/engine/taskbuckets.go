package engine

import (
	"context"

	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// A task can divide the state of an operator.Merger by key as it exports it, which saves a stage of TaskHash. The number
// of merging tasks is not known yet, so it writes buckets, of which each merging task takes a range.
//
// A small state would become many tiny blocks, so it stays undivided. Every merging task reads all such states, and
// keeps its own keys. The result is therefore the same if a repeated task decides otherwise.

// Buckets describes the partitions of a ChannelState. Partition 0 is undivided, and bucket i is partition 1+i.
type Buckets struct {
	Count int
	// SmallBytes is the size up to which a task's state stays undivided.
	SmallBytes int64
}

// All returns the shuffle.PartitionRange with the whole state.
func (b Buckets) All() int { return shuffle.PartitionRange(0, 1+b.Count) }

// BucketRange is the share of a merging task: the buckets [From, To) of Count.
type BucketRange struct{ From, To, Count int }

// Partitions returns the shuffle.PartitionRange of the buckets.
func (r BucketRange) Partitions() int { return shuffle.PartitionRange(1+r.From, 1+r.To) }

// stateSink returns the function that writes the exported batches of a blocking step.
func (t *taskRun) stateSink(b *block) operator.Sink {
	state := ChannelState.Of(b.Number)
	buckets, ok := t.StateBuckets[b.Number]
	if !ok {
		return t.rowSink(state)
	}
	byKey := shuffle.ByHash(hashKeys(b, ChannelState), buckets.Count)
	out := shuffle.NewPartitioner(t.appender(state), 1+buckets.Count, func(partitions []int32, rows *vector.Batch) {
		byKey(partitions, rows)
		for i := range partitions {
			partitions[i]++
		}
	})
	t.flushes = append(t.flushes, func() error {
		isSmall, err := out.FlushUnlessSmall(buckets.SmallBytes, 0)
		if !isSmall {
			t.result.Bucketed = append(t.result.Bucketed, state)
		}
		return err
	})
	return out.Add
}

// importState passes the state in channel c to a blocking step, followed by the task's share of the undivided states.
func (t *taskRun) importState(ctx context.Context, b *block, c Channel) error {
	if err := t.load(ctx, b, c); err != nil || t.Keep.Count == 0 {
		return err
	}
	var (
		byKey   = shuffle.ByHash(hashKeys(b, ChannelState), t.Keep.Count)
		add     = b.Op.(operator.Splitter).Import(0)
		kept    vector.Batch
		buckets []int32
		own     []int32
	)
	return t.runBetweenStages(b, func(*countDelta) error {
		return t.copyInput(ChannelUndivided.Of(b.Number), func(rows *vector.Batch) error {
			buckets, own = vector.Sized(buckets, rows.Len), own[:0]
			byKey(buckets, rows)
			for row, bucket := range buckets {
				if t.Keep.From <= int(bucket) && int(bucket) < t.Keep.To {
					own = append(own, int32(row))
				}
			}
			if len(own) == 0 {
				return nil
			}
			return add(kept.Keep(rows, own, nil))
		})
	})
}
