package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/spill"
)

// Job describes one slice to run and all the resources that it may use.
type Job struct {
	Plan  *plan.Plan
	Slice string
	Run   string // run ID; frames carry it for fencing
	Epoch uint64

	Program Program
	Env     *Env

	// Workers is the number of goroutines that process chunks; 0 means GOMAXPROCS. It never affects the result.
	Workers int
	// Memory is the budget in bytes that is shared by the steps that hold rows; see spill.Budget.
	Memory int64
	// Scratch is the spill space for rows and groups that exceed their share of Memory, and for queued frames. If it
	// is nil, they stay in memory.
	Scratch scratch.Space

	// Note is called once for anything unusual that is detected in a source's file. It may be nil.
	Note func(source, what string)
	// ShownWarnings lists, by source, the notes that the user has already seen as compiler warnings. They are not passed to
	// Note.
	ShownWarnings map[string][]string

	// RedactErrors omits row data from the error of a failed run, because the error leaves the slice unencrypted.
	RedactErrors bool
	// Seal returns the sealer that encrypts the original bytes of rejected rows. It is first called when a row is
	// rejected, and workers call it concurrently. If it is nil, the bytes are stored in plain text.
	Seal func() (*seal.RowSealer, error)

	// Running records which Go steps are currently executing. It may be nil.
	Running *running.Recorder

	// Files holds the file name of each source block, for use in messages. If a block has no entry, messages use the
	// block's name.
	Files map[string]string

	// Datasets holds the URI that each source block reads. If a block has no entry, the URI in the plan is used.
	Datasets map[string]string

	// Mask forces every sink to mask its pii columns.
	Mask bool

	// NoDigests leaves Part.Digest empty, for callers that do not verify the parts.
	NoDigests bool

	// Stream is set for a streaming run. In that case the slice has no Outputs.
	Stream *streaming.Stream

	// SourceBytes holds the size of each source, or a negative number if it is unknown. All tasks of a run must plan with the same
	// sizes. If it is nil, the sizes of local files are used.
	SourceBytes map[string]int64
	// SharedWorkers is the number of goroutines that build a join that the tasks of a process share.
	SharedWorkers int
	// Host replaces Env.Host if it is not nil.
	Host *operator.Host
	// ModelRequests is llm.Task.Requests.
	ModelRequests int
	// Footers is shared by the tasks of a process. It may be nil.
	Footers *files.FooterCache

	// Stage is needed if the plan has a staged sink. Outputs then receives the sink's manifest; see plan.Staging.
	Stage files.StageFunc
	// Parts takes the large parts of a run of tasks, in place of Outputs. It may be nil.
	Parts files.PartStore

	Inputs  map[string]files.Source   // by source block
	Outputs map[string]io.Writer      // by sink and dlq block
	Send    map[int]exchange.Sender   // by channel ID, for edges to other slices
	Receive map[int]exchange.Receiver // by channel ID, for edges from other slices

	whole bool // the slice does not run as tasks
}

// Outcome is the result of a slice that succeeded.
type Outcome struct {
	Counts map[string]Count
	Usage  map[string]Usage
	Parts  []files.Part // one for each sink and dlq of the slice, in plan order
}

// Run is a prepared slice. Counts may be called while it runs.
type Run struct {
	job   Job
	g     *graph
	exits []exit
	// hasPII is the result of Plan.HasPII.
	hasPII bool
	// stream is nil in a bounded run.
	stream *streaming.Runner
	// task is nil if the slice runs as a whole.
	task *taskRun

	batchRows int // maximum number of rows that go through the steps at a time
	lanes     [maxLanes]atomic.Pointer[lane]

	chunksMu sync.Mutex
	chunks   uint64 // is above the numbers of all chunks of the stages that have ended

	exchange *exchange.Exchange
	names    files.NameTable
	layouts  files.LayoutTable
	counts   counters

	results *sync.Pool // see resultPool
}

// minLLMWorkers is the minimum number of workers in a slice that calls a model. While one worker waits for the last
// responses of its chunk, the other workers keep the model server busy.
const minLLMWorkers = 4

// New prepares a slice: it binds its steps and formats, checks that inputs, outputs and edges
// are complete, and writes the headers of outputs. Nothing is read yet.
func New(job Job) (*Run, error) {
	var pause *streaming.Pause
	if job.Stream != nil {
		pause = streaming.NewPause()
	}
	job.whole = true
	r, budget, err := prepare(job, pause)
	if err != nil {
		return nil, err
	}
	for _, b := range r.g.blocks {
		if err := r.open(b, budget); err != nil {
			return nil, r.blockError(b, err)
		}
	}
	if job.Stream != nil {
		r.stream = r.newStreamRunner(pause, budget)
	}
	return r, r.makeExits()
}

// prepare binds the steps of a slice and orders its stages, but opens nothing. pause is nil in a batch run.
func prepare(job Job, pause *streaming.Pause) (*Run, *spill.Budget, error) {
	r := &Run{job: job, hasPII: job.Plan.HasPII()}
	setup := setupOf(job.Plan, job.Env)
	setup.Note, setup.ModelRequests = job.Note, job.ModelRequests
	setup.Host = cmp.Or(job.Host, setup.Host)
	if pause != nil {
		setup.Pause = pause
	}
	s, err := planner.Prepare(setup, job.Slice, job.Program.bind, planFiles{job.Program, job.Inputs, job.SourceBytes, job.whole}, job.Program.DisabledRules...)
	if blockErr, ok := errors.AsType[*planner.BlockError](err); ok {
		return nil, nil, operator.ErrorIn(blockErr.Block, job.Plan, blockErr.Err)
	}
	if err != nil {
		return nil, nil, err
	}
	if r.g, err = newGraph(s); err != nil {
		return nil, nil, err
	}
	if !job.whole {
		r.g.spoolReadOnce(job.SourceBytes)
	}
	if job.Workers <= 0 {
		r.job.Workers = parallel.Workers()
	}
	if slices.ContainsFunc(r.g.blocks, func(b *block) bool { return b.UsesLLM() }) {
		r.job.Workers = max(r.job.Workers, minLLMWorkers)
	}
	r.exchange = exchange.New(exchange.Config{Slice: s, Run: job.Run, Epoch: job.Epoch, Workers: r.job.Workers, Scratch: job.Scratch, Layouts: &r.layouts, Names: &r.names})
	for _, b := range r.g.blocks {
		r.counts.names = append(r.counts.names, b.Name)
		r.counts.rules = append(r.counts.rules, b.Quality)
	}
	r.counts.sums = make([]countDelta, len(r.g.blocks))
	r.batchRows = r.g.batchRows()
	r.lane(0)
	return r, &spill.Budget{Disk: job.Scratch, Memory: job.Memory, Workers: r.job.Workers}, nil
}

func (r *Run) open(b *block, budget *spill.Budget) error {
	switch b.Kind {
	case plan.KindSource:
		if r.job.Inputs[b.Name] == nil {
			return errMissingIO("input", b.Name)
		}
		if len(b.Validated) > 0 {
			b.rowCache = &rowCache{source: b, store: spill.NewStore(&spill.Account{Budget: budget}, "keep rows for dead letters")}
		}
		return r.openSource(b)
	case plan.KindSink:
		return r.checkMask(b)
	}
	if b.holder != nil {
		r.openHolder(b, budget)
	}
	// Tasks decide in runSegment, and a loop opens its steps again for each round.
	if b.OrderUnseen && r.job.whole && len(r.g.loops) == 0 {
		b.Op.(operator.Unorderer).IgnoreOrder()
	}
	if op, ok := b.Op.(operator.Opener); ok {
		return op.Connect()
	}
	return nil
}

func (r *Run) openHolder(b *block, budget *spill.Budget) {
	b.account = &spill.Account{Budget: budget}
	b.holder.Open(b.account)
}

// closeBlocks releases the memory and the files of the blocks that have been opened.
func (r *Run) closeBlocks() (err error) {
	for _, b := range r.g.blocks {
		if b.holder != nil && b.account != nil {
			err = errs.Join(err, b.holder.Close())
		}
		if b.rowCache != nil {
			err = errs.Join(err, b.rowCache.store.Close())
		}
		if b.input != nil {
			err, b.input = errs.Join(err, b.input.Close()), nil
		}
	}
	return err
}

func (r *Run) makeExits() error {
	for _, s := range r.g.exits {
		x, err := r.makeExit(s)
		if err != nil {
			return err
		}
		r.exits = append(r.exits, x)
	}
	for _, e := range r.g.edges {
		if e.from != nil {
			continue
		}
		from := r.job.Receive[e.ID]
		if from == nil {
			return errMissingIO("incoming edge", e.From+" to "+e.To)
		}
		e.inbound = r.exchange.AddIncoming(e.Edge, from)
		if e.unbounded && r.stream != nil {
			r.stream.AddIncoming(e.Edge, e.inbound)
		}
	}
	return nil
}

func (r *Run) makeExit(s exitSpec) (exit, error) {
	if s.edge != nil {
		return r.makeEdgeExit(s.edge)
	}
	if r.stream != nil {
		out, err := r.stream.AddOutput(s.block.Block, r.encoderOf)
		return &streamExit{out}, r.blockError(s.block, err)
	}
	w := r.job.Outputs[s.block.Name]
	if w == nil {
		return nil, errMissingIO("output", s.block.Name)
	}
	part, err := r.newPartWriter(s.block, w)
	return &fileExit{part}, r.blockError(s.block, err)
}

func (r *Run) newPartWriter(b *block, w io.Writer) (*files.PartWriter, error) {
	if b.IsOnlyStaged() {
		sink, err := r.stagedSink(b)
		if err != nil {
			return nil, err
		}
		return files.NewManifestWriter(sink, w, r.job.NoDigests)
	}
	enc, err := r.encoderOf(b.Block)
	if err != nil {
		return nil, err
	}
	return files.NewPartWriter(b.Block.Block, w, enc, r.job.NoDigests)
}

func (r *Run) makeEdgeExit(e *edge) (exit, error) {
	if e.swapped {
		e.preview = e.to.Op.(operator.Swapper).Swap()
	}
	if e.spooled {
		e.outbound, e.inbound = r.exchange.AddSpooled(e.Edge)
		return &edgeExit{e}, nil
	}
	to := r.job.Send[e.ID]
	if to == nil {
		return nil, errMissingIO("outgoing edge", e.From+" to "+e.To)
	}
	e.outbound = r.exchange.AddOutgoing(e.Edge, to)
	if e.unbounded && r.stream != nil {
		r.stream.AddOutgoing(e.Edge, e.outbound)
	}
	return &edgeExit{e}, nil
}

// Counts returns the totals so far.
func (r *Run) Counts() map[string]Count { return r.counts.snapshot() }

// Run runs the slice to completion. It returns after every goroutine that it started has exited. If it fails or ctx
// is cancelled, the outputs must be discarded, except for DeadLetters.
func (r *Run) Run(ctx context.Context) (*Outcome, error) {
	parallel.Main().Enter()
	defer parallel.Main().Leave()
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	r.exchange.Start(ctx, &wg, cancel)
	for _, x := range r.exits {
		if f, ok := x.(*fileExit); ok {
			f.Start(ctx)
		}
	}
	if r.stream != nil {
		r.stream.StartEdges(ctx, &wg, cancel)
	}
	err := r.runStages(ctx)
	if err == nil && r.stream != nil {
		err = r.stream.Run(ctx)
	}
	if err == nil {
		err = eachExit(r, func(f *fileExit) error { return f.EndContext(ctx) })
	}
	if err == nil && r.stream == nil {
		err = r.countKeys()
	}
	if err == nil {
		err = r.exchange.FinishLookups(ctx)
	}
	cancel(err)
	wg.Wait()
	r.exchange.Release()
	err = errs.Join(errs.Join(err, r.closeBlocks()), r.endSteps(r.g.blocks))
	if err != nil {
		for _, x := range r.exits {
			if f, ok := x.(*fileExit); ok {
				f.Discard()
			}
		}
		return nil, err
	}
	out := &Outcome{Counts: r.Counts(), Usage: r.Usage()}
	for _, x := range r.exits {
		if f, ok := x.(*fileExit); ok {
			out.Parts = append(out.Parts, f.Part())
		}
	}
	return out, nil
}

// Usage returns the resource usage of each block so far.
func (r *Run) Usage() map[string]Usage {
	r.counts.mu.Lock()
	defer r.counts.mu.Unlock()
	all := make(map[string]Usage, len(r.g.blocks))
	for i, b := range r.g.blocks {
		u := Usage{Busy: r.counts.sums[i].busy}
		if b.account != nil {
			u.Memory, u.Spilled = b.account.Usage()
		}
		all[b.Name] = u
	}
	return all
}

// countKeys finishes the key-counting steps, which is the last work done on bounded data. It syncs the outputs to
// disk at the same time, because syncing does not compete for the CPU.
func (r *Run) countKeys() error {
	if !slices.ContainsFunc(r.g.blocks, func(b *block) bool { return b.CountsKeys() }) {
		return nil
	}
	synced := make(chan error)
	go func() { synced <- eachExit(r, (*fileExit).Sync) }()
	var err error
	for _, b := range r.g.blocks {
		if c, ok := b.Op.(operator.Counter); ok && err == nil {
			err = r.runBetweenStages(b, func(d *countDelta) (err error) {
				d.out, err = c.Count()
				return errors.Join(err, c.Close())
			})
		}
	}
	return errors.Join(err, <-synced)
}

// runBetweenStages runs work for a block while no stage uses it, and adds the elapsed time to the block's usage.
func (r *Run) runBetweenStages(b *block, do func(*countDelta) error) error {
	began, deltas := time.Now(), make([]countDelta, len(r.g.blocks))
	err := spill.RecoverLongText(func() error { return do(&deltas[b.Number]) })
	deltas[b.Number].busy = time.Since(began)
	r.counts.add(deltas, nil, began)
	return r.blockError(b, err)
}

// eachExit calls do for each exit of type X, and stops at the first error.
func eachExit[X exit](r *Run, do func(X) error) error {
	for i, x := range r.exits {
		if x, ok := x.(X); ok {
			if err := do(x); err != nil {
				return r.blockError(r.exitBlock(i), err)
			}
		}
	}
	return nil
}

func (r *Run) runStages(ctx context.Context) error {
	lastExit, lastBlock := make([]int, len(r.exits)), make([]int, len(r.g.blocks))
	for i := range r.g.stages {
		t := &r.g.stages[i]
		t.reach = r.g.reach(t)
		for x := range t.reach.exits {
			lastExit[x] = r.g.exitEndsAfter(x, i)
		}
		for _, b := range t.reach.steps {
			lastBlock[b.Number] = i
		}
	}
	stages := overlap{r: r}
	for i, next := 0, 0; i < len(r.g.stages); i = next {
		number := i
		err := stages.run(ctx, &r.g.stages[i], func(ctx context.Context, l *lane) error {
			if err := r.runAndDrain(ctx, l, number, lastBlock); err != nil || len(r.g.loops) > 0 {
				return err
			}
			return r.endEdges(ctx, number, lastExit)
		})
		if err != nil {
			return err
		}
		if next, err = r.nextStage(i); err == nil && next > i && len(r.g.loops) > 0 {
			err = r.endEdges(ctx, i, lastExit)
		}
		if err != nil {
			return err
		}
	}
	return stages.wait(len(stages.running))
}

// endEdges ends the edges for which a stage is the last.
func (r *Run) endEdges(ctx context.Context, number int, lastExit []int) error {
	for x, last := range lastExit {
		if e, ok := r.exits[x].(*edgeExit); ok && last == number && !e.e.unbounded {
			if err := e.e.outbound.End(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// runAndDrain runs a stage, and then drains the rows that its steps have held back.
func (r *Run) runAndDrain(ctx context.Context, l *lane, number int, lastStage []int) (err error) {
	t := &r.g.stages[number]
	for _, b := range append([]*block{t.holder}, t.reach.steps...) {
		if b != nil && b.holder != nil && !b.sealed && err == nil {
			b.sealed = true
			r.dropInstances(b)
			err = r.runBetweenStages(b, func(*countDelta) error { return b.holder.Seal(ctx) })
		}
	}
	switch {
	case err != nil:
	case t.holder != nil:
		err = r.drain(ctx, l, t.holder, number, true)
	default:
		t.lane = l
		err = r.runStage(ctx, t, nil)
	}
	for _, b := range t.reach.steps {
		if b.holder != nil && err == nil {
			err = r.drain(ctx, l, b, number, lastStage[b.Number] == number)
		}
		if lastStage[b.Number] == number && b.loop == nil {
			r.dropInstances(b)
			if op, ok := b.Op.(exceptionCounter); ok && err == nil && r.task == nil && r.stream == nil {
				err = r.checkExceptions(b, op.Exceptions())
			}
		}
	}
	r.dropInstances(t.source)
	return err
}

// dropInstances frees the workers' state for a block.
func (r *Run) dropInstances(b *block) {
	for i := 0; b != nil && i < maxLanes && r.lanes[i].Load() != nil; i++ {
		for _, w := range r.lanes[i].Load().workers {
			w.instances[b.Number] = nil
		}
	}
}

// drain pushes the rows that a step has held back through the blocks downstream of it. split distinguishes these
// rows from those of other steps.
func (r *Run) drain(ctx context.Context, l *lane, b *block, split int, last bool) error {
	last = last && !b.outlivesIteration
	for {
		var results operator.Results
		err := r.runBetweenStages(b, func(*countDelta) (err error) {
			results, err = b.holder.Drain(ctx, last)
			return err
		})
		if err != nil {
			return err
		}
		if results == nil {
			break
		}
		if err := r.runStage(ctx, &stage{holder: b, lane: l}, &resultsReader{b: b, split: split, results: results}); err != nil {
			return err
		}
	}
	if b.Limited && r.task == nil {
		r.countCutOff(b)
	}
	if !last {
		return nil
	}
	r.dropInstances(b)
	return r.blockError(b, b.holder.Close())
}

// countCutOff is called for a step into which a downstream limit was fused. It counts the rows that the step cut off
// as if they had reached the limit.
func (r *Run) countCutOff(b *block) {
	c, deltas := r.counts.get(b), make([]countDelta, len(r.g.blocks))
	deltas[b.Number].out, deltas[b.out[0].to.Number].in = c.In-c.Out, c.In-c.Out
	r.counts.add(deltas, nil, time.Now())
}
