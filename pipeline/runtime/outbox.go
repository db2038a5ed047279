package runtime

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/wake"
)

// outbox assigns sequence numbers to the messages that a slice sends to its node, and keeps each message until it is
// acknowledged. Progress and metrics messages are cumulative, so only the latest of each is kept.
type outbox struct {
	conn  *slicechan.Conn
	token atomic.Pointer[slicechan.Token] // the latest response to requestToken
	// checkpoints has an entry for each slice of the process. It is empty in a batch run.
	checkpoints []*checkpointLink
	transfers   *transferLink

	mu      sync.Mutex
	cond    *sync.Cond
	seq     uint64
	acked   uint64
	pending []slicechan.Up
	metrics slicechan.Up // the latest metrics, kept for a restarted agent
	closed  error

	workersMu  sync.Mutex
	workers    []slicechan.Peer // the latest list
	setWorkers func([]slicechan.Peer)
	hasWorkers chan struct{} // capacity 1; a list has arrived
}

func newOutbox(conn *slicechan.Conn) *outbox {
	o := &outbox{conn: conn, transfers: newTransferLink(conn), hasWorkers: make(chan struct{}, 1)}
	o.cond = sync.NewCond(&o.mu)
	return o
}

// send assigns a sequence number to a message and sends it. While no agent is running, the packet waits in the
// socket buffer. If that buffer is full, send blocks.
func (o *outbox) send(u slicechan.Up) (seq uint64, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.seq++
	u.Seq = o.seq
	o.pending = slices.DeleteFunc(o.pending, func(old slicechan.Up) bool {
		return u.Progress != nil && old.Progress != nil || u.Metrics != nil && old.Metrics != nil
	})
	if u.Metrics != nil {
		o.metrics = u
	}
	o.pending = append(o.pending, u)
	return u.Seq, o.conn.Send(u)
}

// readAhead is how many messages from the node may wait, for each slice of a streaming run.
const readAhead = 16

// received is a message from the node, or the error that ends the channel.
type received struct {
	*slicechan.Down
	file *os.File
	err  error
}

// listen handles messages from the node until the channel closes. It calls stop when the node stops the slice and
// when the channel closes.
func (o *outbox) listen(stop func(reason error)) {
	// Handling a message can block on sending, and the agent can block on sending while it does not read. Reading
	// ahead keeps a burst of messages for many slices from stopping both ends.
	inbox := make(chan received, readAhead*len(o.checkpoints))
	go func() { // exits after the error that also ends this function
		for m := (received{}); m.err == nil; inbox <- m {
			m = received{Down: &slicechan.Down{}}
			m.file, m.err = o.conn.RecvFile(m.Down)
		}
	}()
	for d := range inbox {
		if err := d.err; err != nil {
			if errors.Is(err, io.EOF) {
				err = errs.E(errs.Unavailable, "receive from node", "the channel was closed")
			}
			o.mu.Lock()
			o.closed = err
			o.cond.Broadcast()
			o.mu.Unlock()
			stop(err)
			return
		}
		switch {
		case d.Stop != nil:
			stop(errs.E(errs.Unavailable, "run slice", "stopped: %s", d.Stop.Reason))
		case d.Hello != nil:
			o.transfers.handleMessage(d)
			o.resend()
			for _, l := range o.checkpoints {
				l.resend()
			}
		case d.Member < len(o.checkpoints) && (d.Order != nil || d.FileResponse != nil):
			o.checkpoints[d.Member].handleMessage(d.Down, d.file)
		case d.Workers != nil:
			o.workersMu.Lock()
			if o.workers = d.Workers.List; o.setWorkers != nil {
				o.setWorkers(o.workers)
			}
			o.workersMu.Unlock()
			wake.Up(o.hasWorkers)
		case d.Transfer != nil:
			o.transfers.handleMessage(d)
		case d.Token != nil:
			o.token.Store(d.Token)
		case d.Ack != 0:
			o.ack(d.Ack)
		}
	}
}

// firstWorkers waits for a list of workers, which the node sends to a coordinator as soon as it has started.
func (o *outbox) firstWorkers(ctx context.Context) ([]slicechan.Peer, error) {
	select {
	case <-o.hasWorkers:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	o.workersMu.Lock()
	defer o.workersMu.Unlock()
	return o.workers, nil
}

// onWorkers calls set with the current list of workers, and with each later one.
func (o *outbox) onWorkers(set func([]slicechan.Peer)) {
	o.workersMu.Lock()
	defer o.workersMu.Unlock()
	o.setWorkers = set
	set(o.workers)
}

func (o *outbox) ack(seq uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acked = max(o.acked, seq)
	for len(o.pending) > 0 && o.pending[0].Seq <= o.acked {
		o.pending = o.pending[1:]
	}
	o.cond.Broadcast()
}

// resend sends all unacknowledged messages to a restarted agent. It ignores send errors, because the next receive
// fails too.
func (o *outbox) resend() {
	o.mu.Lock()
	defer o.mu.Unlock()
	messages := o.pending
	if o.metrics.Metrics != nil && o.metrics.Seq <= o.acked {
		messages = append([]slicechan.Up{o.metrics}, messages...)
	}
	for _, u := range messages {
		if err := o.conn.Send(u); err != nil {
			return
		}
	}
}

// wait blocks until seq is acknowledged, the channel is closed, or ctx is done.
func (o *outbox) wait(ctx context.Context, seq uint64) error {
	stop := context.AfterFunc(ctx, func() {
		o.mu.Lock()
		o.cond.Broadcast()
		o.mu.Unlock()
	})
	defer stop()
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.acked < seq && o.closed == nil && ctx.Err() == nil {
		o.cond.Wait()
	}
	switch {
	case o.acked >= seq:
		return nil
	case o.closed != nil:
		return o.closed
	}
	return context.Cause(ctx)
}
