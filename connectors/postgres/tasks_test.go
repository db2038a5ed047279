package postgres

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/connectortest"
)

// readers observes the splits that tasks open.
type readers struct {
	onOpen func(count int)

	mu                 sync.Mutex
	opened, open, peak int
}

type observedSource struct {
	files.Source
	*readers
}

type observedReader struct {
	files.Reader
	*readers
}

func (r *readers) observe(s files.Source) files.Source { return observedSource{s, r} }

func (s observedSource) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened++
	s.onOpen(s.opened)
	r, err := s.Source.Open(ctx, split, position)
	if err != nil {
		return nil, err
	}
	s.open++
	s.peak = max(s.peak, s.open)
	return observedReader{r, s.readers}, nil
}

func (r observedReader) Close() error {
	err := r.Reader.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open--
	return err
}

func testDivided(t *testing.T, s *schema) {
	s.install(t)
	s.exec(t, "CREATE TABLE divided.t AS SELECT n, repeat('x', 40) AS x FROM generate_series(1, 8000) n; ANALYZE divided.t")
	dir := t.TempDir()
	pipeline := func(options string) string {
		return fmt.Sprintf("@source(\"postgres://%s/postgres\", %s, name=\"in\", on_error=fail)\n\n@step(\"derive\", name=\"twice\", m=\"2 * n\", on_error=fail)\n\n"+
			"@sink(\"file://out.csv\", name=\"out\", on_error=fail)\n", s.server.Address, options)
	}
	var want strings.Builder
	want.WriteString("n,x,m\n")
	for n := 1; n <= 8000; n++ {
		fmt.Fprintf(&want, "%d,%s,%d\n", n, strings.Repeat("x", 40), 2*n)
	}
	checkRows := func(err error) {
		t.Helper()
		got, readErr := os.ReadFile(filepath.Join(dir, "out.csv"))
		if err != nil || readErr != nil || string(got) != want.String() {
			t.Fatalf("got %d bytes, %v, %v; want the %d bytes of the original rows", len(got), err, readErr, want.Len())
		}
	}
	exec := func(statement string) {
		if _, err := s.admin.Exec(t.Context(), statement); err != nil {
			t.Error(err)
		}
	}

	// A query is read once, and the following step is divided.
	c := &taskstest.Cluster{Workers: 2, Tasks: 3, FailureRate: 0.02}
	_, err := connectortest.RunAsTasks(t, dir, pipeline(`query="SELECT * FROM divided.t ORDER BY n"`), c, nil)
	checkRows(err)
	if read, next := connectortest.TasksOf(c, "read in"), connectortest.TasksOf(c, "continue at twice"); read != 1 || next < 2 || next > 100 {
		t.Errorf("%d tasks read the query and %d continued, want one and several", read, next)
	}

	// If the snapshot is lost, the run must start again. The tasks do not wait for it.
	r := &readers{onOpen: func(count int) {
		if count == 3 {
			exec("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE state = 'idle in transaction' AND pid <> pg_backend_pid()")
		}
	}}
	c = &taskstest.Cluster{Workers: 2, Tasks: 8}
	if _, err := connectortest.RunAsTasks(t, dir, pipeline("table=divided.t, connections=1"), c, r.observe); errs.KindOf(err) != errs.Conflict || !strings.Contains(err.Error(), "snapshot") {
		t.Errorf("error = %v, want a conflict about the snapshot", err)
	}

	// Tasks read the table's snapshot, although the table changes and workers fail.
	r = &readers{onOpen: func(count int) {
		if count == 3 {
			exec("DELETE FROM divided.t WHERE n % 2 = 0; INSERT INTO divided.t VALUES (0, 'new')")
		}
	}}
	c = &taskstest.Cluster{Workers: 3, Tasks: 8, FailureRate: 0.03}
	_, err = connectortest.RunAsTasks(t, dir, pipeline("table=divided.t, connections=2"), c, r.observe)
	checkRows(err)
	if tasks := connectortest.TasksOf(c, "read in"); tasks < 8 || r.peak > 2 {
		t.Errorf("%d tasks read the table over %d connections, want at least 8 over at most 2", tasks, r.peak)
	}

	for _, options := range []string{"table=divided.t, connections=0", "table=divided.t, connections=many", `query="SELECT 1", connections=2`} {
		if _, err := connectortest.Run(t, dir, pipeline(options)); err == nil || !strings.Contains(err.Error(), "connections") {
			t.Errorf("%s: error = %v, want one about connections=", options, err)
		}
	}
}
