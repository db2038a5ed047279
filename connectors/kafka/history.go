package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/sdk/connector"
)

// messageStamp identifies the last message that was read from a partition. After an unclean leader election or a
// restore from backup, a partition reuses offsets for different messages. An offset alone therefore cannot show
// whether messages are missing.
type messageStamp struct {
	Offset int64 `json:"offset"`
	Epoch  int32 `json:"epoch"` // epoch of the leader that accepted the message, or -1 if unknown
	Millis int64 `json:"millis"`
	Size   int   `json:"size"`
}

func stampOf(m *kgo.Record) messageStamp {
	return messageStamp{m.Offset, m.LeaderEpoch, m.Timestamp.UnixMilli(), len(m.Key) + len(m.Value)}
}

func errDiverged(partition int32, stamp messageStamp) error {
	return connector.Invalid(rereadHint, "partition %d no longer has the message that was read at offset %d: it was truncated by an unclean leader election, or restored from a backup", partition, stamp.Offset)
}

// verifyHistory returns an error if a partition no longer contains the messages that were read from it. lastRead
// holds each partition's last message that was read, and nextOffsets holds the offsets at which reading resumes.
func (s *session) verifyHistory(ctx context.Context, topic *kadm.TopicDetail, lastRead map[int32]messageStamp, nextOffsets map[int32]int64) error {
	from := map[int32]int64{}
	for partition, stamp := range lastRead {
		from[partition] = stamp.Offset
	}
	if err := s.peek(ctx, topic, from, func(m *kgo.Record) error {
		if stamp := lastRead[m.Partition]; m.Offset < nextOffsets[m.Partition] && stampOf(m) != stamp {
			return errDiverged(m.Partition, stamp)
		}
		return nil
	}); err != nil {
		return err
	}
	return s.verifyEpochs(ctx, topic, lastRead)
}

// verifyEpochs returns an error if a partition's log was truncated before the last message that was read. It asks
// the brokers at which offset that message's leader epoch ended (KIP-320). This works even if compaction has removed
// the message.
func (s *session) verifyEpochs(ctx context.Context, topic *kadm.TopicDetail, lastRead map[int32]messageStamp) error {
	var request kadm.OffsetForLeaderEpochRequest
	for partition, stamp := range lastRead {
		if stamp.Epoch >= 0 && stamp.Epoch < topic.Partitions[partition].LeaderEpoch {
			request.Add(topic.Topic, partition, stamp.Epoch)
		}
	}
	if len(request) == 0 {
		return nil
	}
	ends, err := kadm.NewClient(s.Client).OffsetForLeaderEpoch(ctx, request)
	if err != nil {
		return err
	}
	return checkEpochEnds(ends[topic.Topic], lastRead)
}

func checkEpochEnds(ends map[int32]kadm.OffsetForLeaderEpoch, lastRead map[int32]messageStamp) error {
	for partition, end := range mapsx.Sorted(ends) {
		switch {
		case end.Err != nil:
			return fmt.Errorf("partition %d: %w", partition, end.Err)
		case end.EndOffset >= 0 && end.EndOffset <= lastRead[partition].Offset:
			return errDiverged(partition, lastRead[partition])
		}
	}
	return nil
}

// lastMessages returns the stamp of the message before each of the given offsets, if that message still exists.
func (s *session) lastMessages(ctx context.Context, topic *kadm.TopicDetail, nextOffsets map[int32]int64) (map[int32]messageStamp, error) {
	stamps := map[int32]messageStamp{}
	for back := int64(1); back <= 2; back++ { // The previous offset may hold a transaction's end marker instead of a message, so also try the offset before it.
		from := map[int32]int64{}
		for partition, offset := range nextOffsets {
			if _, found := stamps[partition]; !found && offset >= back {
				from[partition] = offset - back
			}
		}
		if err := s.peek(ctx, topic, from, func(m *kgo.Record) error {
			if m.Offset < nextOffsets[m.Partition] {
				stamps[m.Partition] = stampOf(m)
			}
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return stamps, nil
}

// peek calls visit with the first messages at or after the given offsets. It skips offsets that are out of range.
func (s *session) peek(ctx context.Context, topic *kadm.TopicDetail, from map[int32]int64, visit func(*kgo.Record) error) error {
	byLeader, messages := map[int32][]cursor{}, newBatchReader()
	for partition, offset := range from {
		if p, ok := topic.Partitions[partition]; ok && p.Leader >= 0 {
			byLeader[p.Leader] = append(byLeader[p.Leader], cursor{partition, offset})
		}
	}
	for leader, cursors := range byLeader {
		for len(cursors) > 0 { // Repeat the request for partitions that returned no data. A batch above the size limit is returned only for the first partition in a request.
			responses, err := s.fetch(ctx, topic, leader, cursors, readCommitted)
			if err != nil {
				return err
			}
			first := cursors[0].partition
			cursors = nil
			for i := range responses {
				resp, offset := &responses[i], from[responses[i].Partition]
				switch err := kerr.ErrorForCode(resp.ErrorCode); {
				case errors.Is(err, kerr.OffsetOutOfRange):
					continue
				case err != nil:
					return fmt.Errorf("partition %d: %w", resp.Partition, err)
				case nextOffset(resp.RecordBatches, offset) == offset && offset < resp.LastStableOffset && resp.Partition != first:
					cursors = append(cursors, cursor{resp.Partition, offset})
				}
				if err := messages.readResponse(resp, func(m *kgo.Record) error {
					if m.Offset < offset {
						return nil
					}
					return visit(m)
				}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
