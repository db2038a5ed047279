package main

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
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// watchInterval is how often a stream checks for new partitions.
const watchInterval = 2 * time.Second

// Stream implements connector.Streamer. Each partition is a split. A source can run as several parallel copies, and
// partition p is read by the copy with index p modulo the number of copies.
func (*kafkaConnector) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	s, ctx, err := open(ctx, &p, e.Auth, kgo.MetadataMinAge(watchInterval/4))
	if err != nil {
		return err
	}
	defer s.Close()
	f := &follower{session: s, admin: kadm.NewClient(s.Client), endpoint: &p, feed: feed}
	if p.registryURLs != nil {
		if f.registry, err = p.openRegistry(e.Auth); err != nil {
			return err
		}
		defer f.registry.close()
	}
	if err = f.loadOrigin(ctx); err == nil {
		err = f.loadTableConfigs(ctx)
	}
	if err == nil {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return f.follow(ctx) })
		g.Go(func() error { return f.exportOffsets(ctx, idPrefix+feed.ID+"-"+e.Block) })
		err = g.Wait()
	}
	return explain(ctx, err, "follow topic %s", p.topic)
}

// follower reads the partitions that are assigned to one parallel copy of a source.
type follower struct {
	*session
	admin    *kadm.Client
	endpoint *parsedEndpoint
	registry *registry // nil if messages are plain JSON
	feed     *connector.Feed

	origin  origin
	configs map[string]string // the topic's settings, if the source is a table
	tails   []*partitionTail  // sorted by partition number

	inRounds  bool          // see errTransactional
	withheld  bool          // the engine still withholds the snapshot, so positions within the round are harmless
	keySchema atomic.Uint32 // see checkKeySchema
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
		if text, ok := f.feed.From[f.endpoint.splitName(partition)]; ok {
			_, f.origin, _, err = parsePosition(text)
			break
		}
	}
	return err
}

var errTopicChanged = errors.New("the topic's partitions or leaders have changed")

// follow reads messages. After an error, it refreshes the topic's metadata and retries. It returns if the error
// persists or is not retryable.
func (f *follower) follow(ctx context.Context) error {
	const delay, maxFailures = 100 * time.Millisecond, 100
	for failures := 0; ; failures++ {
		topic, err := f.refreshTopic(ctx)
		if err == nil {
			err = f.assignPartitions(ctx, &topic)
		}
		if err != nil {
			return err
		}
		started := time.Now()
		err = f.read(ctx, &topic)
		if errors.Is(err, errTransactional) {
			f.inRounds = true
			continue
		}
		if time.Since(started) > watchInterval {
			failures = 0
		}
		if errors.Is(err, kerr.OffsetOutOfRange) {
			if rangeErr := f.endpoint.checkOffsetsInRange(ctx, f.admin, f.offsets()); rangeErr != nil {
				return rangeErr
			}
			return errors.New("a broker does not have an offset that is within its partition's range")
		}
		if !errors.Is(err, errTopicChanged) && !kerr.IsRetriable(err) || failures == maxFailures {
			return err
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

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

// assignPartitions tells the feed which partitions this copy of the source reads, and sends the initial position of
// each new partition.
func (f *follower) assignPartitions(ctx context.Context, topic *kadm.TopicDetail) (err error) {
	var names []string
	var ranges []offsetRange
	numKnown := len(f.tails)
	for partition := int32(f.feed.Copy); int(partition) < len(topic.Partitions); partition += int32(f.feed.Copies) {
		name := f.endpoint.splitName(partition)
		names = append(names, name)
		if len(names) <= numKnown {
			continue
		}
		t := &partitionTail{cursor: cursor{partition: partition}, name: name}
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
	if err := f.feed.Splits(names); err != nil {
		return err
	}
	for _, t := range f.tails[numKnown:] {
		if err := f.feed.Send(connector.Piece{Split: t.name, Position: f.origin.position(t.offset, t.last) + t.table.suffix()}); err != nil {
			return err
		}
	}
	return nil
}

// read runs one reader per broker, until a reader fails or the topic changes.
func (f *follower) read(ctx context.Context, topic *kadm.TopicDetail) error {
	byLeader, lastRead := map[int32][]*partitionTail{}, map[int32]messageStamp{}
	for _, t := range f.tails {
		leader := topic.Partitions[t.partition].Leader
		if leader < 0 {
			return fmt.Errorf("partition %d: %w", t.partition, kerr.LeaderNotAvailable)
		}
		byLeader[leader] = append(byLeader[leader], t)
		if t.last != nil {
			lastRead[t.partition] = *t.last
		}
	}
	if err := f.verifyHistory(ctx, topic, lastRead, f.offsets()); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	if f.inRounds {
		g.Go(func() error { return f.readInRounds(ctx, topic, byLeader) })
	} else {
		for leader, tails := range byLeader {
			g.Go(func() error { return f.newReader().run(ctx, topic, leader, tails) })
		}
	}
	g.Go(func() error { return f.watch(ctx, topic) })
	return g.Wait()
}

func (f *follower) watch(ctx context.Context, topic *kadm.TopicDetail) error {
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
		if !maps.EqualFunc(current.Partitions, topic.Partitions, func(a, b kadm.PartitionDetail) bool { return a.Leader == b.Leader }) {
			return errTopicChanged
		}
	}
}

// exportOffsets stores committed positions as consumer group offsets, for the benefit of lag monitors. Runs never
// read these offsets, so a failure is only logged.
func (f *follower) exportOffsets(ctx context.Context, group string) error {
	for failing := false; ; {
		var committed map[string]string
		select {
		case committed = <-f.feed.Committed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		topic, err := f.refreshTopic(ctx)
		var offsets kadm.Offsets
		for partition := int32(f.feed.Copy); err == nil && int(partition) < len(topic.Partitions); partition += int32(f.feed.Copies) {
			if text, ok := committed[f.endpoint.splitName(partition)]; ok {
				var offset int64
				offset, _, _, err = parsePosition(text)
				offsets.AddOffset(f.endpoint.topic, partition, offset, -1)
			}
		}
		if err == nil && len(offsets) > 0 {
			err = f.admin.CommitAllOffsets(ctx, group, offsets)
		}
		if err != nil && !failing && ctx.Err() == nil {
			fmt.Fprintf(os.Stderr, "cannot update the offsets of consumer group %s for topic %s: %v\n", group, f.endpoint.topic, err)
		}
		failing = err != nil
	}
}
