package simulation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// pollInterval is how often a slice looks for messages from the agent.
const pollInterval = 250 * time.Millisecond

// simSlice is a slice whose process is a goroutine.
type simSlice struct {
	k        *simKeeper
	spec     *keeper.LaunchSpec
	started  time.Time
	nodeEnds keeper.Attachment
	signal   atomic.Int32 // the last signal received
	die      context.CancelFunc

	// These fields belong to the goroutine.
	alive   context.Context
	ownEnds keeper.Attachment
	conn    *slicechan.Conn
	files   []*os.File

	// These fields are guarded by k.mu.
	execution *execution
	changed   chan struct{} // closed and replaced after each write, and at the exit
	frozen    bool
	killed    *keeper.Exit
	exit      *keeper.Exit
}

// startSlice starts the slice's program. The caller must hold k.mu.
func (k *simKeeper) startSlice(spec *keeper.LaunchSpec, files []*os.File) error {
	s := &simSlice{k: k, spec: spec, started: time.Now(), changed: make(chan struct{})}
	var failures [4]error
	s.files, failures[0] = duplicate(files...)
	s.nodeEnds.Channel, s.ownEnds.Channel, failures[1] = slicechan.Pair()
	s.nodeEnds.Stdout, s.ownEnds.Stdout, failures[2] = os.Pipe()
	s.nodeEnds.Stderr, s.ownEnds.Stderr, failures[3] = os.Pipe()
	if err := errors.Join(failures[:]...); err != nil {
		return err
	}
	s.conn = slicechan.NewConn(s.ownEnds.Channel)
	s.execution = &execution{id: spec.ID, node: k.node, work: spec.Run, attempt: spec.Epoch, exclusive: true}
	program, err := s.loadProgram()
	if err != nil {
		return err
	}
	s.alive, s.die = context.WithCancel(k.c.t.Context())
	k.slices[spec.ID] = s
	k.c.oracle.started(s.execution)
	k.c.background.Go(func() { s.run(program) })
	return nil
}

func (s *simSlice) run(program func() error) {
	defer s.die()
	_, err := fmt.Fprintln(s.ownEnds.Stdout, "this is", s.spec.ID)
	if err == nil {
		err = program()
	}
	if err != nil && s.alive.Err() == nil {
		s.k.c.violation("slice %s: %v", s.spec.ID, err)
	}
	s.ownEnds.Close()
	for _, f := range s.files {
		f.Close()
	}
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	s.exit = &keeper.Exit{Reason: keeper.ReasonExited}
	if s.killed != nil {
		s.exit = s.killed
	}
	s.exit.Started, s.exit.Ended = s.started, time.Now()
	s.k.c.oracle.ended(s.execution, s.exit)
	s.notify()
}

// kill ends the slice after the node's killTime. Only a crash is immediate. The caller must hold k.mu.
func (s *simSlice) kill(reason keeper.Reason, detail string) {
	if s.killed == nil {
		s.killed = &keeper.Exit{Reason: reason, Detail: detail, Code: -1, Signal: int(syscall.SIGKILL)}
		time.AfterFunc(s.k.killTime, s.die)
	}
	if reason == keeper.ReasonLost {
		s.die()
	}
}

// setFrozen freezes or thaws the slice. The caller must hold k.mu.
func (s *simSlice) setFrozen(frozen bool) {
	if s.frozen != frozen && s.exit == nil && (frozen || s.killed == nil) {
		s.frozen = frozen
		s.k.c.oracle.setFrozen(s.execution, frozen)
	}
}

func (s *simSlice) notify() {
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *simSlice) describe() *keeper.Slice {
	d := &keeper.Slice{ID: s.spec.ID, Run: s.spec.Run, Slice: s.spec.Slice, Epoch: s.spec.Epoch, Herd: s.spec.Herd, State: keeper.StateRunning, Started: s.started}
	if s.exit != nil {
		d.State, d.Exit = keeper.StateExited, s.exit
	}
	return d
}

func (s *simSlice) send(up slicechan.Up) error {
	err := s.conn.Send(up)
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	s.notify()
	return err
}

// mayRun reports whether the kernel would schedule the slice's process.
func (s *simSlice) mayRun() bool {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	return s.killed == nil && !s.frozen
}

// message is a message from the agent, with the file that it passes.
type message struct {
	slicechan.Down
	file *os.File
}

// step lets d pass, and returns the messages that have arrived. It fails once the slice is dead.
func (s *simSlice) step(d time.Duration) (received []message, err error) {
	for {
		if err := retry.Sleep(s.alive, d); err != nil {
			return nil, err
		}
		if s.mayRun() {
			break
		}
	}
	for {
		if ok, err := isReadable(s.ownEnds.Channel); !ok {
			return received, err
		}
		var m message
		if m.file, err = s.conn.RecvFile(&m.Down); err != nil {
			return nil, err
		}
		received = append(received, m)
	}
}

// request sends up, and repeats it to each new agent, until isAnswer has accepted a message. isAnswer sees all
// messages.
func (s *simSlice) request(up slicechan.Up, isAnswer func(message) bool) error {
	for answered, unsent := false, true; !answered; {
		if unsent {
			if err := s.send(up); err != nil {
				return err
			}
		}
		received, err := s.step(pollInterval)
		if err != nil {
			return err
		}
		unsent = false
		for _, m := range received {
			unsent = unsent || m.Hello != nil
			answered = isAnswer(m) || answered
		}
	}
	return nil
}

// finish reports the slice's result, and waits for the acknowledgement.
func (s *simSlice) finish(done *slicechan.Done) error {
	return s.request(slicechan.Up{Seq: 1, Done: done}, func(m message) bool { return m.Ack == 1 })
}
