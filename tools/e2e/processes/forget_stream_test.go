//go:build cluster

package processes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

const (
	bidderContract = `{apiVersion: v3.1.0, kind: DataContract, id: bid, version: 1.0.0, status: active, schema: [{name: bid, properties: [
  {name: who, logicalType: string, required: true, tags: [pii]}, {name: price, logicalType: integer, required: true},
  {name: at, logicalType: timestamp, required: true}]}]}`
	biddersPipeline = `@checkpoint(every=200ms)
Scenario: Bidders

@source("nats://%s/bids", tls=false, name="bids", follow=true) @secret("bids/reader", as="auth") @contract("bid.odcs.yaml")

@step("aggregate", key=[who], total="sum(price)", name="counts") @parallel(%d)
@window(tumbling=1h, time=at)

@sink("file://totals.csv", name="totals")

@sink("postgres://%s/postgres", sslmode=require, from=bids, table=seen, name="seen") @secret("warehouse/writer", as="auth")

@sink("file://copy.csv", from=bids, name="copy")

@dlq("file://bad.jsonl")
`
)

// A person's data is erased from a stream's checkpoints, unpublished rows and outputs, and eventually from every
// disk. The totals of other people are unaffected.
//
//test:covers controlplane/services/forgetting controlplane/runs/lifecycle internal/checkpoint pipeline/rewriter pipeline/state
func TestForgettingInAStream(t *testing.T) {
	for _, store := range []string{"embedded", "S3"} {
		t.Run(store, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 12*time.Minute)
			defer cancel()
			b := bidders{newAuction(ctx, t, 1), t.TempDir()}
			if store == "S3" {
				s3 := servers.StartS3(t)
				s3.Bucket(t, "blobs")
				endpoint := s3.Proxy(t, namespaces.Operator, func(http.ResponseWriter, *http.Request) bool { return false })
				b.mustRun("cluster", "store", "move", "s3://blobs/test", "--endpoint", endpoint, "--credentials", b.write("keys", s3.Key+":"+s3.Secret+"\n"))
				b.objects = s3.File("s3://blobs")
			}
			b.write("bid.odcs.yaml", bidderContract)
			b.sql("CREATE TABLE seen (who text, price bigint, at timestamptz)", nil)
			b.forgetWhileRunning()
			b.forgetWhileStopped()
			b.must(wait.Until(ctx, "no file contains Ann's address", func() error { return b.searchFiles("ann@example.org") }))
			if err := b.searchFiles("bob@example.org"); !errors.Is(err, errInFile) {
				t.Errorf("search did not find Bob, who was not forgotten: %v", err)
			}
		})
	}
}

type bidders struct {
	*auction
	objects string // directory that backs the S3 store
}

func (b bidders) forgetWhileRunning() {
	b.run(1)
	b.send("1", "ann", "bob", "cy")
	b.waitCaughtUp()
	b.run(2, "--replace")
	b.send(`"none"`, "ann", "bob")
	b.waitCaughtUp()
	b.db.Stop(b.t)
	waiting := 0
	for _, people := range [][]string{{"bob"}, {"ann"}, {"ann", "bob", "cy"}} {
		b.send("10", people...)
		waiting += len(people)
		b.waitFor("the rows are waiting for the sink", func(r *v1.Run) bool { return r.Stream.UnpublishedRows == int64(waiting) })
	}
	b.expectError("the sink may already have received some of them: 1", "forget", "bob@example.org", "--herd", "sales", "--dry-run")
	b.forget("ann", "complete 5 1 0 0 2")
	b.db.Restart(b.t)
	b.send("100", "bob", "cy")
	b.waitCaughtUp()
	b.forget("ann", "complete 0 0 0 0 0")
	var seen string
	b.sql("SELECT string_agg(left(who, 1) || price, ' ' ORDER BY who, price) FROM seen", &seen)
	if want := "a1 b1 b10 b10 b100 c1 c10 c100"; seen != want {
		b.t.Errorf("table contents = %q, want %q", seen, want)
	}
	if deadLetters := b.mustRun("artifact", "get", b.id+"/bad", "--open"); strings.Contains(deadLetters, "ann@") || !strings.Contains(deadLetters, "bob@") {
		b.t.Errorf("dead letters must contain Bob's row but not Ann's, got:\n%s", deadLetters)
	}
}

func (b bidders) forgetWhileStopped() {
	b.mustRun("stop", b.id)
	b.forget("cy", "complete 3 0 0 0 2")
	b.run(3)
	b.send("1000", "bob")
	b.waitCaughtUp()
	b.mustRun("stop", "--drain", b.id)
	totals := strings.Fields(b.mustRun("artifact", "get", b.id+"/totals"))
	if len(totals) != 2 || !strings.HasPrefix(totals[1], "bob@") || !strings.HasSuffix(totals[1], ",1121") {
		b.t.Errorf("totals = %q, want a header and Bob's total of 1121", totals)
	}
}

func (b bidders) run(parallelism int, flags ...string) {
	b.start(b.write("bidders.dsl", fmt.Sprintf(biddersPipeline, b.brokerAddr, parallelism, b.dbAddr)), flags...)
	b.waitCaughtUp()
}

func (b bidders) send(price string, people ...string) {
	for _, who := range people {
		_, err := b.js.Publish(b.ctx, "bids", fmt.Appendf(nil, `{"who":"%s@example.org","price":%s,"at":"2024-05-01T00:00:00Z"}`, who, price))
		b.must(err)
		b.sentBids++
	}
}

func (b bidders) forget(who, want string) {
	b.t.Helper()
	if out := strings.Join(strings.Fields(b.mustRun("forget", who+"@example.org", "--herd", "sales")), " "); !strings.Contains(out, want) {
		b.t.Errorf("forget %s printed %q, want %q", who, out, want)
	}
}

var errInFile = errors.New("contains the value")

// searchFiles searches the S3 store and the nodes for value. It returns an error that lists the matching files.
func (b bidders) searchFiles(value string) error {
	var matches []error
	visit := func(name string, content []byte) {
		if bytes.Contains(content, []byte(value)) {
			matches = append(matches, fmt.Errorf("%s %w", name, errInFile))
		}
	}
	err := filepath.WalkDir(b.objects, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		visit(path, content)
		return err
	})
	for i := 0; i < len(b.c.Nodes) && len(matches) == 0; i++ {
		err = errors.Join(err, b.c.Nodes[i].WalkFiles(visit))
	}
	return errors.Join(append(matches, err)...)
}
