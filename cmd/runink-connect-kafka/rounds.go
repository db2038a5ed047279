package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// The log does not say which messages of different partitions belong to one transaction. Once a table has met a
// transaction, it is therefore read in rounds. A round reads all partitions up to the offsets that they had at one
// moment between two commits, and reports positions only at its end.

// errTransactional switches a table to rounds, before any message of the transaction has been sent.
var errTransactional = errors.New("the topic has transactions")

const (
	// roundInterval is the delay before each round, and boundaryInterval that between two attempts to find its end.
	roundInterval, boundaryInterval = 100 * time.Millisecond, 10 * time.Millisecond
	boundaryAttempts                = 200
)

// transactionalProducers returns the IDs of the producers that wrote some of the batches in a transaction.
func transactionalProducers(batches []byte) (ids []uint64) {
	const attributesAt, producerAt = 21, 43
	for batch, rest := cutBatch(batches); batch != nil; batch, rest = cutBatch(rest) {
		if isV2Batch(batch) && len(batch) >= producerAt+8 && binary.BigEndian.Uint16(batch[attributesAt:])&attrTransactional != 0 {
			ids = append(ids, binary.BigEndian.Uint64(batch[producerAt:]))
		}
	}
	return ids
}

// boundary is the end of a round.
type boundary struct {
	offsets map[int32]int64
	// quiet means that no transaction was open. betweenCommits means that a producer was writing, so that none of its own
	// transactions was half committed.
	quiet, betweenCommits bool
}

// findBoundary calls list for the partitions' last stable offsets and high watermarks in turn. Both only grow, so equal
// results of two calls show a state that all partitions had at once. Unless wantQuiet is set, betweenCommits is enough.
// If it finds no such state, it returns the stable offsets.
func findBoundary(ctx context.Context, read map[int32]int64, wantQuiet bool, list func(stable bool) (map[int32]int64, error)) (b boundary, _ error) {
	var previousHigh map[int32]int64
	grown := false
	for range boundaryAttempts {
		stable, err := list(true)
		if err != nil {
			return b, err
		}
		if !maps.Equal(stable, b.offsets) {
			previousHigh, grown = nil, false
		}
		high, err := list(false)
		b = boundary{offsets: stable, quiet: maps.Equal(stable, high), betweenCommits: grown}
		if err != nil || b.quiet || b.betweenCommits && !wantQuiet || maps.Equal(stable, read) {
			return b, err
		}
		previousHigh, grown = high, grown || previousHigh != nil && !maps.Equal(high, previousHigh)
		if err := retry.Sleep(ctx, boundaryInterval); err != nil {
			return b, err
		}
	}
	return b, nil
}

// listEnds returns the last stable offset or the high watermark of each partition that this copy reads.
func (f *follower) listEnds(ctx context.Context, stable bool) (map[int32]int64, error) {
	list := f.admin.ListEndOffsets
	if stable {
		list = f.admin.ListCommittedOffsets
	}
	listed, err := requireAllPartitions(list(ctx, f.endpoint.topic))
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		err = shards.Errs[0].Err
	}
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	for _, t := range f.tails {
		ends[t.partition] = listed[f.endpoint.topic][t.partition].Offset
		if !stable && ends[t.partition] < t.offset {
			return nil, kerr.OffsetOutOfRange
		}
	}
	return ends, nil
}

func (f *follower) readInRounds(ctx context.Context, topic *kadm.TopicDetail, byLeader map[int32][]*partitionTail) error {
	if f.feed.Copies > 1 && f.origin.partitions > 1 {
		return connector.Invalid("move @parallel from the source to the next step, or accept partial transactions in the results with transactions=split",
			"the topic has transactions, which parallel readers would divide")
	}
	readers := map[int32]*brokerReader{}
	for leader := range byLeader {
		readers[leader] = f.newReader()
	}
	for overlapping, warned := false, false; ; {
		started, before := time.Now(), f.offsets()
		b, err := findBoundary(ctx, before, overlapping, func(stable bool) (map[int32]int64, error) { return f.listEnds(ctx, stable) })
		if err != nil {
			return err
		}
		f.withheld = len(f.feed.From) == 0 && slices.ContainsFunc(f.tails, func(t *partitionTail) bool { return !t.table.consistent })
		g, roundCtx := errgroup.WithContext(ctx)
		for leader, r := range readers {
			g.Go(func() error { return r.readUpTo(roundCtx, topic, leader, byLeader[leader], b.offsets) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
		if !maps.Equal(before, f.offsets()) {
			producers := map[uint64]bool{}
			for _, r := range readers {
				maps.Copy(producers, r.producers)
			}
			overlapping = len(producers) > 1
			if len(producers) > 0 && !b.quiet && (overlapping || !b.betweenCommits) && !warned {
				fmt.Fprintf(os.Stderr, "warning: topic %s had no moment without an open transaction, so a checkpoint may have divided one\n", f.endpoint.topic)
				warned = true
			}
		}
		if err := f.endRound(started, b.quiet); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, roundInterval); err != nil {
			return err
		}
	}
}

func (r *brokerReader) readUpTo(ctx context.Context, topic *kadm.TopicDetail, leader int32, tails []*partitionTail, ends map[int32]int64) error {
	r.roundEnd, r.producers, tails = ends, map[uint64]bool{}, slices.Clone(tails)
	for {
		if tails = slices.DeleteFunc(tails, func(t *partitionTail) bool { return t.offset >= ends[t.partition] }); len(tails) == 0 {
			return nil
		}
		if err := r.fetchAndForward(ctx, topic, leader, tails, 0); err != nil {
			return err
		}
	}
}

// endRound reports the positions. The engine takes no checkpoint until each partition with new rows has one.
func (f *follower) endRound(started time.Time, quiet bool) error {
	for _, t := range f.tails {
		t.table.consistent = true
		t.table.caughtUp(started.Unix(), f.tombstoneRetention())
		atEnd := quiet && time.Since(started) < connector.AtEndEvery
		if err := f.feed.Send(connector.Piece{Split: t.name, Position: f.origin.position(t.offset, t.last) + t.table.suffix(), Consistent: true, AtEnd: atEnd}); err != nil {
			return err
		}
	}
	return nil
}
