package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/job"
)

// task is one process of a step. It leads a process group.
type task struct {
	rank int
	cmd  *exec.Cmd
	pmi  *pmiSession
	err  error // of its output
}

// runTasks starts all tasks and returns their highest exit code.
func (s *step) runTasks(signals <-chan os.Signal) error {
	streams, err := s.openStreams()
	if err != nil {
		return errors.Join(err, streams.close())
	}
	running, ended := map[*task]bool{}, make(chan *task)
	for rank := range s.tasks {
		t := &task{rank: rank}
		if err = s.start(t, streams); err != nil {
			s.signal(running, syscall.SIGKILL)
			break
		}
		running[t] = true
		go func() {
			t.wait()
			ended <- t
		}()
	}
	code := s.supervise(running, ended, signals)
	if err != nil {
		// As in Slurm, the exit code is the error number of execve(2).
		s.report(err)
		number, _ := errors.AsType[syscall.Errno](err)
		code = exitCode(cmp.Or(number, syscall.ENOENT))
	}
	return cmp.Or[error](streams.close(), code)
}

func (s *step) start(t *task, streams *streams) error {
	t.cmd = exec.Command(s.argv[0], s.argv[1:]...)
	if t.cmd.Err != nil { // Slurm also looks in the working folder
		t.cmd.Err = nil
	}
	t.cmd.Dir, t.cmd.Env = s.o.text("chdir"), s.variables(t.rank)
	t.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if s.pmi != nil {
		session, theirs, err := s.pmi.connect(s.fullID())
		if err != nil {
			return err
		}
		defer theirs.Close()
		t.pmi, t.cmd.ExtraFiles = session, []*os.File{theirs}
	}
	if err := streams.attach(t); err != nil {
		return err
	}
	return t.cmd.Start()
}

// wait waits for the task and its output. It kills what the task left behind while the zombie still holds the group's id.
func (t *task) wait() {
	pid := t.cmd.Process.Pid
	if t.err = unix.Waitid(unix.P_PID, pid, &unix.Siginfo{}, unix.WEXITED|unix.WNOWAIT, nil); t.err == nil {
		t.err = unix.Kill(-pid, unix.SIGKILL)
	}
	err := t.cmd.Wait()
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		err = nil
	}
	t.err = errors.Join(t.err, err, flushLines(t.cmd.Stdout), flushLines(t.cmd.Stderr))
}

// supervise passes signals on until all tasks have ended.
func (s *step) supervise(running map[*task]bool, ended <-chan *task, signals <-chan os.Signal) (highest exitCode) {
	var limit, stragglers, kill <-chan time.Time
	var aborts <-chan pmiAbort
	if s.limit > 0 {
		limit = time.After(s.limit)
	}
	if s.pmi != nil {
		aborts = s.pmi.aborts
	}
	terminate := func(why string) {
		if kill == nil && len(running) > 0 {
			s.report(fmt.Errorf("terminating step %s: %s", s.fullID(), why))
			s.signal(running, syscall.SIGTERM)
			kill = time.After(job.KillWait)
		}
	}
	for len(running) > 0 {
		select {
		case sig := <-signals:
			s.signal(running, sig)
		case <-limit:
			terminate("it has reached its time limit")
		case <-stragglers:
			terminate("the time of --wait is over")
		case why := <-aborts:
			terminate(string(why))
		case <-kill:
			s.signal(running, syscall.SIGKILL)
		case t := <-ended:
			delete(running, t)
			code := s.reportEnd(t)
			highest = max(highest, code)
			if code != 0 && s.killOnFailure {
				terminate("a task has failed")
			} else if t.pmi != nil && t.pmi.active.Load() {
				terminate("a task has ended without MPI_Finalize")
			}
			if stragglers == nil && s.afterFirst > 0 {
				stragglers = time.After(s.afterFirst)
			}
		}
	}
	return highest
}

func (s *step) signal(tasks map[*task]bool, sig os.Signal) {
	for t := range tasks {
		if err := t.cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
			s.report(fmt.Errorf("signal task %d: %w", t.rank, err))
		}
	}
}

// reportEnd returns the exit code of a task, and says why it is not 0.
func (s *step) reportEnd(t *task) exitCode {
	var status syscall.WaitStatus
	if t.cmd.ProcessState != nil {
		status = t.cmd.ProcessState.Sys().(syscall.WaitStatus)
	}
	code, why := status.ExitStatus(), fmt.Sprint("Exited with exit code ", status.ExitStatus())
	if status.Signaled() {
		code, why = 128+int(status.Signal()), status.Signal().String()
	}
	if t.err != nil {
		code, why = max(1, code), t.err.Error()
	}
	if code != 0 {
		s.report(fmt.Errorf("%s: task %d: %s", s.getenv("SLURMD_NODENAME"), t.rank, why))
	}
	return exitCode(code)
}
