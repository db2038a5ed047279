package main

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/runink/runink/sdk/connector"
)

const (
	// largestBatch is what servers and clients of Kafka take by default, in bytes.
	largestBatch = 1_000_012
	// overhead is the most that a batch of one message has beside its key and its value.
	overhead = 100
	// limitOption is the topic's own limit.
	limitOption  = "max.message.bytes"
	policyOption = "cleanup.policy"
)

// measure finds out how large a message may be, and whether it needs a key. A limit of the topic that is above the default does not count: batches would
// be as large, and are in memory.
func (p *place) measure(ctx context.Context, auth string) error {
	p.largest = largestBatch - overhead
	s, ctx, err := open(ctx, p, auth)
	if err != nil {
		return err
	}
	defer s.Close()
	all, err := kadm.NewClient(s.Client).DescribeTopicConfigs(ctx, p.topic)
	if _, denied := errors.AsType[*kadm.AuthError](err); denied {
		return nil
	}
	if err != nil {
		return explain(ctx, err, "look at topic %s", p.topic)
	}
	topic, err := all.On(p.topic, nil)
	if err != nil || topic.Err != nil {
		return nil // the user may not ask; what else is wrong is told when the topic is written
	}
	for _, c := range topic.Configs {
		if limit, err := strconv.Atoi(c.MaybeValue()); c.Key == limitOption && err == nil {
			p.largest = max(min(p.largest, limit-overhead), 0)
		}
		p.compacted = p.compacted || c.Key == policyOption && strings.Contains(c.MaybeValue(), "compact")
	}
	if p.compacted && p.key == "" {
		return connector.InvalidField(optionKey, "write key= with the column that tells rows apart", "topic %s is compacted, and takes only messages with a key", p.topic)
	}
	return nil
}

func errLarge(size, largest int) error {
	return connector.Invalid("send such rows to a @dlq, or raise "+limitOption+" of the topic if it is below 1 MB", "the message has %d bytes, and the topic takes up to %d", size, largest)
}

func errNoKey(column string) error {
	return connector.Invalid("send such rows to a @dlq, or filter them out", "%s has no value, and a compacted topic takes only messages with a key", column)
}
