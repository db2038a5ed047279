package external

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers"
)

const (
	salesRows = `SELECT n::bigint AS id, (n * 7919 %% 50)::integer AS shop, (n * 104729 %% 1000)::integer AS product,
		((n * 15485863 %% 100000) * 0.01)::numeric(10, 2) AS amount, DATE '2026-01-01' + (n %% 365)::integer AS day
		FROM generate_series(1::bigint, %d) AS n`
	// The constant differs in each round, so that no cache of results could answer.
	salesQuery = "SELECT shop, count(*), sum(amount), max(day) FROM sales WHERE product >= %d GROUP BY shop ORDER BY shop"
)

// Endpoint times an aggregate through psql, on the SQL endpoint and on PostgreSQL.
func Endpoint(ctx context.Context, b *measure.Bench) (err error) {
	cluster, err := devcluster.Open(ctx, b)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()
	return servers.Run(b.Log, func(o servers.Owner) (err error) {
		db := servers.StartPostgres(o)
		endpoint, err := cluster.StartSQLEndpoint(ctx, "--cert", db.Certificate, "--key", db.Key, "--cache-dir", filepath.Join(b.Dir, "cache"))
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, endpoint.Stop()) }()
		key, err := cluster.CreateKey(ctx, "dev", "viewer")
		if err != nil {
			return err
		}
		ours := "postgres://viewer:" + key.GetSecret() + "@" + endpoint.Address + "/dev?sslmode=require"
		theirs := "postgres://" + db.User + ":" + db.Password + "@" + db.Address + "/postgres?sslmode=require"
		rows := measure.Pick(b, 5_000_000, 50_000)
		sales := fmt.Sprintf(salesRows, rows)
		if _, err := cluster.CLI.Run(ctx, "sql", sales, "--dialect", "postgres", "--out", "table://sales", "--herd", "dev"); err != nil {
			return err
		}
		if _, _, err := timePsql(ctx, theirs, "CREATE TABLE sales AS "+sales, "VACUUM ANALYZE sales", "CHECKPOINT"); err != nil {
			return err
		}
		return compareAggregates(ctx, b, ours, theirs, rows)
	})
}

func compareAggregates(ctx context.Context, b *measure.Bench, ours, theirs string, rows int) error {
	var ourTimes, theirTimes []float64
	for round := range 1 + b.NumRounds(15, 2) {
		query := fmt.Sprintf(salesQuery, 10+round)
		got, ourTime, ourErr := timePsql(ctx, ours, query)
		want, theirTime, theirErr := timePsql(ctx, theirs, query)
		if err := errors.Join(ourErr, theirErr); err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("the results of %q differ:\n%s\nPostgreSQL has:\n%s", query, got, want)
		}
		ourTimes = append(ourTimes, ourTime)
		theirTimes = append(theirTimes, theirTime)
	}
	note := fmt.Sprintf("%d rows, including psql's start and its connection over TLS", rows)
	b.Add(measure.Result{Name: "endpoint/aggregate", Value: measure.Median(ourTimes[1:]), Unit: "s", Note: note}.
		WithPeer("postgres", measure.Median(theirTimes[1:]), measure.LowerIsBetter))
	b.Add(measure.Result{Name: "endpoint/first", Value: ourTimes[0], Unit: "s", Note: "the first query, which also downloads the table"})
	return nil
}

func timePsql(ctx context.Context, uri string, statements ...string) (output string, seconds float64, _ error) {
	args := []string{"-X", "-At", "-v", "ON_ERROR_STOP=1", uri}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	start := time.Now()
	out, err := exec.CommandContext(ctx, filepath.Join(servers.PostgresBinDir, "psql"), args...).CombinedOutput()
	if err != nil {
		return "", 0, fmt.Errorf("psql: %w\n%s", err, out)
	}
	return string(out), time.Since(start).Seconds(), nil
}
