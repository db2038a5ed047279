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

	"github.com/runink/runink/internal/errs"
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
	manifests        taskstest.Manifests
	// refusesAfter is the number of calls of Stage that succeed, or 0 for all.
	refusesAfter int
	ignoresOrder bool
	equalChunks  bool

	mu      sync.Mutex
	uploads []map[int][]byte
	calls   int
}

func (s *strictStore) staging() plan.Staging {
	staging := tinyChunks
	staging.IgnoresOrder, staging.EqualChunks = s.ignoresOrder, s.equalChunks
	if s.equalChunks {
		staging.MaxChunks = 500
	}
	return staging
}

func (*strictStore) Check(context.Context, *plan.Block, string) error { return nil }

func (*strictStore) Abort(context.Context, *plan.Block, string, string) error { return nil }

func (s *strictStore) Stage(_ context.Context, _ *plan.Block, _, _ string, chunks []connector.Chunk) (receipts []connector.Receipt, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls++; s.refusesAfter > 0 && s.calls > s.refusesAfter {
		return nil, errs.E(errs.Unavailable, "", "no more chunks")
	}
	started := map[string]string{}
	for _, c := range chunks {
		if c.Upload == "" && started[c.URI] == "" {
			started[c.URI], s.uploads = fmt.Sprint(len(s.uploads)), append(s.uploads, map[int][]byte{})
		}
		if c.Upload == "" {
			c.Upload = started[c.URI]
		}
		upload := s.upload(c.Upload)
		if old, ok := upload[c.Number]; ok && !bytes.Equal(old, c.Data) || c.Number > s.staging().MaxChunks {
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

// Publish writes the copy of a sink that keeps one below "copy".
func (s *strictStore) Publish(ctx context.Context, b *plan.Block, _, _ string, parts []files.PartFile) ([]connector.Refused, error) {
	var manifest io.Reader = io.NewSectionReader(parts[0].File, 0, parts[0].Size)
	if b.KeepsCopy() {
		if err := taskstest.Unpack(ctx, b, path.Join(s.dir, "copy"), manifest); err != nil {
			return nil, err
		}
		manifest = bytes.NewReader(s.manifests.Of(b.Name))
	}
	byURI := map[string][]connector.Receipt{}
	for lines := bufio.NewScanner(manifest); lines.Scan(); {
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
			if s.equalChunks && int64(len(data)) > tinyChunks.MinChunkBytes {
				return nil, fmt.Errorf("chunk %d of %s has %d bytes, which is more than the others", i+1, uri, len(data))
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
	store := &strictStore{t: t, dir: t.TempDir()}
	store.run(p, dir, program, c, false)
	return store.dir
}

// run runs a plan with its sinks staged. If keepsCopy is true, those without numbered files keep a copy.
func (s *strictStore) run(p *plan.Plan, dir string, program engine.Program, c *taskstest.Cluster, keepsCopy bool) *local.Result {
	s.t.Helper()
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind == plan.KindSink {
			staging := s.staging()
			staging.KeepsCopy = keepsCopy && !strings.Contains(b.URI, "NUMBER")
			b.URI, b.Connector = strings.NewReplacer("file://", "store://", "NUMBER", plan.FileNumber).Replace(b.URI), &plan.ConnectorInfo{Staging: &staging}
		}
	}
	opt := local.Options{Connectors: s, Workers: 2, Memory: 64 << 20, TempDir: s.t.TempDir()}
	if c != nil {
		opt.RunSlice = func(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
			return s.manifests.RunSlice(ctx, c, job)
		}
	}
	result, err := local.Run(s.t.Context(), p, dir, nil, program, opt)
	if err != nil {
		s.t.Fatal(err)
	}
	return result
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

func TestStagedSinksWithEqualChunks(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for _, name := range []string{"all.csv", "all.parquet"} {
		dsl := orders + "\n\n" + `@sink("file://written/` + name + `", name="out")` + "\n\n" + `@dlq("file://out/rejected.jsonl")`
		if r := run(t, compileIn(t, dir, dsl), dir, stock.Program(), nil, 0); r.err != nil {
			t.Fatal(r.err)
		}
		store := &strictStore{t: t, dir: t.TempDir(), equalChunks: true}
		store.run(compileIn(t, dir, dsl), dir, stock.Program(), &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10}, false)
		if got, want := rowsOf(t, store.dir, "written/"+name), rowsOf(t, dir, "written/"+name); got != want {
			t.Errorf("%s has %d bytes of rows, which differ from the %d of the plain sink", name, len(got), len(want))
		}
	}
}

// A sink that keeps a copy has the same rows in both places. If its store stops accepting chunks, the run still
// succeeds, with a complete copy and no manifest.
func TestStagedSinksThatKeepACopy(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	for seed, name := range []string{"all.csv", "all.jsonl.gz", "all.parquet", "all.json", "{half}.parquet", "{half}.csv.gz", "{day}.csv"} {
		t.Run(name, func(t *testing.T) {
			written := fmt.Sprint("written-", seed)
			dsl := orders + "\n\n" + `@step("derive", half="id % 2")` + "\n\n" + `@sink("file://` + written + "/" + name + `", name="out")` + "\n\n" + `@dlq("file://out/rejected.jsonl")`
			if r := run(t, compileIn(t, dir, dsl), dir, stock.Program(), nil, 0); r.err != nil {
				t.Fatal(r.err)
			}
			pattern := written + "/*" + name[strings.Index(name, "."):]
			want := rowsOf(t, dir, pattern)
			for _, refusesAfter := range []int{0, 1} {
				store := &strictStore{t: t, dir: t.TempDir(), refusesAfter: refusesAfter}
				c := &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.02, Deaths: 3, DeathRate: 0.03, Seed: uint64(seed)}
				result := store.run(compileIn(t, dir, dsl), dir, stock.Program(), c, true)
				if got, rows := rowsOf(t, store.dir, "copy/"+pattern), result.Outputs[0].Rows; got != want || rows != int64(strings.Count(want, "\n")-1) {
					t.Errorf("the copy reports %d rows, and has %d bytes of rows; the plain sink has %d", rows, len(got), len(want))
				}
				if uses(c.Report, "encode out") {
					t.Errorf("the rows were encoded twice: %+v", c.Report)
				}
				switch hasManifest := len(store.manifests.Of("out")) > 0; {
				case hasManifest && rowsOf(t, store.dir, pattern) != want:
					t.Error("the staged files differ from those of the plain sink")
				case !hasManifest && (refusesAfter == 0 || store.calls <= refusesAfter):
					t.Error("the sink has no manifest, although no call failed")
				}
			}
		})
	}
}

// A Go step gives each row a new number on every attempt, which also changes the sizes of the segments. All sinks
// must have each row once, with the same number, and so must their copies. RUNINK_SEEDS sets the number of runs.
func TestStagedSinksAfterNondeterministicStep(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := writeData(t)
	sinks := []string{"one/all.csv", "by-day/{day}.parquet", "numbered/NUMBER.csv"}
	dsl := orders + "\n\n" + tag + "\n\n" + `@dlq("file://out/rejected.jsonl")`
	for _, sink := range sinks {
		dsl += "\n\n" + `@sink("file://` + sink + `", from="tag", name="` + path.Dir(sink) + `")`
	}
	rewritten := false // depends on which process has run which task
	for seed := range testenv.Uint(t, "RUNINK_SEEDS", 4) {
		var next atomic.Int64
		p := compileIn(t, dir, dsl)
		c := &taskstest.Cluster{Workers: 3, TaskBytes: 32 << 10, FailureRate: 0.002, Deaths: 2 * int(seed%3), DeathRate: 0.02, Seed: seed}
		c.Intercept = killWorkersOnUpload(t, c)
		store, keepsCopy, places := &strictStore{t: t, dir: t.TempDir()}, seed%2 == 1, sinks
		if keepsCopy {
			places = append(slices.Clip(sinks), "copy/"+sinks[0], "copy/"+sinks[1])
		}
		store.run(p, dir, withGoStep(p, func(int64) int64 { return next.Add(997) }), c, keepsCopy)
		rows := map[string]int{}
		for _, sink := range places {
			for line := range strings.Lines(rowsOf(t, store.dir, path.Dir(sink)+"/*"+path.Ext(sink))) {
				rows[line]++
			}
		}
		counts := slices.Compact(slices.Sorted(maps.Values(rows)))
		if len(rows) != 1+12_000 || !slices.Equal(counts, []int{len(places)}) {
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
