package main

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/sdk/connector"
)

// prefix begins the names of transactions and of groups with markers.
const prefix = "runink-"

// marker says that a publication is complete. It is an offset that a group without members commits in the
// publication's transaction, so it is there if and only if the messages are. Servers forget it when they forget
// the offsets of unused groups, by default after a week.
//
// A series has one marker: its offset is the number of the last publication, and its metadata is that publication's id.
type marker struct {
	*session
	topic kadm.TopicDetail
	name  string // of the group and of the transaction
	// The last publication, if found is set. Who has the transaction's id is the only one who can change it.
	found  bool
	number uint64
	id     string
}

// transactionOf returns the name of a publication's transaction and group.
func transactionOf(pub *connector.Publication) string { return prefix + cmp.Or(pub.Series, pub.ID) }

// marker reads a marker.
func (s *session) marker(ctx context.Context, topic, name string) (*marker, error) {
	c := kadm.NewClient(s.Client)
	t, err := detail(ctx, c, topic)
	if err != nil {
		return nil, err
	}
	// First the transaction of an earlier publisher is ended, one way or the other; then the marker tells which.
	if _, _, err := s.ProducerID(ctx); err != nil {
		return nil, err
	}
	m := &marker{session: s, topic: t, name: name}
	offsets, err := c.FetchOffsets(kadm.RequireStable(ctx), name)
	if errors.Is(err, kerr.GroupIDNotFound) {
		return m, nil
	}
	if err == nil {
		err = offsets.Error()
	}
	if last, ok := offsets.Lookup(topic, 0); ok && last.At >= 0 {
		m.found, m.number, m.id = true, uint64(last.At), last.Metadata
	}
	return m, err
}

// there reports whether a publication is complete.
func (m *marker) there(pub *connector.Publication) (bool, error) {
	if !m.found {
		return false, nil
	}
	return pub.Done(m.number, m.id)
}

// set makes the marker a part of the transaction.
func (m *marker) set(ctx context.Context, pub *connector.Publication) error {
	m.found, m.number, m.id = true, pub.Number, pub.ID // a producer whose transaction fails is not used again
	producer, epoch, err := m.ProducerID(ctx)
	if err != nil {
		return err
	}
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.Group = m.name, m.name
	add.ProducerID, add.ProducerEpoch = producer, epoch
	added, err := add.RequestWith(ctx, m.Client)
	if err == nil {
		err = kerr.ErrorForCode(added.ErrorCode)
	}
	if err != nil {
		return err
	}

	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.Group = m.name, m.name
	commit.ProducerID, commit.ProducerEpoch = producer, epoch
	partition := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	partition.Offset, partition.Metadata = int64(m.number), &m.id
	topic := kmsg.NewTxnOffsetCommitRequestTopic()
	topic.Topic, topic.TopicID = m.topic.Topic, m.topic.ID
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
