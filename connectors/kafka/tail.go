package kafka

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/sdk/connector"
)

// partitionTail is a partition that is being followed. Its cursor is the offset after the last chunk that was sent
// to the feed.
type partitionTail struct {
	cursor
	owner         *follower
	name          string
	last          *messageStamp   // the message before the cursor; nil if no message has been read
	endReportedAt time.Time       // when the end of the partition was last reported
	table         *tablePartition // nil unless the source is a table
}

func (t *partitionTail) position(offset int64) string {
	return t.owner.origin.position(offset, t.last) + t.table.suffix()
}

// brokerReader follows the partitions that one broker leads. It fetches them all in one request. Responses on a
// connection arrive in order, so a separate request for an idle partition would block the other partitions.
type brokerReader struct {
	*follower
	leader   int32
	led      []*partitionTail
	messages *batchReader
	rows     *rowReader
	lines    []byte
	changes  connector.Changes // replaces lines if the source is a table
}

func (f *follower) newReader(leader int32, led []*partitionTail) *brokerReader {
	rows := f.endpoint.newRowReader(f.registry)
	if f.source.Wanted != nil {
		rows.keepOnly(f.source.Wanted)
	}
	return &brokerReader{follower: f, leader: leader, led: led, messages: newBatchReader(), rows: rows}
}

func (r *brokerReader) run(ctx context.Context) error {
	for turn := 0; ; turn++ {
		if err := r.fetchAndForward(ctx, r.led, turn); err != nil {
			return err
		}
	}
}

// watchesForTransactions reports whether a transaction must switch the source to rounds.
func (f *follower) watchesForTransactions() bool {
	return f.isTable() && !f.endpoint.table.splitsTransactions && !f.inRounds
}

func (r *brokerReader) fetchAndForward(ctx context.Context, tails []*partitionTail, turn int) error {
	cursors := make([]cursor, len(tails))
	for i := range tails { // Rotate the order so that every partition gets a turn at being first. A batch above the size limit is returned only for the first partition that has messages.
		cursors[i] = tails[(i+turn)%len(tails)].cursor
	}
	responses, err := r.fetch(ctx, &r.topic, r.leader, cursors, readCommitted)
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
	if r.watchesForTransactions() && slices.Collect(transactionalBatches(resp.RecordBatches)) != nil {
		return errTransactional
	}
	last := messageStamp{Offset: -1}
	send := func(offset int64, atEnd bool) error {
		if last.Offset >= 0 {
			t.last = new(last)
		}
		piece := connector.Piece{Split: t.name, Data: r.lines, Lag: max(resp.HighWatermark-offset, 0), AtEnd: atEnd}
		if t.table != nil {
			if !r.inRounds {
				t.table.advance(resp, offset, receivedAt.Unix(), r.tombstoneRetention())
			}
			piece.Changes, piece.Consistent = r.section(r.changes), t.table.consistent
		}
		if !r.inRounds || r.withheld && offset <= t.table.cut.offset {
			piece.Position = t.position(offset)
		}
		err := r.feed.Send(piece)
		r.changes.Reset()
		t.offset, r.lines = offset, r.lines[:0]
		return err
	}
	end := nextOffset(resp.RecordBatches, t.offset)
	if r.inRounds {
		end = min(end, t.table.cut.limit())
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
		if !r.inRounds || m.Offset < t.table.cut.offset {
			last = stampOf(m)
		} else if !t.table.cut.includes(m) {
			return nil
		}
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
