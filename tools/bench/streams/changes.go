package streams

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers"
)

// The first query is aggregated before its join. The second has the same result, but its sum needs both tables, so the
// join stores every order.
const (
	revenueQuery = "SELECT s.city, sum(o.amount) AS total FROM orders o JOIN shops s ON s.id = o.shop GROUP BY s.city"
	storingQuery = "SELECT s.city, sum(o.amount * s.rate) AS total FROM orders o JOIN shops s ON s.id = o.shop GROUP BY s.city"
)

// revenuePipeline has a short checkpoint interval, because the wait for the last checkpoint is part of the measured time.
const revenuePipeline = `@checkpoint(every=250ms)
Scenario: Revenue

@source(%[1]q, sslmode=disable, table=orders, name=orders, follow=true)

@source(%[1]q, sslmode=disable, table=shops, name=shops, follow=true)

@step("sql", name=totals)
When revenue is summed by city
  """
  %[2]s
  """

@sink(%[1]q, sslmode=disable, table=revenue, mode=upsert, key=city)

@dlq("file://rejected.jsonl")
`

const createOrders = `CREATE TABLE shops (id int PRIMARY KEY, city text, rate int);
CREATE TABLE orders (id bigint, shop int, amount bigint) WITH (autovacuum_enabled = false);
CREATE TABLE revenue (city text PRIMARY KEY, total bigint);
INSERT INTO shops SELECT i, 'city ' || i %% 100, 1 FROM generate_series(0, 999) i;
INSERT INTO orders SELECT i, i %% 1000, (random() * 100000)::int FROM generate_series(0, %d - 1) i;
ALTER TABLE orders ADD PRIMARY KEY (id);
CREATE PUBLICATION peer FOR TABLE orders, shops;
ANALYZE`

// changeOrders runs a range of transactions, each with 80 updates, 10 deletes and 10 inserts. The prime scatters them
// over the whole table. Every transaction raises the sum of all amounts, so that sum identifies the last one.
const changeOrders = `DO $$ DECLARE ids bigint[]; gone orders[]; BEGIN
SET enable_seqscan = off;
FOR n IN %d..%d LOOP
	ids := ARRAY(SELECT (n * 90::bigint + i) * 15485863 %% %d FROM generate_series(1, 90) i);
	UPDATE orders SET amount = amount + 1 WHERE id = ANY (ids[1:80]);
	WITH d AS (DELETE FROM orders WHERE id = ANY (ids[81:90]) RETURNING orders AS o) SELECT array_agg(o) INTO gone FROM d;
	INSERT INTO orders SELECT id, (shop + 1) %% 1000, amount FROM unnest(gone);
	COMMIT;
END LOOP;
RESET enable_seqscan;
END $$`

const changesPerTransaction = 100

// Changes runs the changes group.
func Changes(ctx context.Context, b *measure.Bench) (err error) {
	if b.Selected("aggregated") {
		err = measureChanges(ctx, b, "changes", revenueQuery)
	}
	if err == nil && b.Selected("stored") {
		err = measureChanges(ctx, b, "changes/stored", storingQuery)
	}
	return err
}

func measureChanges(ctx context.Context, b *measure.Bench, name, query string) error {
	rows := measure.Pick(b, 1_000_000, 20_000)
	small, large := &changeBench{Bench: b, rows: rows}, &changeBench{Bench: b, rows: 10 * rows}
	for _, c := range []*changeBench{small, large} {
		c.changes, c.query = rows, query
		if err := servers.Run(b.Log, func(o servers.Owner) error { return c.run(ctx, servers.StartPostgres(o)) }); err != nil {
			return err
		}
	}
	b.Add(measure.Result{
		Name: name + "/throughput", Value: 1 / measure.Median(small.wall), Unit: "changes/s",
		Note: fmt.Sprintf("a backlog of %d changes, until a sum over a join is published; the peer only receives them", small.changes),
	}.WithPeer("pg_recvlogical", 1/measure.Median(small.peer), measure.HigherIsBetter))
	addCost := func(name string, large, small []float64) {
		b.Add(measure.Result{
			Name: name, Value: 1e6 * measure.Median(large), Unit: "µs", Note: fmt.Sprintf("for one change, with %d rows of state", 10*rows),
		}.WithPeer("a tenth of the rows", 1e6*measure.Median(small), measure.LowerIsBetter))
	}
	addCost(name+"/large-state/time", large.wall, small.wall)
	addCost(name+"/large-state/cpu", large.cpu, small.cpu)
	return nil
}

// changeBench measures one size of the table.
type changeBench struct {
	*measure.Bench
	rows, changes   int
	query           string
	db              *pgx.Conn
	stream          *localStream
	wall, cpu, peer []float64 // seconds per change, in each round
}

func (c *changeBench) run(ctx context.Context, server *servers.Postgres) (err error) {
	if c.db, err = pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable", server.User, server.Password, server.Address)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.db.Close(ctx)) }()
	dir := filepath.Join(c.Dir, "revenue")
	if err := errors.Join(
		newWorkDir(dir, fmt.Sprintf(revenuePipeline, "postgres://"+server.Address+"/postgres", c.query), ""),
		// With page images, the larger table's log would be many times longer, and both readers would wait for the server.
		c.execute(ctx, "ALTER SYSTEM SET full_page_writes = off", "ALTER SYSTEM SET wal_sender_timeout = 0", "SELECT pg_reload_conf()", fmt.Sprintf(createOrders, c.rows)),
	); err != nil {
		return err
	}
	if c.stream, err = startStream(ctx, c.Bench, dir, nil, "PGUSER="+server.User, "PGPASSWORD="+server.Password); err != nil {
		return err
	}
	defer c.stream.kill()
	if _, err := c.catchUp(ctx); err != nil {
		return err
	}
	for round := range c.NumRounds(3, 1) {
		if err := c.round(ctx, round); err != nil {
			return err
		}
	}
	return nil
}

func (c *changeBench) execute(ctx context.Context, scripts ...string) error {
	for _, sql := range scripts {
		if _, err := c.db.Exec(ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

// round builds a backlog, which first the peer reads and then the run. The run is suspended meanwhile, because a restart
// would add the time for restoring its state.
func (c *changeBench) round(ctx context.Context, round int) error {
	process, transactions := c.stream.Cmd.Process, c.changes/changesPerTransaction
	before, err := measure.TreeCPU("/proc", process.Pid)
	if err := errors.Join(err, process.Signal(syscall.SIGSTOP), c.execute(ctx, "SELECT pg_create_logical_replication_slot('peer', 'pgoutput')",
		fmt.Sprintf(changeOrders, round*transactions+1, (round+1)*transactions, c.rows))); err != nil {
		return err
	}
	peer, err := c.receive(ctx)
	if err != nil {
		return err
	}
	wall, err := c.catchUp(ctx)
	if err != nil {
		return err
	}
	after, err := measure.TreeCPU("/proc", process.Pid)
	if err != nil {
		return err
	}
	n, cpu := float64(c.changes), after.Total-before.Total
	c.Logf("   %d rows, round %d: %.2f s, %.2f CPU seconds, %d MB; pg_recvlogical %.2f s", c.rows, round+1, wall.Seconds(), cpu, c.stream.peak/1e6, peer.Seconds())
	c.wall, c.cpu, c.peer = append(c.wall, wall.Seconds()/n), append(c.cpu, cpu/n), append(c.peer, peer.Seconds()/n)
	return c.execute(ctx, "SELECT pg_drop_replication_slot('peer')")
}

// receive returns the time that pg_recvlogical takes to read the backlog.
func (c *changeBench) receive(ctx context.Context) (time.Duration, error) {
	var end string
	if err := c.db.QueryRow(ctx, "SELECT pg_current_wal_lsn()::text").Scan(&end); err != nil {
		return 0, err
	}
	stats, err := measure.RunCommand(ctx, c.Dir, nil, filepath.Join(servers.PostgresBinDir, "pg_recvlogical"), "--dbname", c.db.Config().ConnString(),
		"--slot=peer", "--start", "--no-loop", "--endpos", end, "--file", os.DevNull, "-o", "proto_version=1", "-o", "publication_names=peer")
	return stats.Wall, err
}

// catchUp resumes the run, and returns the time until it has published the last transaction. It then checks the result.
func (c *changeBench) catchUp(ctx context.Context) (time.Duration, error) {
	var total, wrong int64
	if err := c.db.QueryRow(ctx, "SELECT sum(amount) FROM orders").Scan(&total); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	start := time.Now()
	if err := c.stream.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
		return 0, err
	}
	if err := c.stream.waitUntil(func() (done bool, err error) {
		err = c.db.QueryRow(ctx, "SELECT coalesce(sum(total), 0) >= $1 FROM revenue", total).Scan(&done)
		return done, err
	}); err != nil {
		return 0, err
	}
	elapsed := time.Since(start)
	err := c.db.QueryRow(ctx, "SELECT count(*) FROM revenue r FULL JOIN ("+c.query+") q USING (city) WHERE r.total IS DISTINCT FROM q.total").Scan(&wrong)
	if err == nil && wrong > 0 {
		err = fmt.Errorf("the totals of %d cities differ from PostgreSQL's", wrong)
	}
	return elapsed, err
}
