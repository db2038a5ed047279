//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// auction is a fixture for streaming tests: a three-node cluster, a NATS subject that carries bids, and PostgreSQL
// tables for the aggregated results.
type auction struct {
	*warehouseUser
	ctx                     context.Context
	broker                  *servers.NATS
	db                      *servers.Postgres
	js                      jetstream.JetStream
	brokerAddr, dbAddr      string // addresses at which the nodes reach NATS and PostgreSQL
	random                  *rand.Rand
	sentBids, malformedBids int
	id                      string   // ID of the current run
	uncountedRuns           []string // IDs of earlier runs whose bids are not yet included in countedBids
	countedBids             int64    // number of bids that earlier runs read
	rescale                 int      // number of slices for the next run, or 0 for no rescaling
}

// waitTimeout limits each wait for a submission or a condition.
const waitTimeout = 2 * time.Minute

func newAuction(ctx context.Context, t *testing.T, seed uint64) *auction {
	return newAuctionOn(ctx, t, seed, threeNodes(ctx, t, 0))
}

func newAuctionOn(ctx context.Context, t *testing.T, seed uint64, c *namespaces.Cluster) *auction {
	a := &auction{warehouseUser: &warehouseUser{t: t, dir: t.TempDir()}, ctx: ctx, random: rand.New(rand.NewPCG(seed, 1))}
	a.broker, a.db, a.c = servers.StartNATS(t, servers.NATSOptions{}), servers.StartPostgres(t), c
	for _, n := range a.c.Nodes {
		n.Jobs = true // starts userspace WireGuard, which edges between nodes need in this environment
		a.must(errors.Join(n.Signal(namespaces.Agent, syscall.SIGKILL), n.Start(namespaces.Agent)))
	}
	brokerRelay, dbRelay := newRelay(t, a.broker.Address), newRelay(t, a.db.Address)
	close(brokerRelay.unblock)
	close(dbRelay.unblock)
	a.brokerAddr, a.dbAddr = brokerRelay.address, dbRelay.address
	nc, err := nats.Connect(a.broker.Address, nats.UserInfo(a.broker.User, a.broker.Password), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	a.must(err)
	t.Cleanup(nc.Close)
	a.js, err = jetstream.New(nc)
	a.must(err)
	_, err = a.js.CreateStream(ctx, jetstream.StreamConfig{Name: "bids", Subjects: []string{"bids"}})
	a.must(err)
	a.sql("CREATE TABLE busy (lot bigint, window_start timestamptz, window_end timestamptz, n bigint, total bigint); CREATE TABLE bounded (LIKE busy)", nil)
	a.mustRun("herd", "put", "sales")
	a.mustRun("herd", "egress", "allow", "sales", a.brokerAddr, a.dbAddr)
	a.mustRun("secret", "put", "--herd", "sales", "--file", a.write("reader", a.broker.User+":"+a.broker.Password), "bids/reader")
	a.mustRun("secret", "put", "--herd", "sales", "--file", a.write("writer", a.db.User+":"+a.db.Password), "warehouse/writer")
	a.write("bid.odcs.yaml", a.mustRun("contract", "infer", a.write("bid.jsonl", `{"lot":1,"price":1,"at":"2024-05-01T00:00:00Z"}`+"\n"), "--odcs"))
	return a
}

func (a *auction) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatalf("%v\n%s", err, a.describeRun(a.id))
	}
}

// sql executes SQL statements. If result is not nil, it scans the query's single value into result.
func (a *auction) sql(text string, result any) {
	a.t.Helper()
	conn, err := pgx.Connect(a.ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres", a.db.User, a.db.Password, a.db.Address))
	a.must(err)
	defer conn.Close(a.ctx)
	if result == nil {
		_, err = conn.Exec(a.ctx, text)
	} else {
		err = conn.QueryRow(a.ctx, text).Scan(result)
	}
	a.must(err)
}

// sendBids publishes n bids, ten per second of event time and up to three seconds out of order. Every hundredth bid
// is malformed.
func (a *auction) sendBids(n int) {
	a.t.Helper()
	for range n {
		at := time.Date(2024, 5, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(100*a.sentBids+a.random.IntN(3000)) * time.Millisecond)
		row := fmt.Sprintf(`{"lot":%d,"price":%d,"at":%q}`, a.random.IntN(40), a.random.IntN(1000), at.Format(time.RFC3339Nano))
		if a.sentBids++; a.sentBids%100 == 0 {
			row, a.malformedBids = `{"lot":"none"}`, a.malformedBids+1
		}
		a.must(wait.Until(a.ctx, "the broker accepts a bid", func() error {
			_, err := a.js.Publish(a.ctx, "bids", []byte(row), jetstream.WithMsgID(fmt.Sprint(a.sentBids)))
			return err
		}))
	}
}

// pipeline writes the pipeline that counts bids, with the given parallelism, and returns its path. replacements
// lists pairs of old and new strings to substitute in the pipeline's text.
func (a *auction) pipeline(parallelism int, replacements ...string) string {
	return a.write("busy.dsl", strings.NewReplacer(replacements...).Replace(fmt.Sprintf(`@checkpoint(every=200ms)
Scenario: Busy lots

@source("nats://%s/bids", tls=false, name="bids", follow=true) @secret("bids/reader", as="auth") @contract("bid.odcs.yaml")

@step("aggregate", key=[lot], n="count()", total="sum(price)", name="counts") @parallel(%d)
@window(tumbling=10s, time=at, lateness=5s)

@sink("postgres://%s/postgres", sslmode=require, table=busy, name="busy") @secret("warehouse/writer", as="auth")

@sink("file://copy.csv", from=counts, name="copy")

@dlq("file://bad.jsonl")
`, a.brokerAddr, parallelism, a.dbAddr)))
}

// start submits a pipeline, and retries if an injected fault makes the submission fail.
func (a *auction) start(file string, flags ...string) {
	a.t.Helper()
	args := append([]string{"run", file, "--herd", "sales", "--request-id", fmt.Sprint("request-", a.random.Uint64())}, flags...)
	ctx, cancel := context.WithTimeout(a.ctx, waitTimeout)
	defer cancel()
	a.must(wait.Until(ctx, "a run is submitted", func() error {
		out, err := a.c.Run(ctx, args...)
		if err == nil {
			if a.id != "" {
				a.uncountedRuns = append(a.uncountedRuns, a.id)
			}
			a.id = strings.TrimSpace(out)
		}
		return err
	}))
}

// waitFor polls the current run until it satisfies cond, and returns it. The test fails if the run finishes first.
func (a *auction) waitFor(what string, cond func(*v1.Run) bool) *v1.Run {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, waitTimeout)
	defer cancel()
	run := &v1.Run{}
	a.must(wait.Until(ctx, what, func() error {
		out, err := a.c.Run(ctx, "ps", a.id, "-o", "json")
		if err == nil {
			err = protojson.Unmarshal([]byte(out), run)
		}
		switch {
		case err != nil || cond(run):
			return err
		case run.Ended != nil:
			a.t.Fatalf("run finished while waiting until %s\n%s", what, a.describeRun(a.id))
		}
		return errors.New("not yet")
	}))
	return run
}

// waitCaughtUp waits until the run has committed and published all bids sent so far.
func (a *auction) waitCaughtUp() *v1.Run {
	a.t.Helper()
	a.waitFor("the run has a checkpoint", func(r *v1.Run) bool { return r.State == "running" && r.Stream.GetCheckpoint() > 0 })
	for currentID := a.id; len(a.uncountedRuns) > 0; a.uncountedRuns, a.id = a.uncountedRuns[1:], currentID {
		a.id = a.uncountedRuns[0]
		a.countedBids += a.waitFor("the earlier run has finished", func(r *v1.Run) bool { return r.Ended != nil }).Counts["bids"].GetIn()
	}
	return a.waitFor("all bids are counted", func(r *v1.Run) bool {
		return a.countedBids+r.Counts["bids"].GetIn() == int64(a.sentBids) && r.Stream.UnpublishedRows == 0
	})
}

// waitForFinding waits until the run reports a finding that contains text, and checks that `runink explain` lists
// the sources.
func (a *auction) waitForFinding(text string) {
	a.t.Helper()
	a.waitFor("a finding contains: "+text, func(r *v1.Run) bool {
		return slices.ContainsFunc(r.Stream.GetFindings(), func(f string) bool { return strings.Contains(f, text) })
	})
	if out := a.mustRun("explain", a.id); !strings.Contains(out, "SOURCE") {
		a.t.Errorf("explain does not list the sources:\n%s", out)
	}
}

// checkMatchesBounded drains the run to close all windows, and compares its table with the result of a bounded run
// with parallelism 1.
func (a *auction) checkMatchesBounded() {
	a.t.Helper()
	a.waitCaughtUp()
	a.mustRun("stop", "--drain", a.id)
	a.mustRun("run", a.pipeline(1, "@checkpoint(every=200ms)\n", "", ", follow=true", "", "table=busy", "table=bounded"), "--herd", "sales", "--wait")
	var counted, different int
	a.sql("SELECT sum(n) FROM bounded", &counted)
	a.sql("SELECT count(*) FROM ((TABLE busy EXCEPT ALL TABLE bounded) UNION ALL (TABLE bounded EXCEPT ALL TABLE busy)) AS x", &different)
	if counted != a.sentBids-a.malformedBids || different > 0 {
		a.t.Errorf("bounded run counted %d of %d bids, and %d rows differ from the streaming result", counted, a.sentBids-a.malformedBids, different)
	}
}
