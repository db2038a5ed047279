package jobinit

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slicechan"
)

const (
	// everybody is the pid by which kill(2) reaches all other processes of the job.
	everybody = -1
	// earliestWarning gives a script time to set its trap when the warning is due at its start.
	earliestWarning = 2 * time.Second
)

// supervise waits until the script has ended, and ends what it left behind. After SIGTERM the other processes have
// job.KillWait to save their work, even if the script's shell exits first.
func (s *script) supervise(stop <-chan os.Signal, messages <-chan slicechan.Down) (*slicechan.ScriptEnd, error) {
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	var limit, warning, kill <-chan time.Time
	if d := time.Duration(s.job.Spec.TimeLimitSeconds) * time.Second; d > 0 {
		limit = time.After(d)
		if w := s.job.Spec.Signal; w != nil {
			warning = time.After(max(earliestWarning, d-time.Duration(w.BeforeSeconds)*time.Second))
		}
	}
	terminate := func(why string) {
		s.say(fmt.Sprintf("*** JOB %d ON %s CANCELLED AT %s%s ***", s.job.Id, s.job.Node, time.Now().Format("2006-01-02T15:04:05"), why))
		s.signal(everybody, syscall.SIGCONT)
		s.signal(everybody, syscall.SIGTERM)
		stop, limit, warning, kill = nil, nil, nil, time.After(job.KillWait)
	}
	end := &slicechan.ScriptEnd{}
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(everybody, &status, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.ECHILD):
			return end, nil
		case err != nil:
			return nil, os.NewSyscallError("wait4", err)
		case pid == s.pid:
			end.Code, end.Signal = int32(max(0, status.ExitStatus())), int32(max(0, status.Signal()))
			if kill == nil {
				s.signal(everybody, syscall.SIGKILL)
			}
		case pid == 0:
			select {
			case <-children:
			case <-stop:
				terminate("")
			case <-limit:
				end.TimedOut = true
				terminate(" DUE TO TIME LIMIT")
			case <-warning:
				w := s.job.Spec.Signal
				s.deliver(slicechan.Signal{Number: w.Number, Script: w.Batch, Steps: !w.Batch})
			case d := <-messages:
				s.deliverNew(d.Signals)
			case <-kill:
				s.signal(everybody, syscall.SIGKILL)
			}
		}
	}
}

func (s *script) signal(pid int, sig syscall.Signal) {
	if err := syscall.Kill(pid, sig); err != nil && !errors.Is(err, syscall.ESRCH) {
		s.say(fmt.Sprintf("signal %d was not sent: %v", sig, err))
	}
}

func (s *script) deliverNew(signals []slicechan.Signal) {
	for _, x := range signals {
		if x.Seq > s.delivered {
			s.delivered = x.Seq
			s.deliver(x)
		}
	}
}

func (s *script) deliver(x slicechan.Signal) {
	if x.Script {
		s.signal(s.pid, syscall.Signal(x.Number))
	}
	if x.Steps {
		if err := s.signalSteps(syscall.Signal(x.Number)); err != nil {
			s.say(fmt.Sprintf("signal %d was not sent to the steps: %v", x.Number, err))
		}
	}
}

// signalSteps sends a signal to the srun of each running step.
func (s *script) signalSteps(sig syscall.Signal) error {
	steps, err := os.ReadDir(job.StepDir)
	for _, step := range steps {
		text, err := os.ReadFile(filepath.Join(job.StepDir, step.Name()))
		if err != nil {
			return err
		}
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && pid > 1 {
			s.signal(pid, sig)
		}
	}
	return err
}
