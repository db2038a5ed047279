package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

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
	// The last publication, if found is set.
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
	return m, m.read(ctx)
}

// read asks the servers for the last publication.
func (m *marker) read(ctx context.Context) error {
	offsets, err := kadm.NewClient(m.Client).FetchOffsets(kadm.RequireStable(ctx), m.name)
	if m.found = false; errors.Is(err, kerr.GroupIDNotFound) {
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

// refresh reads the marker again. A client outlasts a restart of the servers, which may have gone back in time.
func (m *marker) refresh(ctx context.Context) error {
	own := m.number
	if err := m.read(ctx); err != nil || m.number <= own {
		return err
	}
	return errors.New("another publisher has taken over")
}

// there reports whether a publication is complete.
func (m *marker) there(pub *connector.Publication) (bool, error) {
	switch {
	case m.found && pub.Lacks(m.number):
		return false, connector.Invalid("run the pipeline once with --reread; or, to go on without the lost rows, delete the group "+m.name,
			"the servers have lost the publications %d to %d of this stream: they were restored from a backup", m.number+1, pub.Number-1)
	case m.found:
		return pub.Done(m.number, m.id)
	case pub.Lacks(0):
		fmt.Fprintf(os.Stderr, "warning: the servers know of no earlier publication to topic %s. Either the sink was quiet for longer than offsets.retention.minutes, "+
			"or the topic was made anew or restored from a backup, and lacks rows\n", m.topic.Topic)
	}
	return false, nil
}

// pass moves the marker of a series past a publication without messages, which has no transaction.
func (m *marker) pass(ctx context.Context, pub *connector.Publication) error {
	m.found, m.number, m.id = true, pub.Number, pub.ID
	var offsets kadm.Offsets
	offsets.Add(kadm.Offset{Topic: m.topic.Topic, At: int64(m.number), LeaderEpoch: -1, Metadata: m.id})
	return kadm.NewClient(m.Client).CommitAllOffsets(ctx, m.name, offsets)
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
