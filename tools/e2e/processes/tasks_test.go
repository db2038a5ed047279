//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// lake is a three-node cluster with small TPC-H tables in S3. Its proxy can hold the nodes' requests, so that a test
// decides how far a run gets.
type lake struct {
	*warehouseUser
	endpoint, bundle, want string

	mu       sync.Mutex
	held     func(object string) bool // nil lets every request pass
	changed  chan struct{}            // closed when held changes
	throttle atomic.Bool
	requests atomic.Int64
}

// lineitemFiles is the number of files of the largest table. Each is read by one task.
const lineitemFiles = 40

func newLake(ctx context.Context, t *testing.T) *lake {
	program, err := Build(ctx, "", false)
	if err != nil {
		t.Fatal(err)
	}
	return newLakeOn(t, namespaces.Config{Dir: t.TempDir(), Program: program, Nodes: 3, Jobs: true})
}

func newLakeOn(t *testing.T, cfg namespaces.Config) *lake {
	store := servers.StartS3(t)
	store.Bucket(t, "lake")
	c := testcluster.Start(t, namespaces.New, cfg)
	l := &lake{warehouseUser: &warehouseUser{t: t, dir: t.TempDir(), c: c}, changed: make(chan struct{})}
	endpoint := store.Proxy(t, namespaces.Operator, l.intercept)
	l.endpoint = endpoint
	t.Cleanup(func() { l.hold(nil) })
	c.CLI.Env = []string{
		"AWS_ACCESS_KEY_ID=" + store.Key, "AWS_SECRET_ACCESS_KEY=" + store.Secret, "AWS_REGION=us-east-1", "AWS_ENDPOINT_URL=" + endpoint,
		"AWS_CA_BUNDLE=", "AWS_EC2_METADATA_DISABLED=true", "RUNINK_SECRET_STORE=" + store.Key + ":" + store.Secret,
	}
	l.mustRun("herd", "put", "sales")
	l.mustRun("secret", "put", "--herd", "sales", "--file", l.write("keys", store.Key+":"+store.Secret), "store")
	l.mustRun("herd", "egress", "allow", "sales", strings.TrimPrefix(endpoint, "http://"))
	l.loadTables()

	query, err := os.ReadFile("../../bench/queries/tpch/q03.dsl")
	if err != nil {
		t.Fatal(err)
	}
	dsl := regexp.MustCompile(`@source\("file://data/(\w+).parquet"\)`).
		ReplaceAllString(string(query), `@source("s3://lake/$1/", name="$1", format=parquet, endpoint="`+endpoint+`") @secret("store", as="auth")`)
	// All groups go to a second sink, so that the test does not depend on ten rows alone.
	dsl = strings.ReplaceAll(dsl, "result.parquet", "result.csv") + "\n" + `@sink("file://out/groups.csv", from="aggregate")` + "\n"
	file := l.write("q03.dsl", dsl)
	l.mustRun("run", "--local", file)
	for _, name := range []string{"result", "groups"} {
		rows, err := os.ReadFile(filepath.Join(l.dir, "out", name+".csv"))
		if err != nil || strings.Count(string(rows), "\n") < 11 {
			t.Fatalf("the local run wrote %q, %v", rows, err)
		}
		l.want += string(rows)
	}
	l.bundle = filepath.Join(l.dir, "q03.bundle")
	l.mustRun("build", file, "--out", l.bundle)
	return l
}

func (l *lake) loadTables() {
	r := rand.New(rand.NewPCG(3, 3))
	day := func() string { return time.Date(1995, 1, 1+r.IntN(150), 0, 0, 0, 0, time.UTC).Format(time.DateOnly) }
	for _, table := range []struct {
		name, header string
		rows, files  int
		row          func(i int) string
	}{
		{"customer", "c_custkey,c_mktsegment", 5000, 1, func(i int) string { return fmt.Sprint(i, ",", [...]string{"BUILDING", "MACHINERY"}[r.IntN(2)]) }},
		{"orders", "o_orderkey,o_custkey,o_orderdate,o_shippriority", 100_000, 8, func(i int) string { return fmt.Sprint(i, ",", r.IntN(5000), ",", day(), ",0") }},
		{"lineitem", "l_orderkey,l_extendedprice,l_discount,l_shipdate", 400_000, lineitemFiles, func(int) string {
			return fmt.Sprintf("%d,%d.%02d,0.0%d,%s", r.IntN(100_000), r.IntN(90_000), r.IntN(100), r.IntN(10), day())
		}},
	} {
		text := []byte(table.header + ",file\n")
		for i := range table.rows {
			text = fmt.Appendf(text, "%s,f%02d\n", table.row(i), i*table.files/table.rows)
		}
		l.write(table.name+".csv", string(text))
		l.mustRun("run", "--local", l.write("load.dsl", fmt.Sprintf("@source(\"file://%s.csv\", on_error=fail)\n\n@sink(\"s3://lake/%[1]s/{file}.parquet\", name=out, on_error=fail)\n", table.name)))
	}
}

func (l *lake) intercept(w http.ResponseWriter, r *http.Request) (answered bool) {
	if from, err := netip.ParseAddrPort(r.RemoteAddr); err != nil || from.Addr().String() == namespaces.Operator {
		return false
	}
	if l.throttle.Load() && l.requests.Add(1)%3 == 0 {
		http.Error(w, "<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>", http.StatusServiceUnavailable)
		return true
	}
	for {
		l.mu.Lock()
		held, changed := l.held, l.changed
		l.mu.Unlock()
		if held == nil || !held(r.URL.Path) {
			return false
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			return true
		}
	}
}

func (l *lake) hold(held func(object string) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.changed)
	l.held, l.changed = held, make(chan struct{})
}

// await waits until a run satisfies a condition, and returns it.
func (l *lake) await(ctx context.Context, id, what string, ok func(*v1.Run) bool) *v1.Run {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	run := &v1.Run{}
	err := wait.Until(ctx, what, func() error {
		out, err := l.c.Run(ctx, "ps", id, "-o", "json")
		if err == nil {
			err = protojson.Unmarshal([]byte(out), run)
		}
		if err == nil && !ok(run) && run.State != "failed" {
			err = errors.New("the run is " + run.State)
		}
		return err
	})
	if err != nil || !ok(run) {
		l.t.Fatalf("%s: %v\n%s", what, err, l.describeRun(id))
	}
	return run
}

// slicesWithRole returns the nodes of the placed slices that have a role, by slice name.
func (l *lake) slicesWithRole(run *v1.Run, role string) map[string]*namespaces.Node {
	nodes := map[string]*namespaces.Node{}
	for _, r := range run.Regions {
		for _, s := range r.Slices {
			if i := slices.IndexFunc(l.c.Nodes, func(n *namespaces.Node) bool { return n.Name == s.Node }); i >= 0 && s.Role == role {
				nodes[s.Name] = l.c.Nodes[i]
			}
		}
	}
	return nodes
}

func stageNamed(run *v1.Run, name string) *v1.Stage {
	for _, s := range run.GetScaling().GetStages() {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// halfway starts the query and stops it in the middle of its shuffle: most tasks that read lineitem have left their
// partial groups on the three nodes. It returns the run, the coordinator's node and the node of a worker.
func (l *lake) halfway(ctx context.Context) (id string, coordinator, worker *namespaces.Node) {
	const last = "/lineitem/f39"
	l.hold(func(object string) bool {
		return strings.Contains(object, "/orders/f07") || strings.Contains(object, last)
	})
	id = strings.TrimSpace(l.mustRun("run", l.bundle, "--herd", "sales", "--task-size", "128Ki"))
	l.await(ctx, id, "two workers", func(r *v1.Run) bool { return r.GetScaling().GetWorkers() == 2 })
	l.hold(func(object string) bool { return strings.Contains(object, last) })
	run := l.await(ctx, id, "all but one task of lineitem", func(r *v1.Run) bool {
		s := stageNamed(r, "read lineitem")
		return s != nil && s.Done == s.Tasks-1
	})
	for _, n := range l.slicesWithRole(run, "coordinator") {
		coordinator = n
	}
	workers := l.slicesWithRole(run, "worker")
	for _, work := range slices.Backward(run.Scaling.Slices) { // the busiest one comes last
		if n := workers[work.Slice]; n != nil && work.Tasks > 0 {
			worker = n
		}
	}
	if coordinator == nil || worker == nil {
		l.t.Fatalf("the run has no coordinator, or no worker that ran a task:\n%s", l.describeRun(id))
	}
	return id, coordinator, worker
}

// finish lets a run continue, checks its rows, and returns the number of times that its coordinator was restarted.
func (l *lake) finish(ctx context.Context, id string) (run *v1.Run, restarts int) {
	l.t.Helper()
	l.hold(nil)
	run = l.await(ctx, id, "the end of the run", func(r *v1.Run) bool { return r.State == "succeeded" || r.State == "failed" })
	if run.State != "succeeded" {
		l.t.Fatal(l.describeRun(id))
	}
	if got := l.mustRun("artifact", "get", id+"/result") + l.mustRun("artifact", "get", id+"/groups"); got != l.want {
		l.t.Errorf("the outputs (%d bytes) differ from those of the local run (%d bytes)\n%s", len(got), len(l.want), l.describeRun(id))
	}
	if got := run.Counts["lineitem"].GetIn(); got != 400_000 {
		l.t.Errorf("the run counted %d line items, want 400000", got)
	}
	return run, int(run.Regions[0].Epoch) - 2 // the first attempt only lists the sources
}

func (l *lake) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// TPC-H Q3 reads Parquet files from S3 on three nodes, without @parallel. Whatever happens during its shuffle, the rows
// are those of the local run.
//
//test:covers pipeline/tasks pipeline/engine/shuffle pipeline/runtime/tasks.go agent/scaling.go agent/pipeline/scaling.go agent/direct agent/directconns.go
//test:covers controlplane/runs/scaling.go controlplane/runs/lifecycle/workers.go controlplane/runs/placement controlplane/scheduler/workers.go
func TestQueryOnThreeNodes(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	l := newLake(ctx, t)
	subtest := func(name string, f func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			l.t = t
			l.must(l.c.Ready(ctx))
			f(t)
		})
	}
	checkOnlyLostWorkRepeated := func(t *testing.T, id string) {
		run, restarts := l.finish(ctx, id)
		if s := stageNamed(run, "read lineitem"); restarts != 0 || s.Retries == 0 || s.Retries >= s.Tasks {
			t.Errorf("want some but not all tasks repeated, and no restart:\n%s", l.describeRun(id))
		}
	}
	subtest("a small run stays one slice", func(t *testing.T) {
		id := strings.TrimSpace(l.mustRun("run", l.bundle, "--herd", "sales"))
		if run, _ := l.finish(ctx, id); run.Scaling != nil || len(run.Regions) != 1 || run.Regions[0].Epoch != 1 {
			t.Errorf("want one attempt of one slice:\n%s", l.describeRun(id))
		}
	})
	subtest("shuffles bypass the tunnel", func(t *testing.T) {
		if fetched, tunnelled := l.measureShuffles(ctx); tunnelled >= fetched {
			t.Errorf("the tasks fetched %d bytes, and the tunnels carried %d", fetched, tunnelled)
		}
	})
	subtest("a worker's node loses power", func(t *testing.T) {
		id, _, worker := l.halfway(ctx)
		l.must(worker.PowerOff())
		checkOnlyLostWorkRepeated(t, id)
		l.must(worker.Boot(ctx))
	})
	subtest("a worker's node is cut off and comes back", func(t *testing.T) {
		id, _, worker := l.halfway(ctx)
		l.must(worker.Plug(false))
		l.await(ctx, id, "one worker", func(r *v1.Run) bool { return r.GetScaling().GetWorkers() == 1 })
		l.must(worker.Plug(true))
		l.must(l.c.Ready(ctx))
		checkOnlyLostWorkRepeated(t, id)
	})
	subtest("a worker's node is drained", func(t *testing.T) {
		id, _, worker := l.halfway(ctx)
		l.mustRun("node", "drain", worker.Name, "--reason", "test")
		l.await(ctx, id, "one worker", func(r *v1.Run) bool { return r.GetScaling().GetWorkers() == 1 })
		checkOnlyLostWorkRepeated(t, id)
		l.mustRun("node", "resume", worker.Name)
	})
	subtest("the leader changes", func(t *testing.T) {
		id, _, _ := l.halfway(ctx)
		leader, err := l.c.Leader(ctx)
		l.must(errors.Join(err, leader.Signal(namespaces.Server, syscall.SIGKILL)))
		l.await(ctx, id, "a new leader", func(r *v1.Run) bool { return r.GetScaling().GetWorkers() == 2 })
		l.must(leader.Start(namespaces.Server))
		if run, restarts := l.finish(ctx, id); restarts != 0 || stageNamed(run, "read lineitem").Retries != 0 {
			t.Errorf("want no repeated work:\n%s", l.describeRun(id))
		}
	})
	subtest("the coordinator dies", func(t *testing.T) {
		id, coordinator, _ := l.halfway(ctx)
		before := l.awaitSaved(ctx, id, "read lineitem")
		if killed, err := coordinator.KillSlice("*"); killed != 1 || err != nil {
			t.Fatalf("killed %d slices: %v", killed, err)
		}
		after, restarts := l.finish(ctx, id)
		if restarts != 1 {
			t.Errorf("want one restart:\n%s", l.describeRun(id))
		}
		l.checkNothingRepeated(before, after)
	})
	subtest("Go steps and the source's secret are in different slices", func(*testing.T) { l.checkSeveralSlices(ctx) })
	subtest("the store throttles", func(t *testing.T) {
		id, _, _ := l.halfway(ctx)
		l.throttle.Store(true)
		defer l.throttle.Store(false)
		l.finish(ctx, id)
		l.finish(ctx, strings.TrimSpace(l.mustRun("run", l.bundle, "--herd", "sales", "--task-size", "128Ki")))
		if l.requests.Load() < lineitemFiles {
			t.Errorf("the store throttled only %d requests", l.requests.Load()/3)
		}
	})
	subtest("a firewall allows only the tunnel", func(t *testing.T) {
		const rules = "nft 'add table inet site; add chain inet site in { type filter hook input priority 0; }; add rule inet site in tcp dport 7463 drop'"
		for _, n := range l.c.Nodes {
			if out, err := n.Shell(ctx, 0, 0, "/", "PATH=$PATH:/usr/sbin "+rules).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
		}
		if fetched, tunnelled := l.measureShuffles(ctx); tunnelled < fetched {
			t.Errorf("the tasks fetched %d bytes, but the tunnels carried only %d", fetched, tunnelled)
		}
	})
}

// measureShuffles runs the query, and returns the bytes that tasks fetched from other nodes and that the tunnels carried.
func (l *lake) measureShuffles(ctx context.Context) (fetched, tunnelled int64) {
	received := func() (sum int64) {
		for _, n := range l.c.Nodes {
			devices, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", n.PID(namespaces.Agent)))
			_, counters, _ := strings.Cut(string(devices), netpol.WireGuardDevice+":")
			var bytes int64
			_, scanErr := fmt.Sscan(counters, &bytes)
			l.must(errors.Join(err, scanErr))
			sum += bytes
		}
		return sum
	}
	before := received()
	id, _, _ := l.halfway(ctx)
	run, _ := l.finish(ctx, id)
	for _, s := range run.Scaling.Stages {
		fetched += s.RemoteBytes
	}
	return fetched, received() - before
}

const lakeSteps = `package lake

import "errors"

type Item struct {
	Order int64 ` + "`json:\"l_orderkey\"`" + `
}

type Bucketed struct {
	Bucket int64 ` + "`json:\"bucket\"`" + `
}

func Classify(in Item) (Bucketed, error) {
	if in.Order%20_000 == 7 {
		return Bucketed{}, errors.New("unlucky order")
	}
	return Bucketed{in.Order % 50}, nil
}

type Total struct {
	Bucket int64 ` + "`json:\"bucket\"`" + `
	N      int64 ` + "`json:\"n\"`" + `
}

// Double is a method, so one process must see all its rows.
type Double struct{}

func (*Double) Step(in Total) (Total, error) { return Total{in.Bucket, 2 * in.N}, nil }
`

// checkSeveralSlices runs a pipeline with three slices: a source with a secret, a Go step with an aggregate, and a Go
// step that is a method.
func (l *lake) checkSeveralSlices(ctx context.Context) {
	t := l.t
	l.write("go.mod", "module example.org/lake\n\ngo 1.26\n")
	l.write("steps.go", lakeSteps)
	file := l.write("steps.dsl", `@source("s3://lake/lineitem/", name="lineitem", format=parquet, endpoint="`+l.endpoint+`") @secret("store", as="auth")

@step("Classify")

@step("aggregate", key=[bucket], n="count()")

@step("Double") @requires(memory=96Mi)

@sink("file://out/totals.csv")

@dlq("file://out/rejected.jsonl")
`)
	l.mustRun("run", "--local", file)
	want, err := os.ReadFile(filepath.Join(l.dir, "out", "totals.csv"))
	rejected, rejectedErr := os.ReadFile(filepath.Join(l.dir, "out", "rejected.jsonl"))
	l.must(errors.Join(err, rejectedErr))
	bundle := filepath.Join(l.dir, "steps.bundle")
	l.mustRun("build", file, "--out", bundle)

	l.hold(func(object string) bool { return strings.Contains(object, "/lineitem/f39") })
	id := strings.TrimSpace(l.mustRun("run", bundle, "--herd", "sales", "--task-size", "128Ki"))
	l.await(ctx, id, "two workers each for two slices", func(r *v1.Run) bool {
		s := stageNamed(r, "read lineitem")
		return s != nil && s.Done == s.Tasks-1 && r.Scaling.Workers == 4
	})
	l.hold(nil)
	run := l.await(ctx, id, "the end of the run", func(r *v1.Run) bool { return r.State == "succeeded" || r.State == "failed" })
	t.Log(l.describeRun(id))
	if got := l.mustRun("artifact", "get", id+"/totals"); got != string(want) || run.Regions[0].Epoch != 2 {
		t.Errorf("totals = %q, want %q from the second attempt:\n%s", got, want, l.describeRun(id))
	}
	if got, want := run.Counts["rejected"].GetIn(), strings.Count(string(rejected), "\n"); got != int64(want) || want == 0 || run.Counts["lineitem"].GetIn() != 400_000 {
		t.Errorf("%d rows were rejected, want %d:\n%s", got, want, l.describeRun(id))
	}
	if s := stageNamed(run, "receive the rows of lineitem"); s.GetTasks() < 10 || len(l.slicesWithRole(run, "home")) != 2 {
		t.Errorf("want many tasks for the Go step, and two homes:\n%s", l.describeRun(id))
	}
	l.checkHomeDies(ctx, bundle, run)
}
