//go:build cluster

package processes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/tools/e2e/shop"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// Bids are counted in windows on three nodes, through a series of failures and routine operations. In the end the
// table must equal the result of a bounded run.
//
//test:covers agent controlplane/runs controlplane/services/streams internal/checkpoint pipeline/engine pipeline/runtime
func TestStreamOnThreeNodes(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	a.sendBids(1000)
	a.start(a.pipeline(3))
	runs := []string{a.id}
	a.waitCaughtUp()
	a.waitForFinding("step counts is waiting for event time 2024-05-01T00:01:40Z: split bids of source bids is at 2024-05-01T00:01:4")
	a.expectError("add --replace", "run", a.pipeline(3), "--herd", "sales")

	t.Log("a leader election does not restart any slice")
	before := a.waitCaughtUp()
	a.mustRun("cluster", "transfer-leadership")
	a.sendBids(500)
	for i, r := range a.waitCaughtUp().Regions {
		if r.Epoch != before.Regions[i].Epoch {
			t.Errorf("region %d was restarted\n%s", i, a.describeRun(a.id))
		}
	}

	t.Log("a worker dies")
	a.sendBids(500)
	worker := a.nodeOf(a.id)
	a.must(worker.PowerOff())
	a.sendBids(500)
	a.waitCaughtUp()
	a.must(worker.Boot(ctx))
	a.must(a.c.Ready(ctx))

	t.Log("the sink is unavailable, and then the source")
	a.db.Stop(t)
	a.sendBids(500)
	a.waitForFinding("sink busy: ")
	a.db.Restart(t)
	a.waitCaughtUp()
	a.broker.Stop(t)
	a.waitForFinding("cannot read source bids")
	a.broker.Restart(t)
	a.waitCaughtUp()

	t.Log("the store is full")
	a.mustRun("herd", "put", "sales", "--stored", "1Ki")
	a.sendBids(100)
	a.waitForFinding("quota")
	a.mustRun("herd", "put", "sales", "--stored", "0")
	a.waitCaughtUp()

	t.Log("the server and agent of each node are restarted")
	for _, n := range a.c.Nodes {
		a.sendBids(100)
		for _, part := range []string{namespaces.Server, namespaces.Agent} {
			a.must(errors.Join(n.Signal(part, syscall.SIGTERM), n.Start(part)))
		}
		a.must(a.c.Ready(ctx))
		a.waitCaughtUp()
	}

	t.Log("a change that would lose state is rejected")
	longerWindow := a.pipeline(2, "tumbling=10s", "tumbling=20s")
	if out := a.mustRun("plan", longerWindow, "--herd", "sales"); !strings.Contains(out, "a run requires --drop-state counts") || !strings.Contains(out, "receives each row exactly once, after its checkpoint") {
		t.Errorf("unexpected plan for a changed window:\n%s", out)
	}
	a.expectError("the state of counts would be lost", "run", longerWindow, "--herd", "sales", "--replace")

	t.Log("a run with fewer slices takes over, stops and resumes")
	a.sendBids(500)
	a.start(a.pipeline(2, "@parallel(2)", "@parallel(2, max=4)"), "--replace")
	runs = append(runs, a.id)
	a.waitCaughtUp()
	if out := a.mustRun("stop", a.id); !strings.Contains(out, "stopped at checkpoint") {
		t.Errorf("unexpected output from stop:\n%s", out)
	}
	a.sendBids(500)
	a.start(a.pipeline(1))
	runs = append(runs, a.id)
	a.checkMatchesBounded()

	rows, deadLetters, want := 0, 0, 0
	for _, id := range runs {
		rows += strings.Count(a.mustRun("artifact", "get", id+"/copy"), "Z,2024-")
		deadLetters += strings.Count(a.mustRun("artifact", "get", id+"/bad"), "\n")
	}
	if a.sql("SELECT count(*) FROM bounded", &want); rows != want || deadLetters != a.malformedBids {
		t.Errorf("the runs stored %d of %d rows and %d of %d dead letters", rows, want, deadLetters, a.malformedBids)
	}
	if out := a.mustRun("lineage", runs[0]); !strings.Contains(out, "nats://") {
		t.Errorf("lineage does not include the source:\n%s", out)
	}

	t.Log("a rollback reads the most recent bids again")
	a.start(a.pipeline(2), "--rollback")
	a.waitFor("the run has read the bids", func(r *v1.Run) bool { return r.Counts["bids"].GetIn() == 500 })
	a.expectError("has not finished", "stream", "delete", "busy", "--herd", "sales")

	t.Log("a backup is restored, and the sink is ahead of it")
	backup := filepath.Join(a.dir, "backup")
	a.mustRun("cluster", "snapshot", backup)
	for range 2 {
		last := a.waitFor("the run's status is available", func(*v1.Run) bool { return true }).Counts["bids"].In
		a.sendBids(300)
		a.waitFor("the rows are published", func(r *v1.Run) bool { return r.Counts["bids"].GetIn() == last+300 && r.Stream.UnpublishedRows == 0 })
	}
	a.mustRun("cluster", "restore", backup, "--yes")
	if run := a.waitFor("the run finishes", func(r *v1.Run) bool { return r.Ended != nil }); run.State != "failed" || !strings.Contains(run.Reason, "publish busy") {
		t.Errorf("the run must fail in \"publish busy\" after the restore, got:\n%s", a.describeRun(a.id))
	}
	a.mustRun("stream", "delete", "busy", "--herd", "sales")
	if out := a.mustRun("stream", "list"); strings.Contains(out, "busy") {
		t.Errorf("the deleted stream is still listed:\n%s", out)
	}
}

// Each node is drained and rebooted into a different build, as in an upgrade. The source has no contract, and its
// data changes so that schema inference would give the next run different columns.
//
//test:covers agent controlplane/runs controlplane/services/streams pipeline/compile/found.go
func TestStreamSurvivesUpgrade(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	nextBuildDir := filepath.Join(a.dir, "next")
	const build = `set -e; mkdir "$2"; cp "$1" "$1"-engine* "$1"-job "$2"; for p in "$2"/*; do echo another build >>"$p"; done`
	a.must(exec.CommandContext(ctx, "sh", "-c", build, "sh", string(a.c.Nodes[0].Program), nextBuildDir).Run())
	a.sendBids(99) // none of these bids is malformed
	t.Setenv("RUNINK_SECRET_BIDS_READER", a.broker.User+":"+a.broker.Password)
	inferred := func() string { return a.pipeline(2, `@contract("bid.odcs.yaml")`, "") }
	a.start(inferred())
	a.waitCaughtUp()
	for _, n := range a.c.Nodes {
		a.sendBids(200)
		a.mustRun("node", "drain", n.Name, "--reason", "upgrade")
		a.waitFor("the node is drained", func(*v1.Run) bool {
			return strings.Contains(a.mustRun("node", "get", n.Name, "-o", "json"), `"drained"`)
		})
		a.sendBids(200)
		a.waitCaughtUp()
		n.Program = namespaces.Program(filepath.Join(nextBuildDir, "runink"))
		a.must(errors.Join(n.Shutdown(), n.Boot(ctx)))
		a.mustRun("node", "resume", n.Name)
		a.must(a.c.Ready(ctx))
	}
	if out := a.mustRun("plan", inferred(), "--herd", "sales"); !strings.Contains(out, "kept") || strings.Contains(out, "lost") {
		t.Errorf("unexpected plan for an unchanged pipeline:\n%s", out)
	}
	a.start(inferred(), "--replace")
	a.checkMatchesBounded()
}

func (a *auction) expectError(wantErr string, args ...string) {
	a.t.Helper()
	if out, err := a.c.Run(a.ctx, args...); err == nil || !strings.Contains(err.Error(), wantErr) {
		a.t.Fatalf("%s: got %v, want an error containing %q\n%s", args[0], err, wantErr, out)
	}
}

// streamFaults returns the node faults that need no additional builds, plus the faults that are specific to streams.
func (a *auction) streamFaults() []fault {
	nothing := func() error { return nil }
	kill := func(pattern string) func(context.Context, *soak, *namespaces.Node) (func() error, error) {
		return func(_ context.Context, s *soak, _ *namespaces.Node) (func() error, error) {
			for _, i := range s.rng.Perm(len(s.Nodes)) {
				if found, err := s.Nodes[i].KillSlice(pattern); found > 0 || err != nil {
					return nothing, err
				}
			}
			return nothing, nil
		}
	}
	return append(slices.DeleteFunc(faultsExcept(clockShiftFault), func(f fault) bool { return f.name == releaseChangeFault }),
		fault{"source killed", kill("bids*")}, fault{"step killed", kill("counts*")}, fault{"publisher killed", kill("publish-*")},
		fault{"rescaled", func(_ context.Context, s *soak, _ *namespaces.Node) (func() error, error) {
			return func() error { // if two faults are injected together, this runs just before or after the other one is healed
				a.rescale = 1 + s.rng.IntN(3)
				return nil
			}, nil
		}},
	)
}

// While bids arrive, slices, publishers, agents and leaders are killed, links are cut, disks fill up, and the stream
// is rescaled. Each row must reach the table exactly once.
//
//test:covers agent controlplane/runs controlplane/artifacts internal/checkpoint pipeline/engine pipeline/runtime pipeline/state
func TestStreamUnderFaults(t *testing.T) {
	count, seed, _ := shop.Faults(t, 20)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(count)*20*time.Second+6*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, seed)
	s := &soak{Cluster: a.c, rng: rand.New(rand.NewPCG(seed, seed)), faults: a.streamFaults()}
	a.start(a.pipeline(2))
	faultCounts := map[string]int{}
	for i := 0; i < count; {
		a.sendBids(50)
		bidsRead := a.waitFor("the run is running", func(r *v1.Run) bool { return r.State == "running" }).Counts["bids"].GetIn()
		a.sendBids(50)
		a.waitFor("the run has made progress", func(r *v1.Run) bool { return r.Counts["bids"].GetIn() > bidsRead })
		a.sendBids(s.rng.IntN(100))
		names, err := s.injectFaults(ctx)
		t.Log(i, strings.Join(names, ", "))
		a.must(err)
		for _, n := range names {
			_, kind, _ := strings.Cut(n, ": ")
			faultCounts[kind], i = faultCounts[kind]+1, i+1
		}
		if a.rescale > 0 {
			a.start(a.pipeline(a.rescale), "--replace")
			a.rescale = 0
		}
	}
	a.must(a.c.Ready(ctx))
	a.checkMatchesBounded()
	t.Log(a.sentBids, "bids;", faultCounts)
}

// footprint is the amount of storage and memory that a cluster uses.
type footprint struct{ barn, blobs, audit, server, agent int64 }

func (a *auction) measure() (w footprint) {
	backup := filepath.Join(a.t.TempDir(), "backup")
	a.mustRun("cluster", "snapshot", backup)
	info, err := os.Stat(backup)
	a.must(err)
	audit := a.mustRun("audit", "--limit", "1000")
	w.barn, w.audit = info.Size(), int64(strings.Count(audit, "\n")-strings.Count(audit, " read.")) // The test's own reads do not count.
	for _, n := range a.c.Nodes {
		blobs, err := n.Files(nodecfg.BlobDir, 3*artifacts.TemporaryTTL/2)
		server, serverErr := n.Memory(namespaces.Server)
		agent, agentErr := n.Memory(namespaces.Agent)
		a.must(cmp.Or(err, serverErr, agentErr))
		w.blobs, w.server, w.agent = max(w.blobs, blobs), max(w.server, server), max(w.agent, agent)
	}
	return w
}

// Storage and memory use do not grow with the number of checkpoints. The files of deleted blobs are kept for a
// while, so the test counts only older files.
//
//test:covers controlplane/runs/streaming controlplane/artifacts
func TestManyCheckpoints(t *testing.T) {
	count, err := strconv.ParseUint(cmp.Or(os.Getenv("RUNINK_CHECKPOINTS"), "200"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(count)*time.Second+6*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	a.start(a.pipeline(1, "every=200ms", "every=10ms"))
	var footprints []footprint
	for _, n := range []uint64{count / 4, count / 2, count * 3 / 4, count} {
		for a.waitFor("the run's status is available", func(*v1.Run) bool { return true }).Stream.GetCheckpoint() < n {
			for range 100 {
				a.sendBids(1)
				time.Sleep(10 * time.Millisecond) // paces the bids
			}
		}
		a.waitFor("the output parts are merged", func(r *v1.Run) bool {
			return !slices.ContainsFunc(r.Outputs, func(o *v1.RunOutput) bool { return len(o.Parts) > 32 })
		})
		footprints = append(footprints, a.measure())
		t.Logf("after %d checkpoints: %+v", n, footprints[len(footprints)-1])
	}
	half, final := footprints[1], footprints[3]
	grown := final.audit > half.audit+2 || final.barn > half.barn+32<<10
	if count >= 10000 {
		grown = grown || final.blobs > 100 || final.server > half.server*5/4 || final.agent > half.agent*5/4
	}
	if grown {
		t.Errorf("footprint grew from %+v to %+v", half, final)
	}
	a.checkMatchesBounded()
}

// Updated totals are written to a table immediately, by the slices that compute them. A killed slice resends some
// totals, which must not change the result.
//
//test:covers pipeline/engine pipeline/runtime pipeline/operator/aggregate controlplane/runs/admission connectors/postgres
func TestUpdatedTotalsAtLeastOnce(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	a.sql("CREATE TABLE totals (lot bigint PRIMARY KEY, n bigint, total bigint)", nil)
	a.expectError("mode=upsert depends on the order", "run", "--herd", "sales", a.pipeline(2, `"aggregate", key=[lot], n="count()", total="sum(price)"`, `"select", fields=[lot]`,
		"@window(tumbling=10s, time=at, lateness=5s)", "", "table=busy", "table=totals, mode=upsert, key=lot"))
	a.start(a.pipeline(2, `name="counts"`, `name="counts", ttl=forever`, "@window(tumbling=10s, time=at, lateness=5s)", "",
		"table=busy", "table=totals, mode=upsert, key=lot, delivery=at_least_once", `@sink("file://copy.csv", from=counts, name="copy")`, ""))
	for round := range 2 {
		a.sendBids(1000)
		for i := 0; round > 0 && i < len(a.c.Nodes); i++ {
			_, err := a.c.Nodes[i].KillSlice("counts*")
			a.must(err)
		}
		var lots, counted int
		run := a.waitCaughtUp()
		a.sql("SELECT count(*) FROM totals", &lots)
		if a.sql("SELECT sum(n) FROM totals", &counted); lots != 40 || counted != a.sentBids-a.malformedBids || len(run.Regions) != 1 {
			t.Fatalf("the table has %d bids in %d lots, want %d bids\n%s", counted, lots, a.sentBids-a.malformedBids, a.describeRun(a.id))
		}
	}
}

// A CDC pipeline that maintains a table copy and a running total is replaced, restarted with --reread, and deleted.
// No replication slot may remain.
//
//test:covers controlplane/runs controlplane/services/streams cmd/runink/stream.go pipeline/engine/streaming/release.go
func TestStreamDropsItsSlots(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	a.sql(`CREATE TABLE t (id int PRIMARY KEY, v numeric); ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 10);
		CREATE TABLE c (LIKE t INCLUDING ALL); CREATE TABLE totals (op text PRIMARY KEY, n bigint, m bigint)`, nil)
	t.Setenv("RUNINK_SECRET_WAREHOUSE_WRITER", a.db.User+":"+a.db.Password)
	pipeline := func(calls string) string {
		return a.write("copy.dsl", fmt.Sprintf(`@checkpoint(every=200ms)
Scenario: Copy

@source(%[1]q, sslmode=require, table=t, name=t, follow=true) %[2]s

@sink(%[1]q, sslmode=require, table=c, mode=upsert, key=id, operation=op, name=c, reread=replace) %[2]s

@step("aggregate", key=[op], %[3]s, ttl=forever, name=changes)

@sink(%[1]q, sslmode=require, table=totals, mode=upsert, key=op, name=totals, on_error=fail, reread=replace) %[2]s
`, "postgres://"+a.dbAddr+"/postgres", `@secret("warehouse/writer", as="auth")`, calls))
	}
	waitForTrue := func(query string) {
		t.Helper()
		a.waitFor(query, func(*v1.Run) (yes bool) {
			a.sql("SELECT "+query, &yes)
			return yes
		})
	}
	const slotsAndPublications = "(SELECT count(*) FROM pg_replication_slots) + (SELECT count(*) FROM pg_publication)"
	a.start(pipeline(`n="count(id)"`))
	waitForTrue("EXISTS (SELECT FROM totals WHERE n = 1)")
	a.expectError("--drop-state changes.n", "run", pipeline(`m="count()"`), "--herd", "sales", "--replace")
	a.start(pipeline(`n="count( id )", m="count()"`), "--replace", "--drop-state", "changes.m")
	a.sql("INSERT INTO t VALUES (2, 10.5)", nil)
	waitForTrue("EXISTS (SELECT FROM totals WHERE n = 2) AND EXISTS (SELECT FROM c WHERE v = 10.5)")

	a.sql("INSERT INTO c VALUES (3, 0); INSERT INTO totals VALUES ('stale')", nil)
	a.start(pipeline(`m="count()"`), "--replace", "--reread")
	waitForTrue("(SELECT sum(id) FROM c) = 3 AND (SELECT string_agg(op, '') FROM totals) = 'insert'")
	a.waitFor("the run has read the table", func(r *v1.Run) bool { return r.Counts["t"].GetIn() == 2 })
	waitForTrue(slotsAndPublications + " = 2")
	a.expectError("--reread dropped the replication slots", "run", pipeline(`n="count(id)", m="count()"`), "--herd", "sales", "--replace", "--rollback")
	a.mustRun("stop", a.id)
	a.sql("DROP TABLE c", nil)
	a.mustRun("stream", "delete", "copy", "--herd", "sales")
	var totals int
	if a.sql("SELECT count(*) FROM totals", &totals); totals != 1 {
		t.Errorf("after the stream was deleted, its sink has %d rows; want 1", totals)
	}
	var remainingCount int
	if a.sql("SELECT "+slotsAndPublications, &remainingCount); remainingCount != 0 || strings.Contains(a.mustRun("stream", "list"), "copy") {
		t.Errorf("%d replication slots and publications remain; want 0, and the stream deleted\n%s", remainingCount, a.mustRun("ps", "--all"))
	}
}
