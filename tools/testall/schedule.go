package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"
)

const (
	// overrun is how long after the budget a task may still run before it is stopped.
	overrun = 5 * time.Minute
	// unlimited exceeds the cost of all tasks.
	unlimited = 1000 * time.Hour
)

// schedule runs tasks in batches while the budget lasts. It reads the clock before each batch, so a wrong estimate
// affects only one batch.
type schedule struct {
	*catalog
	options
	slowness float64
	prepare  func(ctx context.Context, target string) error
	runBatch func(ctx context.Context, t *tally, root string, batch []task) error

	made     map[string]bool // preparations
	compiled map[string]bool // parts
	finished costs           // measured costs of the tasks that ran to their end
}

func newSchedule(c *catalog, o options, slowness float64) *schedule {
	return &schedule{
		catalog: c, options: o, slowness: slowness, prepare: makeTarget, runBatch: runBatch,
		made: map[string]bool{}, compiled: map[string]bool{}, finished: costs{},
	}
}

func makeTarget(ctx context.Context, target string) error {
	cmd := command(ctx, ".", "make", "--no-print-directory", target)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}

// left returns the rest of the budget.
func (s *schedule) left() time.Duration {
	if s.budget == 0 {
		return unlimited
	}
	return s.budget - time.Since(s.began)
}

// retryLimit returns the time for retries. They end at most retryTimeout after the tasks would have been stopped.
func (s *schedule) retryLimit() time.Duration {
	if s.budget == 0 {
		return maxRetries * retryTimeout
	}
	return retryTimeout + min(0, s.left()+overrun)
}

// run runs the tasks that the options select and that fit, and adds the others to t.omitted.
func (s *schedule) run(ctx context.Context, t *tally, tasks []task) {
	queue, needless := s.queue(s.options, tasks)
	s.omit(t, needless, "not selected")
	if len(queue) == 0 {
		return
	}
	t.print(fmt.Sprintf("== %d tasks; this machine's slowness is %.1f\n", len(queue), s.slowness))
	if s.budget > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, s.left()+overrun)
		defer cancel()
	}
	for ctx.Err() == nil {
		batch, rest := s.next(queue)
		if len(batch) == 0 {
			break
		}
		needs := partNamed(batch[0].part).needs
		if i := slices.IndexFunc(needs, func(target string) bool { return !s.made[target] }); i >= 0 {
			s.made[needs[i]] = true
			if !timed(ctx, t, "make "+needs[i], func() error { return s.prepare(ctx, needs[i]) }) {
				s.omit(t, queue, "make "+needs[i]+" did not finish")
				return
			}
			continue // the time that is left has changed
		}
		s.start(ctx, t, batch)
		queue = rest
	}
	s.omit(t, queue, "no time")
}

func (s *schedule) omit(t *tally, tasks []task, why string) {
	for _, k := range tasks {
		t.omitted = append(t.omitted, omission{k, why + "; " + s.status(k)})
	}
}

// next divides queue into the next batch and the rest. The batch begins with the first task that fits together with
// what it needs. Later tasks of its kind join it up to half of the time that is left.
func (s *schedule) next(queue []task) (batch, rest []task) {
	left := time.Duration(float64(s.left()) / s.slowness) // as a cost
	i := slices.IndexFunc(queue, func(k task) bool { return s.overhead(k.part)+s.costs.of(k) <= left })
	if i < 0 {
		return nil, queue
	}
	first, changed := queue[i], s.changed(queue[i])
	available := (left-s.overhead(first.part))/2 - s.costs.of(first)
	batch, rest = []task{first}, slices.Clone(queue[:i])
	for _, k := range queue[i+1:] {
		sameKind := k.part == first.part && (k.pkg == exclusivePackage) == (first.pkg == exclusivePackage)
		if cost := s.costs.of(k); sameKind && cost <= available && s.changed(k) == changed {
			available -= cost
			batch = append(batch, k)
		} else {
			rest = append(rest, k)
		}
	}
	return batch, rest
}

// overhead returns the cost of what must still be installed and built before a part's tests can start.
func (s *schedule) overhead(part string) (cost time.Duration) {
	p := partNamed(part)
	for _, target := range p.needs {
		if !s.made[target] {
			cost += preparations[target]
		}
	}
	if !s.compiled[part] {
		cost += p.compile
	}
	return cost
}

// start runs a batch, and divides its elapsed time among its tasks in proportion to their durations. The costs
// therefore include shared builds and boots, and do not count time twice when two tasks overlapped.
func (s *schedule) start(ctx context.Context, t *tally, batch []task) {
	slices.SortStableFunc(batch, func(a, b task) int { return int(s.costs.of(b) - s.costs.of(a)) }) // the slowest starts first
	began := time.Now()
	succeeded := timed(ctx, t, fmt.Sprintf("%s: %d tasks", batch[0].part, len(batch)), func() error { return s.runBatch(ctx, t, s.root, batch) })
	s.compiled[batch[0].part] = true
	took := float64(time.Since(began)) / s.slowness
	sum := 0.0
	for _, k := range batch {
		seconds, _ := t.durationOf(k)
		sum += seconds
	}
	for _, k := range batch {
		// A task that was not stopped has ended, even if its package crashed before the task could report.
		if seconds, ended := t.durationOf(k); ended || succeeded && ctx.Err() == nil {
			s.finished[k.name()] = max(time.Duration(took*seconds/max(sum, 1)).Round(time.Second), time.Second)
		} else {
			s.omit(t, []task{k}, "STOPPED before its end")
		}
	}
}

// timed runs a step, records its time, and reports whether it succeeded. Being stopped is not a failure.
func timed(ctx context.Context, t *tally, name string, step func() error) bool {
	t.print("== " + name + "\n")
	began := time.Now()
	err := step()
	if err != nil && ctx.Err() == nil {
		t.failPart(name, err)
	}
	t.recordTime(name, time.Since(began))
	return err == nil
}

// durationOf returns the seconds that a task took, if it ran to its end.
func (t *tally) durationOf(k task) (seconds float64, ended bool) {
	if k.long {
		seconds, ended = t.seconds[k.name()]
	} else {
		seconds, ended = t.packageSeconds[k.name()]
	}
	return seconds, ended
}
