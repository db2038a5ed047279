package edge

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pause"
)

// A message starts with its kind in one byte. The channel and a number follow, each in four little-endian bytes.
const (
	kindFrame  = iota + 1 // the number is the length of the frame that follows
	kindCredit            // the producer may send that many more bytes
	kindBack              // the number is the length of the frame.Back that follows
	kindClose             // no more frames follow on the channel
	kindClosed            // the answer to kindClose
	kindPing              // the link is alive
	kindBye               // all channels are closed, and no message follows

	headerSize = 9
)

// ioBuffer is the size of a link's buffers for small messages. Larger frames bypass them.
const ioBuffer = 64 << 10

// Options configures a Link.
type Options struct {
	// Peer names the process at the other end, for errors.
	Peer string
	// QueueBytes is how many bytes of frames may wait for the connection before the producers block.
	QueueBytes int
	// Pack compresses the frames that are sent. It pays off between nodes.
	Pack bool
	// Timeout is how long the peer may be silent before the link fails. It must be the same at both ends. Zero means
	// no limit, which suits a socket within a node because the kernel reports the exit of the peer.
	Timeout time.Duration
	// Pauses extends Timeout after this process was frozen. It may be nil.
	Pauses *pause.Detector
}

// Link is one end of the connection between two processes. Add the channels with Sender and Receiver, and then call
// Run. The peer must add the opposite end of each channel. The channels may be used before Run is called.
//
// The goroutine that reads the connection never waits for a consumer. It does not need to, because a producer sends
// only as many bytes as its consumer has granted. Without these credits, the frames of a blocked channel would
// hold up the barrier that its consumer is waiting for on another channel.
type Link struct {
	opt Options

	mu        sync.Mutex
	senders   map[uint32]*Sender
	receivers map[uint32]*Receiver
	open      int // channels that are not closed yet
	queue     []message
	queued    int       // bytes of the bodies in queue
	hasWork   sync.Cond // wakes the writer
	hasRoom   sync.Cond // wakes the producers that wait for the queue
	err       error
}

type message struct {
	kind            byte
	channel, number uint32
	body            []byte
}

// NewLink returns a Link without channels.
func NewLink(opt Options) *Link {
	l := &Link{opt: opt, senders: map[uint32]*Sender{}, receivers: map[uint32]*Receiver{}}
	l.hasWork.L, l.hasRoom.L = &l.mu, &l.mu
	return l
}

// Run carries the link's channels over c until all of them are closed, and then closes c. If the link fails or ctx
// is done first, the channels fail with the error that Run returns.
//
// Errors: Unavailable if the peer has exited or is silent; Corrupt if it violates the protocol.
func (l *Link) Run(ctx context.Context, c Conn) error {
	closeConn := sync.OnceValue(c.Close)
	fail := func(err error) {
		l.fail(err)
		_ = closeConn() // interrupts the reader and the writer; the link's error is the one to report
	}
	defer context.AfterFunc(ctx, func() { fail(context.Cause(ctx)) })()
	var wg sync.WaitGroup
	written := make(chan struct{})
	wg.Go(func() {
		defer close(written)
		if err := l.write(c); err != nil {
			fail(l.describe(err))
		}
	})
	if l.opt.Timeout > 0 {
		wg.Go(func() { l.ping(written) })
	}
	if err := l.read(c); err != nil {
		fail(l.describe(err))
	}
	wg.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.err == nil:
		return closeConn()
	case l.open == 0: // Every frame has arrived. The peer may exit before the network has delivered its last message.
		return nil
	}
	return l.err
}

// describe converts an error of the connection.
func (l *Link) describe(err error) error {
	op := "exchange rows with slice " + l.opt.Peer
	switch {
	case errors.Is(err, errProtocol):
		return errs.E(errs.Corrupt, op, "%w", err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errs.E(errs.Unavailable, op, "the slice has not responded for %s", l.opt.Timeout).
			WithHint("if both slices are healthy, check that their nodes can reach each other over UDP")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errs.E(errs.Unavailable, op, "the slice closed the connection before the end of the data")
	}
	return errs.E(errs.Unavailable, op, "%w", err)
}

var errProtocol = errors.New("the slice sent an invalid message")

func (l *Link) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return
	}
	l.err = err
	l.hasWork.Broadcast()
	l.hasRoom.Broadcast()
	for _, s := range l.senders {
		s.changed.Broadcast()
	}
	for _, r := range l.receivers {
		r.changed.Broadcast()
	}
}

// wait blocks until ready returns true, the link fails or ctx is done. The caller must hold mu.
func (l *Link) wait(ctx context.Context, changed *sync.Cond, ready func() bool) error {
	if ready() {
		return nil
	}
	defer context.AfterFunc(ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		changed.Broadcast()
	})()
	for !ready() {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case l.err != nil:
			return l.err
		}
		changed.Wait()
	}
	return nil
}

// enqueue passes a message to the writer. The caller must hold mu.
func (l *Link) enqueue(m message) {
	l.queue, l.queued = append(l.queue, m), l.queued+len(m.body)
	l.hasWork.Signal()
}

// take waits for messages, and returns all of them. The last message of a link is kindBye. With it, neither end
// closes the connection while it has unread data, which would make TCP discard what that end has yet to deliver.
func (l *Link) take() ([]message, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.queue) == 0 && l.open > 0 && l.err == nil {
		l.hasWork.Wait()
	}
	taken := l.queue
	l.queue, l.queued = nil, 0
	l.hasRoom.Broadcast()
	if l.open == 0 {
		taken = append(taken, message{kind: kindBye})
	}
	return taken, l.err
}

func (l *Link) write(c Conn) error {
	w := bufio.NewWriterSize(c, ioBuffer)
	var header [headerSize]byte
	for {
		taken, err := l.take()
		if err != nil {
			return err
		}
		for _, m := range taken {
			header[0] = m.kind
			binary.LittleEndian.PutUint32(header[1:], m.channel)
			binary.LittleEndian.PutUint32(header[5:], m.number)
			if _, err := w.Write(header[:]); err != nil {
				return err
			}
			if _, err := w.Write(m.body); err != nil {
				return err
			}
		}
		if err := w.Flush(); err != nil || taken[len(taken)-1].kind == kindBye {
			return err
		}
	}
}

// ping keeps an idle link alive until written is closed. Two nodes that are partitioned only from each other keep
// their leases, so without a timeout they would wait 15 minutes for TCP to give up.
func (l *Link) ping(written <-chan struct{}) {
	tick := time.NewTicker(l.opt.Timeout / 4)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			l.mu.Lock()
			l.enqueue(message{kind: kindPing})
			l.mu.Unlock()
		case <-written:
			return
		}
	}
}

// timedReader fails a read that receives nothing within the timeout.
type timedReader struct {
	c   Conn
	opt Options
}

func (r timedReader) Read(p []byte) (int, error) {
	if r.opt.Timeout > 0 {
		return r.opt.Pauses.Read(r.c, p, r.opt.Timeout)
	}
	return r.c.Read(p)
}

func (l *Link) read(c Conn) error {
	r := bufio.NewReaderSize(timedReader{c, l.opt}, ioBuffer)
	var header [headerSize]byte
	for {
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return err
		}
		m := message{kind: header[0], channel: binary.LittleEndian.Uint32(header[1:]), number: binary.LittleEndian.Uint32(header[5:])}
		if m.kind == kindFrame || m.kind == kindBack {
			if m.number == 0 || m.number > maxFrame {
				return errProtocol
			}
			m.body = make([]byte, m.number)
			if _, err := io.ReadFull(r, m.body); err != nil {
				return err
			}
		}
		if !l.deliver(m) {
			return errProtocol
		}
		if m.kind == kindBye {
			return nil
		}
	}
}

// deliver passes a message to its channel. It returns false if the message is not valid now.
func (l *Link) deliver(m message) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch m.kind {
	case kindPing:
		return true
	case kindBye:
		return l.open == 0
	case kindFrame, kindClose:
		r := l.receivers[m.channel]
		return r != nil && r.deliver(m)
	}
	s := l.senders[m.channel]
	return s != nil && s.deliver(m)
}

// channelClosed counts a closed channel. The caller must hold mu.
func (l *Link) channelClosed() {
	l.open--
	l.hasWork.Signal()
}
