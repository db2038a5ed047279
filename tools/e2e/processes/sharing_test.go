//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// twoParallelSteps writes the auction's pipeline with a second parallel step before the aggregate.
func (a *auction) twoParallelSteps(filters, counts int) string {
	return a.pipeline(counts, `@step("aggregate"`, fmt.Sprintf(`@step("filter", where="price >= 0", name="valid") @parallel(%d)`+"\n\n"+`@step("aggregate"`, filters))
}

func (a *auction) node(name string) *namespaces.Node {
	return a.c.Nodes[slices.IndexFunc(a.c.Nodes, func(n *namespaces.Node) bool { return n.Name == name })]
}

// checkProcesses checks that the given number of slices run in one process on each of the given number of nodes, and
// that each pair of these processes has one connection.
func (a *auction) checkProcesses(run *v1.Run, nodes, planSlices int) {
	a.t.Helper()
	processes, seen := run.Regions[0].Slices, map[string]bool{}
	for _, s := range processes {
		planSlices, seen[s.Node] = planSlices-1-len(s.Members), true
		pids, err := a.node(s.Node).SlicePIDs(s.Name)
		a.must(err)
		connections := 0
		for _, pid := range pids {
			table, err := os.ReadFile("/proc/" + pid + "/net/tcp6")
			if !errors.Is(err, os.ErrNotExist) { // the keeper may still have the record of an earlier attempt
				a.must(err)
			}
			for line := range strings.Lines(string(table)) {
				if established := strings.Fields(line)[3] == "01"; established {
					connections++
				}
			}
		}
		if connections != nodes-1 {
			a.t.Errorf("the process of %s has %d connections, want %d", s.Name, connections, nodes-1)
		}
	}
	if len(processes) != nodes || len(seen) != nodes || planSlices != 0 {
		a.t.Fatalf("want one process on each of %d nodes; %d slices are missing\n%s", nodes, planSlices, a.describeRun(a.id))
	}
}

// The slices of two parallel steps share one process on each node. The process is killed, its agent restarts, its
// node is lost and the steps are rescaled. Each row must reach the table exactly once.
//
//test:covers agent controlplane/runs internal/plan pipeline/edge pipeline/runtime
func TestStreamSharesProcesses(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	a.sendBids(1000)
	a.start(a.twoParallelSteps(5, 6))
	run := a.waitCaughtUp()
	a.checkProcesses(run, 3, 1+5+6)
	// The process with the source depends on its agent for its connection to the broker.
	withoutSource := func(r *v1.Run) *v1.RunSlice {
		return r.Regions[0].Slices[slices.IndexFunc(r.Regions[0].Slices, func(s *v1.RunSlice) bool { return s.Name != "bids" })]
	}
	process := withoutSource(run)
	a.mustRun("logs", a.id, process.Members[0])

	t.Log("a new agent adopts a shared process")
	a.sendBids(300)
	a.must(errors.Join(a.node(process.Node).Signal(namespaces.Agent, syscall.SIGKILL), a.node(process.Node).Start(namespaces.Agent)))
	a.sendBids(300)
	if after := a.waitCaughtUp(); after.Regions[0].Epoch != run.Regions[0].Epoch {
		t.Errorf("the region was restarted\n%s", a.describeRun(a.id))
	}

	t.Log("a shared process is killed")
	a.sendBids(300)
	if killed, err := a.node(process.Node).KillSlice(process.Name); killed != 1 || err != nil {
		t.Fatalf("killed %d processes, error %v", killed, err)
	}
	a.sendBids(300)
	run = a.waitCaughtUp()
	a.checkProcesses(run, 3, 1+5+6)

	t.Log("a node is lost, and its slices join the processes on the other nodes")
	lost := a.node(withoutSource(run).Node)
	a.sendBids(300)
	a.must(lost.PowerOff())
	a.sendBids(300)
	a.checkProcesses(a.waitCaughtUp(), 2, 1+5+6)
	a.must(errors.Join(lost.Boot(ctx), a.c.Ready(ctx)))

	t.Log("a run with other numbers of copies takes over")
	a.start(a.twoParallelSteps(3, 9), "--replace")
	a.sendBids(300)
	a.checkProcesses(a.waitCaughtUp(), 3, 1+3+9)
	a.checkMatchesBounded()
}

// A stream is joined with two tables, by 32 copies of each join. The plan has over 3,000 channels.
//
//test:covers agent controlplane/runs internal/plan pipeline/edge pipeline/runtime
func TestWideStreamingJoin(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	a := newAuctionOn(ctx, t, 1, threeNodes(ctx, t, 5)) // the slices reserve 13 CPUs, and a node may have only two
	var lots, sellers strings.Builder
	for lot := range 40 {
		fmt.Fprintf(&lots, `{"id":%d,"seller":%d}`+"\n", lot, 100+lot)
		fmt.Fprintf(&sellers, `{"number":%d,"fee":%d}`+"\n", 100+lot, 2*lot)
	}
	a.write("lots.jsonl", lots.String())
	a.write("sellers.jsonl", sellers.String())
	a.sql("CREATE TABLE fees (lot bigint, fee bigint)", nil)
	a.sendBids(1000)
	a.start(a.write("fees.dsl", fmt.Sprintf(`@checkpoint(every=1s)
Scenario: Fees

@source("file://lots.jsonl", name="lots") @parallel(32)

@source("file://sellers.jsonl", name="sellers") @parallel(32)

@source("nats://%s/bids", tls=false, name="bids", follow=true) @secret("bids/reader", as="auth") @contract("bid.odcs.yaml")

@step("join", from="bids", with="lots", on="lot=id", name="sold") @parallel(32)

@step("join", from="sold", with="sellers", on="seller=number", name="charged") @parallel(32)

@step("select", fields=[lot, fee])

@sink("postgres://%s/postgres", sslmode=require, table=fees, name="fees") @secret("warehouse/writer", as="auth")

@dlq("file://bad.jsonl")
`, a.brokerAddr, a.dbAddr)))
	a.checkProcesses(a.waitCaughtUp(), 8, 1+4*32)
	a.sendBids(1000)
	a.waitCaughtUp()
	a.mustRun("stop", a.id)
	var joined int
	if a.sql("SELECT count(*) FROM fees WHERE fee = 2 * lot", &joined); joined != a.sentBids-a.malformedBids {
		t.Errorf("the table has %d joined bids, want %d\n%s", joined, a.sentBids-a.malformedBids, a.describeRun(a.id))
	}
}

// A bundle of the previous release keeps running while its cluster is upgraded node by node. A bundle of this
// release then resumes from its checkpoint.
//
//test:covers agent controlplane/runs internal/plan pipeline/edge pipeline/runtime
func TestReleasedStreamKeepsRunning(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	oldProgram, oldErr := Build(ctx, released.Newest(), false)
	program, err := Build(ctx, "", false)
	if err := errors.Join(oldErr, err); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(string(program))+":"+os.Getenv("PATH")) // the build of the release has no connectors
	a := newAuctionOn(ctx, t, 1, testcluster.Start(t, namespaces.New, namespaces.Config{Dir: t.TempDir(), Program: oldProgram, Nodes: 3}))
	a.sendBids(500)
	a.start(a.twoParallelSteps(2, 3))
	a.waitCaughtUp()
	for _, n := range a.c.Nodes {
		n.Program = program
		a.must(errors.Join(n.Shutdown(), n.Boot(ctx), a.c.Ready(ctx)))
		a.start(a.twoParallelSteps(2, 3), "--replace") // spreads the slices over the nodes of both releases again
		a.sendBids(300)
		a.waitCaughtUp()
	}
	a.c.CLI.Bin = string(program)
	a.must(wait.Until(ctx, "the state version is upgraded", func() error {
		out, err := a.c.Run(ctx, "cluster", "status")
		if err == nil && !strings.Contains(out, fmt.Sprintf("state version  %d\n", barn.StateVersion)) {
			err = errors.New(out)
		}
		return err
	}))
	a.start(a.twoParallelSteps(4, 5), "--replace")
	a.sendBids(300)
	a.checkProcesses(a.waitCaughtUp(), 3, 1+4+5)
	a.checkMatchesBounded()
}
