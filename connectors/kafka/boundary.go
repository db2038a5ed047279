package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
)

// Kafka's log does not link the parts of a transaction, and its end markers reach the partitions at different times.
// Two facts make up for that: all messages of a transaction precede its first marker, and all its markers precede the
// producer's next message. The search therefore watches the log beyond the last stable offsets in steps, each of which
// lists the high watermarks and reads the batch headers up to them. It finds a boundary for each producer separately.

// transactionalBatch is a batch of a transaction's messages, or its end marker.
type transactionalBatch struct {
	producer, end int64
	isMarker      bool
}

func transactionalBatches(batches []byte) iter.Seq[transactionalBatch] {
	const attributesAt, producerAt = 21, 43
	return func(yield func(transactionalBatch) bool) {
		for batch, rest := cutBatch(batches); batch != nil; batch, rest = cutBatch(rest) {
			if !isV2Batch(batch) || len(batch) < producerAt+8 {
				continue
			}
			attributes := binary.BigEndian.Uint16(batch[attributesAt:])
			if attributes&attrTransactional != 0 && !yield(transactionalBatch{int64(binary.BigEndian.Uint64(batch[producerAt:])), nextOffset(batch, 0), attributes&attrControl != 0}) {
				return
			}
		}
	}
}

// producerWatch follows one producer through the steps, which count from 1.
type producerWatch struct {
	ends tailOffsets             // after its last marker
	open map[*partitionTail]bool // the partitions in which a message follows that marker
	// unconfirmed has the step of each marker whose transaction may still lack other markers. The key nil stands for the
	// markers before the stable offsets.
	unconfirmed map[*partitionTail]int
	changedAt   int // the last step that found or confirmed a marker
}

func newProducerWatch() *producerWatch {
	return &producerWatch{ends: tailOffsets{}, open: map[*partitionTail]bool{}, unconfirmed: map[*partitionTail]int{nil: 0}}
}

func (p *producerWatch) observe(step int, t *partitionTail, b transactionalBatch) {
	if b.isMarker {
		delete(p.open, t)
		p.ends[t], p.unconfirmed[t], p.changedAt = b.end, step, step
		return
	}
	p.open[t] = true
	for other, at := range p.unconfirmed {
		if other == t || step > at+1 { // Brokers answer a listing at different times, so adjacent steps overlap.
			delete(p.unconfirmed, other)
			p.changedAt = step
		}
	}
}

// atBoundary reports whether the markers up to the end of a step are those of whole transactions.
func (p *producerWatch) atBoundary(step int) bool {
	return p.changedAt < step && (len(p.open) == 0 || len(p.unconfirmed) == 0)
}

// boundaryInterval is the delay before a step, unless the previous step found something.
const boundaryInterval = 10 * time.Millisecond

// extendCuts adds the rest of each transaction that cuts at the last stable offsets may divide. high was listed after them.
func (g *sourceGroup) extendCuts(ctx context.Context, tails []*partitionTail, high tailOffsets) (err error) {
	if !slices.ContainsFunc(tails, func(t *partitionTail) bool { return t.offset < t.table.cut.offset || !t.table.consistent }) {
		return nil
	}
	var waiting stall
	watched, scanned := map[int64]*producerWatch{}, tailOffsets{}
	for step := 1; ; step++ {
		if err := scanStep(ctx, tails, scanned, high, func(t *partitionTail, b transactionalBatch) {
			if step == 1 && watched[b.producer] == nil { // All other producers have whole transactions before the cuts.
				watched[b.producer] = newProducerWatch()
			}
			if p := watched[b.producer]; p != nil {
				p.observe(step, t, b)
			}
		}); err != nil {
			return err
		}
		for id, p := range watched {
			if p.atBoundary(step) || len(tails) == 1 {
				p.addToCuts(id)
				delete(watched, id)
			}
		}
		if len(watched) == 0 {
			return g.awaitStable(ctx, tails)
		}
		err = waiting.waitFor(fmt.Sprint("a transaction boundary of Kafka producer ", slices.Sorted(maps.Keys(watched))[0]))
		if err == nil && maps.Equal(scanned, high) {
			err = retry.Sleep(ctx, boundaryInterval)
		}
		if err != nil {
			return err
		}
		scanned = high
		if high, err = g.listEnds(ctx, false); err != nil {
			return err
		}
	}
}

func (p *producerWatch) addToCuts(id int64) {
	for t, end := range p.ends {
		mapsx.Init(&t.table.cut.ahead)
		t.table.cut.ahead[id] = end
	}
}

// scanStep reads partitions concurrently, because a step must fit between two commits. Calls of visit do not overlap.
func scanStep(ctx context.Context, tails []*partitionTail, from, to tailOffsets, visit func(*partitionTail, transactionalBatch)) error {
	const maxFetches = 16
	var mu sync.Mutex
	scans, ctx := errgroup.WithContext(ctx)
	scans.SetLimit(maxFetches)
	for _, t := range tails {
		scans.Go(func() error {
			return t.owner.named(t.scanHeaders(ctx, max(from[t], t.table.cut.offset), to[t], func(b transactionalBatch) {
				mu.Lock()
				defer mu.Unlock()
				visit(t, b)
			}))
		})
	}
	return scans.Wait()
}

func (t *partitionTail) scanHeaders(ctx context.Context, from, to int64, visit func(transactionalBatch)) error {
	for from < to {
		resp, err := t.owner.fetchPartition(ctx, &t.owner.topic, cursor{t.partition, from}, readUncommitted)
		if err != nil {
			return err
		}
		for b := range transactionalBatches(resp.RecordBatches) {
			if from < b.end && b.end <= to {
				visit(b)
			}
		}
		from = nextOffset(resp.RecordBatches, from)
	}
	return nil
}

// awaitStable waits until no open transaction hides messages of the cuts.
func (g *sourceGroup) awaitStable(ctx context.Context, tails []*partitionTail) (err error) {
	var waiting stall
	var stable tailOffsets
	for _, t := range tails {
		for max(stable[t], t.table.cut.offset) < t.table.cut.limit() {
			if err = waiting.waitFor("the end of a transaction in " + t.name); err == nil {
				err = retry.Sleep(ctx, boundaryInterval)
			}
			if err == nil {
				stable, err = g.listEnds(ctx, true)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
