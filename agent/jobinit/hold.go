package jobinit

import (
	"sync"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/wake"
)

// allocation tracks the holders of a job that has no script. A holder is a connected command, such as salloc, that
// keeps the job alive. The job ends when a holder releases it, or when it has had no holder for too long.
type allocation struct {
	released chan *v1.JobEnd
	finished chan struct{} // capacity 1; the holder's last step has ended
	absence  absence

	mu          sync.Mutex
	holders     int
	stopWaiting func() // nil at first
}

func newAllocation(l *v1.JobLaunch) *allocation {
	return &allocation{absence: absenceFor(l), released: make(chan *v1.JobEnd, 1), finished: make(chan struct{}, 1)}
}

func (a *allocation) finishLastStep() {
	wake.Up(a.finished)
}

func (a *allocation) release(end *v1.JobEnd) {
	select {
	case a.released <- end:
	default: // only the first release counts
	}
}

func (a *allocation) addHolders(holders int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopWaiting != nil {
		a.stopWaiting()
	}
	if a.holders += holders; a.holders == 0 {
		a.stopWaiting = a.absence.await(func() { a.release(&v1.JobEnd{Signal: int32(syscall.SIGHUP)}) })
	}
}

// serveHold sends the job's variables, and then sends the job's result when it ends.
func (s *Server) serveHold(c *lockedCaller) error {
	if s.env.Script.Kind != job.KindAllocation {
		return errs.E(errs.Invalid, "", "job %d is not an allocation", s.env.Job.Id)
	}
	grant := &v1.StepOutput{Message: &v1.StepOutput_Grant{Grant: &v1.StepGrant{Variables: s.jobVariables()}}}
	if s.env.Script.Unheld {
		return c.Send(grant)
	}
	s.allocation.addHolders(1)
	defer s.allocation.addHolders(-1)
	if err := c.Send(grant); err != nil {
		return err
	}
	defer s.subscribe(c)()
	disconnected := make(chan error, 1)
	go func() {
		disconnected <- job.CopyStream(c.Recv, func(m *v1.StepInput) error {
			if end := m.GetRelease(); end != nil {
				s.allocation.release(&v1.JobEnd{Code: end.Code, Signal: end.Signal})
			}
			return nil
		})
	}()
	select {
	case err := <-disconnected:
		return err
	case <-s.ended:
		return c.Send(&v1.StepOutput{Message: &v1.StepOutput_JobEnd{JobEnd: s.end}})
	}
}
