package tasks_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

// partStore is a files.PartStore that verifies what it receives.
type partStore struct {
	beforeWrite func()
	byDigest    sync.Map
}

func (*partStore) Accepts() bool { return true }

func (s *partStore) Store(_ context.Context, p files.Part, write func(io.Writer) error) error {
	s.beforeWrite()
	var content bytes.Buffer
	if err := write(&content); err != nil {
		return err
	}
	if fmt.Sprintf("sha256:%x", sha256.Sum256(content.Bytes())) != p.Digest || int64(content.Len()) != p.Bytes {
		return errors.New("the content differs from the part")
	}
	s.byDigest.Store(p.Digest, content.Bytes())
	return nil
}

// download concatenates the held parts of each output, as a client does. It checks the row counts of plain files.
func (s *partStore) download(parts []files.Part, to map[string]io.Writer) (whole []files.Part, _ error) {
	for _, p := range parts {
		stored, _ := s.byDigest.Load(p.Digest)
		content, _ := stored.([]byte)
		if p.Header > 0 && p.IsHeld && int64(bytes.Count(content[p.Header:], []byte("\n"))) != p.Rows {
			return nil, fmt.Errorf("a part of %s does not have %d rows", p.Block, p.Rows)
		}
		if last := len(whole) - 1; last >= 0 && whole[last].Block == p.Block {
			content = content[p.Header:]
			whole[last].Rows += p.Rows
		} else {
			whole = append(whole, p)
		}
		if _, err := to[p.Block].Write(content); err != nil {
			return nil, err
		}
	}
	return whole, nil
}

// runStreamed runs a plan with a partStore. It kills all workers when the digest of the first part is known.
func runStreamed(t *testing.T, p *plan.Plan, dir string, program engine.Program, c *taskstest.Cluster) *local.Result {
	t.Helper()
	store := &partStore{beforeWrite: sync.OnceFunc(func() {
		for i := range c.Workers {
			if err := c.Kill(tasks.Peer{Slice: fmt.Sprint("worker-", i+1), Epoch: 1}, i%2 == 0); err != nil {
				t.Error(err)
			}
		}
	})}
	runSlice := func(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
		job.Parts = store
		outcome, err := c.RunSlice(ctx, job)
		if err == nil {
			outcome.Parts, err = store.download(outcome.Parts, job.Outputs)
		}
		return outcome, err
	}
	res, err := local.Run(t.Context(), p, dir, nil, program, local.Options{Workers: 2, Memory: 64 << 20, TempDir: t.TempDir(), RunSlice: runSlice})
	if err != nil {
		t.Fatal(err)
	}
	return res
}

func tasksOfStage(c *taskstest.Cluster, name string) int {
	for _, s := range c.Report.Stages {
		if s.Name == name {
			return s.Tasks
		}
	}
	return 0
}

// A large output is encoded by as many tasks as its format allows, and has the rows of an undivided run in their order.
func TestStoredOutputs(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for seed, tt := range []struct {
		name            string
		encoders, parts int // 2 stands for more
	}{
		{"all.csv", 0, 2},
		{"all.jsonl", 0, 2},
		{"all.csv.gz", 2, 1},
		{"all.jsonl.zst", 2, 1},
		{"all.parquet", 2, 1},
		{"all.json", 1, 1},
		{"all.avro", 1, 1},
		{"{skewed}.parquet", 2, 1},
		{"{skewed}.csv.gz", 2, 1},
		{"{skewed}.arrow", 2, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			placement := []string{"", small}[seed%2] // gives the sink another slice than the source
			compileTo := func(target string) (_ *plan.Plan, pattern string) {
				target = fmt.Sprint(target, seed, "/")
				dsl := pipeline(orders, `@step("derive", skewed="id % 2 * (id % 20)")`+placement)
				return compileIn(t, dir, strings.Replace(dsl, "out/rows.csv", target+tt.name, 1)), target + "*" + tt.name[strings.Index(tt.name, "."):]
			}
			p, want := compileTo("whole")
			if r := run(t, p, dir, stock.Program(), nil, 0); r.err != nil {
				t.Fatal(r.err)
			}
			p, got := compileTo("streamed")
			c := &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.005, Seed: uint64(seed / 2)}
			res := runStreamed(t, p, dir, stock.Program(), c)
			if rowsOf(t, dir, got) != rowsOf(t, dir, want) || res.Outputs[0].Rows != 12_000 {
				t.Errorf("the %d rows differ from those of an undivided run", res.Outputs[0].Rows)
			}
			if min(tasksOfStage(c, "encode out"), 2) != tt.encoders || min(tasksOfStage(c, "store out"), 2) != tt.parts {
				t.Errorf("want %d encoders and %d parts: %+v", tt.encoders, tt.parts, c.Report.Stages)
			}
		})
	}
}

// A Go step gives each row a new number on every attempt. All sinks must have each row once, with the same number.
// RUNINK_SEEDS sets the number of runs.
func TestStoredOutputsAfterNondeterministicStep(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	sinks := []string{"all.csv", "{day}.parquet", "all.csv.gz"}
	dsl := orders + "\n\n" + tag + "\n\n" + `@dlq("file://out/rejected.jsonl")`
	for i, sink := range sinks {
		dsl += fmt.Sprintf("\n\n"+`@sink("file://sink%d/%s", from="tag", name="sink%[1]d")`, i, sink)
	}
	for seed := range testenv.Uint(t, "RUNINK_SEEDS", 2) {
		var next atomic.Int64
		p := compileIn(t, dir, dsl)
		c := &taskstest.Cluster{Workers: 3, TaskBytes: 64 << 10, FailureRate: 0.002, Seed: seed}
		runStreamed(t, p, dir, withGoStep(p, func(int64) int64 { return next.Add(997) }), c)
		rows := map[string]int{}
		for i, sink := range sinks {
			for line := range strings.Lines(rowsOf(t, dir, fmt.Sprint("sink", i, "/*", sink[strings.Index(sink, "."):]))) {
				rows[line]++
			}
		}
		if counts := slices.Compact(slices.Sorted(maps.Values(rows))); len(rows) != 1+12_000 || !slices.Equal(counts, []int{len(sinks)}) {
			t.Fatalf("seed %d: the sinks have %d distinct lines, which occur %v times", seed, len(rows), counts)
		}
	}
}

func TestSmallOutputNeedsNoStage(t *testing.T) {
	c := &taskstest.Cluster{Workers: 2, TaskBytes: 32 << 10}
	dsl := strings.Replace(pipeline(orders, `@step("filter", where="amount < 20")`), "rows.csv", "rows.csv.gz", 1)
	checkAsTasks(t, writeData(t), dsl, c, 0)
	if len(c.Report.Stages) != 1 {
		t.Errorf("want only the stage that reads: %+v", c.Report.Stages)
	}
}

// The tasks that produce the rows of a stored Parquet file also encode its row groups, so no other task sees their rows.
func TestStoredParquetIsEncodedEarly(t *testing.T) {
	dir := t.TempDir()
	const rows = 24_000
	wide := `@step("derive", wide="'` + strings.Repeat("wide ", 80) + `' + string(id % 7)")`
	writeFile(t, dir, "ids.csv", lines("id,part", rows, func(i int) string { return fmt.Sprint(i, ",", i%4) }))
	compress := strings.Replace(pipeline(`@source("file://ids.csv")`), "out/rows.csv", "ids/{part}.csv.gz", 1) // so that no file is divided
	if r := run(t, compileIn(t, dir, compress), dir, stock.Program(), nil, 0); r.err != nil {
		t.Fatal(r.err)
	}
	dsl := pipeline(`@source("file://ids/*.csv.gz")`, wide)
	want := run(t, compileIn(t, dir, dsl), dir, stock.Program(), nil, 0).files["rows.csv"]
	c := &taskstest.Cluster{Workers: 3, TaskBytes: 8 << 10, FailureRate: 0.005}
	res := runStreamed(t, compileIn(t, dir, strings.Replace(dsl, "out/rows.csv", "all.parquet", 1)), dir, stock.Program(), c)
	if rowsOf(t, dir, "all.parquet") != want || res.Outputs[0].Rows != rows {
		t.Errorf("the %d rows differ from those of an undivided run", res.Outputs[0].Rows)
	}
	if read := c.Report.Stages[0]; read.Tasks < 2 || tasksOfStage(c, "store out") != 1 || read.ShuffledBytes > int64(len(want))/10 {
		t.Errorf("the tasks have written %d bytes for %d bytes of rows: %+v", read.ShuffledBytes, len(want), read)
	}
}
