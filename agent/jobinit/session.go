package jobinit

import (
	"context"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// session is a caller outside the job, through all its streams. A stream ends with each restart of an agent, each change
// of the leader, and after some hours. Both sides count messages and keep those that the other has not confirmed, so
// the step notices only a pause.
type session struct {
	ctx    context.Context // ends when the caller has left, or was away for callerTime
	cancel context.CancelFunc

	mu        sync.Mutex
	changed   *sync.Cond
	inputs    []*v1.StepInput
	received  int64            // inputs so far
	outputs   []*v1.StepOutput // that the caller has not confirmed
	confirmed int64            // outputs before those
	stream    *int             // identifies the present stream; nil while there is none
	away      *time.Timer
	over      bool  // the step has ended
	err       error // with that
}

// serveSession starts the step of a new session, or continues that of a known one.
func (s *Server) serveSession(first *v1.StepInput, c job.Caller) error {
	open := first.GetOpen()
	s.mu.Lock()
	x := s.sessions[open.Session]
	if x == nil && first.Received == 0 {
		x = &session{}
		x.changed = sync.NewCond(&x.mu)
		x.ctx, x.cancel = context.WithCancel(context.Background())
		x.away = time.AfterFunc(callerTime, x.cancel)
		s.sessions[open.Session] = x
		context.AfterFunc(x.ctx, func() {
			x.change(func() {})
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.sessions, open.Session)
		})
		go func() {
			err := s.serveStep(x.ctx, open.GetStep(), &sender{Caller: x})
			x.change(func() { x.over, x.err = true, err })
		}()
	}
	s.mu.Unlock()
	if x == nil {
		return errs.E(errs.Conflict, "", "its caller was away for more than %v", callerTime)
	}
	x.take(first)
	return x.carry(c, first.Received)
}

func (x *session) change(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f()
	x.changed.Broadcast()
}

// await locks the session, and returns when ready is true or the session has ended. The caller unlocks.
func (x *session) await(ready func() bool) error {
	for x.mu.Lock(); x.ctx.Err() == nil && !ready(); {
		x.changed.Wait()
	}
	return x.ctx.Err()
}

// Send implements job.Caller.
func (x *session) Send(m *v1.StepOutput) error {
	err := x.await(func() bool { return len(x.outputs) < 4*job.ConfirmEvery })
	defer x.mu.Unlock()
	if err == nil {
		m.Received, x.outputs = x.received, append(x.outputs, m)
		x.changed.Broadcast()
	}
	return err
}

// Recv implements job.Caller.
func (x *session) Recv() (m *v1.StepInput, err error) {
	err = x.await(func() bool { return len(x.inputs) > 0 })
	defer x.mu.Unlock()
	if err == nil {
		m, x.inputs[0], x.inputs = x.inputs[0], nil, x.inputs[1:]
	}
	return m, err
}

// carry sends the outputs after the first sent ones, until the step has ended or the stream is lost or replaced.
func (x *session) carry(c job.Caller, sent int64) error {
	stream := new(int)
	x.change(func() {
		x.stream = stream
		x.away.Stop()
	})
	leave := func() {
		x.change(func() {
			if x.stream == stream {
				x.stream = nil
				x.away.Reset(callerTime)
			}
		})
	}
	defer leave()
	go func() {
		defer leave()
		for m, err := c.Recv(); err == nil; m, err = c.Recv() {
			x.take(m)
		}
	}()
	// The first, empty message tells the caller that it has reached the job.
	for m := (&v1.StepOutput{}); ; sent++ {
		err := c.Send(m)
		if err == nil {
			m, err = x.next(stream, sent)
		}
		if err != nil || m == nil {
			return err
		}
	}
}

// next returns the output after the first sent ones, or nil after the last.
func (x *session) next(stream *int, sent int64) (*v1.StepOutput, error) {
	more := func() bool { return sent-x.confirmed < int64(len(x.outputs)) }
	err := x.await(func() bool { return more() || x.over || x.stream != stream })
	defer x.mu.Unlock()
	switch {
	case err != nil:
		return nil, err
	case x.stream != stream || sent < x.confirmed:
		return nil, errs.E(errs.Unavailable, "", "the stream was lost or replaced")
	case more():
		return x.outputs[sent-x.confirmed], nil
	}
	return nil, x.err
}

// take ignores an input that the caller repeats.
func (x *session) take(m *v1.StepInput) {
	if m.GetRelease() != nil {
		x.cancel()
		return
	}
	x.change(func() {
		if n := min(m.Received-x.confirmed, int64(len(x.outputs))); n > 0 {
			clear(x.outputs[:n])
			x.outputs, x.confirmed = x.outputs[n:], x.confirmed+n
		}
		if m.Sequence == x.received+1 {
			x.inputs, x.received = append(x.inputs, m), m.Sequence
		}
	})
}
