package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

// After each batch of rows and each restart, the table has the current result of every window.
func testEarlyResults(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, shop int NOT NULL, amount int, at timestamptz NOT NULL")
	s.exec(t, `CREATE TABLE c (shop int, window_start timestamptz, window_end timestamptz, window_final bool, n int, total int, PRIMARY KEY (shop, window_start));
		CREATE TABLE d (LIKE c INCLUDING ALL)`)
	const (
		sliding = `@step("aggregate", from=t, key=[shop], n="count()", total="sum(amount) + 0") @window(sliding=3m, every=1m, time=at, early=true)`
		query   = "\n\"\"\"\nSELECT shop, window_start, window_end, window_final, count(*) AS n, sum(amount) AS total FROM tumble(t, at, INTERVAL '1 minute', early => true) WHERE op = 'insert' GROUP BY 1, 2, 3, 4\n\"\"\""
		// A row counts in the windows that no earlier row has closed.
		want = `SELECT shop, e - interval '%[1]d min', e, e <= (SELECT max(at) FROM t), count(*), sum(amount)
			FROM (SELECT *, max(at) OVER (ORDER BY id) AS mark FROM t) r,
			generate_series(date_trunc('minute', at) + interval '1 min', at + interval '%[1]d min', interval '1 min') e WHERE e > mark GROUP BY shop, e`
	)
	s.exec(t, "INSERT INTO t VALUES (0, 0, NULL, '2024-05-01')")
	for run, copies := range []string{"", " @parallel(3)", " @parallel(2)"} {
		r := s.start(followTableT, sliding+copies, "UPSERT(c, key=[shop, window_start], name=c)", `@step("sql", name=q)`+copies+query, "UPSERT(d, key=[shop, window_start], name=d)")
		for batch := range 3 {
			if batch > 0 {
				s.exec(t, fmt.Sprintf(`INSERT INTO t SELECT i, i %% 7, nullif(i %% 5, 0), timestamptz '2024-05-01' + (i * 3 - i * i %% 97) * interval '1 s'
					FROM generate_series(%d, %[1]d + 49) i`, (2*run+batch)*50))
			}
			s.awaitEqual(r, "TABLE c", fmt.Sprintf(want, 3))
			s.awaitEqual(r, "TABLE d", fmt.Sprintf(want, 1))
		}
		r.Stop()
	}
	got := connectortest.Compile(t, s.dir, s.dsl(followTableT, sliding, `@step("rename", done=window_final)`, "UPSERT(c, key=[shop, window_start, done], name=c)"), "").Diags.Render()
	if !strings.Contains(got, "the early results would stay") {
		t.Errorf("got %q for a key with window_final, want an error", got)
	}
}

func testDeleteEndsVersion(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.create(t, "id int PRIMARY KEY, item int NOT NULL, price int NOT NULL, at timestamptz NOT NULL")
	s.exec(t, `INSERT INTO t SELECT i, i, 10 * i, '2024-05-01' FROM generate_series(1, 5) i; INSERT INTO t VALUES (0, 4, 39, '2024-04-01');
		CREATE TABLE orders (id serial PRIMARY KEY, item int NOT NULL, at timestamptz NOT NULL); ALTER TABLE orders REPLICA IDENTITY FULL;
		INSERT INTO orders VALUES (0, 4, '2024-04-02'); CREATE TABLE c (id int PRIMARY KEY, price int)`)
	const orders, sink = "FOLLOW(orders, name=orders)", "UPSERT(c, key=id, name=c)"
	blocks := []string{followTableT, orders, "@step(\"sql\", name=q)\n\"\"\"\nSELECT o.id, t.price FROM orders o ASOF LEFT JOIN t USING (item, at) WHERE o.op = 'insert'\n\"\"\"", sink}
	r := s.start(blocks...)
	r.Await("t", 6)
	r.Await("orders", 1)
	r.Stop() // The join receives the deletes only after the last orders were placed.
	s.exec(t, `DELETE FROM t WHERE id IN (0, 1, 2); INSERT INTO t VALUES (2, 2, 21, now());
		UPDATE t SET price = 31, at = now() WHERE id = 3; UPDATE t SET item = 6, at = now() WHERE id = 5`)
	// The first six orders precede the changes.
	s.exec(t, `INSERT INTO orders (item, at) SELECT i, '2024-06-01' FROM generate_series(1, 6) i;
		INSERT INTO orders (item, at) SELECT i, now() FROM generate_series(1, 6) i`)
	s.exec(t, "TRUNCATE t")
	s.exec(t, "INSERT INTO orders (item, at) VALUES (4, now())")
	s.options.Drain = true
	r = s.start(blocks...)
	r.Await("t", 17)
	r.Await("orders", 14)
	r.Stop()
	if got, want := s.rows(t, "SELECT array_agg(price ORDER BY id)::text FROM c"), "{39,10,20,30,40,50,NULL,NULL,21,31,40,NULL,50,NULL}"; !strings.Contains(got, want) {
		t.Errorf("got prices %s, want %s", got, want)
	}
	if got := connectortest.Compile(t, s.dir, s.dsl(append(blocks, "COPY(d, key=id, from=t)")...), "").Diags.Render(); !strings.Contains(got, "needs the time of each delete") {
		t.Errorf("got %q for a right side that is also copied, want an error", got)
	}
	got := connectortest.Compile(t, s.dir, s.dsl(followTableT, `@step("select", fields=[item, at], name=v)`, orders, `@step("join", with=v, on=item, asof="at >= v_at") @window(time=at)`, sink), "").Diags.Render()
	if !strings.Contains(got, "would treat deletes from t as new versions") {
		t.Errorf("got %q for a right side without op, want an error", got)
	}
}
