package tasks_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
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
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/testenv"
)

// tinyChunks makes the files of small tests consist of many chunks.
var tinyChunks = plan.Staging{MaxChunks: 60, MinChunkBytes: 4 << 10}

// strictStore is a staged sink that enforces the rules of connector.Stager. Its commit writes files below dir.
type strictStore struct {
	local.Connectors // supplies the methods that a staged sink does not use
	t                *testing.T
	dir              string

	mu      sync.Mutex
	uploads []map[int][]byte
}

func (*strictStore) Check(context.Context, *plan.Block, string) error { return nil }

func (*strictStore) Abort(context.Context, *plan.Block, string, string) error { return nil }

func (s *strictStore) Stage(_ context.Context, _ *plan.Block, _, _ string, chunks []connector.Chunk) (receipts []connector.Receipt, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	started := map[string]string{}
	for _, c := range chunks {
		if c.Upload == "" && started[c.URI] == "" {
			started[c.URI], s.uploads = fmt.Sprint(len(s.uploads)), append(s.uploads, map[int][]byte{})
		}
		if c.Upload == "" {
			c.Upload = started[c.URI]
		}
		upload := s.upload(c.Upload)
		if old, ok := upload[c.Number]; ok && !bytes.Equal(old, c.Data) || c.Number > tinyChunks.MaxChunks {
			s.t.Errorf("chunk %d of %s is beyond the limit, or has been staged with other data", c.Number, c.URI)
		}
		upload[c.Number] = slices.Clone(c.Data)
		receipts = append(receipts, connector.Receipt{URI: c.URI, Number: c.Number, Upload: c.Upload})
	}
	return receipts, nil
}

func (s *strictStore) upload(id string) map[int][]byte {
	var i int
	if _, err := fmt.Sscan(id, &i); err != nil {
		s.t.Error(err)
	}
	return s.uploads[i]
}

func (s *strictStore) Publish(_ context.Context, _ *plan.Block, _, _ string, parts []files.PartFile) ([]connector.Refused, error) {
	byURI := map[string][]connector.Receipt{}
	for lines := bufio.NewScanner(io.NewSectionReader(parts[0].File, 0, parts[0].Size)); lines.Scan(); {
		var r connector.Receipt
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return nil, err
		}
		byURI[r.URI] = append(byURI[r.URI], r)
	}
	for uri, receipts := range byURI {
		slices.SortFunc(receipts, func(a, b connector.Receipt) int { return a.Number - b.Number })
		var content []byte
		for i, r := range receipts {
			data := s.upload(r.Upload)[r.Number]
			if r.Number != i+1 || r.Upload != receipts[0].Upload || i < len(receipts)-1 && int64(len(data)) < tinyChunks.MinChunkBytes {
				return nil, fmt.Errorf("chunk %d of %s has %d bytes and the receipt %+v", i+1, uri, len(data), r)
			}
			content = append(content, data...)
		}
		writeFile(s.t, s.dir, strings.TrimPrefix(uri, "store://"), string(content))
	}
	return nil, nil
}

// runStaged runs a plan with its sinks staged, and returns the directory that has their files.
func runStaged(t *testing.T, p *plan.Plan, dir string, program engine.Program, c *taskstest.Cluster) string {
	t.Helper()
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind == plan.KindSink {
			b.URI, b.Connector = strings.NewReplacer("file://", "store://", "NUMBER", plan.FileNumber).Replace(b.URI), &plan.ConnectorInfo{Staging: &tinyChunks}
		}
	}
	store := &strictStore{t: t, dir: t.TempDir()}
	opt := local.Options{Connectors: store, Workers: 2, Memory: 64 << 20, TempDir: t.TempDir()}
	if c != nil {
		opt.RunSlice = c.RunSlice
	}
	if _, err := local.Run(t.Context(), p, dir, nil, program, opt); err != nil {
		t.Fatal(err)
	}
	return store.dir
}

// rowsOf returns the rows of the files that match a pattern, as CSV.
func rowsOf(t *testing.T, dir, pattern string) string {
	t.Helper()
	r := run(t, compileIn(t, dir, pipeline(`@source("file://`+pattern+`", name="written")`)), dir, stock.Program(), nil, 0)
	if r.err != nil {
		t.Fatal(r.err)
	}
	return r.files["rows.csv"]
}

// The files of a staged sink have the rows of a sink that is not staged, in the same order.
func TestStagedSinks(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for seed, tt := range []struct{ name, uses string }{
		{"all.csv", "continue the large files"},
		{"all.jsonl.gz", "continue the large files"},
		{"all.parquet", "continue the large files"},
		{"all.json", "write out"},
		{"{half}.parquet", "continue the large files"},
		{"{day}.csv", "write out"},
		{"{half}-NUMBER.csv", "read orders"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			written := fmt.Sprint("written-", seed)
			dsl := orders + "\n\n" + `@step("derive", half="id % 2")` + "\n\n" + `@sink("file://` + written + "/" + tt.name + `", name="out")` + "\n\n" + `@dlq("file://out/rejected.jsonl")`
			if r := run(t, compileIn(t, dir, dsl), dir, stock.Program(), nil, 0); r.err != nil {
				t.Fatal(r.err)
			}
			pattern := written + "/*" + tt.name[strings.Index(tt.name, "."):]
			want := rowsOf(t, dir, pattern)
			for _, c := range []*taskstest.Cluster{nil, {Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.02, Deaths: 3, DeathRate: 0.03, Seed: uint64(seed)}} {
				if got := rowsOf(t, runStaged(t, compileIn(t, dir, dsl), dir, stock.Program(), c), pattern); got != want {
					t.Errorf("the files have %d bytes of rows, which differ from the %d of the plain sink", len(got), len(want))
				}
				if c != nil && !uses(c.Report, tt.uses) {
					t.Errorf("no stage has %q: %+v", tt.uses, c.Report)
				}
			}
		})
	}
}

// A Go step gives each row a new number on every attempt, which also changes the sizes of the segments. All sinks
// must have each row once, with the same number. RUNINK_SEEDS sets the number of runs.
func TestStagedSinksAfterNondeterministicStep(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	sinks := []string{"one/all.csv", "by-day/{day}.parquet", "numbered/NUMBER.csv"}
	dsl := orders + "\n\n" + tag + "\n\n" + `@dlq("file://out/rejected.jsonl")`
	for _, sink := range sinks {
		dsl += "\n\n" + `@sink("file://` + sink + `", from="tag", name="` + path.Dir(sink) + `")`
	}
	rewritten := false // depends on which process has run which task
	for seed := range testenv.Uint(t, "RUNINK_SEEDS", 3) {
		var next atomic.Int64
		p := compileIn(t, dir, dsl)
		c := &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.002, Deaths: 2 * int(seed%3), DeathRate: 0.02, Seed: seed}
		c.Intercept = killWorkersOnUpload(t, c)
		written := runStaged(t, p, dir, withGoStep(p, func(int64) int64 { return next.Add(997) }), c)
		rows := map[string]int{}
		for _, sink := range sinks {
			for line := range strings.Lines(rowsOf(t, written, path.Dir(sink)+"/*"+path.Ext(sink))) {
				rows[line]++
			}
		}
		counts := slices.Compact(slices.Sorted(maps.Values(rows)))
		if len(rows) != 1+12_000 || !slices.Equal(counts, []int{len(sinks)}) {
			t.Fatalf("seed %d: the sinks have %d distinct lines, which occur %v times", seed, len(rows), counts)
		}
		rewritten = rewritten || uses(c.Report, "attempt 2")
	}
	t.Logf("a sink was written again: %t", rewritten)
}

// killWorkersOnUpload kills the first workers when one of them is to continue a file, so that its segments are lost.
func killWorkersOnUpload(t *testing.T, c *taskstest.Cluster) func(from, to tasks.Peer, client tasks.Client) tasks.Client {
	kill := sync.OnceFunc(func() {
		for i := range c.Workers {
			if err := c.Kill(tasks.Peer{Slice: fmt.Sprint("worker-", i+1), Epoch: 1}, true); err != nil {
				t.Error(err)
			}
		}
	})
	return func(_, _ tasks.Peer, client tasks.Client) tasks.Client {
		h := hooksOf(client)
		h.run = func(ctx context.Context, req *tasks.Request, started func()) (*tasks.Response, error) {
			if req.Task.Chunk != nil && req.Task.Chunk.Number > 1 {
				kill()
			}
			return client.Run(ctx, req, started)
		}
		return h
	}
}

// The tasks that follow a sort are larger than usual if each of them writes a file.
func TestNumberedFilesAfterASort(t *testing.T) {
	dir := writeData(t)
	dsl := strings.Replace(pipeline(orders, `@step("sort", by=[amount])`), "out/rows.csv", "sorted/NUMBER.csv", 1)
	if r := run(t, compileIn(t, dir, dsl), dir, stock.Program(), nil, 0); r.err != nil {
		t.Fatal(r.err)
	}
	written := runStaged(t, compileIn(t, dir, dsl), dir, stock.Program(), &taskstest.Cluster{Workers: 1, TaskBytes: 16 << 10})
	entries, err := os.ReadDir(path.Join(written, "sorted"))
	if err != nil || len(entries) < 8 || len(entries) > 32 {
		t.Errorf("got %d files, %v; want 8 to 32", len(entries), err)
	}
	if rowsOf(t, written, "sorted/*.csv") != rowsOf(t, dir, "sorted/*.csv") {
		t.Error("the files do not have the sorted rows in order")
	}
}
