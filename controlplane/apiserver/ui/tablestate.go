package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// The states of a table, from the best to the worst.
const (
	tableUnscheduled = "no schedule"
	tableCurrent     = "current"
	tableStale       = "stale"
	tableMissing     = "missing"
	tableRunning     = "running"
	tableFailed      = "failed"
)

func tableStates() []string {
	return []string{tableUnscheduled, tableCurrent, tableStale, tableMissing, tableRunning, tableFailed}
}

// tableNode is a table that exists, or that a schedule reads or writes.
type tableNode struct {
	herd, name string
	stored     *v1.ManagedTable // nil if the table does not exist
	writers    []*tableWriter
	inputs     []*tableNode // what the view or the writers read, apart from the table itself

	state, reason string
}

func (t *tableNode) key() string { return t.herd + "/" + t.name }

// tableWriter is a schedule, with what is known about its latest runs.
type tableWriter struct {
	*v1.Schedule
	reads, writes []string
	unfinished    []*v1.SchedulePartition
	failedRun     *v1.Run // the last run, if the pipeline has no partitions and that run has not succeeded
}

// planOf returns the plan of a schedule that the user may view.
func (p *Pages) planOf(ctx context.Context, x *v1.Schedule) (*plan.Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, p.o.Call)
	defer cancel()
	found, err := p.o.Plan(ctx, x.GetHerd(), x.GetBundleDigest())
	return found, errs.Wrap("read pipeline "+x.GetName(), err)
}

// concurrentLookups is the number of schedules that one page inspects at a time.
const concurrentLookups = 8

// loadTables returns the tables of a herd, or of all that the user may view, with their states. Each follows its inputs.
func (p *Pages) loadTables(s *session, herd string) ([]*tableNode, error) {
	schedules, err := p.schedules.List(s.ctx, &v1.ListSchedulesRequest{Herd: herd})
	if err != nil {
		return nil, err
	}
	writers := make([]*tableWriter, len(schedules.GetSchedules()))
	ctx, cancel := context.WithTimeout(s.ctx, 2*p.o.Call)
	defer cancel()
	lookups, ctx := errgroup.WithContext(ctx)
	lookups.SetLimit(concurrentLookups)
	for i, x := range schedules.GetSchedules() {
		lookups.Go(func() (err error) {
			writers[i], err = p.loadWriter(ctx, x)
			return err
		})
	}
	if err := lookups.Wait(); err != nil {
		return nil, err
	}
	// The tables come last. A run that has just succeeded would otherwise seem not to have written its table.
	stored, err := p.tables.List(s.ctx, &v1.ListTablesRequest{Herd: herd})
	if err != nil {
		return nil, err
	}
	return assessTables(stored.GetTables(), writers), nil
}

func (p *Pages) loadWriter(ctx context.Context, x *v1.Schedule) (*tableWriter, error) {
	compiled, err := p.planOf(ctx, x)
	if err != nil {
		return nil, err
	}
	w := &tableWriter{Schedule: x, reads: slices.Concat(compiled.ManagedTables(plan.KindSource), x.GetOn()), writes: compiled.ManagedTables(plan.KindSink)}
	switch {
	case len(w.writes) == 0:
	case x.GetPartitionBy() != "" && x.GetReason() != "": // A schedule without a reason has no unfinished partitions.
		var list *v1.ListSchedulePartitionsResponse
		list, err = p.schedules.ListPartitions(ctx, &v1.ListSchedulePartitionsRequest{Herd: x.GetHerd(), Name: x.GetName(), Unfinished: true})
		w.unfinished = list.GetPartitions()
	case x.GetPartitionBy() == "" && (x.GetLastState() == "failed" || x.GetLastState() == "cancelled"):
		w.failedRun, err = p.runs.Get(ctx, &v1.GetRunRequest{Id: x.GetLastRun()})
	}
	if errors.Is(err, errs.NotFound) { // It has just been deleted.
		err = nil
	}
	return w, err
}

// assessTables connects the tables, and decides their states. Each table follows its inputs, unless they form a cycle.
func assessTables(stored []*v1.ManagedTable, writers []*tableWriter) (ordered []*tableNode) {
	byKey := map[string]*tableNode{}
	node := func(herd, name string) *tableNode {
		t := &tableNode{herd: herd, name: name}
		byKey[t.key()] = cmp.Or(byKey[t.key()], t)
		return byKey[t.key()]
	}
	for _, t := range stored {
		n := node(t.GetHerd(), t.GetName())
		n.stored = t
		for _, read := range t.GetDefinition().GetReads() {
			if other, _ := plan.SplitHerd(read, ""); other == "" {
				n.inputs = append(n.inputs, node(t.GetHerd(), read))
			}
		}
	}
	for _, w := range writers {
		for _, name := range w.writes {
			t := node(w.GetHerd(), name)
			t.writers = append(t.writers, w)
			for _, read := range w.reads {
				if input := node(w.GetHerd(), read); input != t && !slices.Contains(t.inputs, input) {
					t.inputs = append(t.inputs, input)
				}
			}
		}
	}
	visited := map[*tableNode]bool{}
	var visit func(t *tableNode)
	visit = func(t *tableNode) {
		if visited[t] {
			return
		}
		visited[t] = true
		for _, input := range t.inputs {
			visit(input)
		}
		t.assess()
		ordered = append(ordered, t)
	}
	for _, table := range mapsx.Sorted(byKey) {
		visit(table)
	}
	return ordered
}

// worsen sets the state unless the table has one that is as bad.
func (t *tableNode) worsen(state, format string, args ...any) {
	if slices.Index(tableStates(), state) > slices.Index(tableStates(), t.state) {
		t.state, t.reason = state, fmt.Sprintf(format, args...)
	}
}

func (t *tableNode) assess() {
	t.state = tableUnscheduled
	if t.stored == nil && t.name != plan.AnnotationsTable {
		t.worsen(tableMissing, "no run has written the table")
	}
	for _, w := range t.writers {
		t.worsen(tableCurrent, "")
		if w.GetPartitionBy() != "" {
			t.assessPartitions(w)
		} else {
			t.assessRun(w)
		}
	}
	for _, input := range t.inputs {
		switch input.state {
		case tableStale, tableMissing:
			t.worsen(tableStale, "its input %s is %s", input.name, input.state)
		case tableFailed:
			t.worsen(tableStale, "the last update of its input %s has failed", input.name)
		}
	}
}

func (t *tableNode) assessPartitions(w *tableWriter) {
	states := map[string]string{"failed": tableFailed, "running": tableRunning, "pending": tableStale, "stale": tableStale}
	// The newest week of daily rows is incomplete for six days out of seven. The table has all that it can have then.
	due := slicesx.Without(w.unfinished, func(p *v1.SchedulePartition) bool {
		return p.GetIncomplete() && p.GetName() > w.GetLatestPartition()
	})
	counts := map[string]int{}
	for _, p := range due {
		counts[p.GetState()]++
	}
	for _, p := range due {
		reason := "partition " + p.GetName()
		if others := counts[p.GetState()] - 1; others > 0 {
			reason += fmt.Sprintf(" and %d more", others)
		}
		t.worsen(states[p.GetState()], "%s: %s", reason, cmp.Or(p.GetReason(), p.GetState()))
	}
}

func (t *tableNode) assessRun(w *tableWriter) {
	updated := timeOr(t.stored.GetUpdated(), time.Time{})
	switch w.GetLastState() {
	case "pending", "running", "committing":
		t.worsen(tableRunning, "run %s is %s", w.GetLastRun(), w.GetLastState())
	case "succeeded": // An append without rows creates no version.
		if due := w.GetLast().AsTime(); due.After(updated) {
			updated = due
		}
	}
	if run := w.failedRun; run != nil && run.GetEnded().AsTime().After(updated) { // A later run by hand repairs the table.
		t.worsen(tableFailed, "%s", cmp.Or(run.GetReason(), "its last run is "+run.GetState()))
	}
	for _, input := range t.inputs {
		if slices.Contains(w.reads, input.name) && input.stored != nil && input.stored.GetUpdated().AsTime().After(updated) {
			t.worsen(tableStale, "its input %s has changed%s", input.name, w.obstacle())
		}
	}
}

// obstacle completes a sentence with why the schedule has not started a run, if that is known.
func (w *tableWriter) obstacle() string {
	switch {
	case w.GetState() != "active":
		return "; the schedule is " + w.GetState()
	case w.GetReason() != "":
		return "; " + w.GetReason()
	}
	return ""
}
