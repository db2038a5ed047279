package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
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

// Publish implements connector.Sink. Messages and marker become visible by one transaction. Its id is that of
// the publication: who begins it again ends what an earlier publisher, dead or slow, had begun.
func (queue) Publish(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	return publish(ctx, e, pub, transactionTime)
}

var errLong = fmt.Errorf("the run takes longer than %s", followTime)

// Follow implements connector.Follower: the servers get messages while the run makes more. If that takes too long, they
// forget them, and get all of them when the run has ended.
func (queue) Follow(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	ctx, cancel := context.WithTimeoutCause(ctx, followTime, errLong)
	defer cancel()
	return publish(ctx, e, pub, followTime+abortTime)
}

// publish makes a publication whose transaction the servers end after a time.
func publish(ctx context.Context, e connector.Endpoint, pub connector.Publication, life time.Duration) error {
	if os.Getenv("GOGC") == "" {
		// Little of the messages lives. With the default, writing takes a sixth more processor time (make bench,
		// connect/kafka-write).
		debug.SetGCPercent(400)
	}
	p, err := locate(e)
	if err != nil {
		return err
	}
	if err := p.measure(ctx, e.Auth); err != nil {
		return err
	}
	s, ctx, err := open(
		ctx, &p, e.Auth, kgo.ProducerBatchMaxBytes(int32(p.largest+overhead)),
		kgo.TransactionalID(prefix+pub.ID), kgo.TransactionTimeout(life),
		kgo.DefaultProduceTopic(p.topic), kgo.RecordDeliveryTimeout(patience),
		kgo.MaxBufferedBytes(maxBufferedBytes), kgo.MaxBufferedRecords(maxBuffered),
	)
	if err != nil {
		return err
	}
	defer s.Close()
	schema, err := p.encoder(ctx, e, false)
	if err == nil && schema.unregistered() { // a run that fails registers none
		for i := 0; i < len(pub.Parts) && err == nil; i++ {
			err = pub.Parts[i].End(ctx)
		}
		if err == nil {
			schema, err = p.encoder(ctx, e, true)
		}
	}
	if err != nil {
		return err
	}
	return explain(ctx, s.publish(ctx, &p, schema, pub), "write to topic %s", p.topic)
}

// Check implements connector.Checker: the topic is there, and it and a schema registry take the rows.
func (queue) Check(ctx context.Context, e connector.Endpoint) error {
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

func (s *session) publish(ctx context.Context, p *place, schema *encoder, pub connector.Publication) error {
	m, err := s.marker(ctx, p.topic, pub.ID)
	if err != nil {
		return err
	}
	// First the transaction of an earlier publisher is ended, one way or the other; then the marker tells which.
	if _, _, err := s.ProducerID(ctx); err != nil {
		return err
	}
	if done, err := m.there(ctx); err != nil {
		return err
	} else if done {
		return messages(ctx, p, schema, pub, func(_, _ []byte, _ time.Time) error { return nil }) // it names the refused rows again
	}
	if err := s.BeginTransaction(); err != nil {
		return err
	}
	sent, err := s.send(ctx, p, schema, pub)
	if err == nil && sent > 0 {
		err = m.set(ctx)
	}
	if err != nil {
		return errors.Join(err, s.abort(ctx))
	}
	return s.EndTransaction(ctx, kgo.TryCommit)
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
			records = make([]kgo.Record, recordsAtOnce)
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
