//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

const closedTable = `
CREATE TABLE large (id bigint);
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	RAISE 'under maintenance' USING ERRCODE = 'insufficient_privilege';
END $$;
CREATE TRIGGER closed BEFORE INSERT ON large FOR EACH ROW EXECUTE FUNCTION refuse();`

// A run publishes to PostgreSQL on its second attempt, while the collector is unavailable. Then the leader is killed
// and the collector is restarted. The complete trace must arrive, as a child of the caller's span.
//
//test:covers controlplane/services/traces controlplane/runs
func TestRunTrace(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	collector, db := servers.StartCollector(t), servers.StartPostgres(t)
	otlp, warehouse := newRelay(t, collector.OTLP), newRelay(t, db.Address)
	close(otlp.unblock)
	close(warehouse.unblock)
	conn, err := pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres", db.User, db.Password, db.Address))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, closedTable); err != nil {
		t.Fatal(err)
	}
	u := &warehouseUser{t: t, dir: t.TempDir(), c: threeNodes(ctx, t, 0)}
	u.write("orders.csv", "id\n1\n2\n3\n4\n5\n")
	pipeline := u.write("orders.dsl", `@source("file://orders.csv")

@step("filter", where="id > 2")

@sink("postgres://`+warehouse.address+`/postgres", sslmode=require, table=large, name="large") @secret("writer", as="auth")

@dlq("file://bad.jsonl")
`)
	u.mustRun("herd", "put", "sales")
	u.mustRun("herd", "egress", "allow", "sales", warehouse.address)
	u.mustRun("secret", "put", "--herd", "sales", "--file", u.write("password", db.User+":"+db.Password), "writer")
	u.mustRun("cluster", "traces", "--to", "http://"+otlp.address, "--link", "https://traces.test/{trace_id}")
	collector.Stop(t)
	waitForOutput := func(text string, args ...string) {
		t.Helper()
		wait.For(ctx, t, "the output contains "+text, func() error {
			out, err := u.c.Run(ctx, args...)
			if err == nil && !strings.Contains(out, text) {
				err = errors.New(out)
			}
			return err
		})
	}

	const trace, caller = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	t.Setenv("TRACEPARENT", "00-"+trace+"-"+caller+"-01")
	began := time.Now()
	id := strings.TrimSpace(u.mustRun("run", pipeline, "--herd", "sales"))
	// Kill the slice, because it would otherwise keep retrying for a minute.
	waitForOutput("under maintenance", "logs", id)
	for _, n := range u.c.Nodes {
		if err := n.KillSlices(); err != nil {
			t.Fatal(err)
		}
	}
	waitForOutput("not published yet", "ps", id)
	if _, err := conn.Exec(ctx, "DROP TRIGGER closed ON large"); err != nil {
		t.Fatal(err)
	}
	waitForOutput("succeeded", "ps", id)
	ended := time.Now()
	waitForOutput("trace: https://traces.test/"+trace, "ps", id)
	waitForOutput("check that the receiver is up", "cluster", "traces")

	leader, err := u.c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := leader.Signal(namespaces.Server, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	collector.Start(t)
	var spans map[string][]servers.Span
	wait.For(ctx, t, "the trace has arrived", func() error {
		if spans = collector.Trace(t, trace); spans["run orders"] == nil {
			return fmt.Errorf("spans so far: %v", slices.Sorted(maps.Keys(spans)))
		}
		return nil
	})
	root := spans["run orders"][0]
	if root.Parent != caller || root.Status.Message != "" || root.Start < began.UnixNano() || root.End > ended.UnixNano() {
		t.Errorf("unexpected root span: %+v", root)
	}
	checkSpans(t, spans, root, id)
}

func checkSpans(t *testing.T, spans map[string][]servers.Span, root servers.Span, run string) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(spans)) {
		for _, s := range spans[name] {
			t.Logf("%s: at %s for %s %s", name, time.Duration(s.Start-root.Start), time.Duration(s.End-s.Start), s.Status.Message)
			// All nodes in this cluster share one clock.
			within := func(p servers.Span) bool { return p.ID == s.Parent && p.Start <= s.Start && s.End <= p.End }
			if s.Attribute("runink.run") != run || s.ID != root.ID && !slices.ContainsFunc(spans[path.Dir(name)], within) {
				t.Errorf("span %s is not within its parent, or does not belong to the run", name)
			}
		}
	}
	last := func(name string) servers.Span {
		t.Helper()
		all := spans[root.Name+"/"+name]
		if len(all) == 0 {
			t.Fatalf("span %s not found", name)
		}
		return all[len(all)-1]
	}
	const slice, publisher = "slice filter/", "publication/slice publish-large"
	var previousSpan servers.Span
	for _, name := range []string{
		"submission", slice + "placement", slice + "fetch", slice + "launch", slice + "first row", slice + "store outputs", "commit", "publication",
	} {
		s := last(name)
		if s.Start < previousSpan.End || s.End <= s.Start {
			t.Errorf("span %s does not follow %s, or has zero duration", name, previousSpan.Name)
		}
		previousSpan = s
	}
	if s := last(slice + "step filter"); s.Attribute("runink.rows.in") != "5" || s.Attribute("runink.rows.out") != "3" || s.End <= s.Start {
		t.Errorf("unexpected filter span: %+v", s)
	}
	if last(publisher).Status.Message != "" || !strings.Contains(spans[root.Name+"/"+publisher][0].Status.Message, "signal 9") {
		t.Error("the publication is missing its failed attempt or its successful attempt")
	}
}
