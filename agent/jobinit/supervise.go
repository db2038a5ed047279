package jobinit

import (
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
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slicechan"
)

const (
	// earliestWarning gives a script time to set its trap when the warning is due at its start.
	earliestWarning = 2 * time.Second
	// flushTime is how long callers have to take their last output after SIGKILL.
	flushTime = 3 * time.Second
)

// supervisor takes a job on this node from its start to its end.
type supervisor struct {
	*v1.JobLaunch
	server   *Server
	children Children
	script   *script // nil in an allocation and on other nodes
	process  *child  // of the script
	stderr   *os.File

	stop      <-chan os.Signal
	messages  <-chan slicechan.JobDown
	delivered uint64 // the last signal of the node

	end                          *v1.JobEnd // nil while the job lasts
	timedOut                     bool
	seconds                      int64 // of the time limit
	limit, warning, kill, giveUp <-chan time.Time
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
		return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("submit from a folder that node %s has too, or use --chdir", l.Job.Node)
	}
	if l.Share == 0 && l.Script.Kind != job.KindAllocation {
		if s.script, err = prepare(s.server.env); err != nil {
			return nil, err
		}
		s.stderr, s.server.console = s.script.stderr, s.script.console
	}
	if key := l.Script.Key; len(key) > 0 {
		if err := errors.Join(os.MkdirAll(filepath.Dir(job.KeyFile), 0o700), os.WriteFile(job.KeyFile, key, 0o400)); err != nil {
			return nil, err
		}
	}
	listener, err := net.Listen("tcp", ":"+job.StepPort)
	if err != nil {
		return nil, err
	}
	go func() { s.report(s.server.Serve(listener)) }()
	if len(l.Egress) > 0 {
		err = serveEgress(l.Egress, job.Nodes(l.Job), s.report)
	}
	return s, err
}

// run returns when the job has ended on this node.
func (s *supervisor) run() (*v1.JobEnd, error) {
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	s.setLimit(s.Job.Spec.TimeLimitSeconds)
	ended, startErr := s.start()
	if startErr != nil {
		s.report(startErr)
		s.over(&v1.JobEnd{Code: 1})
	}
	var finished, flushed <-chan struct{}
	for {
		left, err := s.children.Reap()
		if err != nil {
			return nil, err
		}
		var giveUp <-chan time.Time
		if flushed = nil; s.end != nil && !left {
			if finished == nil {
				s.end.TimedOut = s.timedOut
				s.children.close()
				finished = s.server.finish(s.end)
			}
			flushed, giveUp = finished, s.giveUp
		}
		select {
		case <-children:
		case <-flushed:
			return s.end, startErr
		case <-giveUp:
			return s.end, startErr
		case end := <-ended:
			s.over(end)
		case <-s.stop:
			s.stopped()
		case <-s.server.told:
			s.terminate("")
		case <-s.limit:
			s.timedOut = true
			s.stopped()
		case <-s.warning:
			w := s.Job.Spec.Signal
			s.deliver(slicechan.Signal{Number: w.Number, Script: w.Batch, Steps: !w.Batch})
		case d := <-s.messages:
			s.deliverNew(d.Signals)
			if d.TimeLimit != nil && *d.TimeLimit != s.seconds {
				s.setLimit(*d.TimeLimit)
			}
		case <-s.kill:
			s.killAll()
		}
	}
}

// setLimit times the end of the job and the warning before it, on the job's first node.
func (s *supervisor) setLimit(seconds int64) {
	if s.seconds = seconds; s.Share != 0 || s.end != nil || s.server.terminating.Load() {
		return
	}
	if s.limit, s.warning = nil, nil; seconds == 0 {
		return
	}
	left := time.Until(s.server.env.started.Add(time.Duration(seconds) * time.Second))
	s.limit = time.After(left)
	if w := s.Job.Spec.Signal; w != nil {
		s.warning = time.After(max(earliestWarning, left-time.Duration(w.BeforeSeconds)*time.Second))
	}
}

// start starts the script, if this node has one. The result gets the end of the script or of the allocation.
func (s *supervisor) start() (_ <-chan *v1.JobEnd, err error) {
	if s.Share != 0 {
		return nil, nil
	}
	if s.script == nil {
		if !s.Script.Unheld {
			s.server.allocation.count(0)
		}
		return s.server.allocation.released, nil
	}
	if s.Script.AwaitAttach && s.Job.Restarts == 0 {
		select {
		case <-s.script.console.attached:
		case <-time.After(callerTime):
		case <-s.stop:
			s.stopped()
			return nil, nil
		}
	}
	if s.process, err = s.script.start(&s.children, s.JobLaunch); err != nil {
		return nil, err
	}
	ended := make(chan *v1.JobEnd, 1)
	go func() {
		s.report(s.script.record(s.process))
		<-s.process.ended
		ended <- s.process.end
	}()
	return ended, nil
}

// over ends what the script left behind. After SIGTERM the other processes have job.KillWait to save their work, even if
// the script's shell exits first.
func (s *supervisor) over(end *v1.JobEnd) {
	if s.end != nil {
		return
	}
	if s.end, s.limit, s.warning = end, nil, nil; !s.server.terminating.Load() {
		s.killAll()
	}
}

// stopped handles the time limit and the agent's SIGTERM. Without a script, either is the end of the job on this node.
func (s *supervisor) stopped() {
	why := ""
	if s.timedOut {
		why = " DUE TO TIME LIMIT"
	}
	s.terminate(why)
	switch {
	case s.Share != 0:
		s.over(&v1.JobEnd{})
	case s.process == nil:
		s.over(&v1.JobEnd{Signal: int32(syscall.SIGTERM)})
	}
}

// terminate sends SIGTERM to all processes on this node, once.
func (s *supervisor) terminate(why string) {
	if s.end != nil || s.server.terminating.Swap(true) {
		return
	}
	if s.Share == 0 {
		text := fmt.Sprintf("*** JOB %d ON %s CANCELLED AT %s%s ***", s.Job.Id, s.Job.Node, time.Now().Format("2006-01-02T15:04:05"), why)
		if s.script != nil {
			s.say(text)
		}
		s.server.announceEnd(text, s.report)
	}
	s.report(kill(everybody, syscall.SIGCONT))
	s.report(kill(everybody, syscall.SIGTERM))
	s.limit, s.warning, s.kill = nil, nil, time.After(job.KillWait)
}

func (s *supervisor) killAll() {
	s.children.close()
	s.report(kill(everybody, syscall.SIGKILL))
	s.signalSteps(syscall.SIGKILL)
	s.giveUp = time.After(flushTime)
}

// signalSteps does not wait, because the stream to a lost node may be full.
func (s *supervisor) signalSteps(sig syscall.Signal) {
	go func() { s.report(s.server.SignalSteps(sig)) }()
}

func (s *supervisor) deliverNew(signals []slicechan.Signal) {
	for _, x := range signals {
		if x.Seq > s.delivered {
			s.delivered = x.Seq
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
		s.report(s.children.signalScript(s.process, sig))
	}
	if x.Steps {
		s.signalSteps(syscall.Signal(x.Number))
	}
}

func (s *supervisor) report(err error) {
	if err != nil {
		s.say(err.Error())
	}
}

// say writes a line into the job's error file, or into the run's log if that fails.
func (s *supervisor) say(text string) {
	if _, err := fmt.Fprintln(s.stderr, "runink: error:", text); err != nil {
		fmt.Fprintf(os.Stderr, "%s (%v)\n", text, err)
	}
}
