package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/sdk/connector"
)

// partitionTail is a partition that is being followed. Its cursor is the offset after the last chunk that was sent
// to the feed.
type partitionTail struct {
	cursor
	name          string
	last          *messageStamp   // the message before the cursor; nil if no message has been read
	endReportedAt time.Time       // when the end of the partition was last reported
	table         *tablePartition // nil unless the source is a table
}

// brokerReader follows the partitions that one broker leads. It fetches them all in one request. Responses on a
// connection arrive in order, so a separate request for an idle partition would block the other partitions.
type brokerReader struct {
	*follower
	messages *batchReader
	rows     *rowReader
	lines    []byte
	changes  connector.Changes // replaces lines if the source is a table

	// roundEnd holds the offsets at which the current round ends, and producers the transactional producers that it has met.
	roundEnd  map[int32]int64
	producers map[uint64]bool
}

func (f *follower) newReader() *brokerReader {
	rows := f.endpoint.newRowReader(f.registry)
	if tables := f.feed.Tables; len(tables) > 0 && tables[0].Wanted != nil {
		rows.keepOnly(tables[0].Wanted)
	}
	return &brokerReader{follower: f, messages: newBatchReader(), rows: rows}
}

func (r *brokerReader) run(ctx context.Context, topic *kadm.TopicDetail, leader int32, tails []*partitionTail) error {
	for turn := 0; ; turn++ {
		if err := r.fetchAndForward(ctx, topic, leader, tails, turn); err != nil {
			return err
		}
	}
}

func (r *brokerReader) fetchAndForward(ctx context.Context, topic *kadm.TopicDetail, leader int32, tails []*partitionTail, turn int) error {
	cursors := make([]cursor, len(tails))
	for i := range tails { // Rotate the order so that every partition gets a turn at being first. A batch above the size limit is returned only for the first partition that has messages.
		cursors[i] = tails[(i+turn)%len(tails)].cursor
	}
	responses, err := r.fetch(ctx, topic, leader, cursors)
	if err != nil {
		return err
	}
	receivedAt := time.Now()
	for i := range responses {
		index, ok := slices.BinarySearchFunc(tails, responses[i].Partition, func(t *partitionTail, p int32) int { return int(t.partition - p) })
		if !ok {
			return errUnexpectedResponse
		}
		if err := r.forward(ctx, tails[index], &responses[i], receivedAt); err != nil {
			return fmt.Errorf("partition %d at offset %d: %w", responses[i].Partition, tails[index].offset, err)
		}
	}
	return nil
}

// forward sends one partition's fetch response to the feed.
func (r *brokerReader) forward(ctx context.Context, t *partitionTail, resp *kmsg.FetchResponseTopicPartition, receivedAt time.Time) error {
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return err
	}
	if t.table != nil {
		if err := t.table.inspect(resp, t.offset, receivedAt.Unix(), r.tombstoneRetention()); err != nil {
			return err
		}
	}
	if t.table != nil && !r.endpoint.table.splitsTransactions {
		for _, id := range transactionalProducers(resp.RecordBatches) {
			if !r.inRounds {
				return errTransactional
			}
			r.producers[id] = true
		}
	}
	last := messageStamp{Offset: -1}
	send := func(offset int64, atEnd bool) error {
		if last.Offset >= 0 {
			t.last = new(last)
		}
		piece := connector.Piece{Split: t.name, Data: r.lines, Position: r.origin.position(offset, t.last), Lag: max(resp.HighWatermark-offset, 0), AtEnd: atEnd}
		if t.table != nil {
			if !r.inRounds {
				t.table.advance(resp, offset, receivedAt.Unix(), r.tombstoneRetention())
			}
			piece.Changes, piece.Consistent, piece.Position = []connector.Changes{r.changes}, t.table.consistent, piece.Position+t.table.suffix()
		}
		if r.inRounds && !r.withheld {
			piece.Position = ""
		}
		err := r.feed.Send(piece)
		r.changes.Reset()
		t.offset, r.lines = offset, r.lines[:0]
		return err
	}
	end := nextOffset(resp.RecordBatches, t.offset)
	if r.inRounds {
		end = min(end, r.roundEnd[t.partition])
	} else if end == t.offset && (t.table == nil || t.table.consistent) {
		// There are no new messages. Report that the reader has caught up, unless an open transaction is hiding
		// messages, or backpressure has delayed this response so long that it may be out of date.
		const recent = connector.AtEndEvery / 2
		if t.offset < resp.HighWatermark || time.Since(t.endReportedAt) < recent || time.Since(receivedAt) > recent {
			return nil
		}
		t.endReportedAt = time.Now()
		return send(t.offset, true)
	}
	if err := r.messages.readResponse(resp, func(m *kgo.Record) (err error) {
		if m.Offset < t.offset || m.Offset >= end {
			return nil
		}
		last = stampOf(m)
		if t.table != nil {
			err = r.addChange(ctx, t, m)
		} else {
			r.lines, err = r.rows.appendMessage(ctx, r.lines, m)
		}
		if err != nil || len(r.lines)+r.changes.Size() < connector.PieceSize {
			return err
		}
		return send(m.Offset+1, false)
	}); err != nil {
		return err
	}
	return send(end, false)
}
