package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// maxPassed is how many descriptors one message carries (SCM_MAX_FD, unix(7)).
	maxPassed = 253
	// MaxResumeFiles bounds Spec.Files of Resume, which also passes standard output and error.
	MaxResumeFiles = maxPassed - 2
	// parkedControl is the control socket of a parked process. The kernel gives received descriptors the lowest free
	// numbers, so they arrive in their places below it.
	parkedControl = maxPassed + 1
)

// park ends the first half of a set-up, and waits for the descriptors. The process is still the namespace's root, whose
// uid nobody on the node has. As the job's user, who may be logged in, it could be stopped by that user.
func (b *builder) park() {
	b.section = "park"
	b.do("move the control socket", unix.SYS_DUP3, num(b.control()), num(parkedControl), num(unix.O_CLOEXEC))
	b.calls[len(b.calls)-1].as = moves
	b.do("close", unix.SYS_CLOSE_RANGE, num(1), num(parkedControl-1), num(0))
	b.do("report", unix.SYS_WRITE, num(parkedControl), b.bytes([]byte{ready}), num(1))
	b.exactly(1)
	rights := make([]byte, unix.CmsgSpace(4*maxPassed))
	message := &unix.Msghdr{Iov: &unix.Iovec{Base: new(byte), Len: 1}, Iovlen: 1, Control: &rights[0], Controllen: uint64(len(rights))}
	b.do("wait for a launch", unix.SYS_RECVMSG, num(parkedControl), b.pointer(unsafe.Pointer(message)), num(0))
	b.exactly(1)
}

// Park takes the place of Release for a Spec that is Parked. It returns when the sandbox lacks only its command and
// descriptors, which Resume gives it. The process occupies one of the launcher's threads until then.
func (p *Process) Park(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { _ = p.control.SetDeadline(time.Unix(1, 0)) })() // it fails only after Abandon
	if _, err := p.control.Write([]byte{0}); err != nil {
		return fmt.Errorf("release the sandbox: %w", err)
	}
	answer := make([]byte, reportSize)
	n, err := p.control.Read(answer)
	if err == nil || errors.Is(err, io.EOF) {
		err = p.program.answer(answer[:n])
	}
	if err != nil {
		return fmt.Errorf("set up the sandbox: %w", err)
	}
	return nil
}

// Resume executes the bundle in a parked sandbox, and returns as Release does. s is the Spec of Start with Args, Env,
// Stdout, Stderr and Files added.
func (p *Process) Resume(s *Spec, timeout time.Duration) error {
	defer p.control.Close()
	if !s.hasCommand() {
		return errNoCommand
	}
	var fds []int
	for _, f := range append([]*os.File{s.Stdout, s.Stderr}, s.Files...) {
		fd, err := rawFD(f)
		if err != nil {
			return err
		}
		fds = append(fds, int(fd))
	}
	b := newBuilder(s, &program{reportTo: parkedControl})
	b.do("receive the descriptors", unix.SYS_FCNTL, num(len(fds)), num(unix.F_GETFD)) // the last one has arrived
	b.execute()
	b.results = make([]uintptr, len(b.calls))
	p.program.next, p.program = b.program, b.program

	control, err := rawFD(p.control)
	if err != nil {
		return err
	}
	err = unix.Sendmsg(int(control), []byte{0}, unix.UnixRights(fds...), nil, unix.MSG_NOSIGNAL)
	runtime.KeepAlive(s)
	if err != nil && err != unix.EPIPE {
		return fmt.Errorf("resume the sandbox: %w", err)
	}
	if err := p.control.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	return p.executed()
}

// Ended reports whether a process that nobody waits for has ended.
func (p *Process) Ended() bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: int32(p.PidFD), Events: unix.POLLIN}}, 0)
	return n > 0 || err != nil
}
