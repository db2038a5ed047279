package tasks_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

// A running median keeps all values of a key in memory. They do not fit in a task's part of the memory, but they fit in
// the memory of the undivided run.
func TestFrameLargerThanTaskMemory(t *testing.T) {
	dir, padding := t.TempDir(), strings.Repeat("x", 1000)
	writeFile(t, dir, "rows.csv", lines("id,shop,text", 6000, func(i int) string { return fmt.Sprint(i, ",", max(i-5000, 0), ",", i%100, padding) }))
	dsl := pipeline(`@source("file://rows.csv")`, `@step("window", key=[shop], by=[id], middle="percentile_disc(text, 0.5)")`)
	if want := checkAsTasks(t, dir, dsl, &taskstest.Cluster{Workers: 2, TaskBytes: 1 << 20}, 16<<20); want.err != nil {
		t.Fatal(want.err)
	}
	if err := run(t, compileIn(t, dir, dsl), dir, stock.Program(), nil, 1<<20).err; errs.KindOf(err) != errs.Exhausted || errs.HintOf(err) == "" {
		t.Errorf("in less memory: error = %v, want one about memory with a hint", err)
	}
}

// The coordinator keeps the result of every task, but none of the memory that its own tasks have worked in.
func TestFinishedTasksReleaseMemory(t *testing.T) {
	liveBytes := func() int64 {
		runtime.GC()
		runtime.GC() // empties the pools
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	dir := writeData(t)
	for name, step := range map[string]string{
		"aggregate": `@step("aggregate", key=[id], n="count()")`,
		"sort":      `@step("sort", by=[amount])`,
		"join":      `@step("join", from="orders", with="customers", on="customer=customer", kind=full)`,
	} {
		dsl := pipeline(orders, step)
		if name == "join" {
			dsl = pipeline(customers, orders, step)
		}
		p, c := compileIn(t, dir, dsl), &taskstest.Cluster{TaskBytes: 4 << 10}
		before := liveBytes()
		if err := run(t, p, dir, stock.Program(), c, 0).err; err != nil {
			t.Fatal(err)
		}
		const limit = 12 << 10
		if perTask := (liveBytes() - before) / int64(c.Report.Slices[0].Tasks); perTask > limit {
			t.Errorf("%s: the coordinator holds %d bytes for each finished task, want at most %d", name, perTask, limit)
		}
		runtime.KeepAlive(c)
	}
}
