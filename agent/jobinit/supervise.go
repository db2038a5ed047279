package jobinit

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/internal/slurm/job"
)

const (
	// earliestWarning gives a script time to install its trap if the warning signal is already due when the script
	// starts.
	earliestWarning = 2 * time.Second
	// flushTimeout is how long callers have to read their remaining output after SIGKILL.
	flushTimeout = 3 * time.Second
)

// supervisor runs a job on this node from start to finish.
type supervisor struct {
	*v1.JobLaunch
	server   *Server
	children Children
	script   *script // nil for an allocation, and on all nodes but the first
	process  *child  // the script's process
	stderr   *os.File

	stop          <-chan os.Signal
	messages      <-chan slicechan.JobDown
	lastSignalSeq uint64 // sequence number of the last signal from the agent that was delivered

	end                                             *v1.JobEnd // nil while the job is running
	workEnded                                       time.Time  // see endWork
	timedOut, warned                                bool
	limitSeconds                                    int64 // the time limit
	limitTimer, warningTimer, killTimer, flushTimer <-chan time.Time
}

func newSupervisor(l *v1.JobLaunch, stop <-chan os.Signal, messages <-chan slicechan.JobDown) (s *supervisor, err error) {
	var addresses []string
	for _, a := range l.Addresses {
		addresses = append(addresses, net.JoinHostPort(a, job.StepPort))
	}
	s = &supervisor{JobLaunch: l, stderr: os.Stderr, stop: stop, messages: messages}
	if s.server, err = NewServer(l, &s.children, addresses); err != nil {
		return nil, err
	}
	if err := os.Chdir(l.Job.Spec.WorkDir); err != nil && l.Share == 0 {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("submit from a directory that also exists on node %s, or use --chdir", l.Job.Node)
	}
	if l.Share == 0 && l.Script.Kind != job.KindAllocation {
		if s.script, err = prepareScript(s.server.env); err != nil {
			return nil, err
		}
		s.stderr, s.server.console = s.script.stderr, s.script.console
	}
	if key := l.Script.Key; len(key) > 0 {
		if err := errors.Join(os.MkdirAll(filepath.Dir(job.KeyFile), 0o700), os.WriteFile(job.KeyFile, key, 0o400)); err != nil {
			return nil, err
		}
	}
	// Go's keepalives would end steps after 150 s without a network, but the outage timeout decides when a node is lost.
	listener, err := (&net.ListenConfig{KeepAlive: -1}).Listen(context.Background(), "tcp", ":"+job.StepPort)
	if err != nil {
		return nil, err
	}
	go func() { s.report(s.server.Serve(listener)) }()
	if len(l.Egress) > 0 {
		err = serveEgress(l.Egress, job.Nodes(l.Job), s.report)
	}
	return s, err
}

// run supervises the job until it has ended on this node.
func (s *supervisor) run() (*v1.JobEnd, error) {
	sigchld := make(chan os.Signal, 1)
	signal.Notify(sigchld, syscall.SIGCHLD)
	s.setLimit(s.Job.Spec.TimeLimitSeconds)
	ended, startErr := s.start()
	if startErr != nil {
		s.report(startErr)
		s.finish(&v1.JobEnd{Code: 1})
	}
	var finished, flushed <-chan struct{}
	for {
		childrenRemain, err := s.children.Reap()
		if err != nil {
			return nil, err
		}
		var flushTimer <-chan time.Time
		flushed = nil
		if s.end != nil && !childrenRemain {
			if finished == nil {
				s.end.TimedOut = s.timedOut
				s.children.close()
				finished = s.server.finish(s.end)
			}
			flushed, flushTimer = finished, s.flushTimer
		}
		select {
		case <-sigchld:
		case <-flushed:
			return s.end, startErr
		case <-flushTimer:
			return s.end, startErr
		case end := <-ended:
			s.finish(end)
		case <-s.server.allocation.finished:
			s.endWork()
		case <-s.stop:
			s.handleStop()
		case <-s.server.terminateRequested:
			s.terminate("")
		case <-s.limitTimer:
			s.timedOut = true
			s.handleStop()
		case <-s.warningTimer:
			s.warned = true
			w := s.Job.Spec.Signal
			s.deliver(slicechan.Signal{Number: w.Number, Script: w.Batch, Steps: !w.Batch})
		case d := <-s.messages:
			s.deliverNew(d.Signals)
			if d.TimeLimit != nil {
				s.updateClock(*d.TimeLimit, d.Suspended)
			}
		case <-s.killTimer:
			s.killAll()
		}
	}
}

// updateClock applies the agent's latest time limit, and suspends or resumes the job.
func (s *supervisor) updateClock(limitSeconds int64, suspended bool) {
	toggled, err := s.children.setSuspended(suspended && !s.server.terminating.Load())
	s.report(err)
	if limitSeconds != s.limitSeconds {
		s.warned = s.warned && toggled // A new limit gets a new warning, but a suspension only shifts the old limit.
		s.setLimit(limitSeconds)
	}
}

// setLimit schedules the job's timeout and the warning signal before it. Only the job's first node does this.
func (s *supervisor) setLimit(seconds int64) {
	s.limitSeconds = seconds
	if s.Share != 0 || s.end != nil || !s.workEnded.IsZero() || s.server.terminating.Load() {
		return
	}
	s.limitTimer, s.warningTimer = nil, nil
	if seconds == 0 {
		return
	}
	remaining := time.Until(s.server.env.started.Add(time.Duration(seconds) * time.Second))
	s.limitTimer = time.After(remaining)
	if w := s.Job.Spec.Signal; w != nil && !s.warned {
		s.warningTimer = time.After(max(earliestWarning, remaining-time.Duration(w.BeforeSeconds)*time.Second))
	}
}

// start starts the script, if this node has one. The returned channel receives the result of the script or
// allocation.
func (s *supervisor) start() (_ <-chan *v1.JobEnd, err error) {
	if s.Share != 0 {
		return nil, nil
	}
	if s.script == nil {
		if !s.Script.Unheld {
			s.server.allocation.addHolders(0)
		}
		return s.server.allocation.released, nil
	}
	if s.Script.AwaitAttach && s.Job.Restarts == 0 {
		select {
		case <-s.script.console.attached:
		case <-time.After(callerTimeout):
		case <-s.stop:
			s.handleStop()
			return nil, nil
		}
	}
	if s.process, err = s.script.start(&s.children, s.JobLaunch, s.server.taskHooks(nil)); err != nil {
		return nil, err
	}
	ended := make(chan *v1.JobEnd, 1)
	go func() {
		s.report(s.script.copyTerminal(s.process))
		<-s.process.ended
		s.report(<-s.script.epilogs)
		ended <- s.process.end
	}()
	return ended, nil
}

// finish records the job's result and kills the processes that the script left behind. If SIGTERM has been sent,
// those processes still get job.KillWait to save their work, even if the script's shell exits first.
func (s *supervisor) finish(end *v1.JobEnd) {
	if s.end != nil {
		return
	}
	s.end, s.limitTimer, s.warningTimer = end, nil, nil
	if !s.server.terminating.Load() {
		s.killAll()
	}
}

// endWork stops the job's clock when the step for which srun created the allocation has ended. The job then only keeps
// the step's output and exit codes until srun has them, which can take as long as an outage.
func (s *supervisor) endWork() {
	if s.end != nil || s.server.terminating.Load() {
		return
	}
	s.workEnded = time.Now()
	s.killAll()
	s.limitTimer, s.warningTimer, s.flushTimer = nil, nil, nil
}

// handleStop handles both the time limit and a SIGTERM from the agent. If no script is running, it ends the job on
// this node.
func (s *supervisor) handleStop() {
	reason := ""
	if s.timedOut {
		reason = " DUE TO TIME LIMIT"
	}
	s.terminate(reason)
	switch {
	case s.Share != 0:
		s.finish(&v1.JobEnd{})
	case s.process == nil:
		s.finish(&v1.JobEnd{Signal: int32(syscall.SIGTERM)})
	}
}

// terminate sends SIGTERM to all of the job's processes on this node. Only the first call has an effect.
func (s *supervisor) terminate(reason string) {
	if s.end != nil || s.server.terminating.Swap(true) {
		return
	}
	if s.Share == 0 {
		text := fmt.Sprintf("*** JOB %d ON %s CANCELLED AT %s%s ***", s.Job.Id, s.Job.Node, time.Now().Format("2006-01-02T15:04:05"), reason)
		if s.script != nil {
			s.printError(text)
		}
		s.server.announceEnd(text, s.report)
	}
	resumed, err := s.children.setSuspended(false)
	if !resumed {
		err = kill(allProcesses, syscall.SIGCONT)
	}
	s.report(err)
	s.report(kill(allProcesses, syscall.SIGTERM))
	s.limitTimer, s.warningTimer, s.killTimer = nil, nil, time.After(job.KillWait)
}

func (s *supervisor) killAll() {
	s.children.close()
	s.report(kill(allProcesses, syscall.SIGKILL))
	s.signalSteps(syscall.SIGKILL)
	s.flushTimer = time.After(flushTimeout)
}

// signalSteps signals the steps in the background, because the stream to a lost node may be full.
func (s *supervisor) signalSteps(sig syscall.Signal) {
	go func() { s.report(s.server.SignalSteps(sig)) }()
}

func (s *supervisor) deliverNew(signals []slicechan.Signal) {
	for _, x := range signals {
		if x.Seq > s.lastSignalSeq {
			s.lastSignalSeq = x.Seq
			s.deliver(x)
		}
	}
}

func (s *supervisor) deliver(x slicechan.Signal) {
	switch sig := syscall.Signal(x.Number); {
	case !x.Script || s.process == nil:
	case x.Steps:
		s.report(s.children.signalScriptGroup(s.process, sig))
	default:
		s.report(s.children.signalChild(s.process, sig))
	}
	if x.Steps {
		s.signalSteps(syscall.Signal(x.Number))
	}
}

func (s *supervisor) report(err error) {
	if err != nil {
		s.printError(err.Error())
	}
}

// printError writes a line to the job's error file, or to the run's log if that fails.
func (s *supervisor) printError(text string) {
	if _, err := fmt.Fprintln(s.stderr, "runink: error:", text); err != nil {
		fmt.Fprintf(os.Stderr, "%s (%v)\n", text, err)
	}
}
