package tasks_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

func adopted(r *slicechan.Tasks) (n int) {
	for _, s := range r.Stages {
		n += s.Adopted
	}
	return n
}

// Coordinators die at random, also while they recover from other failures. RUNINK_SEEDS sets the number of runs of each
// pipeline.
func TestCoordinatorsDie(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	deaths, adoptions := 0, 0
	for number, tt := range pipelines {
		t.Run(tt.name, func(t *testing.T) {
			p := compileIn(t, dir, tt.dsl)
			want := run(t, p, dir, stock.Program(), nil, 0)
			for round := range testenv.Uint(t, "RUNINK_SEEDS", 1) {
				seed := round*101 + uint64(number)
				c := &taskstest.Cluster{Workers: 3, TaskBytes: 48 << 10, FailureRate: 0.01 * float64(seed%2), Deaths: 4, DeathRate: 0.03, Seed: seed}
				run(t, p, dir, stock.Program(), c, 0).checkEquals(t, want)
				deaths += len(c.Dead)
				adoptions += adopted(c.Report)
			}
		})
	}
	t.Logf("%d coordinators died, and the last ones adopted %d tasks", deaths, adoptions)
}

// dyingAt returns a cluster whose first coordinator cannot read a file. It dies once it has saved all other tasks of
// that source, and those of the earlier stages. change may alter each job.
func dyingAt(source, file string, atDeath func(), change func(tasks.Peer, *engine.Job)) *taskstest.Cluster {
	var hasDied atomic.Bool
	c := &taskstest.Cluster{Workers: 2, TaskBytes: 64 << 10, Deaths: 1}
	c.Configure = func(p tasks.Peer, job *engine.Job) {
		if p.Epoch > 1 {
			hasDied.Store(true)
		}
		replaceSource(source, func(s files.Source) files.Source {
			return sourceFunc{s, func(ctx context.Context, split files.Split) error {
				if strings.HasSuffix(split.Name, file) && split.From == 0 && split.To != 1 && !hasDied.Load() {
					<-ctx.Done()
				}
				return ctx.Err()
			}}
		})(p, job)
		if change != nil {
			change(p, job)
		}
	}
	c.DiesIf = func(r *slicechan.Tasks) bool {
		unsaved := 0
		for _, s := range r.Stages {
			unsaved += s.Tasks - s.Saved
		}
		if !uses(r, "read "+source) || unsaved != 1 {
			return false
		}
		atDeath()
		return true
	}
	return c
}

// checkNothingRepeated checks that the last coordinator has run none of the tasks that the first had finished.
func checkNothingRepeated(t *testing.T, c *taskstest.Cluster) {
	t.Helper()
	for i, before := range c.Dead[0].Stages {
		if after := c.Report.Stages[i]; after.Adopted != before.Done || after.Retries > 0 {
			t.Errorf("%s: %d of %d finished tasks were adopted, and %d repeated", before.Name, after.Adopted, before.Done, after.Retries)
		}
	}
}

// sortedThenJoined reads the orders after several stages, of which some have dead letters or only one task.
var sortedThenJoined = pipeline(customers, `@step("derive", x="100 % region")`, `@step("sort", name="sorted", by=[name])`,
	orders, `@step("join", from="orders", with="sorted", on=[customer])`)

func TestSuccessorRepeatsNothing(t *testing.T) {
	dir := writeData(t)
	for name, dsl := range map[string]string{
		"after a sort":             sortedThenJoined,
		"after quoted line breaks": pipeline(`@source("file://notes.csv")`, orders, `@step("join", from="orders", with="notes", on=[id])`),
	} {
		t.Run(name, func(t *testing.T) {
			c := dyingAt("orders", "part-3.csv", func() {}, func(p tasks.Peer, job *engine.Job) {
				job.Workers = 1 + int(p.Epoch) // The successor would divide the sources in another way.
			})
			checkAsTasks(t, dir, dsl, c, 0)
			checkNothingRepeated(t, c)
		})
	}
}

// withoutRecords is a survivor that holds no records of sinks or dead letters.
type withoutRecords struct{ tasks.Client }

func (w withoutRecords) TakeOver(ctx context.Context, s *tasks.Succession) ([]shuffle.ID, error) {
	held, err := w.Client.TakeOver(ctx, s)
	return slices.DeleteFunc(held, func(id shuffle.ID) bool {
		return id.Stage >= 0 && engine.Channel(id.Channel).Kind() == engine.ChannelOutput
	}), err
}

func TestLostRecordsDoNotEndAdoption(t *testing.T) {
	c := dyingAt("orders", "part-3.csv", func() {}, nil)
	c.Intercept = func(_, _ tasks.Peer, client tasks.Client) tasks.Client { return withoutRecords{client} }
	checkAsTasks(t, writeData(t), sortedThenJoined, c, 0)
	for i, before := range c.Dead[0].Stages {
		if after := c.Report.Stages[i]; after.Adopted != before.Done {
			t.Errorf("%s: %d of %d finished tasks were adopted", before.Name, after.Adopted, before.Done)
		}
	}
}

// The tasks of a Go step are sized by time, so a successor cannot plan them again.
func TestSuccessorCallsNoStepAgain(t *testing.T) {
	dir := writeData(t)
	p := compileIn(t, dir, pipeline(customers, `@step("derive", name="tag", tag="customer")`, orders, `@step("join", from="orders", with="tag", on=[customer])`))
	var calls atomic.Int64
	c := dyingAt("orders", "part-3.csv", func() {}, nil)
	r := run(t, p, dir, withGoStep(p, func(int64) int64 { return calls.Add(1) }), c, 0)
	if r.err != nil || calls.Load() != 3000 || !uses(c.Report, "by their time") {
		t.Fatalf("the step was called %d times for 3000 rows: %v\n%+v", calls.Load(), r.err, c.Report)
	}
	checkNothingRepeated(t, c)
}

func TestFilesChangeBetweenCoordinators(t *testing.T) {
	const content = "id,customer,amount,day\n1,2,3,d4\n"
	for name, tt := range map[string]struct {
		change       func(dir string) error
		keepsListing bool
	}{
		"added":    {func(dir string) error { return os.WriteFile(dir+"/a.csv", []byte(content), 0o644) }, true},
		"replaced": {func(dir string) error { return os.WriteFile(dir+"/part-1.csv", []byte(content), 0o644) }, false},
		"removed":  {func(dir string) error { return os.Remove(dir + "/part-0.csv") }, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := writeData(t)
			p := compileIn(t, dir, sortedThenJoined)
			want := run(t, p, dir, stock.Program(), nil, 0)
			c := dyingAt("orders", "part-3.csv", func() {
				if err := tt.change(filepath.Join(dir, "orders")); err != nil {
					t.Error(err)
				}
			}, nil)
			got := run(t, p, dir, stock.Program(), c, 0)
			if tt.keepsListing {
				checkNothingRepeated(t, c)
			} else {
				want = run(t, p, dir, stock.Program(), nil, 0)
			}
			got.checkEquals(t, want)
			if first := c.Report.Stages[0]; first.Adopted != first.Tasks {
				t.Errorf("the unchanged source was read again: %+v", first)
			}
		})
	}
}

// table is a source whose splits belong to the snapshot of one coordinator, like those of a database.
type table struct {
	files.Source
	epoch  uint64
	newest *atomic.Uint64
	t      *testing.T
}

func (s table) Splits(ctx context.Context) ([]files.Split, error) {
	s.newest.Store(s.epoch)
	splits, err := s.Source.Splits(ctx)
	splits = slices.Clone(splits)
	for i := range splits {
		splits[i].Seekable, splits[i].Readers, splits[i].Version = false, 8, fmt.Sprint(s.epoch)
	}
	return splits, err
}

func (s table) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	if split.Version != fmt.Sprint(s.newest.Load()) {
		s.t.Errorf("a task reads the expired snapshot %s", split.Version)
	}
	return s.Source.Open(ctx, split, position)
}

func TestSnapshotEndsWithItsCoordinator(t *testing.T) {
	dir := writeData(t)
	dsl := pipeline(orders, customers, `@step("join", from="customers", with="orders", on=[customer])`)
	for name, tt := range map[string]struct {
		source, file string
		losesWorkers bool
		adopted      int
	}{
		"a finished read is adopted":      {"customers", "", false, 4},
		"an unfinished read starts again": {"orders", "part-3.csv", false, 0},
		"an adopted read is lost":         {"customers", "", true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var newest atomic.Uint64
			var c *taskstest.Cluster
			killWorkers := func(context.Context, files.Split) (err error) {
				for i := 0; i < c.Workers && err == nil; i++ {
					err = c.Kill(tasks.Peer{Slice: fmt.Sprint("worker-", i+1), Epoch: 1}, true)
				}
				return err
			}
			c = dyingAt(tt.source, tt.file, func() {}, func(p tasks.Peer, job *engine.Job) {
				job.Inputs["orders"] = table{job.Inputs["orders"], p.Epoch, &newest, t}
				if tt.losesWorkers && p.Epoch == 2 { // The successor opens the file after it has taken over the workers.
					job.Inputs["customers"] = sourceFunc{job.Inputs["customers"], killWorkers}
				}
			})
			checkAsTasks(t, dir, dsl, c, 0)
			if read := c.Report.Stages[0]; read.Adopted != tt.adopted || tt.losesWorkers != (newest.Load() == 3) {
				t.Errorf("attempt %d has %+v, want %d adopted tasks", newest.Load(), read, tt.adopted)
			}
		})
	}
}
