package jobinit

import (
	"context"
	"sync"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
)

// session represents a caller outside the job across reconnections. A stream breaks on every agent restart, on every
// leader change, and after a few hours. Both sides number their messages and buffer them until the other side
// confirms them, so the step sees only a pause.
type session struct {
	ctx     context.Context // done once the caller has left, or has been disconnected for too long
	absence absence
	cancel  context.CancelFunc

	mu          sync.Mutex
	changed     *sync.Cond
	inputs      []*v1.StepInput
	received    int64            // number of inputs received
	outputs     []*v1.StepOutput // outputs that the caller has not confirmed yet
	confirmed   int64            // number of confirmed outputs
	stream      *int             // identifies the current stream; nil while disconnected
	stopWaiting func()           // ends the wait for the caller
	outputBytes int              // size of outputs
	ended       bool             // the step has ended
	err         error            // the step's result
}

// serveSession starts the step of a new session, or resumes an existing session.
func (s *Server) serveSession(first *v1.StepInput, c job.Caller) error {
	open := first.GetOpen()
	s.mu.Lock()
	x := s.sessions[open.Session]
	if x == nil && first.Received == 0 {
		x = &session{absence: s.allocation.absence, stopWaiting: func() {}}
		x.changed = sync.NewCond(&x.mu)
		x.ctx, x.cancel = context.WithCancel(context.Background())
		s.sessions[open.Session] = x
		context.AfterFunc(x.ctx, func() {
			x.update(func() { x.stopWaiting() })
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.sessions, open.Session)
		})
		go func() {
			err := s.serveStep(x.ctx, open.GetStep(), &lockedCaller{Caller: x})
			if open.LastStep {
				s.allocation.finishLastStep()
			}
			x.update(func() { x.ended, x.err = true, err })
		}()
	}
	s.mu.Unlock()
	if x == nil {
		return errs.E(errs.Conflict, "", "the step's caller was disconnected for more than %v", s.allocation.absence.timeout)
	}
	x.handleInput(first)
	return x.serveStream(c, first.Received)
}

func (x *session) update(f func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	f()
	x.changed.Broadcast()
}

// await locks the session and waits until ready returns true or the session ends. The caller must unlock x.mu.
func (x *session) await(ready func() bool) error {
	for x.mu.Lock(); x.ctx.Err() == nil && !ready(); {
		x.changed.Wait()
	}
	return x.ctx.Err()
}

// maxAbsentOutput is how much output is buffered for a disconnected caller before the tasks block. It counts towards
// the job's memory.
const maxAbsentOutput = 4 << 20

// memoryOf estimates the bytes that a buffered message occupies.
func memoryOf(m *v1.StepOutput) int {
	return 200 + cap(m.GetStdout().GetData()) + cap(m.GetStderr().GetData())
}

// Send implements job.Caller.
func (x *session) Send(m *v1.StepOutput) error {
	err := x.await(func() bool {
		return len(x.outputs) < 4*job.AckInterval || x.stream == nil && x.outputBytes < maxAbsentOutput
	})
	defer x.mu.Unlock()
	if err == nil {
		m.Received, x.outputs = x.received, append(x.outputs, m)
		x.outputBytes += memoryOf(m)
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

// serveStream sends outputs on c, starting at index sent, until the step ends or the stream is lost or replaced.
func (x *session) serveStream(c job.Caller, sent int64) error {
	stream := new(int)
	x.update(func() {
		x.stream = stream
		x.stopWaiting()
	})
	leave := func() {
		x.update(func() {
			if x.stream == stream {
				x.stream = nil
				if x.ctx.Err() == nil {
					x.stopWaiting = x.absence.await(x.cancel)
				}
			}
		})
	}
	defer leave()
	go func() {
		defer leave()
		for m, err := c.Recv(); err == nil; m, err = c.Recv() {
			x.handleInput(m)
		}
	}()
	// An initial empty message tells the caller that it has reached the job.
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

// next waits for the output at index sent, and returns nil after the last output.
func (x *session) next(stream *int, sent int64) (*v1.StepOutput, error) {
	more := func() bool { return sent-x.confirmed < int64(len(x.outputs)) }
	err := x.await(func() bool { return more() || x.ended || x.stream != stream })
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

// handleInput processes a message from the caller. It ignores duplicate inputs.
func (x *session) handleInput(m *v1.StepInput) {
	if m.GetRelease() != nil {
		x.cancel()
		return
	}
	x.update(func() {
		if n := min(m.Received-x.confirmed, int64(len(x.outputs))); n > 0 {
			for _, confirmed := range x.outputs[:n] {
				x.outputBytes -= memoryOf(confirmed)
			}
			clear(x.outputs[:n])
			x.outputs, x.confirmed = x.outputs[n:], x.confirmed+n
		}
		if m.Sequence == x.received+1 {
			x.inputs, x.received = append(x.inputs, m), m.Sequence
		}
	})
}
