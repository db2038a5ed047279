package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	goruntime "runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/scratch"
)

// WorkerConfig describes one process of a run.
type WorkerConfig struct {
	// Job is the slice to run. Its Workers are the worker's slots, and its Memory and Scratch are shared by all tasks.
	Job  engine.Job
	Self Peer
	// Coordinator is the first coordinator. TakeOver replaces it, and the Homes.
	Coordinator Peer
	// Homes holds the home of each slice of the plan. It may be nil if the plan has only one.
	Homes map[string]Peer
	// NewSource returns a Source that replaces a files.Suspender in Job.Inputs. Each running task needs its own,
	// because a connector reads one split at a time.
	NewSource func(block string) (files.Source, error)
	// Models is closed together with the steps, if it is not nil. A worker is killed, so it cannot wait until it exits.
	Models io.Closer
	// CheckEgress returns an error if the process can no longer open outbound connections. It may be nil.
	CheckEgress func() error
	// Dial returns the client for another process.
	Dial func(Peer) Client
}

// Worker runs tasks and serves their outputs. It implements Client.
type Worker struct {
	cfg   WorkerConfig
	store *shuffle.Store
	steps *operator.Host // holds the steps that tasks have opened
	// stopped is done once the process has failed. Its steps may then reject rows for that reason alone.
	stopped context.Context
	locate  func(stage int, channel engine.Channel) (*Locations, error) // set by the coordinator
	running sync.WaitGroup
	// memory is held shared by the tasks that use their part of the worker's memory, and exclusively by a task that
	// uses all of it.
	memory sync.RWMutex

	listMu   sync.Mutex
	listings map[string]*listedSource
	written  chan written // capacity 1

	mu     sync.Mutex
	closed bool
	term   *term
	idle   []map[string]files.Source // the sources of the slots that are not in use
	cache  map[string]*cacheEntry    // built joins and locations that the latest task uses
}

// cacheEntry is a value that the first task to need it builds.
type cacheEntry struct {
	lock  chan struct{}
	value any
}

// NewWorker returns a worker that has no outputs yet. The caller must close it.
func NewWorker(ctx context.Context, cfg WorkerConfig) (*Worker, error) {
	own := cfg.Job.Inputs
	cfg.Job.Workers = cmp.Or(cfg.Job.Workers, goruntime.GOMAXPROCS(0))
	cfg.Job.Inputs = map[string]files.Source{}
	if cfg.Job.Stage != nil {
		cfg.Job.Stage = cfg.Job.Stage.GivingUp()
	}
	maps.Copy(cfg.Job.Inputs, own)
	w := &Worker{cfg: cfg, store: shuffle.NewStore(cmp.Or(cfg.Job.Scratch, scratch.Memory())), listings: map[string]*listedSource{}, written: make(chan written, 1)}
	host := &cfg.Job.Env.Host
	w.steps, w.stopped = &operator.Host{Dir: host.Dir, Local: host.Local, Memory: host.Memory, RunsTasks: true}, ctx
	w.term = newTerm(Succession{cfg.Coordinator, cfg.Homes})
	w.addForeignSources()
	for name, source := range own {
		if _, ok := source.(*files.ArchiveSource); ok { // It learns where its files are by listing them, which must not happen during a read.
			if _, err := w.listed(ctx, name); err != nil {
				return nil, errs.Join(err, w.store.Close())
			}
		}
	}
	return w, nil
}

// Close waits for the running tasks, whose contexts must be done, and deletes all outputs.
func (w *Worker) Close() error {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.running.Wait()
	return errs.Join(w.steps.Close(), w.store.Close())
}

// Describe implements Client.
func (w *Worker) Describe(context.Context) (Description, error) {
	job := &w.cfg.Job
	d := Description{Slice: job.Slice, Slots: job.Workers, Memory: job.Memory, Diskless: job.Scratch == nil, StoresParts: job.StoresParts(), Protocol: protocol}
	if i := slices.IndexFunc(job.Plan.Slices, func(sl plan.Slice) bool { return sl.Name == job.Slice }); i >= 0 {
		d.Slots = min(d.Slots, cmp.Or(job.Plan.PoolOf(&job.Plan.Slices[i]).Slots, d.Slots))
	}
	return d, nil
}

// Fetch implements Client.
func (w *Worker) Fetch(_ context.Context, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
	return io.NopCloser(w.store.Open(ids, partition)), nil
}

// Locate implements Client.
func (w *Worker) Locate(_ context.Context, stage int, channel engine.Channel) (*Locations, error) {
	w.mu.Lock()
	locate := w.locate
	w.mu.Unlock()
	if locate == nil {
		return nil, errs.E(errs.Invalid, "locate outputs", "%s is not a coordinator", w.cfg.Self.Slice)
	}
	return locate(stage, channel)
}

func (w *Worker) client(p Peer) Client {
	if p == w.cfg.Self {
		return w
	}
	return w.cfg.Dial(p)
}

// Run implements Client.
func (w *Worker) Run(ctx context.Context, req *Request, started func()) (*Response, error) {
	term := w.currentTerm()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(term.ctx, func() { cancel(context.Cause(term.ctx)) })()
	t := &taskIO{ctx: ctx, w: w, term: term, req: req, holders: []Peer{term.Coordinator}}
	if err := w.enter(); err != nil {
		return nil, err
	}
	defer w.running.Done()
	if req.Chore != nil {
		return w.doChore(ctx, req.Chore), nil
	}
	sources, err := w.begin(t)
	if err != nil {
		return nil, err
	}
	defer w.end(sources)
	started()
	res, err := t.run(sources)
	if cause := cmp.Or(context.Cause(w.stopped), context.Cause(ctx)); cause != nil {
		return nil, cause
	}
	if err == nil {
		return res, nil
	}
	f := failureOf(err, t.holders)
	if f.isOutage() && w.cfg.CheckEgress != nil {
		if err := w.cfg.CheckEgress(); err != nil { // Waiting would not help, but another process can.
			return nil, err
		}
	}
	res = cmp.Or(res, &Response{})
	res.Failure = f
	return res, nil
}

// enter registers work that Close must wait for. The caller must call w.running.Done.
func (w *Worker) enter() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return errs.E(errs.Unavailable, "run task", "the worker is stopping")
	}
	w.running.Add(1)
	return nil
}

// begin evicts what a task does not use, and returns the sources of a free slot.
func (w *Worker) begin(t *taskIO) (map[string]files.Source, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if current := w.term.Coordinator; t.term != w.term || t.req.Epoch != current.Epoch {
		return nil, errSuperseded(current)
	}
	t.cache = map[string]*cacheEntry{}
	keep := func(key string) {
		if t.cache[key] = w.cache[key]; t.cache[key] == nil {
			t.cache[key] = &cacheEntry{lock: make(chan struct{}, 1)}
		}
	}
	for _, in := range t.req.Inputs {
		if in.Shared {
			keep(in.key())
		}
		for _, part := range in.Parts {
			if part.Locations == nil {
				keep(part.key())
			}
		}
	}
	w.cache = t.cache
	if n := len(w.idle) - 1; n >= 0 {
		sources := w.idle[n]
		w.idle = w.idle[:n]
		return sources, nil
	}
	sources := maps.Clone(w.cfg.Job.Inputs)
	for name, source := range sources {
		if _, ok := source.(files.Suspender); ok {
			var err error
			if sources[name], err = w.cfg.NewSource(name); err != nil {
				return nil, err
			}
		}
	}
	return sources, nil
}

func (w *Worker) end(sources map[string]files.Source) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.idle = append(w.idle, sources)
}

func (p *Part) key() string { return fmt.Sprint(p.Stage, p.Channel, p.Version) }

func (in *Input) key() string {
	key := fmt.Sprint("input ", in.Channel)
	for _, p := range in.Parts {
		key += "/" + p.key()
	}
	return key
}

// taskIO implements engine.TaskIO for one attempt.
type taskIO struct {
	*shuffle.Writer
	ctx     context.Context
	w       *Worker
	term    *term
	req     *Request
	cache   map[string]*cacheEntry // never modified
	holders []Peer                 // the first is the coordinator
	refs    map[engine.Channel][]shuffle.Ref
	remote  atomic.Int64
}

func (t *taskIO) run(sources map[string]files.Source) (*Response, error) {
	if err := errors.Join(t.suspendOtherSources(sources), t.resolve()); err != nil {
		return nil, err
	}
	job := t.w.cfg.Job
	if t.req.Listed {
		sources = job.Inputs
	}
	job.Inputs, job.SourceBytes, job.Footers, job.SharedWorkers = sources, t.req.SourceBytes, &t.term.footers, job.Workers
	job.ModelRequests = t.req.ModelRequests
	if t.req.Task.Kind == engine.TaskRun {
		job.Host = t.w.steps
	}
	if slices.ContainsFunc(t.req.Inputs, func(in Input) bool { return in.Shared }) {
		job.Memory /= 2
	}
	if !t.req.Exclusive {
		job.Memory, job.Workers = job.Memory/int64(job.Workers), 1
	}
	res, err := t.runJob(job, t.w.memory.RLocker())
	if errs.KindOf(err) == errs.Exhausted && job.Memory < t.w.cfg.Job.Memory && t.ctx.Err() == nil {
		// What cannot be spilled, such as the values of a window's median, may fit in the memory of an undivided run.
		// The number of threads stays the same, because the row positions depend on it.
		job.Memory = t.w.cfg.Job.Memory
		return t.runJob(job, &t.w.memory)
	}
	return res, err
}

func (t *taskIO) runJob(job engine.Job, memory sync.Locker) (*Response, error) {
	memory.Lock()
	defer memory.Unlock()
	t.Writer = t.w.store.NewWriter(shuffle.ID{Stage: int32(t.req.Stage), Task: int32(t.req.Task.Index), Attempt: int32(t.req.Attempt)})
	defer t.Close()
	result, err := engine.RunTask(t.ctx, job, t.req.Task, t)
	if result == nil {
		return nil, err
	}
	sizes, commitErr := t.Commit()
	if commitErr != nil {
		return nil, errs.Join(err, commitErr)
	}
	return &Response{Result: result, Bytes: sizes, RemoteBytes: t.remote.Load()}, err
}

// suspendOtherSources stops the slot's connectors that the task does not read from, because each takes memory.
func (t *taskIO) suspendOtherSources(sources map[string]files.Source) (err error) {
	for name, source := range sources {
		if s, ok := source.(files.Suspender); ok && name != t.req.Source {
			err = errors.Join(err, s.Suspend())
		}
	}
	return err
}

// resolve finds the outputs that make up the task's inputs.
func (t *taskIO) resolve() error {
	t.refs = map[engine.Channel][]shuffle.Ref{}
	for _, in := range t.req.Inputs {
		var refs []shuffle.Ref
		for _, part := range in.Parts {
			loc, first, err := t.locations(&part)
			if err != nil {
				return err
			}
			for task := part.From; task < part.To; task++ {
				id := shuffle.ID{Stage: int32(part.Stage), Task: int32(task), Attempt: loc.Attempt[task-first], Channel: int32(part.Channel)}
				if id.Attempt == lostOutput {
					return &shuffle.LostError{ID: id, Err: errors.New("it is being computed again")}
				}
				if id.Attempt != noOutput {
					refs = append(refs, shuffle.Ref{ID: id, Holder: len(t.holders) + int(loc.Holder[task-first])})
				}
			}
			t.holders = append(t.holders, loc.Holders...)
		}
		if !in.Channel.Kind().Ordered() { // One request for each holder is then enough. Each task starts with another one.
			turn := func(r shuffle.Ref) int { return (r.Holder + t.req.Task.Index) % len(t.holders) }
			slices.SortStableFunc(refs, func(a, b shuffle.Ref) int { return turn(a) - turn(b) })
		}
		t.refs[in.Channel] = refs
	}
	return nil
}

// locations returns locations that cover a part, and the task that they start with.
func (t *taskIO) locations(part *Part) (_ *Locations, first int, _ error) {
	if part.Locations != nil {
		return part.Locations, part.From, nil
	}
	loc, err := t.cached(part.key(), func() (any, error) {
		return t.w.client(t.term.Coordinator).Locate(t.ctx, part.Stage, part.Channel)
	})
	if err != nil {
		return nil, 0, &shuffle.LostError{Stage: int32(part.Stage), Unreachable: true, Err: err}
	}
	return loc.(*Locations), 0, nil
}

// cached returns the value for a key. If building it fails, the next task tries again, because the cause may be the
// cancellation of this one.
func (t *taskIO) cached(key string, build func() (any, error)) (any, error) {
	e := t.cache[key]
	select {
	case e.lock <- struct{}{}:
		defer func() { <-e.lock }()
	case <-t.ctx.Done():
		return nil, context.Cause(t.ctx)
	}
	if e.value == nil {
		value, err := build()
		if err != nil {
			return nil, err
		}
		e.value = value
	}
	return e.value, nil
}

func (t *taskIO) input(c engine.Channel) *Input {
	if i := slices.IndexFunc(t.req.Inputs, func(in Input) bool { return in.Channel == c }); i >= 0 {
		return &t.req.Inputs[i]
	}
	return nil
}

// Open implements engine.TaskIO.
func (t *taskIO) Open(c engine.Channel) *shuffle.Reader {
	in := t.input(c)
	if in == nil {
		return nil
	}
	r := shuffle.NewReader(t.ctx, t.fetch, t.refs[c], in.Partition)
	r.Select(in.Rows)
	return r
}

// Shared implements engine.TaskIO.
func (t *taskIO) Shared(c engine.Channel, build func(*shuffle.Reader) (any, error)) (any, error) {
	in := t.input(c)
	if in == nil || !in.Shared {
		return nil, nil
	}
	return t.cached(in.key(), func() (any, error) {
		r := t.Open(c)
		defer r.Close()
		return build(r)
	})
}

func (t *taskIO) fetch(ctx context.Context, holder int, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
	peer := t.holders[holder]
	r, err := t.w.client(peer).Fetch(ctx, ids, partition)
	if err != nil || peer == t.w.cfg.Self {
		return r, err
	}
	return countingReader{r, &t.remote}, nil
}

type countingReader struct {
	io.ReadCloser
	total *atomic.Int64
}

func (r countingReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.total.Add(int64(n))
	return n, err
}

// copyFrom copies unpartitioned channels of one attempt from another process to this worker's store.
func (w *Worker) copyFrom(ctx context.Context, holder Peer, ids []shuffle.ID) error {
	refs := make([]shuffle.Ref, len(ids))
	for i, id := range ids {
		refs[i].ID = id
	}
	r := shuffle.NewReader(ctx, w.fetchFrom(holder), refs, 0)
	defer r.Close()
	out := w.store.NewWriter(ids[0])
	defer out.Close()
	for {
		block, err := r.Next()
		if errors.Is(err, io.EOF) {
			_, err = out.Commit()
			return err
		}
		if err == nil {
			err = out.Append(int(block.Channel), 0, block.Data)
		}
		if err != nil {
			return err
		}
		r.Release(block)
	}
}
