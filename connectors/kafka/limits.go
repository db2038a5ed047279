package kafka

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/sdk/connector"
)

const (
	// maxBatchBytes is the default batch size limit of Kafka brokers and clients.
	maxBatchBytes = 1_000_012
	// batchOverhead is the maximum size of a single-message batch, excluding the key and the value.
	batchOverhead = 100
	// maxBytesConfig is the topic setting that limits the message size.
	maxBytesConfig      = "max.message.bytes"
	cleanupPolicyConfig = "cleanup.policy"
)

// loadTopicLimits looks up the maximum message size and whether messages need a key. If the topic allows messages
// above Kafka's default size, the default still applies. Otherwise batches, which are held in memory, would grow to
// the topic's limit.
func (p *parsedEndpoint) loadTopicLimits(ctx context.Context, auth string) error {
	p.maxMessageBytes = maxBatchBytes - batchOverhead
	s, ctx, err := open(ctx, p, auth)
	if err != nil {
		return err
	}
	defer s.Close()
	configs, err := s.topicConfigs(ctx, p.topic)
	if err != nil {
		return explain(ctx, err, "inspect topic %s", p.topic)
	}
	if limit, err := strconv.Atoi(configs[maxBytesConfig]); err == nil {
		p.maxMessageBytes = max(min(p.maxMessageBytes, limit-batchOverhead), 0)
	}
	p.compacted = strings.Contains(configs[cleanupPolicyConfig], "compact")
	if p.compacted && p.keyColumn == "" {
		return connector.InvalidField(optionKey, "set key= to the column that identifies a row", "topic %s is compacted, so every message needs a key", p.topic)
	}
	return nil
}

// topicConfigs returns a topic's settings, or nil if the user may not read them or the server does not offer them.
func (s *session) topicConfigs(ctx context.Context, name string) (map[string]string, error) {
	configs, err := kadm.NewClient(s.Client).DescribeTopicConfigs(ctx, name)
	if _, denied := errors.AsType[*kadm.AuthError](err); denied || err != nil && s.lacksRequest(ctx, kmsg.DescribeConfigs) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	topic, err := configs.On(name, nil)
	if err != nil || topic.Err != nil {
		return nil, nil // the user may lack permission; other problems are reported when the topic is used
	}
	values := map[string]string{}
	for _, c := range topic.Configs {
		values[c.Key] = c.MaybeValue()
	}
	return values, nil
}

// lacksRequest reports whether the server says that it does not implement a request.
func (s *session) lacksRequest(ctx context.Context, key kmsg.Key) bool {
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "runink", "0"
	versions, err := request.RequestWith(ctx, s.Client)
	return err == nil && versions.ErrorCode == 0 && !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == key.Int16() })
}

func errTooLarge(size, limit int) error {
	return connector.Invalid("send such rows to a @dlq, or raise "+maxBytesConfig+" for the topic if it is below 1 MB", "the message is %d bytes, but the topic's limit is %d", size, limit)
}

func errNoKey(column string) error {
	return connector.Invalid("send such rows to a @dlq, or filter them out", "%s has no value, but a compacted topic requires a key for every message", column)
}
