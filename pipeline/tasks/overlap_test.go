package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

// withFollower compiles a pipeline that ends with a Go step on a GPU. It turns a step named feed into a Go step with
// @parallel. The steps get the id of each row.
func withFollower(t *testing.T, dir string, before []string, feed, follow func(int64) int64) (*plan.Plan, engine.Program) {
	t.Helper()
	p := compileIn(t, dir, pipeline(append(slices.Clone(before), tag+small)...))
	program := withGoStep(p, follow)
	p.Slices[slices.IndexFunc(p.Slices, func(sl plan.Slice) bool { return slices.Contains(sl.Blocks, "tag") })].Requires.GPUs = 1
	if b := p.Find("feed"); b != nil {
		b.Step, b.Workers = &plan.Step{Kind: plan.StepMap, Func: "Feed", GoPkg: "example.com/steps"}, 3
		program.Steps["feed"] = func(*operator.Setup) (operator.Operator, error) { return goStep{feed}, nil }
	}
	return p, program
}

const feed = `@step("derive", name="feed", fed="id")`

func same(id int64) int64 { return id }

func TestOverlappingStagesGiveTheSameRows(t *testing.T) {
	dir := writeData(t)
	writeFile(t, dir, "items.csv", lines("id,amount", 3000, func(i int) string { return fmt.Sprint(i, ",", i*13%101) }))
	for name, before := range map[string][]string{
		"a source":               {items, `@step("derive", name="ratio", ratio="100 % amount")`},
		"quoted line breaks":     {`@source("file://notes.csv", on_error=fail)`},
		"a paced step":           {items, feed},
		"mostly empty outputs":   {items, `@step("filter", where="id % 1000 < 3")`},
		"a sort":                 {items, `@step("sort", by=[amount])`},
		"a union":                {items, `@source("file://items.csv", name="more")`, `@step("union", from=[more, items])`, feed},
		"a row that fails a run": {items, `@step("derive", x="100 % (id - 2500)", on_error=fail)`},
	} {
		t.Run(name, func(t *testing.T) {
			p, program := withFollower(t, dir, before, same, same)
			want := run(t, p, dir, program, nil, 0)
			for seed := range testenv.Uint(t, "RUNINK_SEEDS", 3) {
				c := &taskstest.Cluster{Workers: int(seed+1) % 3, Tasks: 12, FailureRate: 0.02 * float64(min(seed, 1)), Deaths: int(seed % 3), DeathRate: 0.04, Seed: seed}
				run(t, p, dir, program, c, 0).checkEquals(t, want)
				if c.FailureRate == 0 && !uses(c.Report, "overlaps") { // The report shows a failure instead.
					t.Fatalf("no stages overlap: %s %+v", c.Unsplittable, c.Report)
				}
			}
		})
	}
}

// The feeder reaches its last rows only after the follower has got its first, and is never far ahead.
func TestBacklogIsBounded(t *testing.T) {
	const rows, tasksOfRows = 20_000, 100
	dir := writeItems(t, rows)
	var fed, followed, mostAhead atomic.Int64
	p, program := withFollower(t, dir, []string{items, feed}, func(id int64) int64 {
		fed.Add(1)
		return id
	}, func(id int64) int64 {
		mostAhead.Store(max(mostAhead.Load(), fed.Load()-followed.Add(1)))
		return id
	})
	c := &taskstest.Cluster{Tasks: tasksOfRows}
	if r := run(t, p, dir, program, c, 0); r.err != nil || followed.Load() != rows || mostAhead.Load() > rows/4 {
		t.Errorf("the follower got %d rows, and was up to %d behind: %v", followed.Load(), mostAhead.Load(), r.err)
	}
}

func TestErrorOfAFollowerDoesNotStopItsFeeder(t *testing.T) {
	dir := writeItems(t, 4000)
	p, program := withFollower(t, dir, []string{items}, same, func(id int64) int64 { return 100 / (id - 7) })
	if r := run(t, p, dir, program, &taskstest.Cluster{Workers: 1, Tasks: 40}, 0); r.err == nil || !strings.Contains(r.err.Error(), "divide by zero") {
		t.Errorf("got %v, want the step's panic", r.err)
	}
}

// The coordinator dies while both stages are unfinished.
func TestSuccessorAdoptsAFollower(t *testing.T) {
	dir := writeData(t)
	var calls atomic.Int64
	p, program := withFollower(t, dir, []string{orders}, same, func(int64) int64 { return calls.Add(1) })
	c := dyingAt("orders", "part-3.csv", func() {}, nil)
	c.DiesIf = func(r *slicechan.Tasks) bool {
		if len(r.Stages) < 2 {
			return false
		}
		feeder, follower := r.Stages[0], r.Stages[1]
		return calls.Load() == 9000 && feeder.Saved == feeder.Done && feeder.Running == 1 && follower.Saved == follower.Tasks-1
	}
	if r := run(t, p, dir, program, c, 0); r.err != nil || calls.Load() != 12_000 || len(c.Dead) != 1 {
		t.Fatalf("the step was called %d times for 12000 rows: %v\n%+v", calls.Load(), r.err, c.Report)
	}
	checkNothingRepeated(t, c)
}
