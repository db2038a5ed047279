//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// widenedSort makes about 200 MB of the events, and sorts them.
const widenedSort = `@step("sql", on_error=fail)
When each note is repeated
"""
SELECT *, repeat(note, 80) AS wide FROM events
"""

@step("sort", by=[note], on_error=fail)
`

// scratchProxy counts the requests for temporary files, and refuses some.
type scratchProxy struct {
	requests, gets atomic.Int64
	isDown         atomic.Bool
}

func (p *scratchProxy) intercept(w http.ResponseWriter, r *http.Request) (answered bool) {
	if !strings.Contains(r.URL.Path, "/scratch/") {
		return false
	}
	if p.requests.Add(1)%97 == 0 || p.isDown.Load() {
		http.Error(w, "<Error><Code>SlowDown</Code></Error>", http.StatusServiceUnavailable)
		return true
	}
	if r.Method == http.MethodGet {
		p.gets.Add(1)
	}
	return false
}

// The nodes keep their state in memory, and the rows exceed the memory of all slices together.
//
//test:covers agent pipeline/scratch pipeline/runtime controlplane/artifacts controlplane/services/blobs internal/bucket
func TestDisklessNodesSpillToTheStore(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	l, proxy := newEventLake(ctx, t), &scratchProxy{}
	l.store.Bucket(t, "blobs")
	endpoint := l.store.Proxy(t, namespaces.Operator, proxy.intercept)
	l.mustRun("cluster", "store", "move", "s3://blobs/test", "--endpoint", endpoint, "--credentials", filepath.Join(l.dir, "keys"))
	submit := func(name, memory, blocks string, args ...string) string {
		file := l.write(name+".dsl", fmt.Sprintf("@language(\"0.5\")\n@affinity(label=\"worker=true\")\n@requires(memory=%s)\nFeature: Sort\n\n%s", memory, blocks))
		l.mustRun("build", file, "--out", file+".bundle")
		return strings.TrimSpace(l.mustRun(append([]string{"run", file + ".bundle", "--herd", "sales"}, args...)...))
	}

	t.Run("as tasks", func(t *testing.T) {
		l.t = t
		access := `endpoint="` + l.endpoint + `", on_error=fail) @secret("store", as="auth")` + "\n\n"
		blocks := `@source("s3://lake/events/*.csv.gz", name=events, ` + access + widenedSort + "\n" + `@sink("s3://lake/sorted/{#}.parquet", ` + access
		run := l.awaitEnd(ctx, submit("tasks", "256Mi", blocks, "--task-size", "128Ki"), "succeeded")
		l.checkRows("sorted")
		if proxy.gets.Load() == 0 || len(run.GetScaling().GetStages()) == 0 || run.Regions[0].Epoch != 2 {
			t.Errorf("want one attempt with tasks that read from the store; got %d reads:\n%s", proxy.gets.Load(), l.describeRun(run.Id))
		}
	})
	t.Run("in one slice, through an outage and a restart of the agent", func(t *testing.T) {
		l.t = t
		input := filepath.Join(l.dir, "events.csv")
		_, err := l.reader.Query("COPY (FROM " + duckdb.Quote(l.store.File("s3://lake/events/*.csv.gz")) + ") TO " + duckdb.Quote(input))
		l.must(err)
		proxy.isDown.Store(true)
		defer proxy.isDown.Store(false)
		blocks := `@source("file://events.csv", name=events, on_error=fail)` + "\n\n" + widenedSort + "\n" + `@sink("file://sorted.parquet", name=sorted, on_error=fail)` + "\n"
		id := submit("single", "128Mi", blocks, "--input", "events="+input)
		l.await(ctx, id, "a slice that waits for the store", func(r *v1.Run) bool { return strings.Contains(r.String(), "keeping temporary files") })
		node := l.nodeOf(id)
		l.must(errors.Join(node.Signal(namespaces.Agent, syscall.SIGKILL), node.Start(namespaces.Agent)))
		proxy.isDown.Store(false)
		if run := l.awaitEnd(ctx, id, "succeeded"); run.Regions[0].Epoch != 1 {
			t.Errorf("want one attempt:\n%s", l.describeRun(id))
		}
		l.must(os.Mkdir(l.store.File("s3://lake/single"), 0o755))
		l.mustRun("artifact", "get", id+"/sorted", "-o", l.store.File("s3://lake/single/rows.parquet"))
		l.checkRows("single")
	})
	wait.For(ctx, t, "the deletion of all temporary files", func() error {
		left, err := filepath.Glob(l.store.File("s3://blobs/test/*/scratch/*"))
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("%d are left", len(left))
		}
		return err
	})
}
