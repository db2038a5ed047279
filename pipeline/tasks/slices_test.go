package tasks_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

// Blocks with different requirements run in different slices.
const (
	small = ` @requires(memory=65Mi)`
	large = ` @requires(memory=66Mi)`
)

func TestSeveralSlices(t *testing.T) {
	dir := writeData(t)
	const failing = `@step("derive", name="ratio", ratio="id % (amount % 50)")`
	for name, dsl := range map[string]string{
		"rows of Parquet files are rejected two slices later": pipeline(days, `@step("select", fields=[id, amount])`+small, failing+large),
		"rows of text files are rejected in a later slice":    pipeline(orders, failing+small),
		"a join of two other slices": pipeline(customers+small, days+large, `@step("join", from="orders", with=customers, on=[customer])`,
			`@step("aggregate", key=[name], total="sum(amount)")`),
	} {
		t.Run(name, func(t *testing.T) {
			p := compileIn(t, dir, dsl)
			want := run(t, p, dir, stock.Program(), nil, 0)
			if want.err != nil || len(p.Slices) < 2 || strings.Count(want.files["rejected.jsonl"], "\n") < 20 {
				t.Fatalf("want several slices and dead letters, got %d slices, %q and %v", len(p.Slices), want.files["rejected.jsonl"], want.err)
			}
			for seed := range uint64(len(p.Slices)) { // Each slice is the coordinator once.
				c := &taskstest.Cluster{Workers: 2, TaskBytes: 32 << 10, FailureRate: 0.01, Deaths: 2, DeathRate: 0.02, Seed: seed}
				run(t, p, dir, stock.Program(), c, 0).checkEquals(t, want)
				if !uses(c.Report, "read orders") {
					t.Fatalf("the pipeline did not run as tasks: %s", c.Unsplittable)
				}
			}
		})
	}
}

// markedStep counts the rows that a step sees in one process.
func markedStep(rows *atomic.Int64) operator.Bind {
	return func(*operator.Setup) (operator.Operator, error) {
		return goStep{func(id int64) int64 {
			rows.Add(1)
			return id
		}}, nil
	}
}

// A step runs only in the processes of its own slice. If it keeps state, it runs once, in the slice's home, however
// many workers fail.
func TestStepsStayInTheirSlice(t *testing.T) {
	dir := writeData(t)
	for _, method := range []bool{false, true} {
		p := compileIn(t, dir, pipeline(orders, tag+small))
		program := withGoStep(p, nil)
		p.Find("tag").Step.Method = method
		var own, home, others atomic.Int64
		c := &taskstest.Cluster{Workers: 3, TaskBytes: 16 << 10, FailureRate: 0.03, Configure: func(self tasks.Peer, job *engine.Job) {
			rows := &others
			if self.Slice == "tag" {
				rows = &home
			} else if job.Slice == "tag" {
				rows = &own
			}
			job.Program.Steps = map[string]operator.Bind{"tag": markedStep(rows)}
		}}
		if r := run(t, p, dir, program, c, 0); r.err != nil || r.Counts["out"].Out != 12_000 {
			t.Fatalf("method=%t: %+v, %v", method, r.Result, r.err)
		}
		if others.Load() > 0 || method && (own.Load() > 0 || home.Load() != 12_000) || own.Load()+home.Load() < 12_000 {
			t.Errorf("method=%t: the step saw %d rows in its home, %d in its workers and %d in other slices", method, home.Load(), own.Load(), others.Load())
		}
	}
}

// A Go step in one slice gives other rows on every attempt. The sinks of two later slices must agree.
func TestNondeterministicStepBeforeOtherSlices(t *testing.T) {
	dir := writeData(t)
	p := compileIn(t, dir, pipeline(orders, tag+small, `@step("select", name="copy", fields=[id, tag])`+large, `@sink("file://out/copy.csv", from="copy")`,
		`@step("select", from="tag", fields=[id, tag])`))
	var next atomic.Int64
	program := withGoStep(p, func(int64) int64 { return next.Add(1) })
	for seed := range uint64(6) {
		r := run(t, p, dir, program, &taskstest.Cluster{Workers: 2, TaskBytes: 32 << 10, FailureRate: 0.01, Seed: seed}, 0)
		if rows := r.files["rows.csv"]; r.err != nil || rows != r.files["copy.csv"] || strings.Count(rows, "\n") != 12_001 {
			t.Fatalf("seed %d: the sinks have %d and %d bytes: %v", seed, len(rows), len(r.files["copy.csv"]), r.err)
		}
	}
	if next.Load() <= 6*12_000 {
		t.Error("the Go step was never repeated")
	}
}

// afterWhole calls a function when a slice that runs as one task has finished.
type afterWhole struct {
	tasks.Client
	do func()
}

func (a afterWhole) Run(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
	if req.Task.Kind == engine.TaskWhole {
		defer a.do()
	}
	return a.Client.Run(ctx, req, started)
}

// The rows of a Go step go both to a method and past it. Repeating the Go step would repeat the method too.
func TestLosingWorkersDoesNotRepeatASingleTask(t *testing.T) {
	dir := writeData(t)
	p := compileIn(t, dir, pipeline(orders, tag+small, `@step("derive", name="send", sent="id")`+large,
		`@step("join", from="tag", with="send", on=[id], kind=semi) @requires(memory=67Mi)`))
	program, send := withGoStep(p, func(id int64) int64 { return id }), p.Find("send").Step
	send.Kind, send.Func, send.GoPkg, send.Exprs, send.Method = plan.StepMap, "Send", "example.com/steps", nil, true
	var rows atomic.Int64
	program.Steps["send"] = markedStep(&rows)
	c := &taskstest.Cluster{Workers: 2, TaskBytes: 32 << 10}
	killWorkers := func() {
		for i := range c.Workers * len(p.Slices) {
			if err := c.Kill(tasks.Peer{Slice: fmt.Sprint("worker-", i+1), Epoch: 1}, false); err != nil {
				t.Error(err)
			}
		}
	}
	c.Intercept = func(_, _ tasks.Peer, client tasks.Client) tasks.Client { return afterWhole{client, killWorkers} }
	if r := run(t, p, dir, program, c, 0); r.err != nil || rows.Load() != 12_000 {
		t.Errorf("the method saw %d rows, want 12000: %v", rows.Load(), r.err)
	}
}

// lostHome stops responding after it has described itself.
type lostHome struct{ tasks.Client }

func (lostHome) Run(context.Context, *tasks.Request, func()) (*tasks.Response, error) {
	return nil, errors.New("connection reset")
}

func TestLosingAHomeFailsTheAttempt(t *testing.T) {
	dir := writeData(t)
	c := &taskstest.Cluster{TaskBytes: 32 << 10, Intercept: func(_, to tasks.Peer, c tasks.Client) tasks.Client {
		if to.Slice == "tag" {
			return lostHome{c}
		}
		return c
	}}
	r := run(t, compileIn(t, dir, pipeline(orders, tag+small)), dir, stock.Program(), c, 0)
	if !errors.Is(r.err, errs.Unavailable) || !strings.Contains(r.err.Error(), "slice tag stopped responding") || len(r.files) > 0 {
		t.Errorf("got %v and %d files, want an error about the slice and no output", r.err, len(r.files))
	}
}

// Another slice can read the files that a source has listed, and no others.
func TestHomeServesOnlyListedSplits(t *testing.T) {
	dir := writeData(t)
	var (
		once     sync.Once
		otherErr error
	)
	read := func(c tasks.Client, name string) error {
		r, err := c.ReadSource(t.Context(), &tasks.SourceRange{Source: "orders", Split: files.Split{Name: name, Seekable: true}, Length: 1})
		if err == nil {
			_, err = io.ReadAll(r)
			err = cmp.Or(r.Close(), err)
		}
		return err
	}
	c := &taskstest.Cluster{TaskBytes: 32 << 10, Seed: 1, Intercept: func(_, to tasks.Peer, c tasks.Client) tasks.Client {
		if to.Slice == "orders" {
			once.Do(func() { otherErr = read(c, dir+"/customers.csv") })
		}
		return c
	}}
	if r := run(t, compileIn(t, dir, pipeline(orders, tag+small)), dir, stock.Program(), c, 0); r.err != nil {
		t.Fatal(r.err)
	}
	if !errors.Is(otherErr, errs.Invalid) {
		t.Errorf("reading a file that the source has not listed = %v, want Invalid", otherErr)
	}
}
