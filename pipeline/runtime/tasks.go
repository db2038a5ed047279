package runtime

import (
	"cmp"
	"context"
	"errors"
	"io"
	goruntime "runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/tasks"
)

// pingAfter is tasks.Endpoint.PingAfter, before the time scale is applied.
const pingAfter = 5 * time.Second

// plannedName returns the name that a slice has in the plan.
func plannedName(spec *slicechan.Spec) string {
	if spec.Scaling != nil && spec.Scaling.Role == slicechan.RoleWorker {
		return spec.Scaling.Home
	}
	return spec.Slice
}

// connectorMemory is the typical size of a connector process while it reads.
const connectorMemory = 32 << 20

// runTasks runs the slice as a coordinator, a home or a worker. A worker returns only when it is stopped.
func (s *slice) runTasks(ctx context.Context, job engine.Job, connectors *connect.Connectors) (_ *slicechan.Done, err error) {
	scaling := s.spec.Scaling
	if s.cfg.Tasks == nil || s.spec.TLS == nil {
		return nil, errs.E(errs.Invalid, "run tasks", "the slice has no certificate, or this binary was built without network support")
	}
	coordinator := scaling.Coordinator
	if scaling.Role == slicechan.RoleCoordinator {
		coordinator = scaling.Self
	}
	homes := map[string]tasks.Peer{coordinator.Slice: coordinator}
	for _, home := range scaling.Homes {
		homes[home.Slice] = home
	}
	var (
		network  tasks.Network
		listened = make(chan struct{})
		once     sync.Once
	)
	var models io.Closer
	if scaling.Role == slicechan.RoleWorker {
		models, _ = job.Env.Models.(io.Closer)
	}
	worker, err := tasks.NewWorker(ctx, tasks.WorkerConfig{
		Models: models, CheckEgress: s.checkEgress,
		Job: job, Self: scaling.Self, Coordinator: coordinator, Homes: homes,
		NewSource: func(block string) (files.Source, error) {
			once.Do(func() { s.leaveMemory(s.furtherConnectorsMemory()) })
			return connectorSource(connectors, job.Env, s.plan.Find(block))
		},
		Dial: func(p tasks.Peer) tasks.Client {
			<-listened
			return network.Dial(p)
		},
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errs.Join(err, worker.Close()) }()
	endpoint := tasks.Endpoint{Run: s.spec.Run, Self: scaling.Self, Coordinator: coordinator, TLS: *s.spec.TLS, PingAfter: s.spec.TimeScale.Apply(pingAfter), Pauses: s.pauses}
	if network, err = s.cfg.Tasks(ctx, endpoint, worker); err != nil {
		return nil, err
	}
	close(listened)
	defer func() { err = errs.Join(err, network.Close()) }()
	if scaling.Role == slicechan.RoleCoordinator {
		return s.coordinate(ctx, job, worker)
	}
	working, stopMetrics := context.WithCancel(ctx)
	var metrics sync.WaitGroup
	metrics.Go(func() { s.reportMetricsUntilDone(working, job.Env.Ctx) })
	outcome, err := worker.AwaitOutputs(ctx) // A worker is never asked to write any.
	stopMetrics()
	metrics.Wait()
	if err != nil {
		return nil, err
	}
	// The coordinator fails the run unless it receives the response. If it cannot be reached, it has failed already.
	draining, cancel := context.WithTimeout(ctx, 2*endpoint.PingAfter)
	defer cancel()
	if err := network.Drain(draining); err != nil {
		s.log.Warn("some connections to other slices did not close", "error", err)
	}
	return s.finish(outcome, nil)
}

// furtherConnectorsMemory returns what the connectors of a block need beyond the first. Each running task has its own.
func (s *slice) furtherConnectorsMemory() int64 {
	if s.spec.Scaling == nil || s.spec.Scaling.Role == slicechan.RoleFirst {
		return 0
	}
	return (s.spec.MilliCPU - 1) / 1000 * connectorMemory
}

// leaveMemory lowers the Go memory limit for the sake of connectors. The node has set memory aside for only one.
func (s *slice) leaveMemory(bytes int64) {
	if limit := debug.SetMemoryLimit(-1); !s.cfg.KeepLimits && s.spec.Memory > 0 {
		debug.SetMemoryLimit(max(limit-bytes, limit*2/3))
	}
}

func (s *slice) coordinate(ctx context.Context, job engine.Job, worker *tasks.Worker) (_ *slicechan.Done, err error) {
	cfg := tasks.Config{TaskBytes: s.spec.Scaling.TaskBytes, SavesWork: s.spec.Scaling.SavesWork, TimeScale: s.spec.TimeScale, Pauses: s.pauses, Log: s.log}
	if cfg.SavesWork {
		if cfg.Survivors, err = s.out.firstWorkers(ctx); err != nil {
			return nil, err
		}
	}
	if want := tasks.FirstWant(s.plan, cmp.Or(job.Workers, goruntime.GOMAXPROCS(0))); want > 0 {
		if _, err := s.out.send(slicechan.Up{Progress: &slicechan.Progress{Tasks: &slicechan.Tasks{Want: want}}}); err != nil {
			return nil, err
		}
	}
	c, err := tasks.NewCoordinator(ctx, cfg, worker)
	if err != nil {
		return nil, err
	}
	defer func() { err = errs.Join(err, c.Close()) }()
	s.out.onWorkers(c.SetWorkers)
	stop := s.reportProgress(c, job.Env.Ctx, c.Report)
	outcome, err := c.Run(ctx)
	stop()
	if err != nil {
		if outcome != nil {
			s.deadLetters = outcome.Parts
		}
		_, sendErr := s.out.send(slicechan.Up{Progress: progressOf(c, c.Report)}) // shows the stage that failed
		return nil, errors.Join(err, sendErr)
	}
	done, err := s.finish(outcome, wireTimes(c))
	if err == nil {
		done.Tasks = c.Report()
	}
	return done, err
}
