package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/runink/runink/sdk/connector"
)

// watchInterval is how often a stream checks for new partitions.
const watchInterval = 2 * time.Second

// follower reads the partitions that are assigned to one parallel copy of a source.
type follower struct {
	*sourceGroup
	source   connector.Table
	index    int // in the group
	endpoint *parsedEndpoint
	registry *registry // nil if messages are plain JSON

	topic   kadm.TopicDetail
	origin  origin
	configs map[string]string // the topic's settings, if the source is a table
	tails   []*partitionTail  // sorted by partition number

	ledger        *ledger       // nil unless Debezium's events are read in rounds
	keySchema     atomic.Uint32 // see checkKeySchema
	exportFailing bool
}

// splitName returns the name of a partition's split. Tables share a feed, so their splits also name the source.
func (f *follower) splitName(partition int32, asTable bool) string {
	if asTable {
		return connector.SourceSplit(f.source.Block, f.endpoint.splitName(partition))
	}
	return f.endpoint.splitName(partition)
}

func (f *follower) isTable() bool { return f.endpoint.table != nil }

// section returns the value of Piece.Changes for changes of this source.
func (f *follower) section(c connector.Changes) []connector.Changes {
	return append(make([]connector.Changes, f.index, f.index+1), c)
}

// origin describes the topic at the time the stream started. It is stored in every position, alongside the offset.
type origin struct {
	partitions int32 // partition count; from= applies only to these partitions, and later partitions are read from the start
	topicID    string
}

// position encodes the position of a partition that resumes at offset. last is nil before the first message.
func (o origin) position(offset int64, last *messageStamp) string {
	text := strings.TrimSpace(fmt.Sprint(offset, o.partitions) + " " + o.topicID)
	if last != nil {
		text += fmt.Sprintf(" @%d,%d,%d,%d", last.Offset, last.Epoch, last.Millis, last.Size)
	}
	return text
}

func parsePosition(text string) (offset int64, o origin, last *messageStamp, err error) {
	text, _, _ = strings.Cut(text, tableMarker)
	prefix, stamp, hasStamp := strings.Cut(text, " @")
	if _, err = fmt.Sscan(prefix, &offset, &o.partitions); err == nil && hasStamp {
		last = &messageStamp{}
		_, err = fmt.Sscanf(stamp, "%d,%d,%d,%d", &last.Offset, &last.Epoch, &last.Millis, &last.Size)
	}
	if err != nil {
		return 0, o, nil, fmt.Errorf("invalid position %q: %w", text, err)
	}
	if fields := strings.Fields(prefix); len(fields) > 2 {
		o.topicID = fields[2]
	}
	return offset, o, last, nil
}

// loadOrigin takes the origin from a stored position or, if there is none, from the topic's current metadata.
func (f *follower) loadOrigin(ctx context.Context) error {
	topic, err := describeTopic(ctx, f.admin, f.endpoint.topic)
	if err != nil {
		return err
	}
	f.origin = origin{int32(len(topic.Partitions)), topicID(topic)}
	for partition := range f.origin.partitions {
		if _, ok := f.feed.From[f.splitName(partition, !f.isTable())]; ok {
			return connector.Invalid(rereadHint, "changes= was added or removed since earlier runs read the topic")
		}
		if text, ok := f.feed.From[f.splitName(partition, f.isTable())]; ok {
			_, f.origin, _, err = parsePosition(text)
			break
		}
	}
	return err
}

var errTopicChanged = errors.New("the topic's partitions or leaders have changed")

func (f *follower) refreshTopic(ctx context.Context) (kadm.TopicDetail, error) {
	topic, err := describeTopic(ctx, f.admin, f.endpoint.topic)
	if err == nil {
		err = checkSameTopic(topicID(topic), f.origin.topicID)
	}
	return topic, err
}

func (f *follower) offsets() map[int32]int64 {
	out := map[int32]int64{}
	for _, t := range f.tails {
		out[t.partition] = t.offset
	}
	return out
}

// assignPartitions refreshes the topic's metadata, and adds a tail for each new partition of this copy.
func (f *follower) assignPartitions(ctx context.Context) (err error) {
	if f.topic, err = f.refreshTopic(ctx); err != nil {
		return err
	}
	var ranges []offsetRange
	for partition := int32(f.feed.Copy + len(f.tails)*f.feed.Copies); int(partition) < len(f.topic.Partitions); partition += int32(f.feed.Copies) {
		name := f.splitName(partition, f.isTable())
		t := &partitionTail{cursor: cursor{partition: partition}, owner: f, name: name}
		if text, ok := f.feed.From[name]; ok {
			if t.offset, _, t.last, err = parsePosition(text); err != nil {
				return err
			}
		} else if partition < f.origin.partitions {
			if ranges == nil {
				if ranges, err = f.endpoint.offsetRanges(ctx, f.admin); err != nil {
					return err
				}
			}
			i := slices.IndexFunc(ranges, func(x offsetRange) bool { return x.partition == partition })
			if i < 0 {
				return fmt.Errorf("the brokers returned no offsets for partition %d", partition)
			}
			t.offset = ranges[i].from
		}
		if err := f.startTable(t); err != nil {
			return err
		}
		f.tails = append(f.tails, t)
	}
	return nil
}

// newReaders verifies the partitions' history, and returns one reader per broker.
func (f *follower) newReaders(ctx context.Context) (readers []*brokerReader, _ error) {
	byLeader, lastRead := map[int32][]*partitionTail{}, map[int32]messageStamp{}
	for _, t := range f.tails {
		leader := f.topic.Partitions[t.partition].Leader
		if leader < 0 {
			return nil, fmt.Errorf("partition %d: %w", t.partition, kerr.LeaderNotAvailable)
		}
		byLeader[leader] = append(byLeader[leader], t)
		if t.last != nil {
			lastRead[t.partition] = *t.last
		}
	}
	for leader, tails := range byLeader {
		readers = append(readers, f.newReader(leader, tails))
	}
	return readers, f.verifyHistory(ctx, &f.topic, lastRead, f.offsets())
}

func (f *follower) watch(ctx context.Context) error {
	for {
		select {
		case <-time.After(watchInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		current, err := f.refreshTopic(ctx)
		if err != nil {
			return err
		}
		if !maps.EqualFunc(current.Partitions, f.topic.Partitions, func(a, b kadm.PartitionDetail) bool { return a.Leader == b.Leader }) {
			return errTopicChanged
		}
	}
}

// exportOffsets stores committed positions as consumer group offsets, for the benefit of lag monitors. Runs never
// read these offsets, so a failure is only logged.
func (f *follower) exportOffsets(ctx context.Context, committed map[string]string) {
	group := idPrefix + f.feed.ID + "-" + f.source.Block
	topic, err := f.refreshTopic(ctx)
	var offsets kadm.Offsets
	for partition := int32(f.feed.Copy); err == nil && int(partition) < len(topic.Partitions); partition += int32(f.feed.Copies) {
		if text, ok := committed[f.splitName(partition, f.isTable())]; ok {
			var offset int64
			offset, _, _, err = parsePosition(text)
			offsets.AddOffset(f.endpoint.topic, partition, offset, -1)
		}
	}
	if err == nil && len(offsets) > 0 {
		err = f.admin.CommitAllOffsets(ctx, group, offsets)
	}
	if err != nil && !f.exportFailing && ctx.Err() == nil {
		fmt.Fprintf(os.Stderr, "cannot update the offsets of consumer group %s for topic %s: %v\n", group, f.endpoint.topic, err)
	}
	f.exportFailing = err != nil
}
