package iceberg

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

// laggingCatalog answers some loads after a commit with an earlier state, as a catalog with a cache does.
type laggingCatalog struct {
	catalog
	old     *table // nil if the table did not exist
	lagsFor func(*update) int
	left    int
}

func (c *laggingCatalog) commit(ctx context.Context, base *table, u *update) error {
	err := c.catalog.commit(ctx, base, u)
	if err == nil {
		c.left = c.lagsFor(u)
	}
	return err
}

func (c *laggingCatalog) load(ctx context.Context) (*table, error) {
	if c.left == 0 {
		return c.catalog.load(ctx)
	}
	c.left--
	if c.old == nil {
		return nil, connector.Invalid("", "%w", errNoTable)
	}
	return c.old, nil
}

// lag makes the loads after each new snapshot return the table's present state.
func (f *fixture) lag(loads int) *laggingCatalog {
	old, err := f.client.load(f.Context())
	if !errors.Is(err, errNoTable) {
		f.check(err)
	}
	c := &laggingCatalog{catalog: f.client.catalog, old: old, lagsFor: func(u *update) int {
		if u.snapshot == nil {
			return 0
		}
		return loads
	}}
	f.client.catalog = c
	return c
}

func TestStaleResponseDeletesNothing(t *testing.T) {
	const rows = items + "; 2 b"
	for name, publish := range map[string]func(*fixture) error{
		"batch":  func(f *fixture) error { return f.publish(f.publication(rows)) },
		"stream": func(f *fixture) error { return f.publish(f.numbered(1, rows)) },
		"staged": func(f *fixture) error { return f.commitStaged("run", f.stage("run", rows)) },
		"from a copy": func(f *fixture) error {
			p := f.publication(rows)
			f.stage(p.ID, rows)
			return errors.Join(f.publish(p), f.connector.Abort(f.Context(), f.sink, p.ID))
		},
	} {
		for _, loads := range []int{1, math.MaxInt} {
			for _, exists := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/loads=%d/exists=%t", name, loads, exists), func(t *testing.T) {
					f, want := newTable(t), "2 b"
					if exists {
						f.write(items + "; 1 a")
						want = "1 a; 2 b"
					}
					f.lag(loads)
					if err := publish(f); isPermanent(err) {
						t.Errorf("got the permanent error %v", err)
					}
					f.writer().want(want)
				})
			}
		}
	}
}

func TestStreamWaitsForItsLastCommit(t *testing.T) {
	f := newTable(t)
	f.check(f.publish(f.numbered(1, items+"; 1 a")))
	c := f.lag(0)
	f.check(f.publish(f.numbered(2, items+"; 2 b")))
	c.left = 2
	f.check(f.publish(f.numbered(3, items+"; 3 c")))
	f.want("1 a; 2 b; 3 c")
}

func TestRepeatedCommitAfterStaleResponse(t *testing.T) {
	f := newTable(t)
	f.write(items + "; 1 a")
	receipt := f.stage("run", items+"; 2 b")
	c := f.lag(0)
	f.check(f.writer().commitStaged("run", receipt))
	c.left = 2
	f.check(f.commitStaged("run", receipt))
	f.want("1 a; 2 b")
}

// A response from before the expired snapshots lacks both them and the snapshots that have inherited their files.
func TestStaleResponseAfterExpiry(t *testing.T) {
	f := newTable(t)
	f.write(items + "; 0 a")
	f.lag(0).lagsFor = func(u *update) int { return min(len(u.expired), 1) }
	for i := range minExpired + 2 {
		f.write(fmt.Sprint(items, "; ", i+1, " a"))
	}
	rows := f.rowsOf(must(f.splits()))
	f.edit(func(t *table, m object) {
		for _, s := range m["snapshots"].([]any) {
			if s := s.(map[string]any); fmt.Sprint(s["snapshot-id"]) != fmt.Sprint(t.current().ID) {
				s["timestamp-ms"] = 1
			}
		}
	})
	f.client.retain = "1h"
	f.check(f.client.expire(t.Context()))
	if n := len(f.writer().load().Snapshots); n > 2 {
		t.Fatalf("%d snapshots are left, want at most 2", n)
	}
	f.writer().want(rows)
}
