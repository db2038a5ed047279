package kafka

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/connectors/kafka/debezium"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/sdk/connector"
)

// tablePartition tracks whether a partition's remaining messages still give the right table. Compaction eventually
// removes tombstones, so a reader that is stopped for too long would keep deleted rows forever.
type tablePartition struct {
	// currentAt is when the reader began or last caught up, in Unix seconds. Every tombstone that it needs was
	// written later, or follows a row that compaction had not yet removed. incomplete means that messages were removed
	// before they were read. Both are part of the position.
	currentAt  int64
	incomplete bool
	keySchema  uint32 // see checkKeySchema; also part of the position, and 0 before the first key

	snapshotEnd int64 // the offset at which the table is consistent; -1 until the first response
	consistent  bool
	partitioner kgo.TopicPartitioner // nil after a warning

	// ahead is cut.ahead of the last round, and ledgerOffset its ledger.offset. Both are part of the position.
	ahead        map[int64]int64
	ledgerOffset int64
	reported     string          // the position after the last round
	cut          cut             // the end of the current round
	high         int64           // the high watermark when that round was planned
	overwritten  map[string]bool // see needsApplying
}

// tableMarker precedes a tablePartition in a position.
const tableMarker = " #"

// suffix returns the end of the partition's position. t is nil unless the source is a table.
func (t *tablePartition) suffix() string {
	if t == nil {
		return ""
	}
	parts := []string{fmt.Sprintf("%s%d,%t,%d,%d", tableMarker, t.currentAt, t.incomplete, t.keySchema, t.ledgerOffset)}
	for producer, offset := range mapsx.Sorted(t.ahead) {
		parts = append(parts, fmt.Sprintf("%d=%d", producer, offset))
	}
	return strings.Join(parts, " ")
}

// restore is the inverse of suffix.
func (t *tablePartition) restore(position string) error {
	_, saved, _ := strings.Cut(position, tableMarker)
	if _, err := fmt.Sscanf(saved, "%d,%t,%d,%d", &t.currentAt, &t.incomplete, &t.keySchema, &t.ledgerOffset); err != nil {
		return err
	}
	t.ahead = map[int64]int64{}
	for _, part := range strings.Fields(saved)[1:] {
		var producer, offset int64
		if _, err := fmt.Sscanf(part, "%d=%d", &producer, &offset); err != nil {
			return err
		}
		t.ahead[producer] = offset
	}
	return nil
}

// startTable restores or creates a partition's table state, if the source is a table.
func (f *follower) startTable(t *partitionTail) error {
	if f.endpoint.table == nil {
		return nil
	}
	if t.partition >= f.origin.partitions {
		return connector.Invalid("write the table to a new topic, and read that topic", "the topic has more partitions than before, so the messages of a key are no longer in order")
	}
	t.table = &tablePartition{currentAt: time.Now().Unix(), incomplete: t.offset > 0, snapshotEnd: -1, overwritten: map[string]bool{}, partitioner: kgo.StickyKeyPartitioner(nil).ForTopic(f.endpoint.topic)}
	position, resumes := f.feed.From[t.name]
	if !resumes {
		if t.offset > 0 && f.configs[cleanupPolicyConfig] != "compact" {
			fmt.Fprintf(os.Stderr, "warning: %s starts at offset %d, so the table may lack rows whose last message has expired\n", t.name, t.offset)
		}
		return nil
	}
	if err := t.table.restore(position); err != nil {
		return connector.Invalid(rereadHint, "invalid position %q: %w", position, err)
	}
	if f.endpoint.table.splitsTransactions {
		t.table.ahead, t.table.ledgerOffset = nil, 0
	}
	f.inRounds = f.inRounds || len(t.table.ahead) > 0 || t.table.ledgerOffset > 0
	f.keySchema.CompareAndSwap(0, t.table.keySchema)
	return nil
}

// loadTableConfigs reads the settings of a table's topic.
func (f *follower) loadTableConfigs(ctx context.Context) (err error) {
	if f.endpoint.table != nil {
		f.configs, err = f.topicConfigs(ctx, f.endpoint.topic)
	}
	return err
}

// tombstoneRetention returns delete.retention.ms in seconds, or Kafka's default if the user may not read it.
func (f *follower) tombstoneRetention() int64 {
	if millis, err := strconv.ParseInt(f.configs["delete.retention.ms"], 10, 64); err == nil {
		return millis / 1000
	}
	return 24 * 60 * 60
}

// inspect examines the response to a fetch from offset, before its messages are applied.
func (t *tablePartition) inspect(resp *kmsg.FetchResponseTopicPartition, offset, now, retention int64) error {
	if t.snapshotEnd < 0 {
		t.snapshotEnd = stableEnd(resp)
	}
	if !hasGap(resp.RecordBatches, offset) {
		return nil
	}
	t.incomplete = true
	if now-t.currentAt > retention {
		return connector.Invalid("raise the topic's delete.retention.ms, and "+rereadHint,
			"compaction may have removed unread tombstones: the source has not caught up since %s", time.Unix(t.currentAt, 0).UTC().Format(time.RFC3339))
	}
	return nil
}

// advance records that the messages before offset have been read.
func (t *tablePartition) advance(resp *kmsg.FetchResponseTopicPartition, offset, receivedAt, retention int64) {
	t.consistent = offset >= t.snapshotEnd
	if offset >= stableEnd(resp) {
		t.caughtUp(receivedAt, retention)
	}
}

func (t *tablePartition) caughtUp(at, retention int64) {
	if at-t.currentAt > retention/100 { // rarely, because each new position causes a checkpoint
		t.currentAt = at
	}
}

// stableEnd returns the offset up to which no transaction is open.
func stableEnd(resp *kmsg.FetchResponseTopicPartition) int64 {
	if resp.LastStableOffset < 0 {
		return resp.HighWatermark
	}
	return resp.LastStableOffset
}

// hasGap reports whether compaction has removed messages between offset and the end of the batches.
func hasGap(batches []byte, offset int64) bool {
	const countAt = 57 // the number of messages in a batch
	for batch, rest := cutBatch(batches); batch != nil; batch, rest = cutBatch(rest) {
		first, end := int64(binary.BigEndian.Uint64(batch)), nextOffset(batch, offset)
		if end > offset && isV2Batch(batch) && len(batch) >= countAt+4 && (first > offset || int64(binary.BigEndian.Uint32(batch[countAt:])) < end-first) {
			return true
		}
		offset = end
	}
	return false
}

// checkPlacement warns once if neither Java's client nor librdkafka would send a message's key to its partition. The
// topic may then have grown in the past, so that one key has messages in two partitions.
func (t *tablePartition) checkPlacement(topic string, m *kgo.Record, partitions int32) {
	if t.partitioner == nil || m.Key == nil || t.partitioner.Partition(m, int(partitions)) == int(m.Partition) || crc32.ChecksumIEEE(m.Key)%uint32(partitions) == uint32(m.Partition) {
		return
	}
	t.partitioner = nil
	fmt.Fprintf(os.Stderr, "warning: the key at offset %d of %s, partition %d, usually belongs to another partition. If partitions were ever added to the topic, "+
		"the table has outdated rows; write it to a new topic\n", m.Offset, topic, m.Partition)
}

// checkKeySchema fails if the keys have several schemas. Producers hash the schema or its ID together with the key, so a
// new schema moves keys to other partitions, where they would get second rows.
func (f *follower) checkKeySchema(t *tablePartition, m *kgo.Record) error {
	if f.origin.partitions == 1 || t.partitioner == nil { // The producer does not place messages by their keys' bytes.
		return nil
	}
	var schema []byte
	if f.registry != nil && len(m.Key) >= wireHeaderSize && m.Key[0] == 0 {
		schema = m.Key[:wireHeaderSize]
	} else if f.endpoint.table.isDebezium && json.Valid(m.Key) {
		_, schema = debezium.Unwrap(oneLine(m.Key))
	}
	sum := max(crc32.ChecksumIEEE(schema), 1)
	if !f.keySchema.CompareAndSwap(0, sum) && f.keySchema.Load() != sum {
		return connector.Invalid("write the table to a new topic, and read that topic",
			"the key at offset %d has another schema than other keys, so the messages of one row may be in several partitions", m.Offset)
	}
	t.keySchema = sum
	return nil
}
