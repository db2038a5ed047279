//go:build cluster

package sqlendpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/wait"
)

func (s *site) runs() []*v1.Run {
	s.t.Helper()
	resp, err := v1.NewRunServiceClient(s.API).List(s.t.Context(), &v1.ListRunsRequest{Herd: herd})
	check(s.t, err)
	return resp.GetRuns()
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd/worker cmd/runink/sql_listen_runs.go controlplane/services/queries controlplane/runs/metastore
func TestQueryReadsOnlyItsPartitionsOrBecomesARun(t *testing.T) {
	s := newSite(t, "--cache-size", "100Ki")
	for day := 1; day <= 6; day++ { // Two days fit the cache.
		s.write("days", "SELECT ${local_start}::date AS day, n, md5(n || ${partition}) AS hash FROM generate_series(1, 2000) AS n", "--out-key", "mode=overwrite",
			"--out-key", "time=day", "--partitioned", "by=day,since=2026-03-01", "--param", fmt.Sprint("partition=2026-03-0", day))
	}
	viewer, runner, loads := s.as("viewer").connect(t), s.as("runner").connect(t), len(s.runs())
	expectRows(t, viewer, "SELECT count(*), max(hash) FROM days WHERE day > now()", "0|NULL")
	expectRows(t, viewer, "SELECT count(*), max(day) FROM days WHERE day = '2026-03-02'", "2000|2026-03-02")
	if cached := len(s.cachedFiles()); cached != 1 {
		t.Errorf("the cache has %d files, want one", cached)
	}
	expectRows(t, viewer, "SELECT count(*) FROM days a JOIN days b USING (n) WHERE a.day = '2026-03-02' AND b.day > '2026-03-05'", "2000")
	const large = "SELECT count(DISTINCT hash), min(day), 1 AS a, 2 AS a FROM days WHERE day > '2026-03-02'"
	expectCode(t, viewer, large, "42501")
	if got := len(s.runs()); got != loads {
		t.Errorf("the small queries have started %d runs", got-loads)
	}
	expectRows(t, runner, large, "8000|2026-03-03|1|2")
	if shown := s.run("ps", s.runs()[0].Id); !regexp.MustCompile(`days-1 +8000 `).MatchString(shown) {
		t.Errorf("want a run that has read four days:\n%s", shown)
	}
	expectCode(t, runner, "SELECT * FROM days", "53400")
	expectCode(t, runner, "SELECT sum(1 / (n - n)) FROM days", "22012")
	expectCode(t, runner, "SELECT count(*) FROM days, pg_class", "0A000")

	// The viewer's copies have no days, so their partitions must not decide a condition.
	s.write("small", "SELECT ${start} AS at", "--out-key", "mode=overwrite", "--out-key", "time=at", "--partitioned", "by=day,since=2026-03-01", "--param", "partition=2026-03-01")
	s.run("catalog", "set", herd+"/table://small", "--column", "at", "--tag", "pii")
	expectRows(t, viewer, "SELECT count(*) FROM small WHERE at IS NULL", "1")

	s.run("node", "drain", "n1", "--reason", "test")
	before, done := len(s.runs()), make(chan struct{})
	go func() {
		defer close(done)
		expectCode(t, runner, large, "57014")
	}()
	wait.For(t.Context(), t, "the run", func() error {
		if len(s.runs()) == before {
			return errors.New("it has not been submitted")
		}
		return nil
	})
	check(t, runner.CancelRequest(t.Context()))
	if <-done; s.runs()[0].State != "cancelled" {
		t.Errorf("the run of the cancelled query is %s", s.runs()[0].State)
	}
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd/worker cmd/runink/sql_listen_runs.go pipeline/compile/externaltables.go
func TestExternalTablesGivePostgresResults(t *testing.T) {
	s, db := newSite(t), servers.StartPostgres(t)
	theirs, err := pgconn.Connect(t.Context(), fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable&timezone=UTC", db.User, db.Password, db.Address))
	check(t, err)
	defer theirs.Close(t.Context())
	text, err := os.ReadFile(filepath.Join("testdata", "orders.sql"))
	check(t, err)
	query(t, theirs, "CREATE TABLE orders AS "+string(text))
	secret := filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(secret, []byte(db.User+":"+db.Password), 0o600))
	s.run("secret", "put", "--herd", herd, "--file", secret, "db")
	s.run("herd", "egress", "allow", herd, db.Address)
	s.CLI.Env = []string{"RUNINK_SECRET_DB=" + db.User + ":" + db.Password} // The endpoint does not have it.
	s.run("table", "put", "orders", "--uri", "postgres://"+db.Address+"/postgres", "--key", "table=orders", "--secret", "db", "--herd", herd)
	s.write("kept", "SELECT 1 AS id")
	query(t, theirs, "CREATE TABLE kept AS SELECT 1 AS id")

	runner := s.as("runner").connect(t)
	for _, text := range []string{"SELECT * FROM orders ORDER BY id DESC", "SELECT * FROM orders WHERE id < 0", "SELECT count(*), 7 / 2 FROM orders JOIN kept USING (id)"} {
		got, want := runner.ExecParams(t.Context(), text, nil, nil, nil, nil).Read(), theirs.ExecParams(t.Context(), text, nil, nil, nil, nil).Read()
		if check(t, errors.Join(got.Err, want.Err)); fmt.Sprintf("%q", got.Rows) != fmt.Sprintf("%q", want.Rows) {
			t.Errorf("%s\n got %q\nwant %q", text, got.Rows, want.Rows)
		}
		described, err := runner.Prepare(t.Context(), "", text, nil)
		check(t, errors.Join(err, runner.ExecPrepared(t.Context(), described.Name, nil, nil, nil).Read().Err))
	}

	// A column that has left the database must not turn into nulls.
	for i, change := range []string{"RENAME b TO c", "DROP b"} {
		table := fmt.Sprint("changing", i)
		query(t, theirs, "CREATE TABLE "+table+" AS SELECT 1 AS a, 'x' AS b")
		s.run("table", "put", table, "--uri", "postgres://"+db.Address+"/postgres", "--key", "table="+table, "--secret", "db", "--herd", herd)
		query(t, theirs, "ALTER TABLE "+table+" ADD added int")
		expectRows(t, runner, "SELECT * FROM "+table, "1|x")
		query(t, theirs, "ALTER TABLE "+table+" "+change)
		if _, err := tryQuery(t.Context(), runner, "SELECT max(b) FROM "+table); !strings.Contains(fmt.Sprint(err), `no longer has column "b"`) {
			t.Errorf("after %s, a query gives %v", change, err)
		}
	}

	// A viewer can download the output of a runner's query, so it must have the marks.
	s.run("catalog", "set", herd+"/table://orders", "--column", "id", "--tag", "pii")
	expectRows(t, runner, "SELECT max(id) > 0 FROM orders", "t")
	s.CLI.Env = []string{"RUNINK_API_KEY=" + s.as("viewer").password}
	if shown := s.run("show", s.runs()[0].Id+"/result"); strings.Contains(shown, "true") {
		t.Errorf("a viewer sees the result:\n%s", shown)
	}
	if _, err := tryQuery(t.Context(), runner, "SELECT ('x' || id)::int FROM orders"); codeOf(err) != "22000" || !strings.Contains(err.Error(), "cannot convert a value of column id (") {
		t.Errorf("a failed cast of personal data gives %v", err)
	}
	viewer := s.as("viewer").connect(t)
	expectRows(t, viewer, "SELECT count(*) FROM information_schema.tables WHERE table_name = 'orders'", "1")
	if _, err := tryQuery(t.Context(), viewer, "SELECT id FROM orders"); codeOf(err) != "42501" || !strings.Contains(err.Error(), "external table orders") {
		t.Errorf("a viewer gets %v, want a refusal that names the table", err)
	}
}
