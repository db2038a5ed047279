package tasks

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
)

// stage is a set of tasks that do the same work on different parts of their input. An engine stage needs one or more
// of these.
type stage struct {
	number int // index in Coordinator.stages
	slice  *planSlice
	name   string
	choice string
	source string // the name of the source that the tasks read, if any
	listed bool   // see Request.Listed
	tasks  []task
	// writes lists the channels of the engine's steps and sinks that the stage writes. It is nil for a stage that only
	// prepares the input of the next one.
	writes []engine.Channel
	// exclusive means that each task uses all slots of a worker.
	exclusive bool
	// storesParts means that its tasks need Description.StoresParts.
	storesParts bool
	// volatile means that two attempts of a task may write different outputs.
	volatile bool
	pace     *pace // nil unless the stage creates its tasks while it runs
	// maxRunning limits running, the number of attempts that have not ended, unless it is 0.
	maxRunning, running int

	// A stage that isFeeder runs together with its follower (overlap.go), which may read its first released tasks.
	isFeeder         bool
	follower, feeder *stage
	released         int

	// isExpired means that its tasks cannot run; see takeShares.
	isExpired bool
	position  int // see Coordinator.current

	header  stageHeader
	newCuts []cut // not yet in the journal

	remaining int // tasks that are not done
	version   int // see Part.Version
	locations map[engine.Channel]*Locations

	// The queue of tasks. It may contain tasks that are running or done, which are skipped.
	retries []int
	local   map[*member][]int // the tasks whose input is mostly on a member
	next    int
	// doneBelow is the number of leading tasks that are known to be done.
	doneBelow int

	began, ended time.Time
	report       slicechan.Stage
	busy         time.Duration // of the timed tasks
	timed        int
}

// pinned reports whether only its slice's home runs the stage. A single task gains nothing from moving, and its input
// is usually small or on the coordinator already.
func (s *stage) pinned() bool { return len(s.tasks) == 1 && s.pace == nil }

func (s *stage) writesStagedRecords() bool {
	return slices.ContainsFunc(s.writes, func(channel engine.Channel) bool { return channel.Kind() == engine.ChannelRecords })
}

// end is called once all tasks of a new stage are done.
func (s *stage) end() {
	if s.ended.IsZero() {
		s.ended = time.Now()
	}
	for i := range s.tasks {
		s.slice.division.ReportNotes(s.tasks[i].result)
	}
}

type task struct {
	engine.Task
	inputs []Input

	// done is false while the task must run. A task that has a result runs again only to replace lost outputs.
	done    bool
	result  *engine.TaskResult
	outputs []output

	// record is that of the latest attempt that has finished. The journal has had journaled since the given page.
	record, journaled *taskRecord
	page              int

	attempts int // the number of the latest one, or 0
	running  []*attempt
	failures int
	outage   outage
	avoid    []*member // where it failed
}

func (t *task) queued() bool { return !t.done && len(t.running) == 0 }

// setResult gives a task its first result, and counts it.
func (s *stage) setResult(t *task, result *engine.TaskResult) {
	t.result = result
	s.slice.division.Add(result)
	if f := s.follower; f != nil {
		f.pace.rowsLeft += result.Sizes[f.tasks[0].Channel].Rows
	}
	for _, b := range result.Blocks {
		s.report.SpilledBytes += b.Spilled
	}
}

// output is a channel to which a task wrote something.
type output struct {
	channel engine.Channel
	attempt int32
	bytes   int64
	holder  *member // nil if the output is lost
	spare   *spare  // may be nil
}

func (t *task) output(c engine.Channel) *output {
	if i := slices.IndexFunc(t.outputs, func(o output) bool { return o.channel == c }); i >= 0 {
		return &t.outputs[i]
	}
	return nil
}

// locate returns the locations of a channel of the tasks [from, to).
func (s *stage) locate(c engine.Channel, from, to int) *Locations {
	loc := &Locations{Holder: make([]int32, to-from), Attempt: make([]int32, to-from)}
	numbers := map[*member]int32{}
	for i := range to - from {
		t := &s.tasks[from+i]
		switch out := t.output(c); {
		case t.result == nil || out != nil && out.holder == nil:
			loc.Attempt[i] = lostOutput
		case out != nil:
			number, known := numbers[out.holder]
			if !known {
				number = int32(len(loc.Holders))
				numbers[out.holder], loc.Holders = number, append(loc.Holders, out.holder.Peer)
			}
			loc.Holder[i], loc.Attempt[i] = number, out.attempt
		}
	}
	return loc
}

// moved records that an output of the stage has been lost or replaced.
func (s *stage) moved() {
	s.version++
	clear(s.locations)
}

// attempt is a task that is running.
type attempt struct {
	stage  *stage
	index  int
	number int
	member *member
	slots  int
	began  time.Time
	cancel context.CancelFunc
	// requests is its Request.ModelRequests.
	requests int
	// repeat is true if an earlier attempt of the task has ended.
	repeat bool
	// executing is true from when the member has accepted the task until it has responded.
	executing atomic.Bool
	// abandoned is true if the attempt's outcome will be ignored.
	abandoned bool
}

func (a *attempt) task() *task { return &a.stage.tasks[a.index] }

// member is one process of the run. A process that is gone never returns, and its outputs are never read again.
type member struct {
	Peer
	client Client
	// Description and slice are set once it has answered.
	Description Description
	slice       *planSlice
	used        int
	attempts    map[*attempt]bool
	gone        bool
	// failures is the number of its latest attempts that failed although they were retried elsewhere.
	failures int
	// holdsUntil is the position of the last engine stage that reads one of its outputs, or -1.
	holdsUntil int
	idleSince  time.Time
	work       *slicechan.SliceWork
	// unclosed lists the attempts that it has started since it last closed its steps.
	unclosed []*attempt
	// inheritsSteps is true if the tasks of an earlier coordinator may have left its steps open.
	inheritsSteps bool
	saved         savedOn
	garbage       garbage
}

func (m *member) isHome() bool { return m.slice != nil && m.slice.home == m }
