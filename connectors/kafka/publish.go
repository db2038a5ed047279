package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/sdk/connector"
)

const (
	// transactionTimeout limits the duration of a transaction. It is the maximum that brokers allow by default.
	transactionTimeout = 15 * time.Minute
	// followTimeout limits a transaction that starts before the run has finished. While the transaction is open,
	// read_committed consumers cannot read past its first message.
	followTimeout = time.Minute
	// abortTimeout limits the time to abort a transaction.
	abortTimeout = 10 * time.Second
	// Limits on unacknowledged messages, which are held in memory.
	maxBufferedBytes = 16 << 20
	maxBuffered      = 20_000
	recordsPerAlloc  = 256
)

// Publish implements connector.Sink. The messages and the marker become visible in a single transaction. The
// transactional ID is derived from the publication or its series. A new publisher therefore fences any earlier
// publisher, whether dead or slow, and ends that publisher's open transaction.
func (q *kafkaConnector) Publish(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	return q.publish(ctx, e, pub, transactionTimeout)
}

var errRunTooLong = fmt.Errorf("the run is taking longer than %s", followTimeout)

// Follow implements connector.Follower. The brokers receive messages while the run is still producing them. If the
// run takes too long, the transaction is aborted, and all messages are sent again after the run has finished.
func (q *kafkaConnector) Follow(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	ctx, cancel := context.WithTimeoutCause(ctx, followTimeout, errRunTooLong)
	defer cancel()
	return q.publish(ctx, e, pub, followTimeout+abortTimeout)
}

// publish writes a publication with the given transaction timeout.
func (q *kafkaConnector) publish(ctx context.Context, e connector.Endpoint, pub connector.Publication, timeout time.Duration) (err error) {
	var w *producer
	if pub.Recurs() {
		w, q.cachedProducer = q.cachedProducer, nil
	}
	if w != nil && !w.limitsUnchanged(ctx, e.Auth) {
		w.Close()
		w = nil
	}
	if w == nil {
		if w, err = newProducer(ctx, e, &pub, timeout); err != nil {
			return err
		}
	}
	if err = w.publish(ctx, pub); err == nil && pub.Recurs() {
		q.cachedProducer = w
	} else {
		w.Close()
	}
	return err
}

// Check implements connector.Checker. It verifies that the topic exists, and that the topic and the schema registry,
// if any, accept the rows.
func (*kafkaConnector) Check(ctx context.Context, e connector.Endpoint) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	s, ctx, err := open(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err = describeTopic(ctx, kadm.NewClient(s.Client), p.topic); err != nil {
		return explain(ctx, err, "inspect topic %s", p.topic)
	}
	if err := p.loadTopicLimits(ctx, e.Auth); err != nil {
		return err
	}
	_, err = p.newEncoder(ctx, e, false)
	return err
}

// abort aborts the current transaction. Otherwise, consumers would be blocked until it times out.
func (s *session) abort(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	if err := s.AbortBufferedRecords(ctx); err != nil {
		return fmt.Errorf("abort the transaction: %w", err)
	}
	if err := s.EndTransaction(ctx, kgo.TryAbort); err != nil {
		return fmt.Errorf("abort the transaction: %w", err)
	}
	return nil
}

// send produces a tombstone for each stale key, and then the rows. It waits until the brokers have acknowledged all
// messages, and returns their number.
func (s *session) send(ctx context.Context, p *parsedEndpoint, schema *encoder, pub connector.Publication, staleKeys map[string]string) (sent int, err error) {
	sendCtx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	for key := range staleKeys {
		s.Produce(ctx, &kgo.Record{Key: []byte(key)}, acknowledged)
		sent++
	}
	var records []kgo.Record // allocated in bulk
	headers := p.writerHeaders()
	if err := forEachMessage(ctx, p, schema, pub, func(key, value []byte, timestamp time.Time) error {
		if len(records) == 0 {
			records = make([]kgo.Record, min(sent+1, recordsPerAlloc))
		}
		records[0].Key, records[0].Value, records[0].Timestamp, records[0].Headers = key, value, timestamp, headers
		s.Produce(ctx, &records[0], acknowledged)
		records = records[1:]
		sent++
		return context.Cause(sendCtx)
	}); err != nil {
		return sent, err
	}
	if err := s.Flush(ctx); err != nil {
		return sent, err
	}
	return sent, context.Cause(sendCtx)
}
