package nats

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// workQueues acknowledges the messages of a source's work queues. It has its own goroutine, because backpressure
// blocks the followers.
type workQueues struct {
	js     jetstream.JetStream
	prefix string // of the consumers' names

	mu       sync.Mutex
	byStream map[string]*workQueue
}

// workQueue holds the unacknowledged messages of one consumer.
type workQueue struct {
	conn     *nats.Conn
	consumer string

	mu        sync.Mutex
	committed uint64
	held      []delivery // in sequence order
}

type delivery struct {
	seq   uint64
	reply string // an empty message to this subject is the acknowledgement
}

func (w *workQueues) add(stream, consumer string) *workQueue {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.byStream[stream] = &workQueue{conn: w.js.Conn(), consumer: consumer}
	return w.byStream[stream]
}

// acknowledge handles committed positions until ctx is done or an error occurs.
func (w *workQueues) acknowledge(ctx context.Context, committed <-chan map[string]string) error {
	for {
		select {
		case positions := <-committed:
			if err := w.commit(positions); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (w *workQueues) commit(positions map[string]string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for stream, q := range w.byStream {
		if positions[stream] == "" {
			continue
		}
		p, err := parsePosition(positions[stream])
		if err == nil {
			err = q.commit(p.seq)
		}
		if err != nil {
			return fmt.Errorf("acknowledge messages of work queue %s: %w", stream, err)
		}
	}
	return nil
}

// close acknowledges the final checkpoint and deletes the consumers, after all other goroutines have returned. If it
// fails, the next process does both.
func (w *workQueues) close(ctx context.Context, committed <-chan map[string]string) {
	if !w.js.Conn().IsConnected() {
		return
	}
	var err error
	select {
	case positions := <-committed:
		err = w.commit(positions)
	default:
	}
	for stream, q := range w.byStream {
		if err == nil {
			err = w.js.DeleteConsumer(context.WithoutCancel(ctx), stream, q.consumer)
		}
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "warning: cannot close the consumer of a work queue: %v\n", err)
	}
}

// hold acknowledges a message as soon as its position is committed.
func (q *workQueue) hold(seq uint64, reply string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if seq <= q.committed {
		return q.conn.Publish(reply, nil)
	}
	if n := len(q.held); n == 0 || q.held[n-1].seq < seq { // otherwise this is a redelivery
		q.held = append(q.held, delivery{seq, reply})
	}
	return nil
}

// commit acknowledges the messages up to seq. The server must confirm the last acknowledgement, because publishing
// reports neither a deleted consumer nor a missing permission.
func (q *workQueue) commit(seq uint64) (err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.committed = seq
	hasMore := func() bool { return len(q.held) > 0 && q.held[0].seq <= seq }
	for err == nil && hasMore() {
		reply := q.held[0].reply
		q.held = q.held[1:]
		if hasMore() {
			err = q.conn.Publish(reply, nil)
		} else {
			_, err = q.conn.Request(reply, nil, responseTimeout)
		}
	}
	return err
}
