//go:build cluster

package processes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// relay forwards TCP connections from the nodes to a server that listens on loopback.
type relay struct {
	address string        // address at which the nodes reach the server
	started chan struct{} // receives a value when a connection has delivered its first 32 KiB to a node
	unblock chan struct{} // until this channel is closed, each connection delivers at most 32 KiB to the node
}

func newRelay(t *testing.T, server string) *relay {
	t.Helper()
	l, err := net.Listen("tcp", namespaces.Operator+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	out := &relay{address: l.Addr().String(), started: make(chan struct{}, 1), unblock: make(chan struct{})}
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go out.forward(in.(*net.TCPConn), server)
		}
	}()
	return out
}

func (l *relay) forward(node *net.TCPConn, server string) {
	defer node.Close()
	c, err := net.Dial("tcp", server)
	if err != nil {
		return // the node sees the connection close
	}
	defer c.Close()
	go func() {
		_, _ = io.Copy(c, node) // the copy below notices when the connection closes
		_ = c.(*net.TCPConn).CloseWrite()
	}()
	if n, _ := io.CopyN(node, c, 32<<10); n == 32<<10 {
		select {
		case l.started <- struct{}{}:
		default:
		}
		<-l.unblock
	}
	_, _ = io.Copy(node, c)
}

// Three slices read orders from an object store and filter them into a table. A worker is killed during the read,
// and another worker takes over. Each row must reach the table exactly once.
//
//test:covers agent controlplane/runs connectors/s3 connectors/postgres sdk/connector pipeline/connect
//test:covers internal/egress internal/sqldb
func TestLakeToWarehouse(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	store, db := servers.StartS3(t), servers.StartPostgres(t)
	store.Bucket(t, "lake")
	lake, warehouse := newRelay(t, strings.TrimPrefix(store.Endpoint, "http://")), newRelay(t, db.Address)
	close(warehouse.unblock)
	for k, v := range map[string]string{
		"AWS_ACCESS_KEY_ID": store.Key, "AWS_SECRET_ACCESS_KEY": store.Secret, "AWS_REGION": "us-east-1",
		"AWS_ENDPOINT_URL": store.Endpoint, "AWS_CA_BUNDLE": "", "AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(k, v)
	}
	conn, err := pgx.Connect(ctx, fmt.Sprintf("postgres://%s:%s@%s/postgres", db.User, db.Password, db.Address))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, "CREATE TABLE large (id bigint PRIMARY KEY, amount numeric(12,2), at timestamptz, note text)"); err != nil {
		t.Fatal(err)
	}

	u := &warehouseUser{t: t, dir: t.TempDir()}
	const orders = 200_000
	var rows strings.Builder
	rows.WriteString("id,amount,at,note\n")
	for i := range orders {
		fmt.Fprintf(&rows, "%d,%d.25,2024-05-01T00:00:%02dZ,\"order %d, %x\"\n", i, i%100, i%60, i, uint64(i)*0x9e3779b97f4a7c15)
	}
	u.write("orders.csv", rows.String())
	u.c = threeNodes(ctx, t, 0)
	load := u.write("load.dsl", `Feature: Load

  @param("part", type=int)
  Scenario: Load

    @source("file://orders.csv")

    @step("filter", where="id % 3 == ${part}")

    @sink("s3://lake/orders/${part}.parquet", name="load")

    @dlq("file://bad.jsonl")
`)
	for part := range 3 {
		u.mustRun("run", "--local", load, "--param", fmt.Sprint("part=", part))
	}

	t.Setenv("AWS_ENDPOINT_URL", "http://"+lake.address)
	u.mustRun("herd", "put", "sales")
	u.mustRun("secret", "put", "--herd", "sales", "--file", u.write("keys", store.Key+":"+store.Secret), "lake/keys")
	u.mustRun("secret", "put", "--herd", "sales", "--file", u.write("password", db.User+":"+db.Password), "warehouse/writer")
	pipeline := u.write("large.dsl", `@source("s3://lake/orders/", format=parquet, resume=true) @parallel(3) @secret("lake/keys", as="auth") @contract("orders.odcs.yaml")

@step("filter", where="amount > 50")

@sink("postgres://`+warehouse.address+`/postgres", sslmode=require, table=large, name="large") @secret("warehouse/writer", as="auth")

@dlq("file://bad.jsonl")
`)
	u.write("orders.odcs.yaml", u.mustRun("contract", "infer", filepath.Join(u.dir, "orders.csv"), "--odcs"))
	if out, err := u.c.Run(ctx, "run", pipeline, "--herd", "sales"); err == nil || !strings.Contains(err.Error(), "egress allow sales "+warehouse.address) && !strings.Contains(err.Error(), "egress allow sales "+lake.address) {
		t.Fatalf("run: got %v, want a rejection by the egress allow-list\n%s", err, out)
	}
	u.mustRun("herd", "egress", "allow", "sales", lake.address, warehouse.address)
	// A missing table is reported while the object is still being read.
	text, err := os.ReadFile(pipeline)
	if err != nil {
		t.Fatal(err)
	}
	missingTablePipeline := u.write("nowhere.dsl", strings.Replace(string(text), "table=large", "table=nowhere", 1))
	if out, err := u.c.Run(ctx, "run", missingTablePipeline, "--herd", "sales", "--wait"); err == nil || !strings.Contains(out+err.Error(), "table nowhere does not exist") {
		t.Fatalf("run did not report the missing table: %v\n%s", err, out)
	}
	select {
	case <-lake.started:
	default:
	}
	id := strings.TrimSpace(u.mustRun("run", pipeline, "--herd", "sales"))
	select {
	case <-lake.started:
	case <-ctx.Done():
		t.Fatalf("the run never started reading\n%s", u.describeRun(id))
	}
	worker := u.nodeOf(id)
	if err := worker.PowerOff(); err != nil {
		t.Fatal(err)
	}
	close(lake.unblock)
	if err := wait.Until(ctx, "the run succeeds", func() error {
		out, err := u.c.Run(ctx, "ps", id)
		if err == nil && !strings.Contains(out, "succeeded") {
			err = errors.New(out)
		}
		return err
	}); err != nil {
		t.Fatalf("%v\n%s", err, u.describeRun(id))
	}
	checkTable := func(want int, wantSum string) {
		t.Helper()
		var count, distinct int
		var sum string
		if err := conn.QueryRow(ctx, "SELECT count(*), count(DISTINCT id), sum(amount)::text FROM large").Scan(&count, &distinct, &sum); err != nil {
			t.Fatal(err)
		}
		if count != want || distinct != count || sum != wantSum {
			t.Errorf("table has %d rows with %d distinct IDs and sum %s; want %d distinct rows and sum %s", count, distinct, sum, want, wantSum)
		}
	}
	checkTable(orders/2, "7475000.00") // in each hundred orders, the amounts from 50.25 to 99.25 pass the filter
	// Later runs read incrementally. The first finds no changes, and the next finds one changed object.
	u.mustRun("run", pipeline, "--herd", "sales", "--wait")
	checkTable(orders/2, "7475000.00")
	u.write("orders.csv", "id,amount,at,note\n999999,60.50,2024-06-01T00:00:00Z,later\n3,99999999999.5,2024-06-01T00:00:00Z,large\n")
	t.Setenv("AWS_ENDPOINT_URL", store.Endpoint)
	u.mustRun("run", "--local", load, "--param", "part=0") // overwrites 0.parquet
	t.Setenv("AWS_ENDPOINT_URL", "http://"+lake.address)
	u.checkRuleFailsRun(pipeline, 2)
	checkTable(orders/2, "7475000.00") // the run failed, so the next run reads the object again
	laterRun := strings.TrimSpace(u.mustRun("run", pipeline, "--herd", "sales"))
	u.mustRun("watch", laterRun)
	checkTable(orders/2+1, "7475060.50")
	u.checkPartitionedOutput(2*orders/3 + 2)
	u.checkRejectedRow(laterRun)
	u.checkHivePartitioning()
	u.checkRowCountChange()
	u.checkRulesAcrossSlices(u.nodeOf(laterRun).Name)
	u.checkMasking()
	u.checkNotOnDisks(db.Password)
	if out := u.mustRun("netpol", "explain", id); !strings.Contains(out, warehouse.address) || strings.Contains(out, "egress allow") {
		t.Errorf("netpol explain does not show the warehouse as allowed:\n%s", out)
	}
	u.mustRun("herd", "egress", "deny", "sales", warehouse.address)
	if out := u.mustRun("netpol", "explain", id); !strings.Contains(out, "egress allow sales "+warehouse.address) {
		t.Errorf("netpol explain does not show the warehouse as denied:\n%s", out)
	}
}

// checkPartitionedOutput writes the orders to the object store and to an SMB share, with one directory for each
// value of id % 4.
func (u *warehouseUser) checkPartitionedOutput(rows int) {
	u.t.Helper()
	server := servers.StartSMB(u.t)
	share := newRelay(u.t, server.Address)
	close(share.unblock)
	u.mustRun("secret", "put", "--herd", "sales", "--file", u.write("share", server.User+":"+server.Password), "share/writer")
	u.mustRun("herd", "egress", "allow", "sales", share.address)
	writePipeline := u.write("parted.dsl", `@source("s3://lake/orders/", format=parquet) @secret("lake/keys", as="auth") @contract("orders.odcs.yaml")

@step("derive", rest="id % 4")

@sink("s3://lake/parted/rest={rest}/orders.jsonl", name="parted") @secret("lake/keys", as="auth")

@sink("smb://`+share.address+`/data/parted/rest={rest}/orders.jsonl", name="shared", from="derive") @secret("share/writer", as="auth")

@dlq("file://bad.jsonl")
`)
	file := filepath.Join(u.dir, "id")
	u.mustRun("run", writePipeline, "--herd", "sales", "--wait", "--id-file", file)
	countPipeline := u.write("counted.dsl", `@source("s3://lake/parted/rest=*/orders.jsonl", name="parted")

@step("aggregate", key=["rest"], n="count()")

@sink("file://counted.csv")

@dlq("file://bad.jsonl")
`)
	u.mustRun("run", "--local", countPipeline)
	text, err := os.ReadFile(filepath.Join(u.dir, "counted.csv"))
	if err != nil {
		u.t.Fatal(err)
	}
	sum := 0
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")[1:]
	for _, line := range lines {
		_, n, _ := strings.Cut(line, ",")
		count, err := strconv.Atoi(n)
		if err != nil {
			u.t.Fatal(err)
		}
		sum += count
	}
	if len(lines) != 4 || sum != rows {
		u.t.Errorf("wrote %d orders but read back %d:\n%s", rows, sum, text)
	}
	id, err := os.ReadFile(file)
	if err != nil {
		u.t.Fatal(err)
	}
	u.mustRun("artifact", "get", strings.TrimSpace(string(id))+"/shared", "-o", u.dir)
	if files, err := filepath.Glob(filepath.Join(u.dir, share.address, "data/parted/rest=*/orders.jsonl")); err != nil || len(files) != 4 {
		u.t.Errorf("artifact files = %q, %v; want 4 files", files, err)
	}
	for remainder := range 4 {
		name := fmt.Sprintf("parted/rest=%d/orders.jsonl", remainder)
		stored, err1 := os.ReadFile(filepath.Join(u.dir, share.address, "data", name))
		onShare, err2 := os.ReadFile(filepath.Join(server.Dir, name))
		if err := errors.Join(err1, err2); err != nil || !bytes.Equal(stored, onShare) {
			u.t.Errorf("%s has %d bytes in the artifact and %d on the share, %v", name, len(stored), len(onShare), err)
		}
	}
}

// checkRejectedRow checks that the row that the database rejected appears in the run's counts, and is stored
// encrypted in the dead letters.
func (u *warehouseUser) checkRejectedRow(id string) {
	u.t.Helper()
	if out := u.mustRun("ps", id); !strings.Contains(out, "amount: out of range for numeric(12,2)") {
		u.t.Errorf("ps does not show why the row was rejected:\n%s", out)
	}
	if out := u.mustRun("artifact", "get", id+"/bad"); !strings.Contains(out, `"kind":"refused","field":"amount","step":"large"`) || strings.Contains(out, "99999999999") {
		u.t.Errorf("unexpected stored dead letter:\n%s", out)
	}
	if out := u.mustRun("artifact", "get", id+"/bad", "--open"); !strings.Contains(out, `{\"id\":3,\"amount\":99999999999.5,\"at\":\"2024-06-01T00:00:00Z\",\"note\":\"large\"}`) {
		u.t.Errorf("unexpected decrypted dead letter:\n%s", out)
	}
}

// checkHivePartitioning reads a local file and derives a column from its directory name.
func (u *warehouseUser) checkHivePartitioning() {
	u.t.Helper()
	if err := os.MkdirAll(filepath.Join(u.dir, "in/shop=7"), 0o755); err != nil {
		u.t.Fatal(err)
	}
	u.write("in/shop=7/a.csv", "n\n1\n")
	file := filepath.Join(u.dir, "id")
	u.mustRun("run", u.write("folders.dsl", `@source("file://in/shop=7/a.csv", name="in", hive_partitioning=true)

@sink("file://out.jsonl", name="out")

@dlq("file://bad.jsonl")
`), "--herd", "sales", "--wait", "--id-file", file)
	id, err := os.ReadFile(file)
	if err != nil {
		u.t.Fatal(err)
	}
	if out := u.mustRun("artifact", "get", strings.TrimSpace(string(id))+"/out"); out != `{"n":1,"shop":7}`+"\n" {
		u.t.Errorf("output = %s, want one row with n=1 and shop=7", out)
	}
}

// warehouseUser runs CLI commands against a cluster as its operator, and keeps its files in dir.
type warehouseUser struct {
	t   *testing.T
	dir string
	c   *namespaces.Cluster
}

func (u *warehouseUser) write(name, text string) string {
	u.t.Helper()
	path := filepath.Join(u.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
	return path
}

func (u *warehouseUser) mustRun(args ...string) string {
	u.t.Helper()
	out, err := u.c.Run(u.t.Context(), args...)
	if err != nil {
		u.t.Fatal(err)
	}
	return out
}

// checkNotOnDisks checks that a credential appears in no file that the nodes wrote, including state, logs, artifacts
// and staging files.
func (u *warehouseUser) checkNotOnDisks(secret string) {
	u.t.Helper()
	files := 0
	for _, n := range u.c.Nodes {
		if err := n.WalkFiles(func(name string, content []byte) {
			files++
			if bytes.Contains(content, []byte(secret)) {
				u.t.Errorf("%s on %s contains the secret", name, n.Name)
			}
		}); err != nil && !errors.Is(err, os.ErrNotExist) { // a file may be removed during the walk
			u.t.Error(err)
		}
	}
	if files < 30 {
		u.t.Errorf("the nodes wrote %d files, want at least 30", files)
	}
}

// describeRun returns a run's status and logs, for use in failure messages.
func (u *warehouseUser) describeRun(id string) string {
	out, err := u.c.Run(u.t.Context(), "ps", id)
	logs, lerr := u.c.Run(u.t.Context(), "logs", id)
	return fmt.Sprint(out, err, "\n", logs, lerr)
}

// nodeOf returns the node that the first slice of a run is placed on.
func (u *warehouseUser) nodeOf(id string) *namespaces.Node {
	u.t.Helper()
	var run struct {
		Regions []struct{ Slices []struct{ Node string } }
	}
	if err := u.c.CLI.JSON(u.t.Context(), &run, "ps", id); err != nil {
		u.t.Fatal(err)
	}
	i := slices.IndexFunc(u.c.Nodes, func(n *namespaces.Node) bool { return n.Name == run.Regions[0].Slices[0].Node })
	if i < 0 {
		u.t.Fatalf("run is not placed on any node: %+v", run)
	}
	return u.c.Nodes[i]
}
