package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// idPrefix is the prefix of the connector's transactional IDs and consumer group names.
const idPrefix = "runink-"

// marker records that a publication (one delivery of rows to the sink) is complete, which makes delivery
// exactly-once. The marker is stored as a committed offset of a consumer group that has no members. The offset is
// committed inside the publication's transaction, so it exists if and only if the messages do. Brokers expire it
// like the offsets of any unused group, by default after a week.
//
// The successive publications of a streaming pipeline form a series and share one marker. The marker's offset is the
// number of the last publication, and its metadata is that publication's ID.
type marker struct {
	*session
	topic kadm.TopicDetail
	name  string // the group name and the transactional ID
	// number and id identify the last publication. They are valid only if found is true.
	found  bool
	number uint64
	id     string
}

// transactionalID returns a publication's transactional ID, which is also its group name.
func transactionalID(pub *connector.Publication) string { return idPrefix + cmp.Or(pub.Series, pub.ID) }

// loadMarker reads the named marker.
func (s *session) loadMarker(ctx context.Context, topic, name string) (*marker, error) {
	c := kadm.NewClient(s.Client)
	t, err := describeTopic(ctx, c, topic)
	if err != nil {
		return nil, err
	}
	// Request a producer ID first. This makes the brokers commit or abort any open transaction of an earlier
	// publisher, so the marker reflects that transaction's outcome.
	if _, _, err := s.ProducerID(ctx); err != nil {
		return nil, err
	}
	m := &marker{session: s, topic: t, name: name}
	return m, m.read(ctx)
}

// read fetches the last publication from the brokers.
func (m *marker) read(ctx context.Context) error {
	offsets, err := kadm.NewClient(m.Client).FetchOffsets(kadm.RequireStable(ctx), m.name)
	m.found = false
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	if err == nil {
		err = offsets.Error()
	}
	if last, ok := offsets.Lookup(m.topic.Topic, 0); ok && last.At >= 0 {
		m.found, m.number, m.id = true, uint64(last.At), last.Metadata
	}
	return err
}

// refresh reads the marker again instead of trusting the cached copy. The client stays in use across broker
// restarts, so the brokers may have been restored from a backup since the last read. refresh returns an error if
// another publisher has advanced the marker.
func (m *marker) refresh(ctx context.Context) error {
	lastKnown := m.number
	if err := m.read(ctx); err != nil || m.number <= lastKnown {
		return err
	}
	return errors.New("another publisher has taken over")
}

// isPublished reports whether a publication is already complete. It returns an error if the brokers have lost
// earlier publications of the series, which Publication.Lacks detects.
func (m *marker) isPublished(pub *connector.Publication) (bool, error) {
	switch {
	case m.found && pub.Lacks(m.number):
		return false, connector.Invalid("run the pipeline once with --reread; or, to continue without the lost rows, delete the consumer group "+m.name,
			"the brokers have lost publications %d to %d of this stream: they were restored from a backup", m.number+1, pub.Number-1)
	case m.found:
		return pub.Done(m.number, m.id)
	case pub.Lacks(0):
		fmt.Fprintf(os.Stderr, "warning: the brokers have no record of an earlier publication to topic %s. Either the sink was idle for longer "+
			"than offsets.retention.minutes, or the topic was recreated or restored from a backup and is missing rows\n", m.topic.Topic)
	}
	return false, nil
}

// skipEmpty records an empty publication in its series' marker. It commits the offset directly, because a
// publication without messages has no transaction.
func (m *marker) skipEmpty(ctx context.Context, pub *connector.Publication) error {
	m.found, m.number, m.id = true, pub.Number, pub.ID
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: m.topic.Topic, At: int64(m.number), LeaderEpoch: -1, Metadata: m.id})
	return kadm.NewClient(m.Client).CommitAllOffsets(ctx, m.name, offsets)
}

// set adds the marker to the current transaction.
func (m *marker) set(ctx context.Context, pub *connector.Publication) error {
	m.found, m.number, m.id = true, pub.Number, pub.ID // safe to set early: a producer whose transaction fails is discarded
	producer, epoch, err := m.ProducerID(ctx)
	if err != nil {
		return err
	}
	if err := retryInTransaction(ctx, func() error { return m.addGroup(ctx, producer, epoch) }); err != nil {
		return err
	}
	return retryInTransaction(ctx, func() error { return m.commitOffset(ctx, producer, epoch) })
}

// markerVersions lowers the versions of requests to those that set implements. From version 5 on, TxnOffsetCommit
// belongs to a transaction protocol that brokers may have turned off. limit may be nil.
func markerVersions(limit *kversion.Versions) *kversion.Versions {
	var versions kversion.Versions
	cmp.Or(limit, kversion.Stable()).EachMaxKeyVersion(func(key, version int16) {
		if key == kmsg.TxnOffsetCommit.Int16() {
			version = min(version, 4)
		}
		versions.SetMaxKeyVersion(key, version)
	})
	return &versions
}

// retryInTransaction repeats a request while the coordinator is busy or lacks metadata. The client library does that
// only for its own requests.
func retryInTransaction(ctx context.Context, request func() error) error {
	const maxRetries = 30
	for backoff := retry.Jittered(20*time.Millisecond, time.Second); ; {
		err := request()
		if !kerr.IsRetriable(err) && !errors.Is(err, kerr.ConcurrentTransactions) || backoff.Retries() == maxRetries {
			return err
		}
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

func (m *marker) addGroup(ctx context.Context, producer int64, epoch int16) error {
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.Group = m.name, m.name
	add.ProducerID, add.ProducerEpoch = producer, epoch
	added, err := add.RequestWith(ctx, m.Client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(added.ErrorCode)
}

func (m *marker) commitOffset(ctx context.Context, producer int64, epoch int16) error {
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.Group = m.name, m.name
	commit.ProducerID, commit.ProducerEpoch = producer, epoch
	partition := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	partition.Offset, partition.Metadata = int64(m.number), &m.id
	topic := kmsg.NewTxnOffsetCommitRequestTopic()
	topic.Topic = m.topic.Topic
	topic.Partitions = append(topic.Partitions, partition)
	commit.Topics = append(commit.Topics, topic)
	committed, err := commit.RequestWith(ctx, m.Client)
	if err != nil {
		return err
	}
	for _, t := range committed.Topics {
		for _, p := range t.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return err
}
