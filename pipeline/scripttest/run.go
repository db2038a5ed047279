// Package scripttest tests pipelines with text scripts. A script is a single file that contains a pipeline, its
// inputs, and the expected rows, dead letters or error. docs/develop/testing.md describes the format.
//
// A script passes only if it produces the same result in every mode. This ensures that results do not depend on the
// number of workers, the amount of memory, or how the pipeline is divided into slices and tasks.
package scripttest

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

// Mode is a way of running a pipeline. The result must be the same in every mode.
type Mode struct {
	Name    string
	Workers int
	Memory  int64  // 0 means the default
	Split   bool   // run each source and each step in its own slice
	TempDir string // empty means the default
	// Tasks divides the input into about this many tasks, which run on several workers that fail at random. 0 means
	// that each slice runs as a whole.
	Tasks int64
	// SwapJoins gives the tasks' planner false input sizes, so that it swaps joins that are too small to be swapped.
	SwapJoins bool
	// OrdersBranches merges branches as language 0.5 does, so that a pipeline of any version with such a merge is divided.
	OrdersBranches bool
	// Without names a rule that the planner must not apply, or is "".
	Without rules.Rule
}

// spillMode has so little memory that a few thousand rows spill to disk.
var spillMode = Mode{Name: "spills", Workers: 4, Memory: 64 << 10}

// Modes lists all modes. The first is the simplest.
var Modes = []Mode{
	{Name: "one worker", Workers: 1},
	{Name: "four workers", Workers: 4},
	spillMode,
	{Name: "slices", Workers: 2, Split: true},
	{Name: "tasks", Workers: 2, Tasks: 12},
	{Name: "tasks that spill", Workers: 2, Memory: 128 << 10, Tasks: 5, OrdersBranches: true},
	{Name: "tasks with swapped joins", Workers: 2, Tasks: 7, SwapJoins: true, OrdersBranches: true},
	{Name: "slices as tasks", Workers: 2, Split: true, Tasks: 4},
}

var blockStartRE = regexp.MustCompile(`(?m)^[ \t]*@(source|step)\(`)

// Run compiles a pipeline and runs it in this process, on the files in dir.
func Run(ctx context.Context, dir, dsl string, m Mode) (*plan.Plan, error) {
	if m.Split {
		memory := 64 // blocks with different resource requirements are not fused
		dsl = blockStartRE.ReplaceAllStringFunc(dsl, func(s string) string {
			memory++
			return fmt.Sprintf("@requires(memory=%dMi) %s", memory, s)
		})
	}
	r, err := compile.Source(ctx, dir, pipelineFile, []byte(dsl))
	if err != nil {
		return nil, err
	}
	if r.Diags.HasErrors() {
		return nil, errors.New(r.Diags.Render())
	}
	p := r.Plans[0]
	if blocks := len(blockStartRE.FindAllString(dsl, -1)); m.Split && len(p.Slices) < blocks {
		return nil, fmt.Errorf("%d sources and steps produced only %d slices", blocks, len(p.Slices))
	}
	if m.OrdersBranches && p.Stream == nil {
		p.OrdersBranches = true
		if reason, err := engine.WhyUnsplittable(p, stock.Program().Formats); err == nil && strings.Contains(reason, "branches") { // The run reports err.
			return nil, fmt.Errorf("the pipeline is not divided, because %s", reason)
		}
	}
	opt := local.Options{Workers: m.Workers, Memory: m.Memory, TempDir: m.TempDir}
	if m.Tasks > 0 {
		c := &taskstest.Cluster{Workers: 3, Tasks: m.Tasks, FailureRate: failureRate, Seed: uint64(crc32.ChecksumIEEE([]byte(dsl)))}
		c.Deaths, c.DeathRate = int(c.Seed%3), failureRate
		defer func() { InjectedFailures.Add(int64(c.Injected)) }()
		opt.RunSlice = func(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
			if m.SwapJoins {
				job.SourceBytes = growingSizes(p)
			}
			return c.RunSlice(ctx, job)
		}
	}
	return p, execute(ctx, p, dir, opt, m.Without)
}

// growingSizes returns sizes for a plan's sources. The right side of each join is far larger than any source that
// its left side reads, as long as the plan has only a few joins.
func growingSizes(p *plan.Plan) map[string]int64 {
	sizes, next := map[string]int64{}, int64(4<<20)
	var visit func(b *plan.Block)
	visit = func(b *plan.Block) {
		if b.Kind == plan.KindSource && sizes[b.Name] == 0 {
			sizes[b.Name], next = next, min(next*128, 1<<50)
		}
		for input := range 2 {
			for _, e := range p.Edges {
				if e.To == b.Name && e.Input == input {
					visit(p.Find(e.From))
				}
			}
		}
	}
	for i := range p.Blocks {
		if p.Blocks[i].Kind == plan.KindSink {
			visit(&p.Blocks[i])
		}
	}
	return sizes
}

// failureRate is taskstest.Cluster.FailureRate for the modes with tasks.
const failureRate = 0.03

// InjectedFailures counts the failures of tasks, workers, coordinators and shuffle files in all runs of this process.
var InjectedFailures atomic.Int64

// execute is the only place where this package calls the engine.
func execute(ctx context.Context, p *plan.Plan, dir string, opt local.Options, without rules.Rule) error {
	program := stock.Program()
	program.DisabledRules = []rules.Rule{without}
	_, err := local.Run(ctx, p, dir, nil, program, opt)
	return err
}
