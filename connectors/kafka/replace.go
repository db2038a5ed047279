package kafka

import (
	"context"
	"crypto/sha256"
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

// staleKeys returns the keys that have a value in the topic, but not in a publication that replaces the topic's rows.
// It returns nil for any other publication.
func (w *producer) staleKeys(ctx context.Context, pub connector.Publication) (map[string]bool, error) {
	if !pub.Replaces || w.endpoint.upsert == nil {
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
	stale := map[string]bool{}
	for i := 0; i < len(ranges) && err == nil; i++ {
		err = w.eachInRange(ctx, whole.topic, ranges[i], func(m *kgo.Record) error {
			switch _, remains := written[digestOfKey(m.Key)]; {
			case remains || m.Key == nil:
			case m.Value == nil:
				delete(stale, string(m.Key))
			default:
				stale[string(m.Key)] = true
			}
			return nil
		})
	}
	return stale, err
}
