package jobinit

import (
	"sync"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// callerTime is how long a job waits for the command that submitted it to connect, or to connect again. It covers the
// restart of an agent and the election of a leader.
const callerTime = 90 * time.Second

// allocation ends a job without a script when its holder releases it, or when nobody has held it for callerTime.
type allocation struct {
	released chan *v1.JobEnd

	mu        sync.Mutex
	holders   int
	abandoned *time.Timer
}

func (a *allocation) release(end *v1.JobEnd) {
	select {
	case a.released <- end:
	default: // the first one counts
	}
}

func (a *allocation) count(holders int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.abandoned != nil {
		a.abandoned.Stop()
	}
	if a.holders += holders; a.holders == 0 {
		a.abandoned = time.AfterFunc(callerTime, func() { a.release(&v1.JobEnd{Signal: int32(syscall.SIGHUP)}) })
	}
}

// serveHold answers with the job's variables, and later with its end.
func (s *Server) serveHold(c *sender) error {
	if s.env.Script.Kind != job.KindAllocation {
		return errs.E(errs.Invalid, "", "job %d is not an allocation", s.env.Job.Id)
	}
	grant := &v1.StepOutput{Message: &v1.StepOutput_Grant{Grant: &v1.StepGrant{Variables: s.jobVariables()}}}
	if s.env.Script.Unheld {
		return c.Send(grant)
	}
	s.allocation.count(1)
	defer s.allocation.count(-1)
	if err := c.Send(grant); err != nil {
		return err
	}
	defer s.tell(c)()
	gone := make(chan error, 1)
	go func() {
		gone <- job.Pass(c.Recv, func(m *v1.StepInput) error {
			if end := m.GetRelease(); end != nil {
				s.allocation.release(&v1.JobEnd{Code: end.Code, Signal: end.Signal})
			}
			return nil
		})
	}()
	select {
	case err := <-gone:
		return err
	case <-s.over:
		return c.Send(&v1.StepOutput{Message: &v1.StepOutput_JobEnd{JobEnd: s.end}})
	}
}
