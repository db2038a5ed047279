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
	"github.com/runink/runink/tools/netcluster"
	"github.com/runink/runink/tools/servers"
)

// auction is a cluster of three nodes, a subject of bids, and tables for what is counted of them.
type auction struct {
	*warehouseUser
	ctx       context.Context
	broker    *servers.NATS
	db        *servers.Postgres
	js        jetstream.JetStream
	from, to  string // where the nodes find those two
	random    *rand.Rand
	sent, bad int
	id        string   // of the live run
	earlier   []string // the runs before it that are not in counted
	counted   int64    // bids
	rescale   int      // how many slices the next run is to have
}

// patience is how long one thing may take.
const patience = 2 * time.Minute

func newAuction(ctx context.Context, t *testing.T, seed uint64) *auction {
	a := &auction{warehouseUser: &warehouseUser{t: t, dir: t.TempDir()}, ctx: ctx, random: rand.New(rand.NewPCG(seed, 1))}
	a.broker, a.db, a.c = servers.StartNATS(t, servers.NATSOptions{}), servers.StartPostgres(t), threeNodes(ctx, t, 0)
	for _, n := range a.c.Nodes {
		n.Jobs = true // for WireGuard in user space, which edges between nodes need here
		a.must(errors.Join(n.Signal(netcluster.Agent, syscall.SIGKILL), n.Start(netcluster.Agent)))
	}
	from, to := newLine(t, a.broker.Address), newLine(t, a.db.Address)
	close(from.open)
	close(to.open)
	a.from, a.to = from.address, to.address
	nc, err := nats.Connect(a.broker.Address, nats.UserInfo(a.broker.User, a.broker.Password), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	a.must(err)
	t.Cleanup(nc.Close)
	a.js, err = jetstream.New(nc)
	a.must(err)
	_, err = a.js.CreateStream(ctx, jetstream.StreamConfig{Name: "bids", Subjects: []string{"bids"}})
	a.must(err)
	a.sql("CREATE TABLE busy (lot bigint, window_start timestamptz, window_end timestamptz, n bigint, total bigint); CREATE TABLE bounded (LIKE busy)", nil)
	a.Type("herd", "put", "sales")
	a.Type("herd", "egress", "allow", "sales", a.from, a.to)
	a.Type("secret", "put", "--herd", "sales", "--file", a.write("reader", a.broker.User+":"+a.broker.Password), "bids/reader")
	a.Type("secret", "put", "--herd", "sales", "--file", a.write("writer", a.db.User+":"+a.db.Password), "warehouse/writer")
	a.write("bid.odcs.yaml", a.Type("contract", "infer", a.write("bid.jsonl", `{"lot":1,"price":1,"at":"2024-05-01T00:00:00Z"}`+"\n"), "--odcs"))
	return a
}

func (a *auction) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatalf("%v\n%s", err, a.state(a.id))
	}
}

// sql runs statements, and reads the one value of the last into result unless that is nil.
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

// bid sends bids, ten for each second of their time and up to three seconds out of order. One in a hundred is no row.
func (a *auction) bid(n int) {
	a.t.Helper()
	for range n {
		at := time.Date(2024, 5, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(100*a.sent+a.random.IntN(3000)) * time.Millisecond)
		row := fmt.Sprintf(`{"lot":%d,"price":%d,"at":%q}`, a.random.IntN(40), a.random.IntN(1000), at.Format(time.RFC3339Nano))
		if a.sent++; a.sent%100 == 0 {
			row, a.bad = `{"lot":"none"}`, a.bad+1
		}
		a.must(a.c.Until(a.ctx, "the broker takes a bid", func() error {
			_, err := a.js.Publish(a.ctx, "bids", []byte(row), jetstream.WithMsgID(fmt.Sprint(a.sent)))
			return err
		}))
	}
}

// pipeline writes the one that counts bids in so many slices. Each pair of changes replaces a text in it.
func (a *auction) pipeline(copies int, changes ...string) string {
	return a.write("busy.dsl", strings.NewReplacer(changes...).Replace(fmt.Sprintf(`@checkpoint(every=200ms)
Scenario: Busy lots

@source("nats://%s/bids", name="bids", follow=true) @secret("bids/reader", as="auth") @contract("bid.odcs.yaml")

@step("aggregate", key=[lot], n="count()", total="sum(price)", name="counts") @parallel(%d)
@window(tumbling=10s, time=at, lateness=5s)

@sink("postgres://%s/postgres", table=busy, name="busy") @secret("warehouse/writer", as="auth")

@sink("file://copy.csv", from=counts, name="copy")

@dlq("file://bad.jsonl")
`, a.from, copies, a.to)))
}

// start submits a pipeline, and repeats that while the cluster is disturbed.
func (a *auction) start(file string, flags ...string) {
	a.t.Helper()
	args := append([]string{"run", file, "--herd", "sales", "--request-id", fmt.Sprint("request-", a.random.Uint64())}, flags...)
	ctx, cancel := context.WithTimeout(a.ctx, patience)
	defer cancel()
	a.must(a.c.Until(ctx, "a run is submitted", func() error {
		out, err := a.c.CLI.Run(ctx, args...)
		if err == nil {
			if a.id != "" {
				a.earlier = append(a.earlier, a.id)
			}
			a.id = strings.TrimSpace(out)
		}
		return err
	}))
}

// until returns the live run when something holds of it.
func (a *auction) until(what string, holds func(*v1.Run) bool) *v1.Run {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, patience)
	defer cancel()
	run := &v1.Run{}
	a.must(a.c.Until(ctx, what, func() error {
		out, err := a.c.CLI.Run(ctx, "ps", a.id, "-o", "json")
		if err == nil {
			err = protojson.Unmarshal([]byte(out), run)
		}
		switch {
		case err != nil || holds(run):
			return err
		case run.Ended != nil:
			a.t.Fatalf("the run has ended before %s\n%s", what, a.state(a.id))
		}
		return errors.New("not yet")
	}))
	return run
}

// caughtUp returns when the run has committed and published all that was sent.
func (a *auction) caughtUp() *v1.Run {
	a.t.Helper()
	a.until("it has a checkpoint", func(r *v1.Run) bool { return r.State == "running" && r.Stream.GetCheckpoint() > 0 })
	for live := a.id; len(a.earlier) > 0; a.earlier, a.id = a.earlier[1:], live {
		a.id = a.earlier[0]
		a.counted += a.until("it has ended", func(r *v1.Run) bool { return r.Ended != nil }).Counts["bids"].GetIn()
	}
	return a.until("all bids are counted", func(r *v1.Run) bool {
		return a.counted+r.Counts["bids"].GetIn() == int64(a.sent) && r.Stream.UnpublishedRows == 0
	})
}

// finding waits until `runink explain` says something.
func (a *auction) finding(text string) {
	a.t.Helper()
	a.until("a finding says: "+text, func(r *v1.Run) bool {
		return slices.ContainsFunc(r.Stream.GetFindings(), func(f string) bool { return strings.Contains(f, text) })
	})
	if out := a.Type("explain", a.id); !strings.Contains(out, "SOURCE") {
		a.t.Errorf("explain says:\n%s", out)
	}
}

// equalsBounded closes all windows, and compares the table with that of a bounded run in one slice.
func (a *auction) equalsBounded() {
	a.t.Helper()
	a.caughtUp()
	a.Type("stop", "--drain", a.id)
	a.Type("run", a.pipeline(1, "@checkpoint(every=200ms)\n", "", ", follow=true", "", "table=busy", "table=bounded"), "--herd", "sales", "--wait")
	var counted, different int
	a.sql("SELECT sum(n) FROM bounded", &counted)
	a.sql("SELECT count(*) FROM ((TABLE busy EXCEPT ALL TABLE bounded) UNION ALL (TABLE bounded EXCEPT ALL TABLE busy)) AS x", &different)
	if counted != a.sent-a.bad || different > 0 {
		a.t.Errorf("the bounded run counts %d of %d bids, and %d rows differ from the stream's", counted, a.sent-a.bad, different)
	}
}
