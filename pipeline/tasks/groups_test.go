package tasks_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

// Tasks divide their groups by key as they export them. The file of the last orders is so small that its groups stay undivided.
func TestBucketedGroups(t *testing.T) {
	dir := writeData(t)
	writeFile(t, dir, "last.csv", lines("id,customer,amount,day", 3, func(i int) string { return fmt.Sprint(i*4000, ",1,5,d1") }))
	dsl := pipeline(orders, `@source("file://last.csv")`, `@step("union", from=[orders, last])`, `@step("aggregate", key=[id], n="count()", z="last(day)")`)
	for seed := range uint64(3) {
		c := &taskstest.Cluster{Workers: 3, TaskBytes: 64 << 10, FailureRate: 0.02 * float64(min(seed, 1)), Seed: seed}
		checkAsTasks(t, dir, dsl, c, 0)
		if !uses(c.Report, "merge the groups") || uses(c.Report, "partition the groups") {
			t.Errorf("the groups were not merged from buckets: %+v", c.Report.Stages)
		}
	}
}

// Groups skip the second shuffle if the next step hides their order. Later stages may read several attempts of a task, of
// which only some have spilled.
func TestGroupsInUnseenOrder(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	const (
		totals = `@step("aggregate", name="totals", key=[customer, amount], n="count()")`
		join   = `@step("join", from="customers", with="totals", on="customer=customer", kind=`
	)
	for seed, tt := range []struct {
		name      string
		steps     []string
		isOrdered bool
	}{
		{"semi join", []string{customers, join + "semi)"}, false},
		{"anti join", []string{customers, join + "anti)"}, false},
		{"inner join", []string{customers, join + "inner)"}, true},
		{"sort without ties", []string{`@step("sort", by=[amount, customer])`}, false},
		{"sort with ties", []string{`@step("sort", by=[amount])`}, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.02, Seed: uint64(seed), Configure: halfSpill()}
			checkAsTasks(t, dir, pipeline(append([]string{orders, totals}, tt.steps...)...), c, 0)
			if uses(c.Report, "merge the groups") != tt.isOrdered || tasksOfStage(c, "finish totals") < 2 {
				t.Errorf("want ordered groups = %t: %+v", tt.isOrdered, c.Report.Stages)
			}
		})
	}
}

// halfSpill gives every other process so little memory that it spills.
func halfSpill() func(tasks.Peer, *engine.Job) {
	var process atomic.Int64
	return func(_ tasks.Peer, job *engine.Job) { job.Memory >>= 8 * (process.Add(1) % 2) }
}

// A table that ignores order gets the rows of an undivided run without the second shuffle, unless a step sees their order.
func TestGroupsForTable(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for seed, tt := range []struct {
		name, step              string
		ignoresOrder, isOrdered bool
	}{
		{"append", `@step("derive", twice="amount * 2", on_error=skip)`, true, false},
		{"upsert", `@step("derive", twice="amount * 2", on_error=skip)`, false, true},
		{"dead letters", `@step("derive", twice="amount * 2")`, true, true},
		{"limit", `@step("limit", n=900)`, true, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dsl := pipeline(orders, `@step("distinct", key=[customer, amount])`, tt.step)
			want := run(t, compileIn(t, dir, dsl), dir, stock.Program(), nil, 0).files["rows.csv"]
			p := compileIn(t, dir, strings.Replace(dsl, "out/rows.csv", "table/NUMBER.csv", 1))
			store := &strictStore{t: t, dir: t.TempDir(), ignoresOrder: tt.ignoresOrder}
			c := &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.02, Seed: uint64(seed), Configure: halfSpill()}
			result := store.run(p, dir, stock.Program(), c, false)
			got := rowsOf(t, store.dir, "table/*.csv")
			if !tt.isOrdered {
				got, want = sortedLines(got), sortedLines(want)
			}
			if got != want || result.Counts["out"].Out != int64(strings.Count(want, "\n")-1) {
				t.Errorf("the %d rows differ from those of an undivided run", result.Counts["out"].Out)
			}
			if uses(c.Report, "merge the groups") != tt.isOrdered {
				t.Errorf("want ordered groups = %t: %+v", tt.isOrdered, c.Report.Stages)
			}
		})
	}
}

func sortedLines(text string) string { return strings.Join(slices.Sorted(strings.Lines(text)), "") }
