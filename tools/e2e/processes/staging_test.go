//go:build cluster

package processes

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// eventFiles files of gzipped CSV hold eventsPerFile rows each.
const (
	eventFiles    = 24
	eventsPerFile = 5000
)

// eventLake is a cluster of one control node and three workers, with events in S3.
type eventLake struct {
	*lake
	store              *servers.S3
	reader             *duckdb.Session
	onlyWorkersConnect atomic.Bool
	// onCommit is called before each request with which a publisher looks for an upload.
	onCommit atomic.Pointer[func()]
}

func newEventLake(ctx context.Context, t *testing.T) *eventLake {
	program, err := Build(ctx, "", false)
	if err != nil {
		t.Fatal(err)
	}
	store := servers.StartS3(t)
	store.Bucket(t, "lake")
	c := testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: program, Nodes: 1, Workers: 3, Jobs: true})
	l := &eventLake{lake: &lake{warehouseUser: &warehouseUser{t: t, dir: t.TempDir(), c: c}, changed: make(chan struct{})}, store: store}
	l.onlyWorkersConnect.Store(true)
	l.endpoint = store.Proxy(t, namespaces.Operator, func(w http.ResponseWriter, r *http.Request) bool {
		if from, err := netip.ParseAddrPort(r.RemoteAddr); err == nil && from.Addr() == c.Nodes[0].Address && l.onlyWorkersConnect.Load() {
			t.Errorf("the control node has sent %s %s", r.Method, r.URL.Path)
		}
		if f := l.onCommit.Load(); f != nil && r.Method == http.MethodGet && r.URL.Query().Has("uploadId") {
			(*f)()
		}
		return l.intercept(w, r)
	})
	t.Cleanup(func() { l.hold(nil) })
	secret := store.Key + ":" + store.Secret
	c.CLI.Env = []string{"AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true", "RUNINK_SECRET_STORE=" + secret}
	l.mustRun("herd", "put", "sales")
	l.mustRun("secret", "put", "--herd", "sales", "--file", l.write("keys", secret), "store")
	l.mustRun("herd", "egress", "allow", "sales", strings.TrimPrefix(l.endpoint, "http://"))
	for _, n := range c.Nodes[1:] {
		l.mustRun("node", "label", n.Name, "worker=true")
	}
	if l.reader, err = duckdb.Start(ctx, "../../..", t.TempDir(), 1); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.reader.Close() }) // the test's context has already stopped it
	l.writeEvents()
	return l
}

func (l *eventLake) writeEvents() {
	r := rand.New(rand.NewPCG(7, 7))
	l.must(os.MkdirAll(l.store.File("s3://lake/events"), 0o755))
	for file := range eventFiles {
		text := []byte("id,day,note\n")
		for i := range eventsPerFile {
			text = fmt.Appendf(text, "%d,2026-03-%02d,event-%016x\n", file*eventsPerFile+i, 1+r.IntN(20), r.Uint64())
		}
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, err := w.Write(text)
		l.must(errors.Join(err, w.Close()))
		l.must(os.WriteFile(l.store.File(fmt.Sprintf("s3://lake/events/%02d.csv.gz", file)), packed.Bytes(), 0o644))
	}
}

// submit starts a run that copies the events to a key. rule is an annotation of the source.
func (l *eventLake) submit(key, rule, taskSize string) (id string) {
	file := l.writeCopy(key, rule)
	l.mustRun("build", file, "--out", file+".bundle")
	return strings.TrimSpace(l.mustRun("run", file+".bundle", "--herd", "sales", "--task-size", taskSize))
}

// submitStored is like submit, with a bundle whose sink keeps a copy.
func (l *eventLake) submitStored(key, rule, taskSize string) (id string) {
	return strings.TrimSpace(l.mustRun("run", l.storedBundle(l.writeCopy(key, rule)), "--herd", "sales", "--task-size", taskSize))
}

// storedBundle builds a pipeline with the last release whose staged sinks could keep a copy.
func (l *eventLake) storedBundle(file string) string {
	program, err := Build(l.t.Context(), "98e721e7", false)
	l.must(err)
	cli := *l.c.CLI
	cli.Bin = string(program)
	_, err = cli.Run(l.t.Context(), "build", file, "--plan-version=5", "--out", file+".bundle")
	l.must(err)
	return file + ".bundle"
}

func (l *eventLake) writeCopy(key, rule string) (file string) {
	access := `endpoint="` + l.endpoint + `", on_error=fail) @secret("store", as="auth")`
	return l.write("copy.dsl", "@affinity(label=\"worker=true\")\nFeature: Copy\n\n"+`@source("s3://lake/events/*.csv.gz", name="events", `+access+" "+rule+"\n\n"+
		`@sink("s3://lake/`+key+`", name="out", `+access+"\n")
}

// awaitEnd lets a run finish in the given state, and checks that it has left no upload.
func (l *eventLake) awaitEnd(ctx context.Context, id, state string) *v1.Run {
	l.t.Helper()
	l.hold(nil)
	run := l.await(ctx, id, "the end of the run", func(r *v1.Run) bool { return r.Ended != nil })
	if run.State != state || strings.Contains(run.Reason, "could not be removed") {
		l.t.Fatalf("want a run that has %s:\n%s", state, l.describeRun(id))
	}
	if n := l.uploads(); n > 0 {
		l.t.Errorf("%d uploads are left:\n%s", n, l.describeRun(id))
	}
	return run
}

// uploads counts the unfinished uploads in the directory where versitygw keeps them.
func (l *eventLake) uploads() int {
	all, err := filepath.Glob(l.store.File("s3://lake/.sgwtmp/multipart/*/*"))
	l.must(err)
	return len(all)
}

func (l *eventLake) awaitUploads(ctx context.Context, id string) *v1.Run {
	l.t.Helper()
	return l.await(ctx, id, "two workers and some uploads", func(r *v1.Run) bool { return r.GetScaling().GetWorkers() == 2 && l.uploads() >= 3 })
}

// checkRows compares the Parquet files below a key with the events.
func (l *eventLake) checkRows(dir string) {
	l.t.Helper()
	const summary = "SELECT count(*), count(DISTINCT id), sum(hash(id::bigint, day::date, note)) FROM "
	got, err := l.reader.Query(summary + duckdb.Quote(l.store.File("s3://lake/"+dir+"/**/*.parquet")))
	l.must(err)
	want, err := l.reader.Query(summary + duckdb.Quote(l.store.File("s3://lake/events/*.csv.gz")))
	l.must(err)
	for i, value := range want.Rows[0] {
		if *got.Rows[0][i] != *value {
			l.t.Errorf("column %d of %q is %s, want %s", i+1, summary, *got.Rows[0][i], *value)
		}
	}
}

func (l *eventLake) checkAbsent(dir string) {
	l.t.Helper()
	if entries, err := os.ReadDir(l.store.File("s3://lake/" + dir)); !errors.Is(err, fs.ErrNotExist) {
		l.t.Errorf("%s has %v, %v; want nothing", dir, entries, err)
	}
}

// Gzipped CSV in S3 becomes Parquet on three nodes. The tasks write it, and whatever fails leaves nothing behind.
//
//test:covers pipeline/tasks pipeline/engine pipeline/connect pipeline/runtime connectors/s3 sdk/connector controlplane/runs/lifecycle
func TestTasksWriteToS3(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	l := newEventLake(ctx, t)
	subtest := func(name string, f func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			l.t = t
			f(t)
		})
	}
	const small = "64Ki"
	lastFile := func(object string) bool {
		return strings.HasSuffix(object, fmt.Sprintf("/events/%02d.csv.gz", eventFiles-1))
	}
	subtest("stale files", func(t *testing.T) {
		file := l.write("load.dsl", "@affinity(label=\"worker=true\")\nFeature: Load\n\n"+`@source("file://in.csv", name="in", on_error=fail)`+"\n\n"+
			`@sink("s3://lake/stale/{k}.csv", endpoint="`+l.endpoint+`", on_error=fail) @secret("store", as="auth")`+"\n")
		load := func(rows, want string, flags ...string) {
			l.write("in.csv", "k,n\n"+rows)
			l.awaitEnd(ctx, strings.TrimSpace(l.mustRun(append([]string{"run", file, "--herd", "sales"}, flags...)...)), "succeeded")
			names, err := fs.Glob(os.DirFS(l.store.File("s3://lake/stale")), "*.csv")
			if got := strings.Join(names, " "); err != nil || got != want {
				t.Errorf("the files are %q, %v; want %q", got, err, want)
			}
		}
		load("DE,1\nFR,2\n", "DE.csv FR.csv")
		load("DE,1\n", "DE.csv FR.csv US.csv", "--input", "in="+l.write("other.csv", "k,n\nUS,1\n"))
		load("DE,1\n", "DE.csv US.csv")
		load("", "US.csv")
	})
	subtest("a small run", func(t *testing.T) {
		id := l.submit("small/events.parquet", "", "32Mi")
		run := l.awaitEnd(ctx, id, "succeeded")
		l.checkRows("small")
		info, err := os.Stat(l.store.File("s3://lake/small/events.parquet"))
		l.must(err)
		if out := run.Outputs[0]; run.Scaling != nil || !out.External || out.Bytes != info.Size() || out.Rows != eventFiles*eventsPerFile {
			t.Errorf("want one slice and an external output of %d bytes:\n%s", info.Size(), l.describeRun(id))
		}
		if _, err := l.c.Run(ctx, "artifact", "get", id+"/out"); err == nil || !strings.Contains(err.Error(), "s3://lake/small/events.parquet") {
			t.Errorf("artifact get: %v; want an error that names the object", err)
		}
		report, err := l.c.CLI.Cmd(ctx, "forget", "event-1", "--column", "note", "--herd", "sales", "--dry-run").CombinedOutput()
		if err != nil || !bytes.Contains(report, []byte("keeps no copy")) {
			t.Errorf("forget: %v; want a report that names the sink:\n%s", err, report)
		}
	})
	subtest("a worker's node loses power while it writes", func(t *testing.T) {
		l.hold(func(object string) bool { return strings.Contains(object, "day=2026-03-07") })
		id := l.submit("by-day/day={day}/events.parquet", "", small)
		var victim *namespaces.Node
		for _, n := range l.slicesWithRole(l.awaitUploads(ctx, id), "worker") {
			victim = n
		}
		l.must(victim.PowerOff())
		run := l.awaitEnd(ctx, id, "succeeded")
		l.checkRows("by-day")
		if out := run.Outputs[0]; out.Parts[0].Bytes > out.Bytes/100 {
			t.Errorf("the control node stores %d bytes for an output of %d", out.Parts[0].Bytes, out.Bytes)
		}
		l.must(errors.Join(victim.Boot(ctx), l.c.Ready(ctx)))
	})
	subtest("the coordinator is killed halfway", func(t *testing.T) {
		l.hold(lastFile)
		id := l.submit("numbered/part-{#}.parquet", "", small)
		for _, n := range l.slicesWithRole(l.awaitUploads(ctx, id), "coordinator") {
			if killed, err := n.KillSlice("*"); killed == 0 || err != nil {
				t.Fatalf("killed %d slices: %v", killed, err)
			}
		}
		l.awaitEnd(ctx, id, "succeeded")
		l.checkRows("numbered")
		l.awaitEnd(ctx, l.submit("numbered/part-{#}.parquet", "", "32Mi"), "succeeded") // One file replaces many.
		l.checkRows("numbered")
	})
	subtest("the agent of the coordinator's node restarts", func(t *testing.T) {
		l.hold(lastFile)
		id := l.submit("restarted/events.parquet", "", small) // Only the coordinator starts the upload of a single file.
		run := l.await(ctx, id, "two workers", func(r *v1.Run) bool { return r.GetScaling().GetWorkers() == 2 })
		for _, n := range l.slicesWithRole(run, "coordinator") {
			l.must(errors.Join(n.Signal(namespaces.Agent, syscall.SIGKILL), n.Start(namespaces.Agent)))
		}
		if after := l.awaitEnd(ctx, id, "succeeded"); after.Regions[0].Epoch != run.Regions[0].Epoch+1 {
			t.Errorf("want one successor:\n%s", l.describeRun(id))
		}
		l.checkRows("restarted")
	})
	subtest("a quality rule fails", func(t *testing.T) {
		run := l.awaitEnd(ctx, l.submit("refused/day={day}/events.parquet", `@quality("duplicateValues", column=day)`, small), "failed")
		if stageNamed(run, "start the large files of out").GetDone() == 0 || !strings.Contains(run.Reason, "duplicateValues") {
			t.Errorf("want a run that has written, and then failed its rule:\n%s", l.describeRun(run.Id))
		}
		l.checkAbsent("refused")
	})
	subtest("the run is stopped", func(*testing.T) {
		l.hold(lastFile)
		id := l.submit("stopped/{#}.parquet", "", small)
		l.awaitUploads(ctx, id)
		l.mustRun("stop", id)
		l.awaitEnd(ctx, id, "cancelled")
		l.checkAbsent("stopped")
	})
}

// For a stored bundle that keeps a copy, tasks write the sink and store its copy. A small run, and one whose uploads are lost, is published
// from that copy.
//
//test:covers pipeline/tasks pipeline/runtime pipeline/compile/placement controlplane/runs/lifecycle controlplane/services/cluster
func TestTasksWriteAndKeepACopy(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	l := newEventLake(ctx, t)
	const small = "64Ki"
	succeed := func(id, dir, artifact string) *v1.Run {
		t.Helper()
		run := l.awaitEnd(ctx, id, "succeeded")
		l.checkRows(dir)
		l.must(os.MkdirAll(l.store.File("s3://lake/copies/"+dir), 0o755))
		l.mustRun("artifact", "get", id+"/out", "-o", l.store.File("s3://lake/copies/"+dir+artifact))
		l.checkRows("copies/" + dir)
		if out := run.Outputs[0]; len(run.Outputs) != 1 || out.External || out.Rows != eventFiles*eventsPerFile || strings.Contains(run.String(), "..manifest") {
			t.Errorf("want one stored output, and no manifest: %v", run)
		}
		return run
	}
	if run := succeed(l.submitStored("small/events.parquet", "", "32Mi"), "small", "/events.parquet"); run.Scaling != nil {
		t.Errorf("a small run was resized:\n%s", l.describeRun(run.Id))
	}

	if run := succeed(l.submitStored("parallel/events.parquet", "@parallel(2)", "32Mi"), "parallel", "/events.parquet"); stageNamed(run, "store out").GetDone() != 1 {
		t.Errorf("want tasks instead of copies:\n%s", l.describeRun(run.Id))
	}

	const inAnotherSlice = "\n\n" + `@step("filter", where="id >= 0", on_error=fail) @requires(cpu=0.2)`
	run := succeed(l.submitStored("by-day/day={day}/events.parquet", inAnotherSlice, small), "by-day", "")
	if stageNamed(run, "start the large files of out").GetDone() == 0 || stageNamed(run, "store out").GetDone() != 1 {
		t.Errorf("want tasks that upload and store:\n%s", l.describeRun(run.Id))
	}

	id := l.submitStored("refused/day={day}/events.parquet", `@quality("duplicateValues", column=day)`, small)
	l.awaitEnd(ctx, id, "failed")
	l.checkAbsent("refused")

	var lose sync.Once
	l.onCommit.Store(new(func() { lose.Do(func() { l.must(os.RemoveAll(l.store.File("s3://lake/.sgwtmp/multipart"))) }) }))
	succeed(l.submitStored("lost/day={day}/events.parquet", "", small), "lost", "")
	lose.Do(func() { t.Error("no upload was committed") })

	report, err := l.c.CLI.Cmd(ctx, "forget", "2026-03-07", "--column", "day", "--herd", "sales", "--dry-run").CombinedOutput()
	if err != nil || bytes.Contains(report, []byte("no copy")) || bytes.Contains(report, []byte("manifest")) || !bytes.Contains(report, []byte("would delete: output rows 23856,")) {
		t.Errorf("forget: %v; want it to find the rows of four stored outputs:\n%s", err, report)
	}
}
