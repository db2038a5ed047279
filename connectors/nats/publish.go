package nats

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
)

// Limits on unacknowledged messages, which are held in memory.
const (
	maxPending      = 2000
	maxPendingBytes = 8 << 20
)

// Publish implements connector.Sink. Each message has a unique ID, which lets the stream drop the duplicates of a
// retried publication within its deduplication window.
func (s *natsConnector) Publish(ctx context.Context, e connector.Endpoint, pub connector.Publication) (err error) {
	var w *publisher
	if pub.Recurs() {
		w, s.cachedPublisher = s.cachedPublisher, nil
	}
	if w == nil || w.js.Conn().IsClosed() {
		if w, err = newPublisher(ctx, e); err != nil {
			return err
		}
	}
	if err = w.publish(ctx, pub); err == nil && pub.Recurs() {
		s.cachedPublisher = w
	} else {
		w.js.Conn().Close()
	}
	return explain(err, "write to subject %s", w.subject)
}

// publisher is a connection for writing to a subject that a stream stores.
type publisher struct {
	js                  jetstream.JetStream
	subject             string
	stream              string                                     // the stream that stores the subject
	checkedAtReconnects *uint64                                    // the connection's reconnect count when checkSeries last succeeded
	lastSent            uint64                                     // the last publication for which this publisher sent messages
	onError             atomic.Pointer[func(id string, err error)] // receives the asynchronous errors of the current publication
}

func newPublisher(ctx context.Context, e connector.Endpoint) (*publisher, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	w := &publisher{subject: p.subject}
	c, js, err := open(
		ctx, &p, e.Auth,
		jetstream.WithPublishAsyncMaxPending(maxPending), jetstream.WithPublishAsyncTimeout(responseTimeout),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) {
			(*w.onError.Load())(m.Header.Get(jetstream.MsgIDHeader), err)
		}),
	)
	if err != nil {
		return nil, err
	}
	if w.stream, err = js.StreamNameBySubject(ctx, p.subject); err != nil { // without a stream, nothing would acknowledge the messages
		c.Close()
		return nil, explain(err, "write to subject %s", p.subject)
	}
	w.js = js
	return w, nil
}

func (w *publisher) publish(ctx context.Context, pub connector.Publication) error {
	if err := w.checkSeries(ctx, &pub); err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	rejected := &rejectedRows{pub: pub}
	w.onError.Store(new(func(id string, err error) {
		if !rejected.record(id, err) {
			fail(err)
		}
	}))
	if err := send(ctx, w.js, w.subject, rejected); err != nil {
		return err
	}
	if rejected.anyAccepted() {
		w.lastSent = pub.Number
	}
	return rejected.report()
}

// Check implements connector.Checker. It verifies that a stream stores the subject.
func (*natsConnector) Check(ctx context.Context, e connector.Endpoint) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	c, js, err := open(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = js.StreamNameBySubject(ctx, p.subject)
	return explain(err, "inspect subject %s", p.subject)
}

// send publishes each line of the parts as a message, and waits until the stream has acknowledged all of them.
func send(ctx context.Context, js jetstream.JetStream, subject string, rejected *rejectedRows) error {
	pendingBytes := 0
	for i, part := range rejected.pub.Parts {
		in := bufio.NewReaderSize(io.NewSectionReader(part, part.Header, part.Size-part.Header), int(min(part.Size, 256<<10)))
		row := int64(0)
		for atEOF := false; !atEOF && ctx.Err() == nil; {
			line, err := in.ReadBytes('\n') // a fresh slice, because the message retains it
			atEOF = errors.Is(err, io.EOF)
			if err != nil && !atEOF {
				return err
			}
			if line = bytes.TrimSuffix(line, []byte("\n")); len(line) == 0 {
				continue
			}
			row++
			m, id := &nats.Msg{Subject: subject, Data: line}, rejected.messageID(i, row)
			if _, err := js.PublishMsgAsync(m, jetstream.WithMsgID(id), jetstream.WithStallWait(responseTimeout)); rejected.record(id, err) {
				continue
			} else if err != nil {
				return err
			}
			if pendingBytes += len(line); pendingBytes > maxPendingBytes {
				if err := awaitAcks(ctx, js); err != nil {
					return err
				}
				pendingBytes = 0
			}
		}
	}
	return awaitAcks(ctx, js)
}

// awaitAcks waits until the stream has acknowledged all sent messages.
func awaitAcks(ctx context.Context, js jetstream.JetStream) error {
	select {
	case <-js.PublishAsyncComplete():
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
