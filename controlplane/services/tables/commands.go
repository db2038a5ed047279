package tables

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

const (
	cmdRestore = "tables.restore"
	cmdPut     = "tables.put"
	cmdDrop    = "tables.drop"
	cmdExpire  = "tables.expire"
	cmdCompact = "tables.compact"

	principal      = "system:tables"
	expireInterval = 10 * time.Minute
)

// restoration is the payload of cmdRestore.
type restoration struct {
	metastore.Name
	Version int `json:"version"`
}

// expiry is the payload of cmdExpire.
type expiry struct {
	metastore.Name
	Cutoff time.Time `json:"cutoff"`
}

func register(reg *barn.Registry) {
	reg.Handle(cmdRestore, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, p restoration) (metastore.Table, error) {
		tx.Audit(map[string]string{"herd": p.Herd, "table": p.Table, "version": strconv.Itoa(p.Version)})
		t, err := metastore.Restore(tx, m, p.Name, p.Version)
		if err != nil {
			return t, err
		}
		return t, catalog.Observe(tx, catalog.Report{
			Herd: t.Herd, URI: plan.TableScheme + t.Table, Time: m.Time, Reporter: "restore by " + m.Principal, Written: true, Fields: t.Schema.Fields,
		})
	}))
	reg.Handle(cmdPut, 1, barn.JSONHandler(put))
	reg.Handle(cmdDrop, 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, p metastore.Name) (struct{}, error) {
		tx.Audit(map[string]string{"herd": p.Herd, "table": p.Table})
		return struct{}{}, metastore.Drop(tx, p)
	}))
	reg.Handle(cmdExpire, 1, barn.JSONHandler(func(tx *barn.Tx, _ barn.Meta, p expiry) (struct{}, error) {
		return struct{}{}, metastore.Expire(tx, p.Name, p.Cutoff)
	}), barn.Unaudited())
	reg.Handle(cmdCompact, 1, barn.JSONHandler(func(tx *barn.Tx, m barn.Meta, c metastore.Compaction) (bool, error) {
		return c.Apply(tx, m)
	}), barn.Unaudited())
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { (&compactor{s, map[metastore.Name]time.Time{}}).run(ctx) })
	var clock retention.Cutoff
	for {
		if cutoff, isConfirmed := clock.At(time.Now(), metastore.VersionRetention); isConfirmed {
			if err := s.expire(ctx, cutoff); err != nil && ctx.Err() == nil {
				s.h.Log.Warn("cannot remove old versions of tables", "err", err)
			}
		}
		if retry.Sleep(ctx, expireInterval) != nil {
			return nil
		}
	}
}

func (s *server) expire(ctx context.Context, cutoff time.Time) error {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	all, err := metastore.List(v, "")
	if err != nil {
		return err
	}
	for _, t := range all {
		oldest, err := t.OldestToKeep(v, cutoff)
		if err == nil && oldest > t.Oldest {
			err = s.h.ProposeAs(ctx, principal, cmdExpire, expiry{t.Name, cutoff}, "", nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
