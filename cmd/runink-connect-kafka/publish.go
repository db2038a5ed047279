package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/sdk/connector"
)

const (
	// transactionTime is how long a transaction may take, the longest that servers allow by default.
	transactionTime = 15 * time.Minute
	// followTime is how long a transaction may take that begins before the run has ended. Who reads the topic with
	// read_committed gets nothing behind the first message of a transaction until that ends.
	followTime = time.Minute
	// abortTime is how long it may take to end a transaction without effect.
	abortTime = 10 * time.Second
	// Messages that no server has acknowledged are in memory.
	maxBufferedBytes = 16 << 20
	maxBuffered      = 20_000
	recordsAtOnce    = 256
)

// Publish implements connector.Sink. Messages and marker become visible by one transaction. Its id is that of the publication,
// or of its series: who begins it again ends what an earlier publisher, dead or slow, had begun.
func (q *queue) Publish(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	return q.publish(ctx, e, pub, transactionTime)
}

var errLong = fmt.Errorf("the run takes longer than %s", followTime)

// Follow implements connector.Follower: the servers get messages while the run makes more. If that takes too long, they
// forget them, and get all of them when the run has ended.
func (q *queue) Follow(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	ctx, cancel := context.WithTimeoutCause(ctx, followTime, errLong)
	defer cancel()
	return q.publish(ctx, e, pub, followTime+abortTime)
}

// publish makes a publication whose transaction the servers end after a time.
func (q *queue) publish(ctx context.Context, e connector.Endpoint, pub connector.Publication, life time.Duration) (err error) {
	var w *producer
	if pub.Recurs() {
		w, q.kept = q.kept, nil
	}
	if w != nil && !w.fits(ctx, e.Auth) {
		w.Close()
		w = nil
	}
	if w == nil {
		if w, err = newProducer(ctx, e, &pub, life); err != nil {
			return err
		}
	}
	if err = w.publish(ctx, pub); err == nil && pub.Recurs() {
		q.kept = w
	} else {
		w.Close()
	}
	return err
}

// Check implements connector.Checker: the topic is there, and it and a schema registry take the rows.
func (*queue) Check(ctx context.Context, e connector.Endpoint) error {
	p, err := locate(e)
	if err != nil {
		return err
	}
	s, ctx, err := open(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err = detail(ctx, kadm.NewClient(s.Client), p.topic); err != nil {
		return explain(ctx, err, "look at topic %s", p.topic)
	}
	if err := p.measure(ctx, e.Auth); err != nil {
		return err
	}
	_, err = p.encoder(ctx, e, false)
	return err
}

// abort ends a transaction without effect. Readers would wait for it until its time is over.
func (s *session) abort(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
	defer cancel()
	if err := s.AbortBufferedRecords(ctx); err != nil {
		return fmt.Errorf("abort the transaction: %w", err)
	}
	if err := s.EndTransaction(ctx, kgo.TryAbort); err != nil {
		return fmt.Errorf("abort the transaction: %w", err)
	}
	return nil
}

// send writes the messages, and returns their number when the servers have them all.
func (s *session) send(ctx context.Context, p *place, schema *encoder, pub connector.Publication) (sent int, err error) {
	working, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	var records []kgo.Record // made many at once
	if err := messages(ctx, p, schema, pub, func(key, value []byte, at time.Time) error {
		if len(records) == 0 {
			records = make([]kgo.Record, min(sent+1, recordsAtOnce))
		}
		records[0].Key, records[0].Value, records[0].Timestamp = key, value, at
		s.Produce(ctx, &records[0], acknowledged)
		records = records[1:]
		sent++
		return context.Cause(working)
	}); err != nil {
		return sent, err
	}
	if err := s.Flush(ctx); err != nil {
		return sent, err
	}
	return sent, context.Cause(working)
}
