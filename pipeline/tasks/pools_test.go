package tasks_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/gostep"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/sdk"
)

var poolSeeds = flag.Uint64("pool-seeds", 3, "number of random pipelines for each kind of pooled step")

// item is the row of the random pipelines' steps.
type item struct{ ID, Key, Amount *int64 }

func writeItems(t *testing.T, rows int) string {
	dir := t.TempDir()
	record := func(i int) string { return fmt.Sprint(i, ",", i*7%23, ",", i*13%101) }
	writeFile(t, dir, "items.csv", lines("id,key,amount", rows, record))
	writeFile(t, dir, "more.csv", lines("id,key,amount", rows/4, func(i int) string { return record(rows + i) }))
	writeFile(t, dir, "keys.csv", lines("key,region", 20, func(i int) string { return fmt.Sprint(i, ",", i%3) }))
	writeFile(t, dir, "prompt.md", "Rate {{amount}}.")
	writeFile(t, dir, "rating.odcs.yaml", `{apiVersion: v3.1.0, kind: DataContract, id: rating, version: 1.0.0, status: active,
  schema: [{name: rating, properties: [{name: rating, logicalType: integer, required: true}]}]}`)
	return dir
}

var errUnlucky = errors.New("the amount is unlucky")

func double(_ *sdk.Context, in, out *item) error {
	if *in.Amount == 13 {
		return errUnlucky
	}
	*out = item{new(*in.ID), new(*in.Key), new(2 * *in.Amount)}
	return nil
}

// stepProcess records what the instances of a struct step do in one process.
type stepProcess struct {
	opens   atomic.Int64
	closing atomic.Bool // the coordinator has asked the process to close its steps
	sent    *sync.Map   // shared by all processes
}

// sender is a struct step that delays its effects until Close.
type sender struct {
	mu      sync.Mutex
	process *stepProcess
	pending []int64
	counts  map[int64]int64
}

func (s *sender) Open(*sdk.Context) error {
	s.process.opens.Add(1)
	s.counts = map[int64]int64{}
	return nil
}

func (s *sender) Close() error {
	for key, rows := range s.counts {
		s.process.sent.Store([2]int64{key, rows}, true)
	}
	for _, id := range s.pending {
		if s.process.closing.Load() && len(s.counts) == 0 { // A killed process would not get here.
			s.process.sent.Store(id, true)
		}
	}
	return nil
}

func (s *sender) send(ctx *sdk.Context, in, out *item) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = append(s.pending, *in.ID)
	return double(ctx, in, out)
}

// count counts the rows of each key. It rejects a row that it has seen in an earlier attempt.
func (s *sender) count(ctx *sdk.Context, in, out *item) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.pending, *in.ID) {
		return errors.New("the row has been seen before")
	}
	s.counts[*in.Key]++
	s.pending = append(s.pending, *in.ID)
	return double(ctx, in, out)
}

func bindSender(process *stepProcess, method func(*sender, *sdk.Context, *item, *item) error) operator.Bind {
	return gostep.Of(func(s *sender) operator.Bind {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.process == nil {
			s.process = process
		}
		return gostep.Map(func(ctx *sdk.Context, in, out *item) error { return method(s, ctx, in, out) })
	})
}

// stepKind turns the step named pooled into one kind of Go step.
type stepKind struct {
	name   string
	change func(*plan.Block, *plan.Slice)
	bind   func(*stepProcess) operator.Bind
}

func always(bind operator.Bind) func(*stepProcess) operator.Bind {
	return func(*stepProcess) operator.Bind { return bind }
}

func stepKinds() []stepKind {
	asBatch := func(b *plan.Block, _ *plan.Slice) { b.Step.Kind = plan.StepBatch }
	return []stepKind{
		{"row", func(*plan.Block, *plan.Slice) {}, always(gostep.Map(double))},
		{"gpu", func(_ *plan.Block, sl *plan.Slice) { sl.Requires.GPUs = 1 }, always(gostep.Map(double))},
		{"slices", asBatch, always(gostep.Slices(func(_ *sdk.Context, in []item) (out []item, _ error) {
			for _, row := range in {
				out = append(out, slices.Repeat([]item{row}, int(*row.Amount%3))...)
			}
			return out, nil
		}))},
		{"batches", asBatch, always(gostep.Batches(func(ctx *sdk.Context, in, out *sdk.Batch[item]) error {
			for i := range in.Rows {
				if err := double(ctx, &in.Rows[i], out.Append(in.Origins[i])); err != nil {
					in.Reject(i, err)
				}
			}
			return nil
		}))},
		{"egress", func(b *plan.Block, _ *plan.Slice) {
			b.Step.Method, b.Workers, b.Egress = true, 3, []string{"127.0.0.1:1"}
		}, func(p *stepProcess) operator.Bind { return bindSender(p, (*sender).send) }},
		{"keyed", func(b *plan.Block, _ *plan.Slice) {
			b.Step.Method, b.Workers, b.Step.SpreadBy = true, 3, []string{"key"}
		}, func(p *stepProcess) operator.Bind { return bindSender(p, (*sender).count) }},
		{"bytes", func(b *plan.Block, _ *plan.Slice) {
			b.Step.Kind, b.Step.Blocking, b.Workers = plan.StepBytes, true, 3
		}, always(gostep.Bytes(func(_ *sdk.Context, r io.Reader, w io.Writer) error {
			_, err := io.Copy(w, r)
			return err
		}))},
		{name: "llm"},
	}
}

// apply changes the plan, and returns the program of one process.
func (k stepKind) apply(p *plan.Plan) func(*stepProcess) engine.Program {
	if k.bind == nil {
		return func(*stepProcess) engine.Program { return stock.Program() }
	}
	b := p.Find("pooled")
	b.Step = &plan.Step{Kind: plan.StepMap, Func: "Pooled", GoPkg: "example.com/steps"}
	for _, schema := range []string{b.In[0], b.Out} {
		for i, name := range []string{"ID", "Key", "Amount"} {
			p.Schemas[schema].Fields[i].GoName, p.Schemas[schema].Fields[i].Nullable = name, true
		}
	}
	k.change(b, &p.Slices[slices.IndexFunc(p.Slices, func(sl plan.Slice) bool { return slices.Contains(sl.Blocks, b.Name) })])
	return func(process *stepProcess) engine.Program {
		program := stock.Program()
		program.Steps = map[string]operator.Bind{"pooled": k.bind(process)}
		return program
	}
}

// ratings is a model that rates an amount with itself.
type ratings struct{}

func (r ratings) Open(context.Context, llm.Task) (llm.Step, error) { return r, nil }

func (ratings) Usage() llm.Usage { return llm.Usage{} }

func (ratings) Ask(_ context.Context, rows []llm.Row) (results []llm.Result, _ error) {
	for _, row := range rows {
		result := llm.Result{Answer: json.RawMessage(fmt.Sprintf(`{"rating":%s}`, row.Values[0]))}
		if string(row.Values[0]) == "13" {
			result = llm.Result{Err: &sdk.RowError{Rule: "provider", Err: errUnlucky}}
		}
		results = append(results, result)
	}
	return results, nil
}

const (
	items  = `@source("file://items.csv")`
	keys   = `@source("file://keys.csv")`
	narrow = `@step("select", name="narrow", fields=[id, key, amount])`
	// standIn can reject rows, like the steps that replace it.
	standIn = `@step("derive", name="pooled", amount="100 % amount")`
)

// poolInputs holds the blocks before a pooled step.
var poolInputs = [][]string{
	{items},
	{items, `@step("filter", name="some", where="id % 500 < 100")`},
	{items, `@step("filter", name="none", where="id < 0")`},
	{items, `@step("sort", name="sorted", by=[amount])`},
	{items, `@source("file://more.csv")`, `@step("union", from=[more, items])`},
	{keys, items, `@step("join", name="known", from="items", with="keys", on=[key])`, narrow},
	{keys, items, `@step("join", name="all", from="items", with="keys", on=[key], kind=right)`, narrow},
}

// randomPoolPipeline returns a pipeline around a pooled step.
func randomPoolPipeline(r *rand.Rand, kind string, before []string) string {
	pick := func(choices ...[]string) []string { return choices[r.IntN(len(choices))] }
	step := standIn + pick([]string{""}, []string{small})[0]
	if kind == "llm" {
		step = `@llm("local:small", name="pooled", prompt="prompt.md", input=[amount], output="rating.odcs.yaml", key=[id])`
	}
	joinKind := []string{"inner", "full"}[r.IntN(2)] // A full join is never broadcast.
	joined := []string{`@source("file://keys.csv", name="regions")`, `@step("join", from="pooled", with="regions", on=[key], kind=` + joinKind + ")"}
	after := pick(
		nil,
		[]string{`@step("derive", name="ratio", ratio="100 % amount")` + large},
		[]string{`@step("aggregate", key=[key], ids="list(id)", total="sum(amount)")`},
		[]string{`@step("limit", n=170)`},
		joined,
	)
	if kind == "keyed" { // It keeps only the order of each key's rows.
		after = append(pick(nil, joined), `@step("sort", by=[key])`)
	}
	return pipeline(slices.Concat(before, []string{step}, after)...)
}

// poolObserver watches the processes of a cluster.
type poolObserver struct {
	t    *testing.T
	sent sync.Map

	mu            sync.Mutex
	processes     map[tasks.Peer]*stepProcess
	modelRequests int
}

func (o *poolObserver) watch(c *taskstest.Cluster, program func(*stepProcess) engine.Program) {
	o.processes = map[tasks.Peer]*stepProcess{}
	c.Configure = func(self tasks.Peer, job *engine.Job) {
		o.mu.Lock()
		defer o.mu.Unlock()
		if dead := o.processes[tasks.Peer{Slice: self.Slice, Epoch: self.Epoch - 1}]; dead != nil && self.Slice == taskstest.Coordinator.Slice {
			dead.closing.Store(false)
		}
		o.processes[self] = &stepProcess{sent: &o.sent}
		o.processes[self].closing.Store(self.Slice == taskstest.Coordinator.Slice) // It calls itself directly.
		job.Program = program(o.processes[self])
	}
	c.Intercept = func(_, to tasks.Peer, client tasks.Client) tasks.Client {
		h := hooksOf(client)
		h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
			o.mu.Lock()
			process := o.processes[to]
			if o.modelRequests += req.ModelRequests; o.modelRequests > llm.MaxRequests && c.FailureRate == 0 {
				o.t.Errorf("the tasks may send %d requests at a time", o.modelRequests)
			}
			o.mu.Unlock()
			process.closing.Store(req.Chore != nil && req.Chore.CloseSteps)
			defer func() {
				process.closing.Store(false)
				o.mu.Lock()
				defer o.mu.Unlock()
				o.modelRequests -= req.ModelRequests
			}()
			return client.Run(ctx, req, started)
		}
		return h
	}
}

func contents(sent *sync.Map) map[any]any { return maps.Collect(sent.Range) }

// Each kind of step gives the results of an undivided run, wherever it stands and whatever fails. A process opens a
// struct once, no effect is lost with a process that was not closed, and one instance sees all rows of a key.
func TestRandomPools(t *testing.T) {
	dir := writeItems(t, 1200)
	for number, kind := range stepKinds() {
		seeds := *poolSeeds
		if kind.name == "keyed" { // Its instances see how the rows arrive, so it gets every input.
			seeds *= uint64(len(poolInputs))
		}
		for seed := range seeds {
			t.Run(fmt.Sprint(kind.name, "/", seed), func(t *testing.T) {
				r := rand.New(rand.NewPCG(seed, uint64(number)))
				dsl := randomPoolPipeline(r, kind.name, poolInputs[(int(seed)+3*number)%len(poolInputs)])
				t.Log(dsl)
				p := compileIn(t, dir, dsl)
				program, local := kind.apply(p), &stepProcess{sent: &sync.Map{}}
				local.closing.Store(true)
				want := run(t, p, dir, program(local), nil, 0)
				if want.err != nil {
					t.Fatal(want.err)
				}
				c := &taskstest.Cluster{Workers: r.IntN(4), TaskBytes: []int64{2 << 10, 1 << 20}[r.IntN(2)], FailureRate: []float64{0, 0.04}[r.IntN(2)], Seed: seed}
				if c.FailureRate > 0 {
					c.Deaths, c.DeathRate = r.IntN(3), 0.1
				}
				o := &poolObserver{t: t}
				o.watch(c, program)
				run(t, p, dir, program(local), c, 0).checkEquals(t, want)
				if c.Unsplittable != "" || uses(c.Report, "one task, because") {
					t.Fatalf("the step was not divided: %s %+v", c.Unsplittable, c.Report)
				}
				for effect := range contents(local.sent) {
					if _, ok := o.sent.Load(effect); !ok {
						t.Fatalf("no instance of the step has the effect %v", effect)
					}
				}
				for peer, process := range o.processes {
					if process.opens.Load() > 1 && c.Injected == 0 && kind.name == "egress" {
						t.Errorf("%s opened the step %d times", peer.Slice, process.opens.Load())
					}
				}
			})
		}
	}
}

// A small file is one share of its source, and its rows must still reach several processes.
func TestSmallInputIsDividedAmongWorkers(t *testing.T) {
	dir := writeItems(t, 200)
	for name, dsl := range map[string]string{
		"in the source's slice": pipeline(items, standIn),
		"in its own slice":      pipeline(items, standIn+small),
		"after an aggregate":    pipeline(items, `@step("aggregate", key=[id, key], amount="max(amount)")`, standIn),
	} {
		t.Run(name, func(t *testing.T) {
			p := compileIn(t, dir, dsl)
			const processes = 4
			var arrived sync.WaitGroup
			arrived.Add(processes)
			kind := stepKind{change: func(*plan.Block, *plan.Slice) {}, bind: func(*stepProcess) operator.Bind {
				arrive := sync.OnceFunc(arrived.Done)
				return gostep.Map(func(ctx *sdk.Context, in, out *item) error {
					arrive()
					arrived.Wait()
					return double(ctx, in, out)
				})
			}}
			program := kind.apply(p)
			c := &taskstest.Cluster{Workers: processes - 1, TaskBytes: 1 << 20}
			(&poolObserver{t: t}).watch(c, program)
			if r := run(t, p, dir, program(nil), c, 0); r.err != nil || r.Counts["pooled"].In != 200 {
				t.Errorf("got %+v, %v; want 200 rows", r.Result, r.err)
			}
		})
	}
}

// Once the next slice has started, nothing depends on the workers that have GPUs.
func TestWorkersWithGPUsHandOverTheirRows(t *testing.T) {
	dir := writeItems(t, 2000)
	p := compileIn(t, dir, pipeline(items, standIn+small, `@step("derive", name="later", next="id")`+large))
	var rows atomic.Int64
	gpu := stepKinds()[1]
	gpu.bind = always(gostep.Map(func(ctx *sdk.Context, in, out *item) error {
		rows.Add(1)
		return double(ctx, in, out)
	}))
	program := gpu.apply(p)(nil)
	sliceOf := &sync.Map{}
	c := &taskstest.Cluster{Workers: 2, TaskBytes: 512, Configure: func(self tasks.Peer, job *engine.Job) { sliceOf.Store(self, job.Slice) }}
	killGPUWorkers := sync.OnceFunc(func() {
		for peer, slice := range contents(sliceOf) {
			if peer := peer.(tasks.Peer); slice == "pooled" && strings.HasPrefix(peer.Slice, "worker") {
				if err := c.Kill(peer, false); err != nil {
					t.Error(err)
				}
			}
		}
	})
	c.Intercept = func(_, to tasks.Peer, client tasks.Client) tasks.Client {
		h := hooksOf(client)
		h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
			if slice, _ := sliceOf.Load(to); slice == "later" && req.Chore == nil {
				killGPUWorkers()
			}
			return client.Run(ctx, req, started)
		}
		return h
	}
	if r := run(t, p, dir, program, c, 0); r.err != nil || rows.Load() != 2000 {
		t.Errorf("the step saw %d rows, want 2000: %v", rows.Load(), r.err)
	}
}

// The tasks that a paced stage creates while it runs write files of their own.
func TestPacedTasksWriteStagedSinks(t *testing.T) {
	dir := writeItems(t, 600)
	want := run(t, compileIn(t, dir, pipeline(items)), dir, stock.Program(), nil, 0).files["rows.csv"]
	for seed, name := range []string{"all.csv", "part-NUMBER.csv"} {
		p := compileIn(t, dir, strings.Replace(pipeline(items, standIn), "out/rows.csv", "written/"+name, 1))
		kind := stepKinds()[0]
		kind.bind = always(gostep.Map(func(_ *sdk.Context, in, out *item) error {
			*out = *in
			return nil
		}))
		c := &taskstest.Cluster{Workers: 2, TaskBytes: 1 << 20, FailureRate: 0.02, Seed: uint64(seed)}
		if got := rowsOf(t, runStaged(t, p, dir, kind.apply(p)(nil), c), "written/*.csv"); got != want || !uses(c.Report, "by their time") {
			t.Errorf("%s has %d bytes, want %d from a paced stage", name, len(got), len(want))
		}
	}
}
