package runtime

import (
	"cmp"
	"context"
	"errors"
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

// resize lists the slice's sources. If they are large, it returns the request for a larger attempt.
func (s *slice) resize(ctx context.Context, job *engine.Job) (*slicechan.Resize, error) {
	taskBytes := cmp.Or(s.spec.Scaling.TaskBytes, slicechan.DefaultTaskBytes)
	if size, err := job.MeasureSources(ctx); err != nil || size.Tasks(taskBytes) < slicechan.MinTasks {
		return nil, err
	}
	d, err := engine.Divide(ctx, *job)
	if err != nil {
		return nil, err
	}
	if d.Input.Tasks(taskBytes) < slicechan.MinTasks { // a filter excludes most of the files
		return nil, d.Close()
	}
	unsplittable, err := engine.WhyUnsplittable(s.plan, job.Program.Formats)
	return &slicechan.Resize{InputBytes: d.Input.Bytes, Unsplittable: unsplittable}, errs.Join(err, d.Close())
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
	worker, err := tasks.NewWorker(ctx, tasks.WorkerConfig{
		Job: job, Self: scaling.Self, Coordinator: coordinator, Homes: homes,
		NewSource: func(block string) (files.Source, error) {
			once.Do(s.leaveMemoryForConnectors)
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

// leaveMemoryForConnectors lowers the Go memory limit, because each running task has a connector process of its own.
// The node has reserved memory for only one.
func (s *slice) leaveMemoryForConnectors() {
	if limit := debug.SetMemoryLimit(-1); !s.cfg.KeepLimits && s.spec.Memory > 0 {
		debug.SetMemoryLimit(max(limit-(s.spec.MilliCPU-1)/1000*connectorMemory, limit*2/3))
	}
}

func (s *slice) coordinate(ctx context.Context, job engine.Job, worker *tasks.Worker) (_ *slicechan.Done, err error) {
	c, err := tasks.NewCoordinator(ctx, tasks.Config{TaskBytes: s.spec.Scaling.TaskBytes, TimeScale: s.spec.TimeScale, Pauses: s.pauses, Log: s.log}, worker)
	if err != nil {
		return nil, err
	}
	defer func() { err = errs.Join(err, c.Close()) }()
	s.out.onWorkers(c.SetWorkers)
	stop := s.reportProgress(c, job.Env.Ctx, c.Report)
	outcome, err := c.Run(ctx)
	stop()
	if err != nil {
		_, sendErr := s.out.send(slicechan.Up{Progress: progressOf(c, c.Report)}) // shows the stage that failed
		return nil, errors.Join(err, sendErr)
	}
	done, err := s.finish(outcome, wireTimes(c))
	if err == nil {
		done.Tasks = c.Report()
	}
	return done, err
}
