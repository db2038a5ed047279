package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/tools/testenv"
)

const taskBytes = 16 << 10

var (
	shuffling = pipeline(orders, `@step("aggregate", key=[id], total="sum(amount)")`)
	worker1   = tasks.Peer{Slice: "worker-1", Epoch: 1}
)

// hooks replaces some methods of a client.
type hooks struct {
	tasks.Client
	describe func(context.Context) (tasks.Description, error)
	run      func(context.Context, *tasks.Request, func()) (*tasks.Response, error)
	fetch    func(context.Context, []shuffle.ID, int) (io.ReadCloser, error)
}

func hooksOf(c tasks.Client) *hooks { return &hooks{c, c.Describe, c.Run, c.Fetch} }

func (h *hooks) Describe(ctx context.Context) (tasks.Description, error) { return h.describe(ctx) }

func (h *hooks) Run(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
	return h.run(ctx, req, started)
}

func (h *hooks) Fetch(ctx context.Context, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
	return h.fetch(ctx, ids, partition)
}

// gatedSource delays every read until open is closed.
type gatedSource struct {
	files.Source
	open <-chan struct{}
}

func (s gatedSource) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	if split.To == 1 { // The coordinator only checks whether the file can be cut.
		return s.Source.Open(ctx, split, position)
	}
	select {
	case <-s.open:
		return s.Source.Open(ctx, split, position)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// withWorker1 returns a cluster in which worker-1 certainly gets a task of the first stage, because no other process
// can read the source before that task has ended. change may alter the clients that lead to worker-1.
func withWorker1(change func(from tasks.Peer, h *hooks)) *taskstest.Cluster {
	open := make(chan struct{})
	release := sync.OnceFunc(func() { close(open) })
	return &taskstest.Cluster{
		Workers: 2, TaskBytes: taskBytes,
		Configure: func(p tasks.Peer, job *engine.Job) {
			if p != worker1 {
				job.Inputs = map[string]files.Source{"orders": gatedSource{job.Inputs["orders"], open}}
			}
		},
		Intercept: func(from, to tasks.Peer, c tasks.Client) tasks.Client {
			if to != worker1 {
				return c
			}
			h := hooksOf(c)
			change(from, h)
			run := h.run
			h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
				defer release()
				return run(ctx, req, started)
			}
			return h
		},
	}
}

func checkSame(t *testing.T, dsl string, c *taskstest.Cluster) {
	t.Helper()
	dir := writeData(t)
	p := compileIn(t, dir, dsl)
	want := run(t, p, dir, stock.Program(), nil, 0)
	run(t, p, dir, stock.Program(), c, 0).checkEquals(t, want)
}

func retries(r *slicechan.Tasks) (n int) {
	for _, s := range r.Stages {
		n += s.Retries
	}
	return n
}

// A node is cut off after the first stage. Only its tasks are repeated. When it answers again, nothing reads its old
// outputs.
func TestCutOffWorkerReturns(t *testing.T) {
	var (
		cut, returned atomic.Bool
		sourceTasks   atomic.Int64
	)
	errCut := errors.New("no route to host")
	c := withWorker1(func(_ tasks.Peer, h *hooks) {
		inner := *h
		h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
			if req.Stage > 0 {
				cut.Store(true)
				return nil, errCut
			}
			sourceTasks.Add(1)
			return inner.run(ctx, req, started)
		}
		h.fetch = func(ctx context.Context, ids []shuffle.ID, partition int) (io.ReadCloser, error) {
			if returned.Load() {
				t.Error("a task read from the worker after it had been given up")
			} else if cut.Load() {
				return nil, errCut
			}
			return inner.fetch(ctx, ids, partition)
		}
		h.describe = func(ctx context.Context) (tasks.Description, error) {
			if cut.Load() && !returned.Load() {
				return tasks.Description{}, errCut
			}
			return inner.describe(ctx)
		}
	})
	intercept := c.Intercept
	c.Intercept = func(from, to tasks.Peer, client tasks.Client) tasks.Client {
		h := hooksOf(intercept(from, to, client))
		run := h.run
		h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
			if req.Task.Channel.Kind() == engine.ChannelMerged {
				returned.Store(true)
			}
			return run(ctx, req, started)
		}
		return h
	}
	checkSame(t, shuffling, c)
	if first := c.Report.Stages[0]; first.Retries == 0 || int64(first.Retries) > sourceTasks.Load() {
		t.Errorf("%d of %d tasks were repeated, but the worker had run %d", first.Retries, first.Tasks, sourceTasks.Load())
	}
	if len(c.Report.Release) == 0 || c.Report.Release[0].Slice != worker1.Slice {
		t.Errorf("the coordinator releases %v, want the worker that was cut off", c.Report.Release)
	}
}

// faultySpace is a scratch space whose files fail or change what is written.
type faultySpace struct {
	scratch.Space
	write func(f scratch.File, p []byte, off int64) (int, error)
}

type faultyFile struct {
	scratch.File
	space faultySpace
}

func (s faultySpace) New() (scratch.File, error) {
	f, err := s.Space.New()
	return faultyFile{f, s}, err
}

func (f faultyFile) WriteAt(p []byte, off int64) (int, error) { return f.space.write(f.File, p, off) }

// withDisk gives some processes a faulty disk.
func withDisk(faulty func(tasks.Peer) bool, write func(scratch.File, []byte, int64) (int, error)) *taskstest.Cluster {
	c := withWorker1(func(tasks.Peer, *hooks) {})
	configure := c.Configure
	c.Configure = func(p tasks.Peer, job *engine.Job) {
		if configure(p, job); faulty(p) {
			job.Scratch = faultySpace{job.Scratch, write}
		}
	}
	return c
}

func TestFaultyDisk(t *testing.T) {
	full := func(scratch.File, []byte, int64) (int, error) {
		return 0, errs.E(errs.Exhausted, "", "no space left on device").WithHint("free space on the node's disk")
	}
	flipped := func(f scratch.File, p []byte, off int64) (int, error) {
		changed := append([]byte(nil), p...)
		changed[len(p)-1] ^= 1
		return f.WriteAt(changed, off)
	}
	zeroed := func(f scratch.File, p []byte, off int64) (int, error) { return f.WriteAt(make([]byte, len(p)), off) }
	dropped := func(_ scratch.File, p []byte, _ int64) (int, error) { return len(p), nil }
	for name, tt := range map[string]struct {
		write   func(scratch.File, []byte, int64) (int, error)
		message string
	}{
		"full":      {full, "no space left on device"},
		"flipped":   {flipped, "does not match its checksum"},
		"zeroed":    {zeroed, "invalid block header"},
		"truncated": {dropped, "read shuffle file"},
	} {
		t.Run(name+" on one worker", func(t *testing.T) {
			c := withDisk(func(p tasks.Peer) bool { return p == worker1 }, tt.write)
			if checkSame(t, shuffling, c); retries(c.Report) == 0 {
				t.Error("no task was repeated")
			}
		})
		t.Run(name+" everywhere", func(t *testing.T) {
			dir := writeData(t)
			r := run(t, compileIn(t, dir, shuffling), dir, stock.Program(), withDisk(func(tasks.Peer) bool { return true }, tt.write), 0)
			if r.err == nil || !strings.Contains(r.err.Error(), tt.message) || !strings.Contains(r.err.Error(), "failed 4 times") || len(r.files) > 0 {
				t.Errorf("got %d files and the error %v, want no files and %q", len(r.files), r.err, tt.message)
			}
		})
	}
}

// A task that hangs gets a second attempt, and the first one is cancelled.
func TestSlowTask(t *testing.T) {
	var hung atomic.Bool
	c := &taskstest.Cluster{Workers: 2, TaskBytes: taskBytes, Configure: func(_ tasks.Peer, job *engine.Job) {
		job.Inputs = map[string]files.Source{"orders": sourceFunc{job.Inputs["orders"], func(ctx context.Context, split files.Split) error {
			if split.From > 0 && hung.CompareAndSwap(false, true) {
				<-ctx.Done()
			}
			return ctx.Err()
		}}}
	}}
	if checkSame(t, shuffling, c); c.Report.Stages[0].Speculative == 0 {
		t.Error("no task had a second attempt")
	}
}

// sourceFunc is a source that calls a function before it opens a split.
type sourceFunc struct {
	files.Source
	before func(context.Context, files.Split) error
}

func (s sourceFunc) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	if err := s.before(ctx, split); err != nil {
		return nil, err
	}
	return s.Source.Open(ctx, split, position)
}

// goStep is a stand-in for a Go step. It sets the last column of each row from the row's first column.
type goStep struct{ f func(id int64) int64 }

func (goStep) Use(out []bool) [][]bool {
	return [][]bool{operator.WithColumns(out[:len(out)-1], 0)}
}

func (s goStep) Worker(int, int) operator.Push {
	var rows vector.Batch
	return func(in *vector.Batch, out operator.Output) error {
		rows.ResetFrom(in, len(in.Cols)+1)
		v, at := rows.Own(copy(rows.Cols, in.Cols)), operator.Progress{Batch: in}
		v.Reset(vector.Int, in.Len)
		out.Track(&at)
		for at.Row = range in.Len {
			v.N[at.Row] = s.f(in.Cols[0].N[at.Row])
		}
		out.Track(nil)
		return out.Emit(&rows)
	}
}

// withGoStep replaces the derive step named tag.
func withGoStep(p *plan.Plan, f func(id int64) int64) engine.Program {
	step := p.Find("tag").Step
	step.Kind, step.Func, step.GoPkg, step.Exprs = plan.StepMap, "Tag", "example.com/steps", nil
	program := stock.Program()
	program.Steps = map[string]operator.Bind{"tag": func(*operator.Setup) (operator.Operator, error) { return goStep{f}, nil }}
	return program
}

const tag = `@step("derive", name="tag", tag="id")`

// A Go step gives each row a new number on every attempt. Each input row must appear once, and the two outputs must
// agree on its number, although one of them went through two shuffles that failures interrupt.
func TestNondeterministicStep(t *testing.T) {
	dir := writeData(t)
	p := compileIn(t, dir, pipeline(orders, tag, `@sink("file://out/tagged.csv", from="tag")`,
		`@step("aggregate", from="tag", key=[tag], id="min(id)", n="count()")`, `@step("sort", by=[tag])`))
	var next atomic.Int64
	program := withGoStep(p, func(int64) int64 { return next.Add(1) })
	repeated := 0
	for seed := range testenv.Uint(t, "RUNINK_SEEDS", 12) {
		c := &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.004, Seed: seed}
		if seed >= 8 {
			c.Deaths, c.DeathRate = 4, 0.01
		}
		r := run(t, p, dir, program, c, 0)
		if r.err != nil {
			t.Fatal(r.err)
		}
		repeated += c.Report.Stages[0].Retries
		ids := map[string]string{} // by tag
		for _, line := range strings.Fields(r.files["tagged.csv"])[1:] {
			fields := strings.Split(line, ",")
			ids[fields[4]] = fields[0]
		}
		groups, last := strings.Fields(r.files["rows.csv"])[1:], 0
		if len(ids) != 12_000 || len(groups) != 12_000 || r.Counts["tag"].Out != 12_000 {
			t.Fatalf("seed %d: %d tagged rows, %d groups and a count of %d, want 12000 each", seed, len(ids), len(groups), r.Counts["tag"].Out)
		}
		for _, line := range groups {
			number, _, _ := strings.Cut(line, ",")
			n, err := strconv.Atoi(number)
			if line != number+","+ids[number]+",1" || err != nil || n <= last {
				t.Fatalf("seed %d: the group %s after tag %d does not match the row with id %q", seed, line, last, ids[number])
			}
			last = n
		}
	}
	if repeated == 0 {
		t.Error("the Go step was never repeated")
	}
}

// A row that crashes its task every time fails the run with the row's place.
func TestRowThatPanics(t *testing.T) {
	dir := writeData(t)
	p := compileIn(t, dir, pipeline(orders, tag))
	data, err := os.ReadFile(dir + "/orders/part-2.csv")
	if err != nil {
		t.Fatal(err)
	}
	program := withGoStep(p, func(id int64) int64 { return 1 / (id - 8500) })
	r := run(t, p, dir, program, &taskstest.Cluster{Workers: 2, TaskBytes: taskBytes}, 0)
	place := fmt.Sprintf("on the row at offset %d of part-2.csv", strings.Index(string(data), "\n8500,")+1)
	if r.err == nil || !strings.Contains(r.err.Error(), place) || !strings.Contains(r.err.Error(), "failed 4 times") || len(r.files) > 0 {
		t.Errorf("got %d files and the error %v, want no files and %q", len(r.files), r.err, place)
	}
}

// A task that kills each worker that runs it stays away from the coordinator, and fails the run with its place.
func TestTaskThatKillsItsWorker(t *testing.T) {
	t.Run("all workers answer", func(t *testing.T) { checkFatalTask(t, func(tasks.Peer) bool { return true }) })
	t.Run("the other workers are still connecting", func(t *testing.T) {
		checkFatalTask(t, func(p tasks.Peer) bool { return p.Slice == worker1.Slice })
	})
}

func checkFatalTask(t *testing.T, answers func(tasks.Peer) bool) {
	t.Helper()
	dir := writeData(t)
	var killed atomic.Int64
	c := &taskstest.Cluster{Workers: 6, TaskBytes: taskBytes}
	fatal, open := atomic.Int64{}, make(chan struct{})
	c.Configure = func(p tasks.Peer, job *engine.Job) {
		if p == taskstest.Coordinator { // It stays busy until the workers have died.
			job.Inputs = map[string]files.Source{"orders": gatedSource{job.Inputs["orders"], open}}
		}
	}
	c.Intercept = func(_, to tasks.Peer, client tasks.Client) tasks.Client {
		h := hooksOf(client)
		if to != taskstest.Coordinator && !answers(to) {
			h.describe = func(ctx context.Context) (tasks.Description, error) {
				<-ctx.Done()
				return tasks.Description{}, ctx.Err()
			}
		}
		h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
			if fatal.CompareAndSwap(0, int64(req.Task.Index)+1); fatal.Load() != int64(req.Task.Index)+1 {
				return client.Run(ctx, req, func() {})
			}
			started()
			if killed.Add(1) == 4 {
				close(open)
			}
			return nil, errors.Join(errors.New("connection reset by peer"), c.Kill(to, false))
		}
		return h
	}
	r := run(t, compileIn(t, dir, shuffling), dir, stock.Program(), c, 0)
	if r.err == nil || !strings.Contains(r.err.Error(), "stopped responding") || !strings.Contains(r.err.Error(), "which reads bytes") || len(r.files) > 0 {
		t.Errorf("got %d files and the error %v, want no files and the task's byte range", len(r.files), r.err)
	}
}
