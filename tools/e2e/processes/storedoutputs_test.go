//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

const storedPeople = 40_000

// storedSinks holds the URI of each sink, and the files that `artifact get -o NAME` makes of it.
var storedSinks = []struct{ name, uri, read string }{
	{"binary", "out.parquet", "read_parquet('%s')"},
	{"text", "out.csv", "read_csv('%s')"},
	{"many", "by/{city}.csv.gz", "read_csv('%s/**/*.csv.gz')"},
}

// submitPeople starts a stored bundle that copies people to storedSinks and to S3. Their IDs begin at first.
func (l *eventLake) submitPeople(first int) (id string) {
	text := []byte("id,email,city,card\n")
	for i := range storedPeople {
		text = fmt.Appendf(text, "%d,%s%d@example.org,Oslo%d,c%x\n", first+i, plantedPII, i, i%2*(i%7), i*7919)
	}
	l.write("people.csv", string(text))
	l.write("people.odcs.yaml", peopleContract)
	dsl := "@affinity(label=\"worker=true\")\nFeature: Copy\n\n" + `@source("file://people.csv", on_error=fail) @contract("people.odcs.yaml")`
	for _, sink := range storedSinks {
		dsl += fmt.Sprintf("\n\n@sink(\"file://%s\", name=%s, on_error=fail)", sink.uri, sink.name)
	}
	dsl += "\n\n" + `@sink("s3://lake/people/{city}.parquet", name=published, endpoint="` + l.endpoint + `", on_error=fail) @secret("store", as="auth")` + "\n"
	dsl += "\n" + `@sink("s3://lake/people.csv", name=joined, endpoint="` + l.endpoint + `", on_error=fail) @secret("store", as="auth")` + "\n"
	dsl += "\n" + `@sink("table://people", name=table, on_error=fail)` + "\n"
	return strings.TrimSpace(l.mustRun("run", l.storedBundle(l.write("people.dsl", dsl)), "--herd", "sales", "--task-size", "64Ki"))
}

// checkPeople compares a table expression with the people who meet a condition.
func (l *eventLake) checkPeople(table, condition string) {
	l.t.Helper()
	const summary = "SELECT count(*) || ' ' || sum(hash(id::bigint, email, city, card)) FROM "
	got, err := l.reader.Query(summary + table)
	l.must(err)
	want, err := l.reader.Query(summary + duckdb.Quote(filepath.Join(l.dir, "people.csv")) + " WHERE " + condition)
	l.must(err)
	if *got.Rows[0][0] != *want.Rows[0][0] {
		l.t.Errorf("the count and hash of %s are %s, want %s", table, *got.Rows[0][0], *want.Rows[0][0])
	}
}

func (l *eventLake) checkArtifacts(id, condition string) {
	l.t.Helper()
	for _, sink := range storedSinks {
		target := filepath.Join(l.t.TempDir(), sink.name)
		l.mustRun("artifact", "get", id+"/"+sink.name, "-o", target)
		l.checkPeople(fmt.Sprintf(sink.read, target), condition)
	}
	copied := l.t.TempDir()
	l.mustRun("artifact", "get", id+"/published", "-o", copied)
	l.checkPeople(duckdb.Quote(copied+"/**/*.parquet"), condition)
	target := filepath.Join(l.t.TempDir(), "table.parquet")
	l.mustRun("sql", "FROM read('table://people')", "--herd", "sales", "--out", target)
	l.checkPeople(duckdb.Quote(target), condition)
}

func (l *eventLake) awaitPeople(ctx context.Context, id string) *v1.Run {
	l.t.Helper()
	run := l.awaitEnd(ctx, id, "succeeded")
	for _, stage := range []string{"encode binary", "encode many", "encode the large files of published"} {
		if stageNamed(run, stage).GetTasks() < 2 {
			l.t.Errorf("want several tasks that %s:\n%s", stage, l.describeRun(id))
		}
	}
	for _, o := range run.Outputs {
		if (len(o.Parts) > 1) != slices.Contains([]string{"text", "joined", "table"}, o.Block) || o.Rows != storedPeople {
			l.t.Errorf("output %s has %d rows in %d parts:\n%s", o.Block, o.Rows, len(o.Parts), l.describeRun(id))
		}
	}
	l.checkArtifacts(id, "true")
	l.checkPeople(duckdb.Quote(l.store.File("s3://lake/people.csv")), "true")
	l.checkPeople(duckdb.Quote(l.store.File("s3://lake/people/*.parquet")), "true")
	return run
}

func (l *eventLake) checkTasksReadTheTable(ctx context.Context) {
	l.t.Helper()
	file := l.write("copy.dsl", "@affinity(label=\"worker=true\")\nFeature: Copy\n\n"+`@source("table://people", on_error=fail)`+"\n\n"+`@sink("file://copy.csv", on_error=fail)`+"\n")
	id := strings.TrimSpace(l.mustRun("run", file, "--herd", "sales", "--task-size", "16Ki"))
	if run := l.awaitEnd(ctx, id, "succeeded"); stageNamed(run, "read people").GetTasks() < 2 || len(l.slicesWithRole(run, "worker")) == 0 {
		l.t.Errorf("want workers, and several tasks that read the table:\n%s", l.describeRun(id))
	}
	target := filepath.Join(l.t.TempDir(), "copy.csv")
	l.mustRun("artifact", "get", id+"/copy", "-o", target)
	l.checkPeople(duckdb.Quote(target), "true")
}

// Tasks encode large outputs, and stream them to either kind of artifact store. Downloads, previews,
// masks, erasure and publishers then treat them like any other part.
//
//test:covers pipeline/tasks pipeline/engine pipeline/runtime agent internal/slicechan
func TestTasksWriteArtifacts(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	l := newEventLake(ctx, t)
	id := l.submitPeople(0)
	l.awaitPeople(ctx, id)
	l.checkTasksReadTheTable(ctx)
	viewer, runner := l.newReader("viewer", l.c.Nodes[0]), l.newReader("runner", l.c.Nodes[0])
	for _, sink := range []string{"binary", "text", "many", "published"} {
		page := "/ui/runs/" + id + "/outputs/" + sink
		if got := viewer.get(page); strings.Contains(got, plantedPII) || !strings.Contains(got, "Oslo") {
			t.Errorf("a viewer's preview of %s is %.3000q, want masked rows", sink, got)
		}
		if got := runner.get(page); !strings.Contains(got, plantedPII) {
			t.Errorf("a runner's preview of %s is %.3000q, want the rows", sink, got)
		}
	}
	if got := viewer.fetch(id + "/text"); strings.Count(got, ",***,Oslo") != storedPeople {
		t.Errorf("a viewer's download is %.300q, want all rows, masked", got)
	}
	const subject = plantedPII + "31337@example.org"
	l.mustRun("forget", subject, "--herd", "sales")
	l.checkArtifacts(id, "email <> '"+subject+"'")

	// The S3 store takes one part, and refuses the next until the coordinator's agent has been restarted.
	var parts atomic.Int64
	var isBack atomic.Bool
	l.store.Bucket(t, "blobs")
	endpoint := l.store.Proxy(t, namespaces.Operator, func(w http.ResponseWriter, r *http.Request) bool {
		isPart := r.Method == http.MethodPut && r.ContentLength > 64<<10 && !strings.HasPrefix(r.RemoteAddr, l.c.Nodes[0].Address.String()+":")
		if !isPart || strings.Contains(r.URL.Path, "/scratch/") || parts.Add(1) == 1 || isBack.Load() {
			return false
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	l.mustRun("cluster", "store", "move", "s3://blobs/test", "--endpoint", endpoint, "--credentials", filepath.Join(l.dir, "keys"))
	id = l.submitPeople(storedPeople)
	stalled := l.await(ctx, id, "a task that waits for the store, and says so", func(r *v1.Run) bool {
		return stageNamed(r, "store binary").GetDone() == 1 && strings.Contains(r.String(), "503 Service Unavailable")
	})
	for _, n := range l.slicesWithRole(stalled, "coordinator") {
		l.must(errors.Join(n.Signal("agent", syscall.SIGKILL), n.Start("agent")))
	}
	isBack.Store(true)
	run := l.awaitPeople(ctx, id)
	before, after := stageNamed(stalled, "store binary"), stageNamed(run, "store binary")
	before.Saved = after.GetSaved() // The journal is saved in the background.
	if before.String() != after.String() {
		t.Errorf("the first part was stored again: %v, then %v", before, after)
	}
}
