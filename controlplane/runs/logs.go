package runs

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// logRelay connects log readers to the streams that agents push. It does not buffer, so a slow reader applies
// backpressure to the agent's stream.
type logRelay struct {
	mu      sync.Mutex
	lastID  uint64
	readers map[string]*logReader
}

type logReader struct {
	node   string
	chunks chan *apiv1.LogChunk
	ended  chan struct{} // closed when the agent's stream has ended or can no longer arrive
	once   sync.Once

	// The following fields may be read only after ended is closed.
	complete bool   // the agent sent the entire log
	refusal  string // why the agent cannot send the log
}

// logStartTimeout is how long a node may take to start sending a requested log, before TimeScale is applied. The
// node only has to look up a file and open a stream. The timeout is needed because a request or response that is
// lost in transit is never resent.
const logStartTimeout = 10 * time.Second

func newLogRelay() *logRelay { return &logRelay{readers: map[string]*logReader{}} }

func (l *logReader) end(complete bool) {
	l.once.Do(func() {
		l.complete = complete
		close(l.ended)
	})
}

// refuse ends the read with the reason that the agent gave.
func (l *logReader) refuse(reason string) {
	l.once.Do(func() {
		l.refusal = reason
		close(l.ended)
	})
}

func (l *logRelay) open(node string) (string, *logReader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	id := strconv.FormatUint(l.lastID, 10)
	r := &logReader{node: node, chunks: make(chan *apiv1.LogChunk), ended: make(chan struct{})}
	l.readers[id] = r
	return id, r
}

func (l *logRelay) close(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.readers, id)
}

func (l *logRelay) get(id, node string) *logReader {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.readers[id]; r != nil && r.node == node {
		return r
	}
	return nil
}

// endNodeReaders ends all reads from a node whose session has ended.
func (l *logRelay) endNodeReaders(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.readers {
		if r.node == node {
			r.end(false)
		}
	}
}

// LogStream is the server side of AgentService.PushLog.
type LogStream interface {
	Context() context.Context
	Recv() (*apiv1.LogChunk, error)
	SendAndClose(*apiv1.PushLogResponse) error
}

// PushLog forwards a log from the node's agent to the reader that requested it. If the reader is gone, PushLog
// returns an error, which tells the agent to stop sending.
func (m *Manager) PushLog(stream LogStream, node string) error {
	const op = "push log"
	t, err := m.currentTerm(op)
	if err != nil {
		return err
	}
	var r *logReader
	complete := false
	defer func() {
		if r != nil {
			r.end(complete)
		}
	}()
	for {
		c, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			complete = true
			return stream.SendAndClose(&apiv1.PushLogResponse{})
		}
		if err != nil {
			return err
		}
		if r == nil {
			if r = t.logs.get(c.Id, node); r == nil {
				return errs.E(errs.NotFound, op, "log %s has no reader", c.Id)
			}
		}
		if t.logs.get(c.Id, node) != r {
			return errs.E(errs.NotFound, op, "log %s no longer has a reader", c.Id)
		}
		select {
		case r.chunks <- c:
		case <-r.ended:
			return errs.E(errs.NotFound, op, "log %s no longer has a reader", c.Id)
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-t.ctx.Done():
			return errs.E(errs.Unavailable, op, "this control node is no longer the leader")
		}
	}
}

// awaitSession returns a node's session. It waits for the session while the node holds a lease, because healthy
// nodes need time to reconnect after an election. It returns nil if the node has no lease or does not connect in
// time.
func (t *term) awaitSession(ctx context.Context, node string) (*session, error) {
	timeout := time.NewTimer(t.m.cfg.TimeScale.Apply(logStartTimeout))
	defer timeout.Stop()
	retry := time.NewTicker(t.m.cfg.TimeScale.Apply(logRetry))
	defer retry.Stop()
	for {
		if s := t.session(node); s != nil || !t.leases.isHeld(node) {
			return s, nil
		}
		select {
		case <-retry.C:
		case <-timeout.C:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-t.ctx.Done():
			return nil, errs.E(errs.Unavailable, "read log", "this control node is no longer the leader").WithHint("try again")
		}
	}
}

// readLog requests one log stream of an attempt from its node, starting at offset, and passes the chunks to send in
// order. It returns the offset reached. The error is nil once the stream is complete (with follow) or everything
// stored so far has been read.
func (t *term) readLog(ctx context.Context, node string, key *apiv1.SliceKey, stream string, offset int64, follow bool, send func(*apiv1.LogChunk) error) (int64, error) {
	return t.relay(ctx, node, "the log of slice "+key.Slice, &apiv1.LogRequest{Key: key, Stream: stream, Offset: offset, Follow: follow}, send)
}

// NodeReport requests a diagnostic report (see package diagnose) of at most limit bytes from a node's agent.
func (m *Manager) NodeReport(ctx context.Context, node, name string, limit int) (data []byte, err error) {
	op := "request report from node " + node
	t, err := m.currentTerm(op)
	if err != nil {
		return nil, err
	}
	_, err = t.relay(ctx, node, "this report", &apiv1.LogRequest{Key: &apiv1.SliceKey{}, Report: name}, func(c *apiv1.LogChunk) error {
		data = append(data, c.Data...)
		if len(data) > limit {
			return errs.E(errs.Exhausted, op, "the report exceeds %d bytes", limit)
		}
		return nil
	})
	return data, err
}

// relay implements readLog for an arbitrary request. subject describes the requested data in error messages.
func (t *term) relay(ctx context.Context, node, subject string, req *apiv1.LogRequest, send func(*apiv1.LogChunk) error) (int64, error) {
	const op = "read log"
	key, offset := req.Key, req.Offset
	s, err := t.awaitSession(ctx, node)
	if err != nil {
		return offset, err
	}
	if s == nil {
		return offset, errs.E(errs.Unavailable, op, "node %s, which stores %s, has no session", node, subject).WithField(key.Slice)
	}
	id, r := t.logs.open(node)
	defer func() {
		t.logs.close(id)
		r.end(false)
		s.requestLog(&apiv1.LogRequest{Id: id, Key: key, Cancel: true})
	}()
	req.Id = id
	s.requestLog(req)
	timeout := time.NewTimer(t.m.cfg.TimeScale.Apply(logStartTimeout))
	defer timeout.Stop()
	for {
		select {
		case c := <-r.chunks:
			timeout.Stop() // the stream has started; later chunks may take arbitrarily long
			if c.Error != "" {
				return offset, errs.E(errs.NotFound, op, "%s", c.Error).WithField(key.Slice)
			}
			if len(c.Data) == 0 {
				continue
			}
			if err := send(c); err != nil {
				return offset, err
			}
			offset = c.Offset + int64(len(c.Data))
		case <-timeout.C:
			return offset, errs.E(errs.Unavailable, op, "node %s has a session but did not start sending %s within %s", node, subject, t.m.cfg.TimeScale.Apply(logStartTimeout)).
				WithField(key.Slice).WithHint("try again; the node's agent may be short of memory or CPU time")
		case <-r.ended:
			if r.refusal != "" {
				return offset, errs.E(errs.Unavailable, op, "node %s cannot send %s: %s", node, subject, r.refusal).
					WithField(key.Slice).WithHint("try again")
			}
			if t.session(node) != s {
				return offset, errs.E(errs.Unavailable, op, "node %s lost its session", node).WithField(key.Slice)
			}
			if !r.complete {
				// The node's session may have ended too, because the log stream can break before the leader notices
				// the end of the session.
				return offset, errs.E(errs.Unavailable, op, "the stream from node %s was interrupted", node).WithField(key.Slice)
			}
			return offset, nil
		case <-ctx.Done():
			return offset, ctx.Err()
		case <-t.ctx.Done():
			return offset, errs.E(errs.Unavailable, op, "this control node is no longer the leader").WithHint("try again")
		}
	}
}
