// Package taskstest runs a plan as tasks on several workers in one process, and injects failures.
package taskstest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/tasks"
)

// Cluster runs one plan at a time. Set its exported fields before calling RunSlice.
type Cluster struct {
	Workers   int   // for each slice, in addition to its home
	TaskBytes int64 // if 0, the input is divided into about Tasks tasks
	Tasks     int64
	// FailureRate is the probability with which each call between processes meets a failure. Seed selects them,
	// although the order of the calls depends on timing.
	FailureRate float64
	Seed        uint64
	// Deaths is the number of times that the coordinator may die, together with the other homes. DeathRate is the
	// probability of that at the end of each call of Run. DiesIf is polled with the report, and may choose the moment.
	Deaths    int
	DeathRate float64
	DiesIf    func(*slicechan.Tasks) bool
	// Configure may change the job of each process. Intercept may replace the client with which from reaches to.
	Configure func(tasks.Peer, *engine.Job)
	Intercept func(from, to tasks.Peer, c tasks.Client) tasks.Client
	// NewSource is tasks.WorkerConfig.NewSource. By default, all tasks share the job's sources.
	NewSource func(block string) (files.Source, error)

	// The results. Unsplittable is set if the plan ran undivided.
	Unsplittable string
	Report       *slicechan.Tasks
	Injected     int
	// Dead holds the last report of each coordinator that has died.
	Dead []*slicechan.Tasks

	ctx  context.Context
	jobs map[string]engine.Job // by slice

	mu        sync.Mutex
	arriving  *arrival
	attempt   *attempt
	random    *rand.Rand
	processes map[tasks.Peer]*process
	list      []tasks.Peer
	struck    map[[2]int]bool // the tasks that a failure has hit; a fourth one would fail the run
}

// process is a coordinator or a worker.
type process struct {
	*tasks.Worker
	slice   string
	isHome  bool
	ctx     context.Context // done when the process has been killed
	kill    context.CancelFunc
	running map[*tasks.Request]bool
}

// Coordinator is the peer of the first coordinator.
var Coordinator = tasks.Peer{Slice: "coordinator", Epoch: 1}

// arrival collects the slices of a plan.
type arrival struct {
	jobs     map[string]engine.Job
	done     chan struct{}
	outcomes map[string]*engine.Outcome
	err      error
}

// RunSlice can be used as local.Options.RunSlice. The call for the last slice of a plan runs all of them.
func (c *Cluster) RunSlice(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
	all, _ := job.Plan.TaskSlices()
	whyNot, err := engine.WhyUnsplittable(job.Plan, job.Program.Formats)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	if c.Unsplittable = whyNot; whyNot != "" {
		c.mu.Unlock()
		r, err := engine.New(job)
		if err != nil {
			return nil, err
		}
		return r.Run(ctx)
	}
	if c.arriving == nil {
		c.arriving = &arrival{jobs: map[string]engine.Job{}, done: make(chan struct{})}
	}
	a := c.arriving
	a.jobs[job.Slice] = job
	last := len(a.jobs) == len(all)
	if last {
		c.arriving = nil
	}
	c.mu.Unlock()
	if last {
		c.ctx, c.jobs = ctx, a.jobs
		a.outcomes, a.err = c.run(all)
		close(a.done)
	}
	<-a.done
	return a.outcomes[job.Slice], a.err
}

// taskBytes returns the task size.
func (c *Cluster) taskBytes(all []*plan.Slice) (int64, error) {
	var input int64
	for _, sl := range all {
		d, err := engine.Divide(c.ctx, c.jobs[sl.Name])
		if err != nil {
			return 0, err
		}
		input += d.Input.Bytes
		if err := d.Close(); err != nil {
			return 0, err
		}
	}
	return cmp.Or(c.TaskBytes, max(input/max(c.Tasks, 1), 16)), nil
}

func (c *Cluster) run(all []*plan.Slice) (outcomes map[string]*engine.Outcome, err error) {
	c.random, c.list = rand.New(rand.NewPCG(c.Seed, 0)), nil
	c.processes, c.struck, c.Dead = map[tasks.Peer]*process{}, map[[2]int]bool{}, nil
	defer func() {
		for _, p := range c.processes {
			p.kill()
			err = errs.Join(err, p.Close())
		}
	}()
	cfg := tasks.Config{SavesWork: c.Deaths > 0, SavesAtOnce: true, TimeScale: 0.01} // shortens the backoff after injected failures
	if c.FailureRate == 0 {
		cfg.TimeScale = 1
	}
	if cfg.TaskBytes, err = c.taskBytes(all); err != nil {
		return nil, err
	}
	return c.runAttempts(all, cfg)
}

func (c *Cluster) startProcess(self tasks.Peer, slice string) (err error) {
	p, job := &process{slice: slice, running: map[*tasks.Request]bool{}}, c.jobs[slice]
	a := c.attempt
	if p.isHome = a.homes[slice] == self; p.isHome && c.Deaths > 0 {
		a.holdBack(&job)
	}
	if c.Configure != nil {
		c.Configure(self, &job)
	}
	newSource := c.NewSource
	if newSource == nil {
		newSource = func(block string) (files.Source, error) { return job.Inputs[block], nil }
	}
	p.Worker, err = tasks.NewWorker(c.ctx, tasks.WorkerConfig{Job: job, Self: self, Coordinator: a.homes[a.main], Homes: a.homes, NewSource: newSource, Dial: func(to tasks.Peer) tasks.Client {
		var client tasks.Client = &link{c, to}
		if c.Intercept != nil {
			client = c.Intercept(self, to, client)
		}
		return client
	}})
	if err == nil {
		p.ctx, p.kill = context.WithCancel(c.ctx)
		if p.isHome {
			p.ctx, p.kill = a.ctx, a.kill
		}
		c.processes[self] = p
	}
	return err
}

// Kill kills a worker and starts its next epoch. If announce is false, the old epoch stays in the coordinator's list,
// as it does until a node's lease has expired.
func (c *Cluster) Kill(p tasks.Peer, announce bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kill(p, announce)
}

func (c *Cluster) kill(p tasks.Peer, announce bool) error {
	old := c.processes[p]
	if old.ctx.Err() != nil {
		return nil
	}
	old.kill()
	for req := range old.running {
		c.struck[taskOf(req)] = true
	}
	if announce {
		c.list = slices.DeleteFunc(c.list, func(other tasks.Peer) bool { return other == p })
	}
	p.Epoch++
	if err := c.startProcess(p, old.slice); err != nil {
		return err
	}
	c.list = append(c.list, p)
	if coordinator := c.attempt.coordinator; coordinator != nil {
		coordinator.SetWorkers(slices.Clone(c.list))
	}
	return nil
}

func taskOf(req *tasks.Request) [2]int { return [2]int{req.Stage, req.Task.Index} }

// chance reports whether a failure is injected now. The caller must hold mu.
func (c *Cluster) chance() bool { return c.random.Float64() < c.FailureRate }

// maybeKill may kill a worker.
func (c *Cluster) maybeKill(p tasks.Peer) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.processes[p].isHome || !c.chance() || c.processes[p].ctx.Err() != nil {
		return nil
	}
	for req := range c.processes[p].running {
		if c.struck[taskOf(req)] {
			return nil
		}
	}
	c.Injected++
	return c.kill(p, c.random.IntN(2) == 0)
}

// maybeStrike reports whether a failure of the given task is injected now.
func (c *Cluster) maybeStrike(task [2]int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.struck[task] || !c.chance() {
		return false
	}
	c.struck[task], c.Injected = true, c.Injected+1
	return true
}

// link is a connection to a process.
type link struct {
	*Cluster
	to tasks.Peer
}

var errKilled = errors.New("connection refused")

func (l *link) process() (*process, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.processes[l.to]
	if p.ctx.Err() != nil {
		return nil, errKilled
	}
	return p, nil
}

// viaJSON returns what a peer would receive.
func viaJSON[T any](v *T) (*T, error) {
	encoded, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	received := new(T)
	return received, json.Unmarshal(encoded, received)
}

// Describe implements tasks.Client.
func (l *link) Describe(ctx context.Context) (tasks.Description, error) {
	p, err := l.process()
	if err != nil {
		return tasks.Description{}, err
	}
	return p.Describe(ctx)
}

// Splits implements tasks.Client.
func (l *link) Splits(ctx context.Context, source string) (*tasks.Listing, error) {
	p, err := l.process()
	if err != nil {
		return nil, err
	}
	listing, err := p.Splits(ctx, source)
	if err != nil {
		return nil, err
	}
	return viaJSON(listing)
}

// ReadSource implements tasks.Client.
func (l *link) ReadSource(ctx context.Context, r *tasks.SourceRange) (io.ReadCloser, error) {
	p, err := l.process()
	if err == nil {
		r, err = viaJSON(r)
	}
	if err != nil {
		return nil, err
	}
	return p.ReadSource(ctx, r)
}

// WriteOutputs implements tasks.Client.
func (l *link) WriteOutputs(ctx context.Context, outputs *tasks.Outputs) (*tasks.Failure, error) {
	p, err := l.process()
	if err == nil {
		outputs, err = viaJSON(outputs)
	}
	if err != nil {
		return nil, err
	}
	return p.WriteOutputs(ctx, outputs)
}

// Copy implements tasks.Client.
func (l *link) Copy(ctx context.Context, copies *tasks.Copies) (*tasks.Failure, error) {
	p, err := l.process()
	if err != nil {
		return nil, err
	}
	return p.Copy(ctx, copies)
}

// TakeOver implements tasks.Client. The worker may be killed after it has answered.
func (l *link) TakeOver(ctx context.Context, s *tasks.Succession) ([]shuffle.ID, error) {
	p, err := l.process()
	if err != nil {
		return nil, err
	}
	outputs, err := p.TakeOver(ctx, s)
	return outputs, errors.Join(err, l.maybeKill(l.to))
}

// Run implements tasks.Client. The task may fail after it has written its outputs, or its worker may be killed.
func (l *link) Run(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
	req, err := viaJSON(req)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	p := l.processes[l.to]
	p.running[req] = true
	if req.Task.Kind == engine.TaskWhole { // Its first failure fails the run.
		l.struck[taskOf(req)] = true
	}
	alive := p.ctx.Err() == nil
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(p.running, req)
	}()
	if !alive {
		return nil, errKilled
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	res, err := p.Run(ctx, req, started)
	l.maybeDie()
	if err = errors.Join(err, l.maybeKill(l.to)); err != nil || p.ctx.Err() != nil {
		return nil, errors.Join(errKilled, err)
	}
	if l.maybeStrike(taskOf(req)) {
		return &tasks.Response{Failure: &tasks.Failure{Kind: errs.Unavailable.String(), Message: "injected failure"}}, nil
	}
	return viaJSON(res)
}

// Fetch implements tasks.Client. The holder may be killed, or a byte of a block may change.
func (l *link) Fetch(ctx context.Context, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
	if err := l.maybeKill(l.to); err != nil {
		return nil, err
	}
	p, err := l.process()
	if err != nil {
		return nil, err
	}
	r, err := p.Fetch(ctx, ids, partition)
	// A home that cannot read the coordinator's copy of a sink's records fails the run.
	final := l.to.Slice == Coordinator.Slice && engine.Channel(ids[0].Channel).Kind() == engine.ChannelOutput
	if err == nil && !final && l.maybeStrike([2]int{int(ids[0].Stage), int(ids[0].Task)}) {
		r = Damage(r)
	}
	return r, err
}

// Locate implements tasks.Client.
func (l *link) Locate(ctx context.Context, stage int, channel engine.Channel) (*tasks.Locations, error) {
	p, err := l.process()
	if err != nil {
		return nil, err
	}
	loc, err := p.Locate(ctx, stage, channel)
	if err != nil {
		return nil, err
	}
	return viaJSON(loc)
}

// Damage returns a reader that changes the first checksum in the result of a fetch.
func Damage(r io.ReadCloser) io.ReadCloser { return &damaged{ReadCloser: r, before: 5} }

type damaged struct {
	io.ReadCloser
	before int // bytes before the one to change
}

func (d *damaged) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if d.before >= 0 && d.before < n {
		p[d.before] ^= 1
	}
	d.before -= n
	return n, err
}
