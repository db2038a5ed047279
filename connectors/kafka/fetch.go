package kafka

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
	// fetchSize is the number of compressed bytes that one fetch requests from a partition.
	fetchSize = 1 << 20
	// fetchWait is how long a broker may wait for messages before it responds.
	fetchWait = connector.AtEndEvery
	// responseTimeout is how long to wait for data while brokers restart or elect a leader.
	responseTimeout = time.Minute
)

// fetcher fetches the messages of an offset range. The client library's consumer is not used, because it allocates
// 170 bytes per message, and a response can hold hundreds of thousands of messages.
type fetcher struct {
	*session
	topic   string
	offsets offsetRange
	details kadm.TopicDetail // the zero value means that the metadata must be fetched
}

// fetchResult is a broker's response to one fetch.
type fetchResult struct {
	from int64 // the requested offset
	*kmsg.FetchResponseTopicPartition
	err error
}

// fetchAll sends results until the range is exhausted or an error occurs. An error is always the last result. The
// next response is fetched while the receiver processes the previous response. The receiver must drain the channel
// until it is closed.
func (f *fetcher) fetchAll(ctx context.Context, results chan<- fetchResult) {
	defer close(results)
	for offset := f.offsets.from; offset < f.offsets.to; {
		result := fetchResult{from: offset}
		if result.FetchResponseTopicPartition, result.err = f.next(ctx, offset); result.err != nil {
			result.err = fmt.Errorf("at offset %d of %d: %w", offset, f.offsets.to, result.err)
		}
		results <- result
		if result.err != nil {
			return
		}
		offset = nextOffset(result.RecordBatches, offset)
	}
}

// next waits for messages starting at an offset.
func (f *fetcher) next(ctx context.Context, offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	waitCtx, cancel := context.WithTimeoutCause(ctx, responseTimeout, fmt.Errorf("the broker sent no data for %s", responseTimeout))
	defer cancel()
	var lastErr error
	for {
		p, err := f.fetchOnce(waitCtx, offset)
		switch {
		case err == nil && nextOffset(p.RecordBatches, offset) > offset:
			return p, nil
		case waitCtx.Err() != nil && lastErr != nil && ctx.Err() == nil:
			return nil, fmt.Errorf("%w: %w", context.Cause(waitCtx), lastErr)
		case waitCtx.Err() != nil:
			return nil, context.Cause(waitCtx)
		case err != nil && !isTransient(err):
			return nil, err
		case err != nil:
			lastErr, f.details = err, kadm.TopicDetail{} // the partition may have a new leader
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-waitCtx.Done():
		}
	}
}

// isTransient reports whether an error may resolve itself soon.
func isTransient(err error) bool {
	if isPermanent(err) {
		return false
	}
	_, fromBroker := errors.AsType[*kerr.Error](err)
	return !fromBroker || kerr.IsRetriable(err)
}

// fetchOnce sends one fetch request.
func (f *fetcher) fetchOnce(ctx context.Context, offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	if f.details.Topic == "" {
		var err error
		if f.details, err = describeTopic(ctx, kadm.NewClient(f.Client), f.topic); err != nil {
			return nil, err
		}
	}
	if idsDiffer(topicID(f.details), f.offsets.topicID) {
		return nil, connector.Invalid("run the pipeline again", "the topic was recreated after the run started")
	}
	return f.fetchPartition(ctx, &f.details, cursor{f.offsets.partition, offset}, readCommitted)
}

// The isolation levels of a fetch request.
const readUncommitted, readCommitted = 0, 1

func (s *session) fetchPartition(ctx context.Context, t *kadm.TopicDetail, c cursor, isolation int8) (*kmsg.FetchResponseTopicPartition, error) {
	partitions, err := s.fetch(ctx, t, t.Partitions[c.partition].Leader, []cursor{c}, isolation)
	if err != nil {
		return nil, err
	}
	if len(partitions) != 1 {
		return nil, errUnexpectedResponse
	}
	return &partitions[0], kerr.ErrorForCode(partitions[0].ErrorCode)
}

// cursor is the next offset to read in a partition.
type cursor struct {
	partition int32
	offset    int64
}

var errUnexpectedResponse = errors.New("unexpected response from the broker")

// fetch requests messages from the broker that leads the partitions. Each partition in the response has its own
// error code.
func (s *session) fetch(ctx context.Context, t *kadm.TopicDetail, leader int32, cursors []cursor, isolation int8) ([]kmsg.FetchResponseTopicPartition, error) {
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic, topic.TopicID = t.Topic, t.ID
	for _, c := range cursors {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.Partition, partition.FetchOffset, partition.PartitionMaxBytes = c.partition, c.offset, int32(min(fetchSize, 4*fetchSize/len(cursors)))
		partition.CurrentLeaderEpoch = t.Partitions[c.partition].LeaderEpoch // If the leader has changed, its log may differ. Sending the known epoch makes a new leader reject the request.
		topic.Partitions = append(topic.Partitions, partition)
	}
	r := kmsg.NewPtrFetchRequest()
	// MaxBytes is above the sum of the partition limits, so that it never takes effect. If MaxBytes truncates a
	// response, kfake (the fake broker in tests) omits the list of aborted transactions.
	r.MaxWaitMillis, r.MinBytes, r.MaxBytes, r.Topics = int32(fetchWait.Milliseconds()), 1, 16*fetchSize, []kmsg.FetchRequestTopic{topic}
	r.IsolationLevel = isolation
	for {
		response, err := s.Broker(int(leader)).RetriableRequest(ctx, r)
		if err != nil {
			return nil, err
		}
		resp := response.(*kmsg.FetchResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return nil, err
		}
		if len(resp.Topics) == 1 {
			return resp.Topics[0].Partitions, nil
		}
		// A client that exceeds its quota gets no topics (KIP-219). The library waits for the throttle time before it
		// sends the next request.
		if len(resp.Topics) > 1 || resp.ThrottleMillis <= 0 {
			return nil, errUnexpectedResponse
		}
	}
}
