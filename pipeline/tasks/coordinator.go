package tasks

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pause"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
)

// Config holds the settings of a Coordinator.
type Config struct {
	// TaskBytes is the amount of input that one task reads. Zero means slicechan.DefaultTaskBytes.
	TaskBytes int64
	TimeScale retry.Scale
	Pauses    *pause.Detector // may be nil
	Log       *slog.Logger    // may be nil

	// SavesWork makes the coordinator save its finished work on the workers, and adopt what it finds on the Survivors,
	// which are the workers that ran before it started. SavesAtOnce removes the delays of saving and deleting, for tests.
	SavesWork, SavesAtOnce bool
	Survivors              []Peer
}

// Coordinator runs the stages of all slices of a plan.
//
// One goroutine, that of Run, changes its state. Other goroutines do the network calls, and hand their results to it
// through events. It holds mu while it works, so that Report and Locate can read the state.
type Coordinator struct {
	cfg    Config
	local  *Worker
	slices []*planSlice // in the order in which they run
	began  time.Time

	ctx    context.Context // done when Run returns
	calls  sync.WaitGroup
	events chan func()

	listMu  sync.Mutex
	list    []Peer        // the latest list of workers
	newList chan struct{} // capacity 1

	mu         sync.Mutex
	self       *member
	members    map[Peer]*member // includes self, and those that are gone
	usable     []*member        // connected and not gone, starting with the homes
	connecting int              // the number of workers that have not answered yet
	work       map[string]*slicechan.SliceWork

	stored  []*storedOutput
	sinks   []*stagedSink
	writers int // the number of tasks so far that produce their records

	saving    saving
	sweeping  sweeping
	past      past
	sources   map[string]sourceRecord // by name
	decisions []int                   // for the next stage's header
	closings  int                     // how often all steps have been closed

	stages []*stage
	first  int // all earlier stages are complete
	// slice is the slice that is being run, and current the position of its engine stage; see planSlice.first.
	slice       *planSlice
	current     int
	peakWant    int   // the most workers that a slice could keep busy so far
	homeErr     error // set once a home is lost
	anyLost     bool  // an output has been lost at some time
	copiedBytes int64 // optional copies; see copyOutputs
	failed      *failedTask
	wake        bool // tasks may be waiting although slots are free
}

// NewCoordinator prepares to run the plan of local's job, which must have plan.Plan.TaskSlices. The caller must close
// the result.
func NewCoordinator(ctx context.Context, cfg Config, local *Worker) (*Coordinator, error) {
	cfg.TaskBytes = cmp.Or(cfg.TaskBytes, slicechan.DefaultTaskBytes)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	c := &Coordinator{
		cfg: cfg, local: local, began: time.Now(), events: make(chan func(), 256), newList: make(chan struct{}, 1),
		members: map[Peer]*member{}, work: map[string]*slicechan.SliceWork{},
	}
	c.saving.due = c.began.Add(cfg.TimeScale.Apply(saveAfter))
	local.mu.Lock()
	local.locate = c.locate
	local.mu.Unlock()
	if err := c.prepareSlices(ctx); err != nil {
		return nil, errs.Join(err, c.Close())
	}
	if err := errs.Join(c.findStagedSinks(), c.findStoredOutputs()); err != nil {
		return nil, errs.Join(err, c.Close())
	}
	return c, nil
}

// SetWorkers replaces the list of workers. It may be called at any time, and does not block.
func (c *Coordinator) SetWorkers(list []Peer) {
	c.listMu.Lock()
	c.list = list
	c.listMu.Unlock()
	select {
	case c.newList <- struct{}{}:
	default:
	}
}

// Run runs all stages and has the outputs written. The outcome has the counts of all slices, but only the parts of the
// coordinator's own. Run returns after all its goroutines have exited. If it fails, an outcome has only the parts with dead letters.
func (c *Coordinator) Run(ctx context.Context) (*engine.Outcome, error) {
	err := c.withEvents(ctx, c.runAll)
	for _, sl := range c.slices {
		if err == nil {
			err = sl.division.Finish()
		}
	}
	if err != nil && ctx.Err() != nil {
		return nil, err
	}
	if err != nil {
		parts, writeErr := c.writeDeadLetters(ctx)
		return &engine.Outcome{Parts: parts}, errs.Join(err, writeErr)
	}
	parts, err := c.writeOutputs(ctx)
	if err != nil {
		return nil, err
	}
	return &engine.Outcome{Counts: c.Counts(), Usage: c.Usage(), Parts: parts}, nil
}

func (c *Coordinator) runAll() error {
	if err := c.runSlices(); err != nil {
		return err
	}
	for {
		if err := c.encodeOutputs(); err != nil {
			return err
		}
		// Writing may have repeated lost tasks, and so opened their steps again.
		if repeated, err := c.closeAllSteps(); err != nil || !repeated {
			return err
		}
	}
}

// withEvents calls run, which may await stages, and then ends all calls that are still in progress.
func (c *Coordinator) withEvents(ctx context.Context, run func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer c.calls.Wait()
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ctx = ctx
	err := run()
	if err != nil {
		c.endAtFailure()
	}
	hasSaved := c.saving.pages > 0 || len(c.cfg.Survivors) > 0
	for _, m := range c.members { // Writing the outputs needs no workers, but a successor does.
		isKept := hasSaved && !m.gone && m.slice != nil && (err != nil || !m.slice.hasGPUs)
		m.gone = !m.isHome() && !isKept
	}
	return err
}

// call runs f on another goroutine, and then runs the function that it returns as an event.
func (c *Coordinator) call(f func() func()) {
	c.calls.Go(func() {
		event := f()
		select {
		case c.events <- event:
		case <-c.ctx.Done():
		}
	})
}

// tickInterval is how often the coordinator looks for slow tasks and idle workers.
const tickInterval = 100 * time.Millisecond

// await adds a stage and runs it to completion, repeating the tasks of earlier stages as needed.
func (c *Coordinator) await(s *stage) error {
	if err := c.add(s); err != nil {
		return err
	}
	return c.runUntilDone(s)
}

// runUntilDone runs tasks until all stages are complete. added holds a new stage, and its follower if it has one.
func (c *Coordinator) runUntilDone(added ...*stage) error {
	s := added[0]
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	for {
		if err := cmp.Or(c.homeErr, c.failure(), c.checkSnapshot()); err != nil {
			return err
		}
		if s.isFeeder {
			c.releaseOutputs(s)
			c.wake = true // Almost any event can move the window.
		}
		if c.active() == nil && !c.correctStarts(s, len(s.tasks)-1) {
			for _, s := range added {
				s.end()
			}
			return nil
		}
		if c.wake {
			c.dispatchAll()
		}
		c.save()
		c.sweep()
		var event func()
		c.mu.Unlock()
		select {
		case event = <-c.events:
		case <-c.newList:
			event = c.updateMembers
		case <-tick.C:
			event = func() {
				c.speculate()
				c.releaseIdle()
			}
		case <-c.ctx.Done():
		}
		c.mu.Lock()
		if c.ctx.Err() != nil {
			return context.Cause(c.ctx)
		}
		event()
	}
}

func (c *Coordinator) locate(stage int, channel engine.Channel) (*Locations, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if stage < 0 || stage >= len(c.stages) {
		return nil, errs.E(errs.Invalid, "locate outputs", "there is no stage %d", stage)
	}
	s := c.stages[stage]
	if s.locations[channel] == nil {
		s.locations[channel] = s.locate(channel, 0, len(s.tasks))
	}
	return s.locations[channel], nil
}
