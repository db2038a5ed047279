package taskstest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/tasks"
)

// attempt is one epoch of the coordinator and the other homes.
type attempt struct {
	main  string // the coordinator's slice
	homes map[string]tasks.Peer
	ctx   context.Context // done when they have been killed
	kill  context.CancelFunc
	// coordinator is nil while it is being created. Cluster.mu guards it.
	coordinator *tasks.Coordinator

	mu      sync.Mutex
	effects []func() error // see holdBack
}

// runAttempts restarts the homes until an attempt ends by itself, as the control plane does.
func (c *Cluster) runAttempts(all []*plan.Slice, cfg tasks.Config) (map[string]*engine.Outcome, error) {
	keepsWorkers := false
	for epoch := uint64(1); ; epoch++ {
		var err error
		if cfg.Survivors, err = c.startAttempt(all, epoch, keepsWorkers); err != nil {
			return nil, err
		}
		a := c.attempt
		outcomes, err := c.runAttempt(a, cfg)
		hasDied := a.ctx.Err() != nil && c.ctx.Err() == nil
		a.kill()
		switch {
		case hasDied:
			c.Dead = append(c.Dead, c.Report)
			keepsWorkers = true
		case keepsWorkers && errs.KindOf(err) == errs.Conflict: // A snapshot has ended with an earlier attempt.
			keepsWorkers = false
		default:
			return outcomes, errs.Join(err, a.applyEffects())
		}
	}
}

// startAttempt starts the homes, and either keeps the workers or starts new ones.
func (c *Cluster) startAttempt(all []*plan.Slice, epoch uint64, keepsWorkers bool) (survivors []tasks.Peer, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := &attempt{main: all[c.Seed%uint64(len(all))].Name, homes: map[string]tasks.Peer{}}
	a.ctx, a.kill = context.WithCancel(c.ctx)
	c.attempt = a
	for _, sl := range all {
		a.homes[sl.Name] = tasks.Peer{Slice: sl.Name, Epoch: epoch}
	}
	a.homes[a.main] = tasks.Peer{Slice: Coordinator.Slice, Epoch: epoch}
	for _, sl := range all {
		err = errs.Join(err, c.startProcess(a.homes[sl.Name], sl.Name))
	}
	switch {
	case keepsWorkers:
		return slices.Clone(c.list), err
	case epoch == 1:
		return nil, errs.Join(err, c.startWorkers(all))
	}
	for _, p := range slices.Clone(c.list) {
		err = errs.Join(err, c.kill(p, true))
	}
	return nil, err
}

func (c *Cluster) startWorkers(all []*plan.Slice) (err error) {
	for _, sl := range all {
		workers := c.Workers
		if size := c.jobs[sl.Name].Plan.PoolOf(sl).Size; size > 0 {
			workers = min(workers, size-1)
		}
		for range workers {
			p := tasks.Peer{Slice: fmt.Sprint("worker-", len(c.list)+1), Epoch: 1}
			c.list = append(c.list, p)
			err = errs.Join(err, c.startProcess(p, sl.Name))
		}
	}
	return err
}

func (c *Cluster) homeOf(a *attempt, slice string) *tasks.Worker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.processes[a.homes[slice]].Worker
}

func (c *Cluster) runAttempt(a *attempt, cfg tasks.Config) (outcomes map[string]*engine.Outcome, err error) {
	coordinator, err := tasks.NewCoordinator(a.ctx, cfg, c.homeOf(a, a.main))
	if err != nil {
		return nil, err
	}
	defer func() { err = errs.Join(err, coordinator.Close()) }()
	c.mu.Lock()
	a.coordinator = coordinator
	coordinator.SetWorkers(slices.Clone(c.list))
	c.mu.Unlock()
	defer c.pollDiesIf(a)()
	outcomes = map[string]*engine.Outcome{}
	outcomes[a.main], err = coordinator.Run(a.ctx)
	c.Report = coordinator.Report()
	for name := range a.homes {
		if name != a.main && err == nil {
			outcomes[name], err = c.homeOf(a, name).AwaitOutputs(a.ctx)
		}
	}
	return outcomes, err
}

// pollDiesIf kills an attempt once DiesIf asks for that, until stop is called.
func (c *Cluster) pollDiesIf(a *attempt) (stop func()) {
	ctx, cancel := context.WithCancel(a.ctx)
	var polling sync.WaitGroup
	if c.DiesIf != nil && len(c.Dead) < c.Deaths {
		polling.Go(func() {
			for ctx.Err() == nil && retry.Sleep(ctx, time.Millisecond) == nil {
				if c.DiesIf(a.coordinator.Report()) {
					a.kill()
				}
			}
		})
	}
	return func() {
		cancel()
		polling.Wait()
	}
}

// maybeDie may kill the coordinator and the other homes.
func (c *Cluster) maybeDie() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.attempt; a.ctx.Err() == nil && len(c.Dead) < c.Deaths && c.random.Float64() < c.DeathRate {
		c.Injected++
		a.kill()
	}
}

// holdBack delays the outputs and notes of a home until applyEffects. In a cluster, each attempt has its own.
func (a *attempt) holdBack(job *engine.Job) {
	job.Outputs = maps.Clone(job.Outputs)
	for name, w := range job.Outputs {
		job.Outputs[name] = heldOutput{a, w}
	}
	if note := job.Note; note != nil {
		job.Note = func(block, text string) {
			a.addEffect(func() error {
				note(block, text)
				return nil
			})
		}
	}
}

func (a *attempt) addEffect(f func() error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.effects = append(a.effects, f)
}

func (a *attempt) applyEffects() error {
	for _, f := range a.effects {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

type heldOutput struct {
	attempt *attempt
	to      io.Writer
}

func (o heldOutput) Write(p []byte) (int, error) {
	held := slices.Clone(p)
	o.attempt.addEffect(func() error {
		_, err := o.to.Write(held)
		return err
	})
	return len(p), nil
}
