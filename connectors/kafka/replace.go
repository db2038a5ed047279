package kafka

import (
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/sdk/connector"
)

// keyDigest stands for a message key, and takes less memory.
type keyDigest [16]byte

func digestOfKey(key []byte) keyDigest {
	sum := sha256.Sum256(key)
	return keyDigest(sum[:])
}

// writerHeader holds connector.Ownership.Writer in each message of a sink that may have to delete its own keys.
const writerHeader = "runink.writer"

func (p *parsedEndpoint) writerHeaders() []kgo.RecordHeader {
	if p.ownership == nil {
		return nil
	}
	return []kgo.RecordHeader{{Key: writerHeader, Value: []byte(p.ownership.Writer)}}
}

// headerSize returns the bytes that writerHeaders take in a message.
func (p *parsedEndpoint) headerSize() int {
	const lengths = 2
	if p.ownership == nil {
		return 0
	}
	return lengths + len(writerHeader) + len(p.ownership.Writer)
}

func writerOf(m *kgo.Record) string {
	at := slices.IndexFunc(m.Headers, func(h kgo.RecordHeader) bool { return h.Key == writerHeader })
	if at < 0 {
		return ""
	}
	return string(m.Headers[at].Value)
}

// staleKeys returns the sink's keys that have a value in the topic, but not in a publication that replaces the sink's rows.
// It returns nil for any other publication.
func (w *producer) staleKeys(ctx context.Context, pub connector.Publication) (map[string]string, error) {
	if !pub.Replaces && !w.endpoint.replaces || w.endpoint.upsert == nil {
		return nil, nil
	}
	if pub.Refuse != nil {
		pub.Refuse = func(connector.Refused) error { return nil } // send reports them.
	}
	written := map[keyDigest]struct{}{}
	if err := forEachMessage(ctx, &w.endpoint, w.schema, pub, func(key, _ []byte, _ time.Time) error {
		written[digestOfKey(key)] = struct{}{}
		return nil
	}); err != nil {
		return nil, err
	}
	whole := parsedEndpoint{topic: w.endpoint.topic, from: position{end: earliest}, to: position{end: latest}}
	ranges, err := whole.offsetRanges(ctx, kadm.NewClient(w.Client))
	stale, own := map[string]string{}, w.endpoint.ownership // The values are the doubts about deleting the keys.
	for i := 0; i < len(ranges) && err == nil; i++ {
		followsOwn := false // The sink has marked all its messages since the first marked one.
		err = w.eachInRange(ctx, whole.topic, ranges[i], func(m *kgo.Record) error {
			isOwn := own != nil && writerOf(m) == own.Writer
			followsOwn = followsOwn || isOwn
			switch _, remains := written[digestOfKey(m.Key)]; {
			case remains || m.Key == nil:
			case m.Value == nil:
				delete(stale, string(m.Key))
			case own == nil:
				stale[string(m.Key)] = ""
			case isOwn:
				stale[string(m.Key)] = own.Doubt
			case followsOwn || writerOf(m) != "":
				delete(stale, string(m.Key))
			default:
				stale[string(m.Key)] = connector.UnknownWriter
			}
			return nil
		})
	}
	if err != nil {
		return nil, err
	}
	for _, doubt := range stale {
		if doubt != "" {
			return nil, connector.Undecided(int64(len(stale)), doubt)
		}
	}
	return stale, nil
}
