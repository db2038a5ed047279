//go:build cluster

package processes

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// Two sinks of one database, each written by two slices, commit together and exactly once although their publisher's
// node loses power. The tables reference each other, so neither sink could commit alone.
//
//test:covers internal/checkpoint controlplane/runs/streaming pipeline/connect
func TestSinksShareATransaction(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	a := newAuction(ctx, t, 1)
	a.sql(`CREATE TABLE twin (LIKE busy, PRIMARY KEY (lot, window_start));
		ALTER TABLE busy ADD PRIMARY KEY (lot, window_start), ADD FOREIGN KEY (lot, window_start) REFERENCES twin;
		ALTER TABLE twin ADD FOREIGN KEY (lot, window_start) REFERENCES busy`, nil)
	twin := fmt.Sprintf(`@sink("postgres://%s/postgres", sslmode=require, table=twin, from=counts, name="twin", on_error=fail) @secret("warehouse/writer", as="auth")`, a.dbAddr)
	a.sendBids(500)
	a.start(a.pipeline(2, "@dlq", twin+"\n\n@dlq"))
	run := a.waitCaughtUp()
	if s := run.Stream; len(run.Regions) != 2 || len(s.Checkpoints) == 0 || len(s.Sinks) != 2 {
		t.Fatalf("want one publisher, two sinks and a checkpoint history, got %v", run)
	}
	a.sendBids(500)
	for _, n := range a.c.Nodes {
		if n.Name == run.Regions[1].Slices[0].Node {
			a.must(n.PowerOff())
			a.sendBids(500)
			a.must(n.Boot(ctx))
		}
	}
	a.must(a.c.Ready(ctx))
	var rows int64
	want := a.waitCaughtUp().Counts["counts"].GetOut()
	a.sql("SELECT count(*) FROM busy NATURAL JOIN twin", &rows)
	if rows != want || rows == 0 || a.sentBids != 1500 {
		t.Errorf("the tables share %d rows after %d bids, want %d", rows, a.sentBids, want)
	}
}
