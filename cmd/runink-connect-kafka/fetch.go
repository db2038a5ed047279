package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/runink/runink/sdk/connector"
)

const (
	// fetchSize is how much a server sends at once, compressed.
	fetchSize = 1 << 20
	// fetchWait is how long a server may wait for messages.
	fetchWait = connector.AtEndEvery
	// patience is how long nothing may come, while servers restart or elect a leader.
	patience = time.Minute
)

// fetcher asks for the messages of an extract. The library's own consumer makes 170 bytes for each message of an answer, which may
// have hundreds of thousands.
type fetcher struct {
	*session
	topic   string
	x       extract
	details kadm.TopicDetail // nothing: they have to be asked for
}

// answer is what a server sent.
type answer struct {
	from int64 // the offset that was asked for
	*kmsg.FetchResponseTopicPartition
	err error
}

// all sends answers until there is nothing more, or an error, which is the last one. It asks for the next one while the last one
// is used. Who receives does so until the channel is closed.
func (f *fetcher) all(ctx context.Context, answers chan<- answer) {
	defer close(answers)
	for at := f.x.from; at < f.x.to; {
		a := answer{from: at}
		if a.FetchResponseTopicPartition, a.err = f.next(ctx, at); a.err != nil {
			a.err = fmt.Errorf("at offset %d of %d: %w", at, f.x.to, a.err)
		}
		if answers <- a; a.err != nil {
			return
		}
		at = behind(a.RecordBatches, at)
	}
}

// next waits for messages from an offset on.
func (f *fetcher) next(ctx context.Context, at int64) (*kmsg.FetchResponseTopicPartition, error) {
	wait, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("the server has sent nothing for %s", patience))
	defer cancel()
	var last error
	for {
		p, err := f.ask(wait, at)
		switch {
		case err == nil && behind(p.RecordBatches, at) > at:
			return p, nil
		case wait.Err() != nil && last != nil && ctx.Err() == nil:
			return nil, fmt.Errorf("%w: %w", context.Cause(wait), last)
		case wait.Err() != nil:
			return nil, context.Cause(wait)
		case err != nil && !passes(err):
			return nil, err
		case err != nil:
			last, f.details = err, kadm.TopicDetail{} // another server may lead the partition now
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-wait.Done():
		}
	}
}

// passes reports whether an error may be gone soon.
func passes(err error) bool {
	if lasts(err) {
		return false
	}
	_, said := errors.AsType[*kerr.Error](err)
	return !said || kerr.IsRetriable(err)
}

// ask makes one request.
func (f *fetcher) ask(ctx context.Context, at int64) (*kmsg.FetchResponseTopicPartition, error) {
	if f.details.Topic == "" {
		var err error
		if f.details, err = detail(ctx, kadm.NewClient(f.Client), f.topic); err != nil {
			return nil, err
		}
	}
	if differ(idOf(f.details), f.x.topic) {
		return nil, connector.Invalid("run the pipeline again", "the topic was made anew since the run began")
	}
	leader := f.details.Partitions[f.x.partition].Leader
	got, err := f.fetch(ctx, &f.details, leader, []cursor{{f.x.partition, at}})
	if err != nil {
		return nil, err
	}
	if len(got) != 1 {
		return nil, errAnswer
	}
	return &got[0], kerr.ErrorForCode(got[0].ErrorCode)
}

// cursor is the next offset of a partition.
type cursor struct {
	partition int32
	at        int64
}

var errAnswer = errors.New("the server has answered something else")

// fetch asks a server for the messages of partitions that it leads. Each partition of the answer has an error code of its own.
func (s *session) fetch(ctx context.Context, t *kadm.TopicDetail, leader int32, from []cursor) ([]kmsg.FetchResponseTopicPartition, error) {
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic, topic.TopicID = t.Topic, t.ID
	for _, c := range from {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition, partition.FetchOffset, partition.PartitionMaxBytes = c.partition, c.at, int32(min(fetchSize, 4*fetchSize/len(from)))
		partition.CurrentLeaderEpoch = t.Partitions[c.partition].LeaderEpoch // A new leader refuses it, and may have other messages.
		topic.Partitions = append(topic.Partitions, partition)
	}
	r := kmsg.NewPtrFetchRequest()
	// MaxBytes is beyond the partitions' limits, and of no effect: where it ends an answer, kfake does not say which
	// transactions were aborted.
	r.MaxWaitMillis, r.MinBytes, r.MaxBytes, r.Topics = int32(fetchWait.Milliseconds()), 1, 16*fetchSize, []kmsg.FetchRequestTopic{topic}
	r.IsolationLevel = 1 // of committed transactions only
	response, err := s.Broker(int(leader)).RetriableRequest(ctx, r)
	if err != nil {
		return nil, err
	}
	got := response.(*kmsg.FetchResponse)
	if err := kerr.ErrorForCode(got.ErrorCode); err != nil {
		return nil, err
	}
	if len(got.Topics) != 1 {
		return nil, errAnswer
	}
	return got.Topics[0].Partitions, nil
}
