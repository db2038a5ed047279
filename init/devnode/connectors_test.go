//go:build cluster

package devnode

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// Slices read from a database that uses a private CA and requires a client certificate. A row that is committed
// after rows with higher IDs is read by the next run.
//
//test:covers connectors/postgres internal/sqldb sdk/connector pipeline/connect
func TestPrivateDatabaseWithALateRow(t *testing.T) {
	db := servers.StartPostgres(t)
	d := start(t, nil)
	conn, err := pgx.Connect(d.ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres", db.User, db.Password, db.Address))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(d.ctx)
	exec := func(statements string) {
		t.Helper()
		if _, err := conn.PgConn().Exec(d.ctx, statements).ReadAll(); err != nil {
			t.Fatal(err)
		}
	}
	exec(`CREATE TABLE orders (id bigint PRIMARY KEY); INSERT INTO orders SELECT 2 * generate_series(1, 30000);
		CREATE ROLE certified LOGIN PASSWORD 'planted'; GRANT SELECT ON orders TO certified`)

	dir := t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	secret := connectortest.Secret(t, "certified:planted", "ca", db.Certificate, "certificate", db.Certificate, "key", db.Key)
	t.Setenv("RUNINK_SECRET_SHOP_READER", secret)
	pipeline := write("orders.dsl", `@source("postgres://`+db.Address+`/postgres", name="orders", table=orders, sslmode="verify-full", resume=true, growing=id, on_error=fail)
@secret("shop/reader", as="auth")

@sink("file://new.csv", name="new")
`)
	d.waitFor(upMessage)
	d.runCLI("secret", "put", "--herd", "dev", "--file", write("secret", secret), "shop/reader")
	d.runCLI("herd", "egress", "allow", "dev", db.Address)
	run := func() []int {
		t.Helper()
		id := strings.TrimSpace(d.runCLI("run", pipeline, "--herd", "dev"))
		d.runCLI("watch", id)
		return connectortest.IDs(t, d.runCLI("artifact", "get", id+"/new"))
	}
	if got := run(); len(got) != 30000 || len(slices.Compact(got)) != 30000 {
		t.Errorf("first run read %d rows, want 30000 distinct rows", len(got))
	}
	exec("INSERT INTO orders VALUES (59001), (60002)")
	if got := run(); !slices.Equal(got, []int{59001, 60002}) {
		t.Errorf("second run read IDs %v, want [59001 60002]", got)
	}
	d.interrupt()
}
