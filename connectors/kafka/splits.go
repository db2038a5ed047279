package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/sdk/connector"
)

// offsetRange is a range of a partition's messages. from is inclusive, and to is exclusive.
type offsetRange struct {
	partition int32
	from, to  int64
	topicID   string // empty if unknown
}

// version encodes the range as a split version.
func (x offsetRange) version() string {
	return strings.TrimSpace(fmt.Sprintf("%d:%d-%d %s", x.partition, x.from, x.to, x.topicID))
}

func parseOffsetRange(version string) (x offsetRange, err error) {
	if _, err := fmt.Sscanf(version, "%d:%d-%d", &x.partition, &x.from, &x.to); err != nil {
		return offsetRange{}, fmt.Errorf("invalid split version %q: %w", version, err)
	}
	_, x.topicID, _ = strings.Cut(version, " ")
	return x, nil
}

// topicID returns a topic's ID, which distinguishes it from other topics with the same name. Brokers before Kafka
// 2.8 have no topic IDs.
func topicID(t kadm.TopicDetail) string {
	if t.ID == (kadm.TopicID{}) {
		return ""
	}
	return t.ID.String()
}

// idsDiffer reports whether two topic IDs are both known and different.
func idsDiffer(a, b string) bool { return a != "" && b != "" && a != b }

// Splits implements connector.Source. Each non-empty partition is one split, which extends to the partition's
// current end offset. An empty topic has a single split.
func (*kafkaConnector) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	s, ctx, err := open(ctx, &p, e.Auth)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	admin := kadm.NewClient(s.Client)
	ranges, err := p.offsetRanges(ctx, admin)
	if err == nil && e.Follow && !slices.ContainsFunc(ranges, func(x offsetRange) bool { return x.from < x.to }) {
		ranges, err = p.newestRanges(ctx, admin)
	}
	if err != nil {
		return nil, explain(ctx, err, "inspect topic %s", p.topic)
	}
	var out []connector.Split
	for i, x := range ranges {
		if x.from < x.to || i == len(ranges)-1 && out == nil {
			out = append(out, p.split(x))
		}
	}
	return out, nil
}

// sampleOffsets is the number of offsets per partition that newestRanges covers.
const sampleOffsets = 1000

// newestRanges returns the ranges of the newest messages in each partition, ignoring from=. With follow=true, splits
// are read only to infer the columns. If there are no messages after from= yet, older messages can serve as the
// sample.
func (p parsedEndpoint) newestRanges(ctx context.Context, c *kadm.Client) ([]offsetRange, error) {
	p.from = position{end: earliest}
	ranges, err := p.offsetRanges(ctx, c)
	for i, x := range ranges {
		ranges[i].from = max(x.from, x.to-sampleOffsets)
	}
	return ranges, err
}

func (p *parsedEndpoint) split(x offsetRange) connector.Split {
	return connector.Split{Name: p.splitName(x.partition), Size: -1, Version: x.version()}
}

func (p *parsedEndpoint) splitName(partition int32) string {
	return fmt.Sprintf("%s, partition %d", p.topic, partition)
}

// offsetRanges returns the range to read in each partition.
func (p *parsedEndpoint) offsetRanges(ctx context.Context, c *kadm.Client) ([]offsetRange, error) {
	topic, err := describeTopic(ctx, c, p.topic)
	if err != nil {
		return nil, err
	}
	var bounds topicBounds
	if bounds.start, err = requireAllPartitions(c.ListStartOffsets(ctx, p.topic)); err != nil {
		return nil, err
	}
	// End at the last stable offset, because later offsets may belong to transactions that are still open.
	if bounds.end, err = requireAllPartitions(c.ListCommittedOffsets(ctx, p.topic)); err != nil {
		return nil, err
	}
	from, err := p.from.resolve(ctx, c, p.topic, bounds)
	if err != nil {
		return nil, err
	}
	to, err := p.to.resolve(ctx, c, p.topic, bounds)
	if err != nil {
		return nil, err
	}
	var out []offsetRange
	for partition, end := range mapsx.Sorted(to) {
		out = append(out, offsetRange{partition, from[partition], end, topicID(topic)})
	}
	return out, nil
}

// describeTopic fetches a topic's metadata.
func describeTopic(ctx context.Context, c *kadm.Client, topic string) (kadm.TopicDetail, error) {
	topics, err := c.ListTopics(ctx, topic)
	if err == nil {
		err = topics.Error()
	}
	return topics[topic], err
}

// requireAllPartitions turns an error in any partition into an error for the whole response.
func requireAllPartitions(offsets kadm.ListedOffsets, err error) (kadm.ListedOffsets, error) {
	if err == nil {
		err = offsets.Error()
	}
	return offsets, err
}
