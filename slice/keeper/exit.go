package keeper

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/fence"
)

// watch waits for a slice's process, reaps it and records its exit. No other code waits for this pid. The kernel
// lets PID 1 of a pid namespace be reaped only after all other processes in the namespace have died, so a recorded
// exit means that no part of the slice is running.
func (k *Keeper) watch(s *slice) {
	defer close(s.done)
	status, err := wait(s.pid, s.pidfd)
	if err != nil {
		// This happens only if other code reaped the process. Its exit status is then unknown.
		k.log.Error("cannot wait for slice", "slice", s.spec.ID, "err", err)
	}
	e := &Exit{Code: -1, Started: s.started, Ended: time.Now()}
	var oomKills, ownOOMs int64
	if s.group != nil {
		st, serr := s.group.Stat()
		if serr != nil {
			k.log.Error("cannot read slice resource usage", "slice", s.spec.ID, "err", serr)
		}
		e.Usage = Usage{CPU: st.CPU, System: st.System, MemoryPeak: st.MemoryPeak}
		e.PidsDenied, oomKills, ownOOMs = st.PidsDenied, st.OOMKills, st.OwnOOMs
	}
	if oomKills > 0 && s.spec.Host != nil {
		e.Detail = k.explainOOM(s, e.Usage.MemoryPeak)
	}
	k.mu.Lock()
	s.classifyExit(e, status, err, oomKills, k.deadman.deadline())
	if e.Reason == ReasonOOM && ownOOMs == 0 && s.spec.Host != nil && s.spec.Limits.Memory > 0 {
		// The node ran out of memory while the job was within its own limit. Do not report ReasonOOM, because
		// raising the job's limit would not help, whereas a retry might.
		e.Reason, e.Detail = ReasonKilled, "its node ran out of memory: "+e.Detail
	}
	s.exit = e
	_ = s.pidfd.Close()
	s.pidfd = nil
	if s.timer != nil {
		s.timer.Stop()
	}
	rec := s.record()
	k.mu.Unlock()
	if err := k.records.put(rec); err != nil {
		k.log.Error("cannot record slice exit", "slice", s.spec.ID, "err", err)
	}
	k.log.Info("slice ended", "slice", s.spec.ID, "reason", e.Reason, "code", e.Code, "signal", e.Signal)
}

// classifyExit sets the reason for the exit in e. Only a SIGKILL can have come from the keeper or the OOM killer. A
// slice that exited on its own just before a kill is reported as a normal exit.
func (s *slice) classifyExit(e *Exit, status unix.WaitStatus, err error, oomKills int64, leaseEnd time.Duration) {
	switch {
	case err != nil:
		e.Reason, e.Detail = ReasonLost, err.Error()
	case status.Exited():
		e.Reason, e.Code = ReasonExited, status.ExitStatus()
	default:
		e.Reason, e.Signal = ReasonSignal, int(status.Signal())
		if status.Signal() == unix.SIGSYS {
			e.Detail = "the slice made a 32-bit system call, which is not allowed"
		}
		if status.Signal() != unix.SIGKILL {
			return
		}
		due, _, _ := s.spec.Fence.At(leaseEnd, Boottime())
		switch {
		case s.killCause != nil:
			e.Reason, e.Detail = s.killCause.reason, s.killCause.detail
		case oomKills > 0:
			e.Reason = ReasonOOM
		case due != fence.Run: // The watchdog was faster than the deadman.
			e.Reason, e.Detail = ReasonFenced, leaseExpired
		}
	}
}

// wait reaps pid once its pidfd becomes readable, without blocking an OS thread.
func wait(pid int, pidfd *os.File) (unix.WaitStatus, error) {
	raw, err := pidfd.SyscallConn()
	if err != nil {
		return 0, err
	}
	var status unix.WaitStatus
	var werr error
	err = raw.Read(func(uintptr) bool {
		for {
			var reapedPID int
			reapedPID, werr = unix.Wait4(pid, &status, unix.WNOHANG, nil)
			if werr == unix.EINTR {
				continue
			}
			return werr != nil || reapedPID == pid
		}
	})
	if werr != nil {
		return 0, os.NewSyscallError("wait4", werr)
	}
	return status, err
}

// awaitReaped blocks until the keeper has reaped each of the candidates that has exited. A client can see an exit on
// the pidfd slightly before the keeper does, and then ask about the slice. Waiting here ensures that the reply
// includes the exit, so the client does not have to poll.
func (k *Keeper) awaitReaped(ctx context.Context, candidates ...*slice) error {
	exited, err := k.unreapedExits(candidates)
	if err != nil {
		return errs.E(errs.Internal, "", "%w", err)
	}
	for _, s := range exited {
		select {
		case <-s.done:
		case <-ctx.Done():
			return errs.E(errs.Timeout, "", "slice %s has exited but has not been reaped yet", s.spec.ID)
		}
	}
	return nil
}

// unreapedExits returns the given slices whose process has exited but may not have been reaped yet.
func (k *Keeper) unreapedExits(candidates []*slice) ([]*slice, error) {
	k.mu.Lock() // keeps the pidfds open during the poll
	defer k.mu.Unlock()
	var live []*slice
	var pidfds []*os.File
	for _, s := range candidates {
		if s.pidfd != nil {
			live, pidfds = append(live, s), append(pidfds, s.pidfd)
		}
	}
	fds, err := rawFDs(pidfds)
	if err != nil {
		return nil, err
	}
	poll := make([]unix.PollFd, len(fds))
	for i, fd := range fds {
		poll[i] = unix.PollFd{Fd: int32(fd), Events: unix.POLLIN}
	}
	for {
		_, err := unix.Poll(poll, 0)
		if err == nil {
			break
		}
		if err != unix.EINTR {
			return nil, os.NewSyscallError("poll", err)
		}
	}
	var out []*slice
	for i, p := range poll {
		if p.Revents != 0 {
			out = append(out, live[i])
		}
	}
	return out, nil
}

// kill kills a slice and reports whether its process still existed. If kill is called more than once, the first
// reason is reported.
func (k *Keeper) kill(s *slice, reason Reason, detail string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.exit != nil {
		return false
	}
	if s.killCause == nil {
		s.killCause = &killCause{reason, detail}
	}
	if s.pid == 0 {
		return false // not cloned yet; the launch checks killCause before it releases the process
	}
	// Kill through both the cgroup and the pidfd, because neither is enough alone. A slice has no cgroup if the node
	// has no cgroup v2. The signal through the pidfd may not finish the slice while a child is still in its pid
	// namespace.
	if s.group != nil {
		if err := s.group.Kill(); err != nil {
			k.log.Error("cannot kill slice cgroup", "slice", s.spec.ID, "err", err)
		}
	}
	if s.pidfd != nil {
		if err := pidfdSignal(s.pidfd, unix.SIGKILL); err != nil && err != unix.ESRCH {
			k.log.Error("cannot kill slice", "slice", s.spec.ID, "err", err)
		}
	}
	return true
}

func pidfdSignal(f *os.File, sig unix.Signal) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var serr error
	if err := raw.Control(func(fd uintptr) { serr = unix.PidfdSendSignal(int(fd), sig, nil, 0) }); err != nil {
		return err
	}
	return serr
}

func (k *Keeper) signal(ctx context.Context, id string, sig int) error {
	if sig <= 0 || sig > 64 || unix.Signal(sig) == unix.SIGKILL {
		return errs.E(errs.Invalid, "", "invalid signal %d", sig).WithField("signal").WithHint("use Kill for SIGKILL")
	}
	s, err := k.findLaunched(ctx, id)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if s.pidfd == nil {
		return nil // already exited
	}
	if err := pidfdSignal(s.pidfd, unix.Signal(sig)); err != nil && err != unix.ESRCH {
		return errs.E(errs.Internal, "", "%w", err)
	}
	return nil
}

// ack cleans up after an exited slice, and forgets the slice if the cleanup succeeds.
func (k *Keeper) ack(ctx context.Context, id string) error {
	s := k.lookup(id)
	if s == nil {
		return nil
	}
	if err := k.awaitReaped(ctx, s); err != nil {
		return err
	}
	k.mu.Lock()
	switch {
	case k.slices[id] != s: // a concurrent call acknowledged it
		k.mu.Unlock()
		return nil
	case s.exit == nil:
		k.mu.Unlock()
		return errs.E(errs.Conflict, "", "the slice is still running").WithHint("kill it first")
	case s.acking:
		k.mu.Unlock()
		return errs.E(errs.Conflict, "", "the slice is already being acknowledged").WithHint("try again")
	}
	s.acking = true
	k.mu.Unlock()
	<-s.built
	<-s.done // watch has written the record, so it cannot reappear after cleanup removes it
	err := k.cleanup(s)
	k.mu.Lock()
	s.acking = false
	if err == nil {
		k.raiseMinEpoch(&s.spec, s.spec.Epoch+1) // an acknowledged epoch must never launch again
	}
	k.mu.Unlock()
	return errs.Classify(errs.Internal, "", err)
}
