package execstep

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
)

// pool holds the processes of one step in one slice.
//
// It starts with one process, because a start can take longer than a whole run, and the size of a model is unknown until
// it is loaded. It adds a process whenever workers have waited for as long as a start takes, if the memory allows that.
type pool struct {
	start  func(context.Context) (*process, error)
	limit  int
	memory int64 // for all processes; negative if it does not limit them
	log    *slog.Logger
	// checksExit is true for an exec step, whose program may report a failure only with its exit status.
	checksExit bool
	gateway    *gateway

	ctx    context.Context
	cancel context.CancelFunc
	starts sync.WaitGroup

	mu        sync.Mutex
	changed   sync.Cond
	idle      []*process
	size      int   // idle, busy and starting processes
	users     int   // workers that have a process or wait for one
	err       error // the first failure other than a crash; it ends the step
	startErr  error // the crash of a starting process, until a worker has received it
	startTime time.Duration
	waited    time.Duration // by workers, less what starts have used up
}

func (s *step) newPool() *pool {
	p := &pool{start: s.start, limit: cmp.Or(s.Processes, runtime.GOMAXPROCS(0)), memory: s.Host.Memory, log: s.Ctx.Log().With("step", s.Block.Name)}
	if s.Processes > 0 {
		p.memory = -1
	}
	p.checksExit = s.Script == ""
	p.gateway, p.err = s.openGateway()
	p.changed.L = &p.mu
	p.ctx, p.cancel = context.WithCancel(s.Ctx)
	return p
}

// use calls f with a process that no other worker has. If f fails, it must have stopped the process.
func (p *pool) use(ctx context.Context, f func(*process) error) error {
	proc, err := p.take(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	err = f(proc)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && proc.answered {
		p.grow(proc, time.Since(began))
	}
	p.users--
	p.put(ctx, proc, err)
	return err
}

func (p *pool) take(ctx context.Context) (*process, error) {
	defer context.AfterFunc(ctx, p.wake)()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.users++
	for {
		if err := cmp.Or(context.Cause(ctx), p.err, context.Cause(p.ctx)); err != nil {
			p.users--
			return nil, err
		}
		if err := p.startErr; err != nil {
			p.startErr = nil
			p.users--
			return nil, err
		}
		if last := len(p.idle) - 1; last >= 0 {
			proc := p.idle[last]
			p.idle = p.idle[:last]
			return proc, nil
		}
		if p.size == 0 {
			p.add()
		}
		p.changed.Wait()
	}
}

func (p *pool) wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.changed.Broadcast()
}

// put makes a process idle, or records its failure. A crash or a cancelled task costs only the process, because
// further tasks use the pool. The caller holds mu.
func (p *pool) put(ctx context.Context, proc *process, err error) {
	if err == nil {
		p.idle = append(p.idle, proc)
	} else {
		p.size--
	}
	if ctx.Err() == nil && !isCrash(err) {
		p.err = cmp.Or(p.err, err)
	}
	p.changed.Broadcast()
}

// isCrash reports whether a process has ended in a way that another one may not.
func isCrash(err error) bool { return errors.Is(err, errExited) && errors.Is(err, errs.Internal) }

// grow adds processes after proc has been busy for the given time. The caller holds mu.
func (p *pool) grow(proc *process, busy time.Duration) {
	p.waited += busy * time.Duration(max(p.users-p.size, 0)) / time.Duration(p.size)
	for p.size < min(p.users, p.limit) && p.waited >= p.startTime {
		p.waited -= p.startTime
		peak, err := proc.peakMemory()
		if p.memory >= 0 && (err != nil || peak*int64(p.size+1) > p.memory) { // An unknown size counts as too large.
			return
		}
		p.add()
	}
}

// add starts a process in the background. The caller holds mu.
func (p *pool) add() {
	p.size++
	began := time.Now()
	p.starts.Go(func() {
		proc, err := p.start(p.ctx)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.startTime = time.Since(began)
		if isCrash(err) {
			p.startErr = err
		}
		p.put(p.ctx, proc, err)
	})
}

// Close ends all processes. No worker may be using the pool.
func (p *pool) Close() error {
	p.cancel()
	p.starts.Wait()
	var finishing sync.WaitGroup
	failures := make([]error, len(p.idle))
	for i, proc := range p.idle {
		finishing.Go(func() {
			failures[i] = proc.finish()
			if p.checksExit && proc.cmd.ProcessState.ExitCode() > 0 {
				err := errs.E(errs.Invalid, "", "%s failed after its last answer: %w", proc.cmd.Args[0], proc.exitErr)
				failures[i] = cmp.Or[error](failures[i], err.WithHint("see its output in the log; it must exit with status 0 when descriptor 3 ends"))
			} else if proc.exitErr != nil { // Libraries often crash while they unload, and the results are complete.
				p.log.Warn("a process failed after its last answer", "error", proc.exitErr)
			}
		})
	}
	finishing.Wait()
	return errs.Join(cmp.Or(failures...), p.gateway.close())
}
